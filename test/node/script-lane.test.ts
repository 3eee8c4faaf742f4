/** The queue in front of the threads for scripts. */
import { expect, it } from 'vitest';
import type { Failure } from '../../src/redis/reply.js';
import { Lane } from '../../src/redis/scripts/lane.js';
import { simThreads } from '../../src/sim/threads.js';
import { World } from '../../src/sim/world.js';

/** `enter` asks for a thread for 100 ms, and waits 150 ms at most. */
function newLane() {
  const world = new World('lane');
  const { timers } = world.addHost('a');
  const lane = new Lane({ timers, threads: simThreads(timers) });
  const enter = (...keys: readonly string[]) =>
    lane
      .use(keys, 150, () => new Promise((resolve) => timers.after(100, () => resolve('done'))))
      .catch(({ text }: Failure) => text.split(' ')[0])
      .then((end) => `${end} at ${world.now}`);
  return { lane, enter, play: () => world.play(() => false, 1_000) };
}

it('bounds how many scripts run, how many wait, and for how long', async () => {
  const { enter, play } = newLane();
  const ends = Array.from({ length: 1_005 }, () => enter());
  await play();
  const counts: Record<string, number> = {};
  for (const end of await Promise.all(ends)) counts[end] = (counts[end] ?? 0) + 1;
  expect(counts).toEqual({ 'done at 100': 2, 'done at 200': 2, 'TRYAGAIN at 150': 998, 'TRYAGAIN at 0': 3 });
});

it('lets a script pass one that waits for a key', async () => {
  const { enter, play } = newLane();
  const ends = [enter('a'), enter('a', 'b'), enter('c')];
  await play();
  expect(await Promise.all(ends)).toEqual(['done at 100', 'done at 200', 'done at 100']);
});

it('refuses scripts that run, wait or arrive when the node stops', async () => {
  const { lane, enter } = newLane();
  const running = lane.use(['a'], 0, (call) => call({ source: '', maxSteps: 100 }));
  const waiting = enter('a');
  lane.stop();
  await expect(running).rejects.toEqual({ text: 'TRYAGAIN this node is stopping; nothing was done' });
  expect([await waiting, await enter()]).toEqual(['TRYAGAIN at 0', 'TRYAGAIN at 0']);
});
