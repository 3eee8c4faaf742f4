/** RANGE in a COMMIT: what every store must see of a range that has changed. */
import { describe, expect, test } from 'vitest';
import { EntryType } from '../../../src/core/store/store.js';
import type { MakeHarness } from './contract.js';
import { bytesOf, type Harness, textOf } from './harness.js';
import {
  commit,
  configPayload,
  dataPayload,
  del,
  joinAll,
  peer,
  type Range,
  range,
  set,
  setFor,
  u64,
} from './payloads.js';
import { list } from './steps.js';

const OK = 'OK\n';
const conflict = (key: string) => `ERR conflict key "${key}" has changed since BEGIN; nothing was written\n`;

function run(h: Harness, ...operations: readonly Uint8Array[]): string {
  return textOf(h.store.run(joinAll(operations)));
}

/** What a COMMIT that depends on the range, and writes another key, replies. */
function check(h: Harness, one: Range): string {
  return run(h, commit([], range(one), set('zz', '')));
}

export function rangeContract(make: MakeHarness): void {
  describe('a COMMIT that depends on a range', () => {
    test('succeeds if the range still contains the same keys', () => {
      const h = make();
      run(h, set('a', '1'), set('b', '2'), set('c', '3'), set('', '0'));
      const keys = (...names: string[]) => names.map((key) => ({ key }));
      expect(check(h, { from: 'a', to: 'c', keys: keys('a', 'b') })).toBe(OK);
      expect(check(h, { from: '', to: 'b', keys: keys('', 'a') })).toBe(OK);
      expect(check(h, { from: 'b', to: '', keys: keys('b', 'c', 'zz') })).toBe(OK);
      expect(check(h, { from: 'd', to: 'e', keys: [] })).toBe(OK);
      expect(check(h, { from: 'e', to: 'd', keys: [] })).toBe(OK);
      // One that is missing, one too many, and another one in place of one.
      expect(check(h, { from: 'a', to: 'c', keys: keys('a') })).toBe(conflict('a'));
      expect(check(h, { from: 'a', to: 'c', keys: keys('a', 'b', 'c') })).toBe(conflict('a'));
      expect(check(h, { from: 'a', to: 'c', keys: keys('a', 'ba') })).toBe(conflict('a'));
      expect(check(h, { from: 'aa', to: '', keys: [] })).toBe(conflict('aa'));
    });

    test('a changed value causes a conflict only if the range was read with values', () => {
      const h = make();
      run(h, set('a', '1'));
      const { revision } = h.store.stats();
      const seen = { from: 'a', to: 'b', keys: [{ key: 'a', revision }] };
      expect(check(h, { ...seen, values: true })).toBe(OK);
      run(h, set('a', '1'));
      expect(check(h, { ...seen, values: true })).toBe(conflict('a'));
      expect(check(h, seen)).toBe(OK);
    });

    test("the range check sees earlier commands in the entry, but not the COMMIT's own writes", () => {
      const h = make();
      const own = { from: 'k', to: 'l', keys: [{ key: 'k1' }] };
      const both = { from: 'k', to: 'l', keys: [{ key: 'k1' }, { key: 'k2' }] };
      expect(run(h, set('k1', ''), commit([], set('k2', ''), range(own)), commit([], range(both), del('k1')))).toBe(
        OK.repeat(3),
      );
      expect(run(h, commit([], range(both), set('x', '')), commit([], range({ ...own, keys: [{ key: 'k2' }] })))).toBe(
        conflict('k') + OK,
      );
    });

    test('ignores keys that have expired by the log time of its entry', () => {
      const h = make();
      h.commitPayload(configPayload({ key: 'version', value: u64(3n) }), EntryType.config);
      h.commitPayload(dataPayload(peer, 1, 2, set('a', ''), setFor('b', '', 5)));
      const both = { from: 'a', to: 'c', keys: [{ key: 'a' }, { key: 'b' }] };
      h.commitPayload(dataPayload(peer, 2, 1, commit([], range(both), set('first', ''))));
      h.logTime += 5;
      h.commitPayload(dataPayload(peer, 3, 1, commit([], range(both), set('second', ''))));
      const one = { ...both, keys: [{ key: 'a' }] };
      h.commitPayload(dataPayload(peer, 4, 1, commit([], range(one), set('third', ''))));
      h.applyAll();
      expect(h.send(h.open(), 'MGET first second third\n')).toBe('["",null,""]\n');
    });

    test('compares thousands of keys, in slices', () => {
      const h = make();
      const keys = Array.from({ length: 10_000 }, (_, i) => ({ key: `k${i}` }));
      for (let i = 0; i < keys.length; i += 1_000) run(h, ...keys.slice(i, i + 1_000).map(({ key }) => set(key, '')));
      expect(check(h, { from: 'k', to: 'l', keys })).toBe(OK);
      run(h, del('k5000'), set('k10000', ''));
      expect(check(h, { from: 'k', to: 'l', keys })).toBe(conflict('k'));
    });

    test('a RANGE operation is malformed below data version 3, outside a COMMIT, or with too many keys', () => {
      const one = range({ from: 'a', to: 'b', keys: [] });
      const takesEffect = (version: number, ...operations: readonly Uint8Array[]) => {
        const h = make();
        h.commitPayload(configPayload({ key: 'version', value: u64(BigInt(version)) }), EntryType.config);
        h.commitPayload(dataPayload(peer, 1, operations.length, ...operations));
        h.applyAll();
        return h.store.system('o'.concat(textOf(new Uint8Array(16).fill(peer.identity)))) !== undefined;
      };
      expect(takesEffect(3, commit([], one, set('x', '')))).toBe(true);
      expect(takesEffect(2, commit([], one, set('x', '')))).toBe(false);
      expect(takesEffect(3, one)).toBe(false);
      expect(takesEffect(3, list([], one))).toBe(false);
      const many = (number: number) => range({ from: 'a', to: 'b', keys: [], number });
      expect(takesEffect(3, commit([], many(10_000)))).toBe(true);
      expect(takesEffect(3, commit([], many(10_001)))).toBe(false);
      expect(takesEffect(5, commit([], many(1_000_000)))).toBe(true);
      expect(takesEffect(5, commit([], many(1_000_001)))).toBe(false);
      expect(takesEffect(3, commit([], many(5_000), many(5_001)))).toBe(false);
      expect(takesEffect(3, commit([], range({ from: 'a', to: 'b', keys: [], seed: 2n ** 53n })))).toBe(false);
      expect(takesEffect(3, commit([], many(4_000_000_000), many(4_000_000_000)))).toBe(false);
    });
  });

  test('compares keys as raw bytes', () => {
    const h = make();
    run(h, set('\xff', ''), set('\xfe', ''));
    expect(bytesOf('\xff')).toEqual(Uint8Array.of(255));
    expect(check(h, { from: '\xff', to: '', keys: [{ key: '\xff' }, { key: 'zz' }] })).toBe(conflict('\\udcff'));
    expect(check(h, { from: '\xff', to: '', keys: [{ key: '\xff' }] })).toBe(OK);
  });
}
