/** Work on a View, on a node whose answers the test decides. */
import { expect, it } from 'vitest';
import { Atomic, type AtomicTools, type Work } from '../../src/redis/scripts/atomic.js';

const get: Work = { keys: ['k'], run: (view) => ({ reply: view.get('k'), messages: [], steps: 0 }) };

/** `read` gives the value of the key. `after` is called when the connections are given back. */
function atomicWith(read: () => string, after = () => {}): Atomic {
  const ask: AtomicTools['ask'] = async (...commands) => commands.map(([name]) => (name === 'MGET' ? [read()] : 'OK'));
  const tools = { ask, now: () => 0, random: { float: () => 0.5 } } as AtomicTools;
  return new Atomic({
    use: (work) => work(tools).finally(after),
    atLeader: async () => undefined,
    time: () => 0,
    sleep: async () => {},
  });
}

it('work sees no value that was read before it arrived', async () => {
  let late: Promise<unknown> | undefined;
  const atomic: Atomic = atomicWith(() => {
    if (late) return 'new';
    late = atomic.run(get);
    return 'old';
  });
  expect([await atomic.run(get), await late]).toEqual(['old', 'new']);
});

it('work is done that arrives just when the last one with its keys is over', async () => {
  let uses = 0;
  const reply = await new Promise((resolve) => {
    const atomic: Atomic = atomicWith(
      () => 'value',
      () => {
        if (++uses === 1) void atomic.run(get).then(resolve);
      },
    );
    void atomic.run(get);
  });
  expect(reply).toBe('value');
}, 10_000);

it('work that has a conflict in every turn fails at last, and the next one is done', async () => {
  let turns = 0;
  const ask: AtomicTools['ask'] = async (...commands) =>
    commands.map(([name]) => (name === 'MGET' ? ['old'] : name === 'EXEC' ? null : 'OK'));
  const inTurn: AtomicTools['inTurn'] = (work) => (++turns < 1_000 ? work() : Promise.reject(new Error('no end')));
  const tools = { ask, inTurn, afterSoleTurn: async () => {}, now: () => 0, random: { float: () => 0.5 } };
  const atomic = new Atomic({
    use: (work) => work(tools as AtomicTools),
    atLeader: async () => undefined,
    time: () => 100 * turns,
    sleep: async () => {},
  });
  const set: Work = { keys: ['k'], run: (view) => ({ reply: view.delete('k') ? 1 : 0, messages: [], steps: 0 }) };
  await expect(atomic.run(set)).rejects.toMatchObject({ text: expect.stringMatching(/^TRYAGAIN /) });
  expect(turns).toBe(50);
  expect(await atomic.run(get)).toBe('old');
});
