/** The operations of data version 6: ATOMIC, stamps, guards, ordered sequences and the closing of sessions. */
import { describe, expect, test } from 'vitest';
import { EntryType } from '../../../src/core/store/store.js';
import type { MakeHarness } from './contract.js';
import { type Harness, textOf } from './harness.js';
import {
  closeSession,
  commit,
  configPayload,
  dataPayload,
  del,
  get,
  join,
  joinAll,
  operation,
  peer,
  seq,
  session,
  set,
  u32,
  u64,
} from './payloads.js';
import { dump, load, take } from './snapshots.js';
import { atomic, atomicOf, type Clause, guarded, step, wipe } from './steps.js';

/** The outcomes of a batch, a line each. */
const run = (h: Harness, ...operations: readonly Uint8Array[]): string[] =>
  textOf(h.store.run(joinAll(operations)))
    .split('\n')
    .slice(0, -1);

function configure(h: Harness, key: string, value: number): void {
  h.commitPayload(configPayload({ key, value: u64(BigInt(value)) }), EntryType.config);
  h.applyAll();
}

const put = (key: string): Clause => [key, { does: { put: '1' } }];
const remove = (key: string): Clause => [key, { does: 'delete' }];
const present = (key: string): Clause => [key, { if: 'present' }];
const guard = step('lock', { if: { equal: 'me' } });

export function atomicContract(make: MakeHarness): void {
  describe('the command results added in data version 6', () => outcomeTests(make));
  describe('entries of data version 6', () => entryTests(make));
}

function outcomeTests(make: MakeHarness): void {
  test('an ATOMIC returns its revision and deletion count, or its first failed condition', () => {
    const both = atomic(present('a'), present('b'), remove('a'), remove('a'), remove('b'), put('c'));
    expect(run(make(), atomic(put('a')), both, set('b', '1'), both, atomic(present('c')))).toEqual([
      '{"revision":1,"deleted":0}',
      '{"failed":1}',
      'OK',
      '{"revision":3,"deleted":2}',
      '{"revision":3,"deleted":0}',
    ]);
  });

  test('an ATOMIC of thousands of parts is applied in slices, at one revision', () => {
    const h = make();
    configure(h, 'version', 6);
    const keys = Array.from({ length: 8_000 }, (_, i) => `k${i}`);
    const absent = keys.map((key): Clause => [key, { if: 'absent' }]);
    h.commitPayload(dataPayload(peer, 1, 1, atomic(...absent, ...keys.map(put))));
    h.applyAll();
    expect(h.store.stats()).toMatchObject({ keys: 8_000, revision: 3 });
  });

  test('the largest possible revision keeps all its digits in stamped values and replies', () => {
    const h = make();
    const { state, chunks } = take(make().store);
    expect(load(h.store, { state: { ...state, revision: 2 ** 53 - 3 }, chunks })).toBe('ok');
    expect(
      run(h, step('a', { does: { stamp: '' } }), atomic(['b', { does: { stamp: '!' } }]), get('a'), get('b')),
    ).toEqual(['OK', '{"revision":9007199254740991,"deleted":0}', '"9007199254740990"', '"9007199254740991!"']);
  });

  test('a guard is evaluated before the conflict checks', () => {
    const stale = guarded(guard, commit([{ key: 'a', revision: 9 }], set('a', '1')));
    const fresh = guarded(guard, commit([{ key: 'a', revision: 0 }], set('a', '2')));
    expect(run(make(), stale, fresh, set('lock', 'me'), stale, fresh, get('a'))).toEqual([
      '(nil)',
      '(nil)',
      'OK',
      expect.stringMatching(/^ERR conflict key "a"/),
      'OK',
      '"2"',
    ]);
  });

  test("a snapshot keeps a session's stored ATOMIC replies and its ORDERED sequence position", () => {
    const [h, other] = [make(), make()];
    const first = [seq(1, 1, 0, true), atomic(remove('a')), seq(1, 2, 0, true), atomic(put('b'), present('a'))];
    const replies = ['{"revision":3,"deleted":1}', '{"failed":1}'];
    expect(run(h, session(), set('a', '1'), ...first).slice(2)).toEqual(replies);
    expect(load(other.store, take(h.store))).toBe('ok');
    expect(run(other, ...first, seq(1, 4, 0, true), del('a'), seq(1, 3, 0, true), del('a'))).toEqual([
      ...replies,
      expect.stringMatching(/^ERR order the sequence before 4 /),
      '(integer) 0',
    ]);
  });

  test('closing a session deletes its record, and closing it again uses no revision', () => {
    const h = make();
    expect(run(h, session(), closeSession(1), closeSession(1), session(1)).slice(1)).toEqual([
      'OK',
      'OK',
      expect.stringMatching(/^ERR session number 1 /),
    ]);
    expect([h.store.stats().revision, h.store.stats().logicalBytes, dump(h.store)]).toEqual([2, 0, []]);
  });

  test('at the memory limit, a sequenced ATOMIC is refused only if it may store data', () => {
    const h = make();
    run(h, session(), set('a', '1'), set('more than the reserve', 'v'.repeat(300_000)));
    configure(h, 'limit', 1);
    expect(run(h, seq(1, 1), atomic(remove('a'), put('a')), seq(1, 1), atomic(present('a'), remove('a')))).toEqual([
      expect.stringMatching(/^ERR out-of-memory/),
      '{"revision":5,"deleted":1}',
    ]);
  });
}

function entryTests(make: MakeHarness): void {
  /** Whether an entry with a SET and this command takes effect. */
  function takesEffect(version: number, command: Uint8Array): boolean {
    const h = make();
    configure(h, 'version', version);
    h.commitPayload(dataPayload(peer, 1, 2, set('first', '1'), command));
    h.applyAll();
    return h.store.stats().keys > 0;
  }
  const withWord = (bytes: Uint8Array, at: number, word: number) =>
    join(bytes.subarray(0, at), u32(word), bytes.subarray(at + 4));

  test.each<[string, Uint8Array]>([
    ['an ATOMIC', atomic(present('a'), put('a'))],
    ['an ATOMIC after a SEQ', join(seq(1, 1), atomic(put('a')))],
    ['a stamp', step('a', { does: { stamp: 'x' } })],
    ['a guard alone', guarded(guard, commit([]))],
    ['a guard before checks', guarded(guard, commit([{ key: 'a', revision: 0 }], del('a')))],
    ['an ordered SEQ', join(seq(1, 1, 0, true), del('a'))],
    ['the closing of a session', closeSession(1)],
  ])('%s needs data version 6', (_, command) => {
    expect([takesEffect(5, command), takesEffect(6, command)]).toEqual([false, true]);
  });

  test.each<[string, Uint8Array]>([
    ['an empty ATOMIC', atomicOf()],
    ['an ATOMIC with a check', withWord(atomicOf(u32(0, 0, 0), step('a', {})), 4, 1)],
    ['an ATOMIC of two steps', atomicOf(step('a', {}), step('b', {}))],
    ['an ATOMIC that ends with MORE', atomicOf(step('a', { more: true }))],
    ['an ATOMIC with an outcome', atomic(['a', { gives: 'value' }])],
    ['an ATOMIC that adds', atomic(['a', { does: { add: 1n } }])],
    ['an ATOMIC that splices', atomic(['a', { does: { splice: 'x' } }])],
    ['an ATOMIC that deletes all keys', atomicOf(wipe())],
    ['an ATOMIC with an old operation', atomicOf(set('a', '1'))],
    ['ATOMIC with LIST', withWord(atomic(put('a')), 0, 5 | (96 << 8))],
    ['ATOMIC with a guard', withWord(atomicOf(guard), 0, 5 | (192 << 8))],
    ['a missing guard', guarded(new Uint8Array(0), commit([]))],
    ['a guard that is a SET', guarded(set('a', '1'), commit([]))],
    ['a guard with an effect', guarded(step('a', { if: { equal: '' }, does: 'delete' }), commit([]))],
    ['a guard that leaves its COMMIT', guarded(withWord(guard, 4, 0xffff_fffc), commit([]))],
    ['a guard whose value is too long for it', guarded(withWord(guard, 16, 3), commit([]))],
    ['a guard before a missing check', withWord(guarded(guard, commit([])), 4, 1)],
    ['a guard before a STEP', guarded(guard, commit([], step('a', {})))],
    ['an unknown effect', withWord(step('a', {}), 0, 10 | (7 << 24))],
    ['the closing of no session', operation(7, '', '', 1)],
    ['the closing of an owner', operation(7, '', u64(5n), 1)],
    ['an unknown flag of a SEQ', join(withWord(seq(1, 1), 0, 8 | (2 << 8)), del('a'))],
  ])('%s is malformed', (_, command) => {
    expect(takesEffect(6, command)).toBe(false);
  });
}
