/** Steps: what each condition, effect and outcome does, which entries are malformed, and what an entry may carry. */
import { describe, expect, test } from 'vitest';
import { EntryType } from '../../../src/core/store/store.js';
import type { MakeHarness } from './contract.js';
import type { Harness } from './harness.js';
import { textOf } from './harness.js';
import {
  commit,
  configPayload,
  dataPayload,
  del,
  get,
  incr,
  join,
  joinAll,
  peer,
  persist,
  referenceSize,
  referenceState,
  seq,
  session,
  set,
  setFor,
  u64,
} from './payloads.js';
import { dump, load, take } from './snapshots.js';
import { list, type StepFields, step, wipe } from './steps.js';

const outOfMemory =
  'ERR out-of-memory the memory limit is reached; see what holds the memory with: distributed status; ' +
  'raise the limit with: distributed cluster memory-limit SIZE; or let keys be evicted: distributed cache add PREFIX';
const notInteger = 'ERR not-an-integer the value of the key is not a 64-bit integer';
const overflow = 'ERR overflow the result does not fit in 64 bits; the value is unchanged';
const grown = 'ERR too-large the value would have more than 1048576 bytes; it is unchanged';
const carried =
  'ERR too-large commands that arrived together move more than 16 MiB of stored values; nothing was done, try again';

/** The outcomes of a batch, a line each. */
function run(h: Harness, ...operations: readonly Uint8Array[]): string[] {
  return textOf(h.store.run(joinAll(operations)))
    .split('\n')
    .slice(0, -1);
}

/** The value of a key, and the ms that it has left. */
function state(h: Harness, key: string): string[] {
  return run(h, step(key, { gives: 'value' }), step(key, { gives: 'time left' }));
}

function setVersion(h: Harness, version: number): void {
  h.commitPayload(configPayload({ key: 'version', value: u64(BigInt(version)) }), EntryType.config);
  h.applyAll();
}

export function stepContract(make: MakeHarness): void {
  describe('the conditions of a step', () => conditionTests(make));
  describe('the effects of a step', () => effectTests(make));
  describe('a COMMIT that holds steps', () => listTests(make));
  describe('steps in entries', () => entryTests(make));
}

function conditionTests(make: MakeHarness): void {
  test.each<[StepFields['if'], string, string]>([
    [undefined, 'OK', 'OK'],
    ['absent', '(nil)', 'OK'],
    ['present', 'OK', '(nil)'],
    [{ equal: 'old' }, 'OK', '(nil)'],
    [{ equal: 'ol' }, '(nil)', '(nil)'],
    [{ equal: '' }, '(nil)', '(nil)'],
    [{ different: 'old' }, '(nil)', 'OK'],
    [{ different: 'older' }, 'OK', 'OK'],
    [{ revision: 1 }, 'OK', '(nil)'],
    [{ revision: 2 }, '(nil)', '(nil)'],
    [{ revision: 0 }, '(nil)', 'OK'],
  ])("compare the key's value: %o", (condition, there, absent) => {
    for (const [key, reply] of [
      ['there', there],
      ['absent', absent],
    ] as const) {
      const h = make();
      run(h, set('there', 'old'));
      expect(run(h, step(key, { if: condition, does: { put: 'new' } }))).toEqual([reply]);
      const before = key === 'there' ? '"old"' : '(nil)';
      expect(run(h, get(key))).toEqual([reply === 'OK' ? '"new"' : before]);
    }
  });

  test.each<[StepFields['ifDeadline'], number, number, number, number]>([
    // Without a deadline; with an earlier one, the same one, and a later one than the new one.
    ['unset', 1, 0, 0, 0],
    ['set', 0, 1, 1, 1],
    ['later', 0, 1, 0, 0],
    ['earlier', 1, 0, 0, 1],
    ['set, earlier', 0, 0, 0, 1],
  ])("compare the key's deadline: %s", (condition, ...expected) => {
    const h = make();
    run(h, set('none', '1'), setFor('early', '1', 50), setFor('same', '1', 100), setFor('late', '1', 200));
    const expire = (key: string) => step(key, { ifDeadline: condition, deadline: { ttl: 100 }, gives: 'count' });
    expect(run(h, ...['none', 'early', 'same', 'late', 'absent'].map(expire))).toEqual(
      [...expected, 0].map((n) => `(integer) ${n}`),
    );
  });
}

function effectTests(make: MakeHarness): void {
  test('put, delete, add and splice each return the requested result', () => {
    const h = make();
    const gives = (key: string, does: StepFields['does'], outcome: StepFields['gives']) =>
      run(h, step(key, { does, gives: outcome }))[0];
    expect(gives('a', { put: 'one' }, 'value')).toBe('(nil)');
    expect(gives('a', { put: 'two' }, 'value')).toBe('"one"');
    expect(gives('a', { put: 'two' }, 'count')).toBe('(integer) 1');
    expect(gives('a', { splice: '!' }, 'length')).toBe('(integer) 4');
    expect(gives('a', { splice: 'TW', at: 0 }, 'length')).toBe('(integer) 4');
    expect(gives('a', { splice: '.', at: 6 }, 'length')).toBe('(integer) 7');
    expect(gives('a', { splice: '', at: 90 }, 'length')).toBe('(integer) 7');
    expect(gives('a', undefined, 'value')).toBe('"TWo!\\u0000\\u0000."');
    expect(gives('a', { add: 1n }, 'integer')).toBe(notInteger);
    expect(gives('a', 'delete', 'value')).toBe('"TWo!\\u0000\\u0000."');
    expect(gives('a', 'delete', 'count')).toBe('(integer) 0');
    expect(gives('b', { splice: '', at: 5 }, 'length')).toBe('(integer) 0');
    expect(gives('b', undefined, 'value')).toBe('(nil)');
    expect(gives('b', { splice: '' }, 'length')).toBe('(integer) 0');
    expect(gives('b', undefined, 'value')).toBe('""');
    expect(gives('n', { add: 2n ** 63n - 1n }, 'integer')).toBe(`(integer) ${2n ** 63n - 1n}`);
    expect(gives('n', { add: 1n }, 'integer')).toBe(overflow);
    expect(gives('n', { add: -1n }, 'status')).toBe('OK');
    expect(gives('n', undefined, 'length')).toBe('(integer) 19');
    expect(run(h, step('n', { if: 'absent', does: { add: 1n }, gives: 'integer' }))).toEqual(['(nil)']);
  });

  test('a splice is refused only if the value would exceed its maximum length', () => {
    const h = make();
    run(h, set('a', '12345'));
    const splice = (bytes: string, at: number | undefined, longest: number) =>
      step('a', { does: { splice: bytes, longest, ...(at === undefined ? {} : { at }) }, gives: 'length' });
    expect(run(h, splice('6', undefined, 5), splice('6', 5, 5), splice('6', 2 ** 32 - 2, 2 ** 31))).toEqual([
      grown,
      grown,
      grown,
    ]);
    expect(run(h, splice('x', 4, 5), splice('6', undefined, 6), get('a'))).toEqual([
      '(integer) 5',
      '(integer) 6',
      '"1234x6"',
    ]);
  });

  test("a step can keep or clear a key's deadline, or set it from a TTL or an absolute log time", () => {
    const h = make();
    const does = { put: 'v' };
    run(h, setFor('a', '1', 100));
    expect(run(h, step('a', { does }), step('a', { gives: 'time left' }))).toEqual(['OK', '(integer) 100']);
    expect(
      run(h, step('a', { deadline: 'clear', gives: 'count' }), step('a', { deadline: 'clear', gives: 'count' })),
    ).toEqual(['(integer) 1', '(integer) 0']);
    expect(state(h, 'a')).toEqual(['"v"', '(integer) -1']);
    run(h, step('a', { deadline: { logTime: h.store.logTime + 70 } }));
    expect(state(h, 'a')).toEqual(['"v"', '(integer) 70']);
    run(h, step('a', { does: { put: 'w' }, deadline: { firstTtl: 5 } }));
    expect(state(h, 'a')).toEqual(['"w"', '(integer) 70']);
    run(
      h,
      step('n', { does: { add: 3n }, deadline: { firstTtl: 5 } }),
      step('n', { does: { add: 3n }, deadline: { firstTtl: 50 } }),
    );
    expect(state(h, 'n')).toEqual(['"6"', '(integer) 5']);
    expect(state(h, 'absent')).toEqual(['(nil)', '(integer) -2']);
  });

  test('a deadline at or before the current log time deletes the key', () => {
    const h = make();
    setVersion(h, 2);
    for (const deadline of [{ ttl: 0 }, { ttl: -1 }, { ttl: 1 - 2 ** 53 }, { logTime: 1 }, { moment: -5 }]) {
      run(h, set('a', '1'));
      const keys = h.store.stats().keys;
      expect(run(h, step('a', { deadline, gives: 'count' }), get('a'))).toEqual(['(integer) 1', '(nil)']);
      expect(run(h, step('a', { does: { put: '2' }, deadline }), get('a'))).toEqual(['OK', '(nil)']);
      expect(h.store.stats().keys).toBe(keys - 1);
    }
  });

  test("an absolute expiry time is converted to log time using the entry's header, even if the entry is resent", () => {
    const h = make();
    setVersion(h, 2);
    const at = Date.UTC(2030, 0, 1);
    h.wallMs = at - 60_000;
    h.logTime = 5_000;
    h.commitPayload(dataPayload(peer, 1, 1, step('a', { does: { put: '1' }, deadline: { moment: at } })));
    h.applyAll();
    expect(state(h, 'a')).toEqual(['"1"', '(integer) 60000']);
  });

  test('a step gives the same result and state as the equivalent older operation', () => {
    const pairs: [Uint8Array, Uint8Array][] = [
      [set('a', '5'), step('a', { does: { put: '5' }, deadline: 'clear' })],
      [set('a', '6', 1), step('a', { if: 'absent', does: { put: '6' }, deadline: 'clear' })],
      [set('a', '7', 2), step('a', { if: 'present', does: { put: '7' }, deadline: 'clear' })],
      [setFor('b', '1', 90), step('b', { does: { put: '1' }, deadline: { ttl: 90 } })],
      [set('b', '2', 16), step('b', { does: { put: '2' } })],
      [incr('b', 40n), step('b', { does: { add: 40n }, gives: 'integer' })],
      [persist('b'), step('b', { deadline: 'clear', gives: 'count' })],
      [persist('b'), step('b', { deadline: 'clear', gives: 'count' })],
      [del('c'), step('c', { does: 'delete', gives: 'count' })],
      [del('a'), step('a', { does: 'delete', gives: 'count' })],
      [get('b'), step('b', { gives: 'value' })],
    ];
    const [old, fresh] = [make(), make()];
    for (const [operation, equivalent] of pairs) {
      expect(run(fresh, equivalent)).toEqual(run(old, operation));
      expect(fresh.store.stats()).toMatchObject(stateOf(old));
    }
    expect(fresh.store.stats().stateHash).toBe(referenceState(dump(fresh.store)));
  });
}

function stateOf(h: Harness): object {
  const { revision, keys, stateHash, logicalBytes } = h.store.stats();
  return { revision, keys, stateHash, logicalBytes };
}

function listTests(make: MakeHarness): void {
  test('applies its steps in order at one revision, and returns each result', () => {
    const h = make();
    run(h, set('a', '1'));
    const { revision } = h.store.stats();
    const outcomes = run(
      h,
      list(
        [['a', revision]],
        step('a', { does: { add: 1n }, gives: 'integer' }),
        step('a', { if: { equal: '2' }, does: { put: 'x' }, gives: 'value' }),
        step('a', { does: { add: 1n }, gives: 'integer' }),
        step('a', { if: 'absent', does: { put: 'y' } }),
        step('a', { if: { revision: revision + 1 }, does: 'delete', gives: 'count' }),
        step('a', { if: 'absent', does: { put: 'y' } }),
        step('b', { does: { splice: 'abc' }, gives: 'length' }),
        step('b', { does: 'delete', gives: 'count' }),
      ),
    );
    expect(outcomes).toEqual([`[(integer) 2,"2",${notInteger},(nil),(integer) 1,OK,(integer) 3,(integer) 1]`]);
    expect(dump(h.store)).toMatchObject([{ revision: revision + 1 }]);
    expect(h.store.stats()).toMatchObject({ revision: revision + 1, keys: 1 });
  });

  test('uses no revision if nothing changes, and does nothing after a failed check', () => {
    const h = make();
    run(h, set('a', '1'));
    const before = h.store.stats();
    expect(run(h, list([]), list([], step('a', { gives: 'value' }), step('b', { does: 'delete' })))).toEqual([
      '[]',
      '["1",OK]',
    ]);
    expect(run(h, list([['a', 7]], step('a', { does: 'delete' })))).toEqual([
      'ERR conflict key "a" has changed since BEGIN; nothing was written',
    ]);
    expect(h.store.stats()).toMatchObject({ revision: before.revision, stateHash: before.stateHash });
  });

  test('a wipe step deletes all keys, including keys written by earlier steps, and later steps still run', () => {
    const h = make();
    run(h, set('a', 'old'), setFor('b', 'old', 5));
    const before = h.store.stats();
    const outcomes = run(
      h,
      list(
        [['a', before.revision - 1]],
        step('a', { does: { put: 'new' }, gives: 'value' }),
        step('c', { does: { put: 'c' } }),
        step('c', { gives: 'value' }),
        wipe(),
        step('c', { gives: 'value' }),
        step('a', { if: 'absent', does: { put: 'last' } }),
        step('b', { does: 'delete', gives: 'count' }),
      ),
    );
    expect(outcomes).toEqual(['["old",OK,"c",OK,(nil),OK,(integer) 0]']);
    expect(dump(h.store)).toMatchObject([{ revision: before.revision + 1 }]);
    expect(run(h, get('a'), get('b'), get('c'))).toEqual(['"last"', '(nil)', '(nil)']);
    expect(run(h, wipe(), wipe(), list([], wipe()))).toEqual(['OK', 'OK', '[OK]']);
    expect(h.store.stats()).toMatchObject({ revision: before.revision + 2, keys: 0, logicalBytes: 0 });
  });

  test('a wipe step frees the memory of all keys, and keeps system records', () => {
    const h = make();
    setVersion(h, 5);
    h.commitPayload(configPayload({ key: 'limit', value: u64(1_000n) }), EntryType.config);
    h.applyAll();
    const value = 'v'.repeat(600);
    const { logicalBytes, stateHash } = h.store.stats();
    expect(run(h, set('a', value), set('b', value))).toEqual(['OK', outOfMemory]);
    expect(run(h, list([], step('b', { does: { put: value } }), wipe()))).toEqual(['[OK,OK]']);
    expect(h.store.stats()).toMatchObject({ keys: 0, logicalBytes, stateHash });
    expect(run(h, set('a', value), list([], wipe(), step('b', { does: { put: value } })))).toEqual(['OK', '[OK,OK]']);
    expect(h.store.system('version')).toEqual(u64(5n));
  });

  test('applies joined steps on several keys atomically', () => {
    const h = make();
    const setAll = (...keys: readonly string[]) =>
      joinAll(
        keys.map((key, i) => {
          const more = i < keys.length - 1;
          return step(key, { if: 'absent', does: { put: key }, more, gives: more ? 'status' : 'count' });
        }),
      );
    expect(run(h, list([], setAll('a', 'b', 'c'), setAll('d', 'b'), setAll('d')))).toEqual([
      '[(integer) 3,(integer) 0,(integer) 1]',
    ]);
    expect(
      dump(h.store)
        .map(({ key }) => textOf(key))
        .sort(),
    ).toEqual(['a', 'b', 'c', 'd']);
    const fenced = join(
      step('a', { if: { equal: 'a' }, more: true }),
      step('n', { does: { add: 2n }, gives: 'integer' }),
    );
    expect(run(h, list([], fenced, step('a', { does: 'delete' }), fenced))).toEqual(['[(integer) 2,OK,(nil)]']);
    // A first part that fails takes the others with it.
    run(h, set('text', 'x'));
    const parts = joinAll([
      step('text', { does: { add: 1n }, more: true }),
      step('b', { does: 'delete', more: true }),
      step('c', { does: 'delete', gives: 'count' }),
    ]);
    expect(run(h, list([], parts, step('b', { gives: 'value' })), get('c'))).toEqual([`[${notInteger},"b"]`, '"c"']);
  });

  test('is checked against the memory limit as a whole', () => {
    const h = make();
    const size = referenceSize(1, 1_000);
    const large = (key: string) => step(key, { does: { put: 'x'.repeat(1_000) }, gives: 'count' });
    run(h, set('a', 'x'.repeat(1_000)), set('b', 'x'.repeat(1_000)));
    h.commitLimit(h.store.stats().logicalBytes + 2 * referenceSize(5, 8) + size - 1);
    const { logicalBytes } = h.store.stats();
    const before = stateOf(h);
    expect(run(h, list([], large('c'), large('d')))).toEqual([outOfMemory]);
    expect(run(h, list([], step('a', { does: 'delete' }), large('c'), large('a'), large('d')))).toEqual([outOfMemory]);
    expect(stateOf(h)).toEqual(before);
    const moved = list(
      [],
      step('a', { does: 'delete' }),
      large('c'),
      step('b', { does: 'delete' }),
      large('d'),
      large('d'),
    );
    expect(run(h, moved)).toEqual(['[OK,(integer) 1,OK,(integer) 1,(integer) 1]']);
    expect(h.store.stats().logicalBytes).toBe(logicalBytes);
    expect(h.store.stats().keys).toBe(2);
  });

  test('is applied in slices, and invisible until it is done', () => {
    const h = make();
    setVersion(h, 2);
    const keys = Array.from({ length: 30_000 }, (_, i) => `k${i % 20_000}`);
    const steps = keys.map((key) => step(key, { does: { add: 1n }, gives: 'integer' }));
    const reader = h.open();
    h.commitPayload(dataPayload(peer, 1, 1, list([], ...steps)));
    let slices = 0;
    for (; h.store.apply() === 'more'; slices++) {
      const { applied, keys } = h.store.stats();
      expect(keys).toBe(applied === 1 ? 0 : 20_000);
    }
    expect(slices).toBeGreaterThan(2);
    expect(h.send(reader, 'COUNT\nMGET k0 k9999 k10000\n')).toBe('(integer) 20000\n["2","2","1"]\n');
    expect(h.store.stats().keys).toBe(20_000);
  });
}

function entryTests(make: MakeHarness): void {
  /** Whether an entry with these operations takes effect in the version. */
  const takesEffect = (version: number, ...operations: readonly Uint8Array[]) => {
    const h = make();
    setVersion(h, version);
    const { revision } = h.store.stats();
    h.commitPayload(dataPayload(peer, 1, operations.length, ...operations));
    h.applyAll();
    return h.store.stats().revision > revision;
  };

  test('data version 1 rejects all steps', () => {
    for (const operation of [
      step('a', { does: { put: '1' } }),
      list([], step('a', { does: { put: '1' } })),
      list([]),
    ]) {
      expect(takesEffect(1, operation)).toBe(false);
      expect(takesEffect(2, operation)).toBe(true);
      expect(takesEffect(3, operation)).toBe(true);
    }
  });

  test('data version 4 rejects the step that deletes all keys', () => {
    for (const operation of [wipe(), list([], wipe())]) {
      expect(takesEffect(4, operation)).toBe(false);
      expect(takesEffect(5, operation)).toBe(true);
    }
  });

  test('loading a snapshot restores the data version, so the next entry may contain steps', () => {
    const h = make();
    setVersion(h, 2);
    const other = make();
    expect(load(other.store, take(h.store))).toBe('ok');
    for (const one of [h, other]) {
      one.records.length = 1;
      one.commitPayload(dataPayload(peer, 1, 1, step('a', { does: { put: '1' } })));
      one.applyAll();
      expect(one.store.stats().keys).toBe(1);
    }
    expect(stateOf(other)).toEqual(stateOf(h));
  });

  /** A STEP with other bytes at some offsets of its head. */
  const changed = (bytes: Uint8Array, ...changes: readonly (readonly [number, number])[]) => {
    const copy = bytes.slice();
    for (const [at, byte] of changes) copy[at] = byte;
    return copy;
  };
  const plain = step('key1', { does: { put: '1234' } });
  const more = (fields: StepFields) => step('a', { ...fields, more: true });

  test.each<[string, Uint8Array]>([
    ['an unknown flag', changed(plain, [1, 1])],
    ['an unknown outcome', changed(plain, [1, 0x60])],
    ['an unknown condition on the value', changed(plain, [2, 6])],
    ['an unknown condition on the deadline', changed(plain, [2, 0x60])],
    ['an unknown effect on the value', changed(plain, [3, 6])],
    ['an unknown effect on the deadline', changed(join(plain, u64(1n)), [1, 8], [3, 0x61])],
    ['a time without a use', changed(join(plain, u64(1n)), [1, 8])],
    ['no time where there must be one', changed(plain, [3, 0x21])],
    ['a time of 2^53', step('a', { deadline: { ttl: 2 ** 53 } })],
    ['a time of -2^53', step('a', { deadline: { moment: -(2 ** 53) } })],
    ['a later deadline without a new one', step('a', { ifDeadline: 'later', deadline: 'clear' })],
    ['an earlier one with a TTL for new keys', step('a', { ifDeadline: 'earlier', deadline: { firstTtl: 1 } })],
    ['a deletion with a deadline', step('a', { does: 'delete', deadline: 'clear' })],
    ['an integer without an add', step('a', { does: { put: '1' }, gives: 'integer' })],
    ['a value where none is needed', changed(plain, [3, 0])],
    ['an add of 4 bytes', changed(plain, [3, 3])],
    ['a splice of 4 bytes', changed(plain, [3, 4])],
    ['a comparison with more bytes than there are', changed(step('a', { if: { equal: 'xyz' } }), [13, 4])],
    ['a comparison with fewer', changed(step('a', { if: { equal: 'xyz' } }), [13, 2])],
    ['MORE outside of a COMMIT', join(more({ does: { put: '1' } }), step('a', {}))],
    ['MORE at the end of a COMMIT', list([], more({}))],
    ['MORE with an outcome', list([], more({ gives: 'count' }), step('a', {}))],
    ['an add behind an effect', list([], more({ does: 'delete' }), more({}), step('b', { does: { add: 1n } }))],
    ['a splice behind an effect', list([], more({ deadline: 'clear' }), step('b', { does: { splice: 'x' } }))],
    ['a deletion of all keys that names one', step('a', { does: 'wipe' })],
    ['one that has a value', changed(wipe(), [8, 4])],
    ['one with a condition', step('', { if: 'present', does: 'wipe' })],
    ['one with a deadline', changed(wipe(), [3, 0x15])],
    ['one with an outcome', step('', { does: 'wipe', gives: 'count' })],
    ['one after MORE', list([], more({}), wipe())],
    ['one that is not the last part', list([], step('', { does: 'wipe', more: true }), step('a', {}))],
    ['one after a SEQ', join(session(), seq(3, 1), wipe())],
    ['an old operation among steps', list([], set('a', '1'))],
    ['a step among old operations', commit([], step('a', { does: { put: '1' } }))],
  ])('%s is malformed', (_, operation) => {
    expect(takesEffect(5, set('first', '1'), operation)).toBe(false);
  });

  test('a multi-part step left unfinished at the end of a COMMIT is malformed, even if a DEL follows', () => {
    expect(takesEffect(2, list([], more({})), del('a'))).toBe(false);
    expect(takesEffect(2, list([], step('a', {})), del('a'))).toBe(true);
  });

  test('unusual but valid steps take effect', () => {
    expect(takesEffect(2, list([], more({}), step('b', { does: { add: 1n } })), step('', { does: { put: '' } }))).toBe(
      true,
    );
    expect(
      takesEffect(2, step('a', { deadline: { ttl: 2 ** 53 - 1 } }), step('a', { deadline: { moment: 1 - 2 ** 53 } })),
    ).toBe(true);
  });

  test('SEQ is valid only before a single step that has a short result', () => {
    const h = make();
    setVersion(h, 2);
    const n = Number(h.send(h.open(), 'SESSION\n').slice('(integer) '.length));
    const apply = (sequence: number, commands: number, ...operations: readonly Uint8Array[]) => {
      const { revision } = h.store.stats();
      h.commitPayload(dataPayload(peer, sequence, commands, ...operations));
      h.applyAll();
      return h.store.stats().revision - revision;
    };
    const add = join(seq(n, 1), step('a', { does: { add: 1n }, gives: 'integer' }));
    // Revisions for the origin, the step and its session record; then for the origin alone.
    expect([apply(1, 1, add), apply(2, 1, add)]).toEqual([3, 1]);
    expect(apply(3, 1, seq(n, 2), step('a', { gives: 'value' }))).toBe(0);
    expect(apply(3, 1, seq(n, 2), list([]))).toBe(0);
    for (const [i, gives] of (['status', 'count', 'length', 'time left'] as const).entries()) {
      expect(apply(3 + i, 1, seq(n, 2 + i), step('a', { gives }))).toBe(2);
    }
    const c = h.open();
    expect(h.send(c, `SESSION ${n}\n`)).toBe('OK\n');
    expect(h.send(c, 'SEQ 1 DEL a\nSEQ 2 DEL a\nSEQ 3 DEL a\nSEQ 4 DEL a\nSEQ 5 DEL a\n')).toBe(
      '(integer) 1\nOK\n(integer) 0\n(integer) 1\n(integer) -1\n',
    );
  });

  test('at the memory limit, a sequenced step is refused if it writes, but accepted if it deletes', () => {
    const h = make();
    setVersion(h, 2);
    const c = h.open();
    const n = Number(h.send(c, 'SESSION\nSET a 1\n').split('\n')[0]!.slice('(integer) '.length));
    h.commitLimit(1);
    const before = h.store.stats().keys;
    const put = step('a', { does: { put: '2' } });
    h.commitPayload(dataPayload(peer, 1, 2, seq(n, 1), put, seq(n, 2), step('a', { does: 'delete', gives: 'count' })));
    h.applyAll();
    expect(h.store.stats().keys).toBe(before - 1);
    expect(h.send(c, 'SEQ 1 DEL b\nSEQ 2 DEL b\n')).toBe('(integer) 0\n(integer) 1\n');
  });

  test('an entry may copy up to 16 MiB of existing values, and a command beyond that does nothing', () => {
    const h = make();
    setVersion(h, 2);
    const million = 'x'.repeat(1_048_576);
    const expire = step('a', { deadline: { ttl: 1_000_000 }, gives: 'count' });
    const append = step('a', { does: { splice: 'y', longest: 2 ** 32 - 1 }, gives: 'length' });
    expect(run(h, set('a', million), ...Array.from({ length: 17 }, () => expire)).slice(15)).toEqual([
      '(integer) 1',
      '(integer) 1',
      carried,
    ]);
    expect(
      run(h, list([], ...Array.from({ length: 16 }, () => expire)), step('a', { does: { put: '' } }), append),
    ).toEqual([`[${'(integer) 1,'.repeat(15)}(integer) 1]`, 'OK', '(integer) 1']);
    run(h, set('a', million));
    const before = stateOf(h);
    expect(
      run(h, expire, list([], step('b', { does: { put: '1' } }), ...Array.from({ length: 16 }, () => expire))),
    ).toEqual(['(integer) 1', carried]);
    expect(h.store.stats().revision).toBe((before as { revision: number }).revision + 1);
    const read = step('a', { gives: 'value' });
    const failing = step('a', { does: { add: 1n }, gives: 'value' });
    expect(run(h, failing, ...Array.from({ length: 14 }, () => read), expire, read, list([], read)).slice(15)).toEqual([
      '(integer) 1',
      carried,
      carried,
    ]);
    expect(run(h, list([], ...Array.from({ length: 17 }, () => read)))).toEqual([carried]);
    const zeros = (at: number) => step('z', { does: { splice: 'y', at, longest: 2 ** 32 - 1 }, gives: 'length' });
    expect(run(h, zeros(16_777_217), zeros(2 ** 32 - 2), zeros(16_777_216))).toEqual([
      carried,
      carried,
      '(integer) 16777217',
    ]);
  });

  test('an oversized splice does not use up the memory reserved for later operations', () => {
    const far = step('a', { does: { splice: 'y', at: 4_290_000_000, longest: 2 ** 32 - 1 } });
    expect(takesEffect(2, far, persist('b'))).toBe(true);
  });

  test('a session stores every kind of step result', () => {
    const h = make();
    setVersion(h, 2);
    const c = h.open();
    const n = Number(h.send(c, 'SESSION\nSET text x\n').split('\n')[0]!.slice('(integer) '.length));
    const long = step('text', { does: { splice: 'y', longest: 1 } });
    const huge = step('z', { does: { splice: 'y', at: 2 ** 25, longest: 2 ** 32 - 1 } });
    const nil = step('text', { if: 'absent' });
    const steps = [long, huge, nil, step('text', { does: { add: 1n } })];
    h.commitPayload(dataPayload(peer, 1, 4, ...steps.map((one, i) => join(seq(n, 1 + i), one))));
    h.commitPayload(dataPayload(peer, 2, 1, session(n)));
    h.applyAll();
    expect(h.send(c, 'SEQ 1 DEL b\nSEQ 2 DEL b\nSEQ 3 DEL b\nSEQ 4 DEL b\n')).toBe(
      `${grown}\n${carried}\n(nil)\n${notInteger}\n`,
    );
  });
}
