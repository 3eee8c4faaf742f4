/** Turns to write, on a follower whose leader grants them at once. */
import { expect, it } from 'vitest';
import { Turns, type TurnsHost } from '../../src/redis/turns.js';
import { World } from '../../src/sim/world.js';

it('writes and scripts wait for a sole turn, but not for a thread that outlasts it', async () => {
  const world = new World('turns');
  const env = world.addHost('a');
  const events: string[] = [];
  const note = (what: string) => void events.push(`${what} at ${world.now}`);
  const host: TurnsHost = {
    id: 1,
    env,
    store: { hush: (is) => note(is ? 'hush' : 'writes'), applied: 0, openCommands: 0 },
    outbox: { undecided: 0 },
    raft: undefined,
    consensus: { leader: 2 },
    peers: { ask: async () => [1] },
    forwarded: () => {},
    wake: () => {},
    guard: (action) => action(),
  };
  const turns = new Turns(host);
  void turns.during(() => new Promise<void>((done) => env.timers.after(5_000, done)), true);
  env.timers.after(10, () => void turns.afterSole().then(() => note('scripts')));
  await world.play(() => false, 6_000);
  expect(events).toEqual(['hush at 0', 'writes at 300', 'scripts at 300']);
});
