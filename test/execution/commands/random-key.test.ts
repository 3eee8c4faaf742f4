/** The work of RANDOMKEY in scripts, on the store's index and without one, as on a thread. */
import { beforeAll, describe, expect, it, vi } from 'vitest';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Budget } from '../../../src/execution/budget/budget.js';
import type { Source } from '../../../src/execution/commands/keyspace.js';
import { runRequest } from '../../../src/execution/executor/run-request.js';
import { testOptions } from '../../core/store/harness.js';
import { scriptOf } from '../../support/keyspace.js';
import { RoundsOnStore } from './collections/rounds-on-store.js';

const count = 5_000;
const store = new WasmStore(testOptions());
const rounds = new RoundsOnStore(store);
const unindexed: Source = {
  read: (key, timeMs) => store.read(key, timeMs),
  page: (key) => store.page(key),
  keys: (from, to, limit, timeMs) => store.keys(from, to, limit, timeMs),
  count: (timeMs) => store.count(timeMs),
};

beforeAll(() => void rounds.call('MSET', ...Array.from({ length: count }, (_, i) => [`k${i}`, i]).flat()));

describe.each([
  ['with', store, 0],
  ['without', unindexed, 4],
])('RANDOMKEY %s an index', (_, source, maxWalks) => {
  function run(script: string) {
    const keys = vi.spyOn(store, 'keys').mockClear();
    const budget = new Budget(1e9, { depth: 200, mayContinue: () => true });
    const outcome = runRequest({ program: scriptOf(script), permissions: 'all' }, rounds.keyspace(source), budget);
    if (outcome.kind !== 'done') expect.fail(outcome.kind);
    return { reply: outcome.reply, walks: keys.mock.results.reduce((sum, { value }) => sum + value.length, 0) / count };
  }

  it('returns many different random keys with few index walks', () => {
    const { reply, walks } = run("local t = {} for i = 1, 500 do t[i] = redis.call('randomkey') end return t");
    expect(new Set(reply as string[]).size).toBeGreaterThan(440);
    expect(walks).toBeLessThanOrEqual(maxWalks);
  });

  it('finds the keys that the script has written, and none that it has deleted', () => {
    const { reply, walks } = run(`redis.call('set', 'own', 1)
      for i = 0, ${count} do assert(redis.call('del', redis.call('randomkey')) == 1) end
      return redis.call('randomkey')`);
    expect(reply).toBeNull();
    expect(walks).toBeLessThan(20);
    const wipe = "redis.call('randomkey') redis.call('randomkey') redis.call('flushall')";
    const fill = "for i = 1, 300 do redis.call('set', 'own' .. i, 1) end";
    expect(run(`${wipe} ${fill} return redis.call('randomkey')`).reply).toMatch(/^own/);
  });
});
