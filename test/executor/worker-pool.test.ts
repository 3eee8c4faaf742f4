/** The threads for long scripts, and the queue in front of them. */
import { expect, it } from 'vitest';
import type { Failure } from '../../src/commands/replies/reply.js';
import { Admission } from '../../src/executor/long/admission.js';
import { WorkerPool } from '../../src/executor/long/worker-pool.js';
import { simThreads } from '../../src/sim/threads.js';
import { World } from '../../src/sim/world.js';

/** Two may run. `enter` works for 100 ms, and waits 150 ms at most. */
function newQueue() {
  const world = new World('queue');
  const { timers } = world.addHost('a');
  const admission = new Admission(timers, 2, 150);
  const enter = (...keys: readonly string[]) =>
    admission
      .run(keys, () => new Promise((resolve) => timers.after(100, () => resolve('done'))))
      .catch(({ code }: Failure) => code)
      .then((end) => `${end} at ${world.now}`);
  return { enter, play: () => world.play(() => false, 1_000) };
}

it('bounds how many scripts run, and how long the others wait', async () => {
  const { enter, play } = newQueue();
  const ends = Array.from({ length: 1_005 }, () => enter());
  await play();
  const counts: Record<string, number> = {};
  for (const end of await Promise.all(ends)) counts[end] = (counts[end] ?? 0) + 1;
  expect(counts).toEqual({ 'done at 100': 2, 'done at 200': 2, 'TRYAGAIN at 150': 1_001 });
});

it('lets a script pass one that waits for a key', async () => {
  const { enter, play } = newQueue();
  const ends = [enter('a'), enter('a', 'b'), enter('c')];
  await play();
  expect(await Promise.all(ends)).toEqual(['done at 100', 'done at 200', 'done at 100']);
});

it('refuses scripts that run, wait or arrive when the node stops', async () => {
  const { clock, timers } = new World('pool').addHost('a');
  const pool = new WorkerPool({ clock, timers, threads: simThreads(timers) }, 4, 60_000);
  const use = () => pool.use(['a'], (worker) => worker.call({ source: '' })).catch(({ text }: Failure) => text);
  const ends = [use(), use()];
  pool.stop();
  expect(await Promise.all([...ends, use()])).toEqual(
    Array(3).fill('TRYAGAIN this node is stopping; nothing was done'),
  );
});
