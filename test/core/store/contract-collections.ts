/** Types, pages, splices and trash (docs/internals/formats.md, "Collections"). */
import { describe, expect, it } from 'vitest';
import { noPages, pageKey, trashEndKey, trashId, ValueType } from '../../../src/core/store/collections.js';
import type { Effect } from '../../../src/core/store/rounds.js';
import { EntryType } from '../../../src/core/store/store.js';
import { LARGE_VERSION } from '../../../src/shared/protocol/data-versions.js';
import type { MakeHarness } from './contract.js';
import { bytesOf, type Harness } from './harness.js';
import { commit, dataPayload, del, peer, persist, referenceState, set, u32 } from './payloads.js';
import { atVersion, head, page, play, put, remove, retime } from './rounds.js';
import { entry, load, logicalBytesOf, recordsIn, take } from './snapshots.js';
import { atomic, list, step, wipe } from './steps.js';

const [one, two] = ['id-one..', 'id-two..'];
const [first, second] = [pageKey(one, 0), pageKey(one, 1)];

/** The values of the trash records. */
function trashOf({ store }: Harness): (string | undefined)[] {
  const end = Buffer.from(store.page(trashEndKey) ?? '\0\0\0\0', 'latin1').readUInt32LE();
  expect(store.page(pageKey(trashId, end))).toBeUndefined();
  return Array.from({ length: end }, (_, n) => store.page(pageKey(trashId, n)));
}

/** Applies one command in the first data entry of a peer. */
function command(h: Harness, operation: Uint8Array): void {
  h.commitPayload(dataPayload(peer, 1, 1, operation));
  h.applyAll();
}

export function collectionContract(makePlain: MakeHarness): void {
  const make: MakeHarness = (options) => atVersion(makePlain(options));
  describe('collections', () => {
    records(make, makePlain);
    splices(make);
    trash(make);
  });
}

function records(make: MakeHarness, makePlain: MakeHarness): void {
  it('pages are stored separately from keys, but count towards memory use and the state hash', () => {
    const h = make();
    play(h, [], [head('h', one), page(first, 'page'), page(second, ''), put(first, 'string')]);
    const { store } = h;
    expect(store.read('h', 2)).toEqual({ type: ValueType.hash, value: one, revision: 3, deadline: 0 });
    expect([store.page(first), store.read(first, 2)?.value]).toEqual(['page', 'string']);
    expect([store.page(second), store.read(second, 2), store.page('h')]).toEqual(['', undefined, undefined]);
    expect([store.keys('', '', 9, 2), store.count(2)]).toEqual([['h', first], 2]);
    const all = recordsIn(take(store).chunks);
    expect(all.map(({ kind }) => kind ?? 0).sort()).toEqual([0, 0, 16, 16, 8]);
    expect(store.stats()).toMatchObject({ stateHash: referenceState(all), logicalBytes: logicalBytesOf(all) });
    play(h, [], [page(first, null), page(pageKey(two, 0), null)]);
    expect([store.page(first), store.keys('', '', 9, 3)]).toEqual([undefined, ['h', first]]);
  });

  it.each<[string, (h: Harness) => void]>([
    ['a round', (h) => play(h, [], [{ kind: 'wipe' }])],
    ['a STEP', (h) => command(h, wipe())],
    ['a list of steps', (h) => command(h, list([], step('h', { does: 'delete' }), wipe()))],
  ])('wipes heads, pages and trash with %s, even when no key is left', (_, wipeAll) => {
    for (const keys of [[head('h', one)], []]) {
      const h = make();
      play(h, [], [...keys, head('g', two), page(first, 'page')], [remove('g')]);
      wipeAll(h);
      while (h.store.sweep());
      const left = recordsIn(take(h.store).chunks);
      expect([h.store.page(first), trashOf(h), left.filter(({ system }) => !system)]).toEqual([undefined, [], []]);
      expect(h.store.stats()).toMatchObject({ stateHash: referenceState(left), logicalBytes: logicalBytesOf(left) });
    }
  });

  it('a snapshot preserves value types, pages and the trash counter as of its start', () => {
    const h = make();
    play(h, [], [head('h', one), head('g', two), page(first, 'old'), page(second, 'old')], [remove('g')]);
    const later: Effect[][] = [[page(first, 'new'), page(second, null), put('h', '')], [{ kind: 'wipe' }]];
    const taken = take(h.store, 1, () => play(h, [], ...later.splice(0, 1)));
    const other = makePlain({ identity: new Uint8Array(16) });
    expect(load(other.store, taken)).toBe('ok');
    expect([other.store.page(first), other.store.page(second), other.store.count(2)]).toEqual(['old', 'old', 1]);
    other.records.push(...h.records.slice(0, taken.state.applied));
    play(other, [], [remove('h')]);
    expect(trashOf(other)).toEqual([two, one]);
  });

  it.each<[string, number, string, number]>([
    ['an unknown type', 7 << 25, 'k', 0],
    ['an unknown flag', 1 << 29, 'k', 0],
    ['a system record with a type', 2 ** 31 + (1 << 25), 'k', 0],
    ['a page with a type', 9 << 25, first, 0],
    ['a page with a short key', 8 << 25, one, 0],
    ['a page with a deadline', 8 << 25, first, 5],
  ])('refuses a snapshot with %s', (_, flags, key, deadline) => {
    const { store } = make();
    const chunk = entry(key, '', 1, false, deadline);
    chunk.set(u32(flags + key.length));
    expect(load(store, { state: take(store).state, chunks: [chunk] })).toBe('chunk');
  });
}

function splices(make: MakeHarness): void {
  const old = `${one}${'0123456789'.repeat(500)}`;

  it.each([
    ['an insertion', `${old.slice(0, 2_000)}new${old.slice(2_000)}`],
    ['a repetition', `${old}0123456789`],
    ['a removal', old.slice(0, 1_001) + old.slice(3_000)],
    ['a new beginning', `x${old.slice(1)}`],
    ['no change', old],
  ])('logs only the difference for %s', (_, value) => {
    const h = make();
    play(h, [], [put('s', old), head('h', old), page(first, old)]);
    play(
      h,
      [],
      [
        { ...put('s', value), old },
        { ...head('h', value, 90), old },
        { ...page(first, value), old },
      ],
    );
    expect(h.records.at(-1)!.length).toBeLessThan(250);
    expect([h.store.read('s', 3)?.value, h.store.page(first)]).toEqual([value, value]);
    expect(h.store.read('h', 3)).toMatchObject({ type: ValueType.hash, value, deadline: 90 });
    expect(h.store.stats().stateHash).toBe(referenceState(recordsIn(take(h.store).chunks)));
  });

  it('ignores a splice if the target record is absent, expired or not of the expected length', () => {
    const h = make();
    play(h, [], [put('short', old.slice(1))]);
    const spliced = ['absent', 'expired', 'short'].map((key) => ({ ...put(key, `${old}!`), old }));
    play(h, [], [put('expired', old, 1)], [...spliced, { ...page(first, `${old}!`), old }, put('next', '')]);
    expect([h.store.keys('', '', 9, 3), h.store.page(first)]).toEqual([['next', 'short'], undefined]);
    expect(h.store.read('short', 3)?.value).toBe(old.slice(1));
  });
}

function trash(make: MakeHarness): void {
  const value = `${one}head`;
  const after = (change: (h: Harness) => void) => {
    const h = make();
    play(h, [], [head('h', value, 50), page(first, 'page')]);
    change(h);
    expect(h.store.page(first)).toBe('page');
    expect(h.store.stats().stateHash).toBe(referenceState(recordsIn(take(h.store).chunks)));
    return trashOf(h);
  };
  const expire = (h: Harness) => {
    h.logTime = 50;
    h.commitPayload(bytesOf(''), EntryType.noop);
    h.applyAll();
  };
  const kept = { keepsPages: true };

  it.each<[string, (h: Harness) => void]>([
    ['a round deletes', (h) => play(h, [], [remove('h')])],
    ['a string with its bytes replaces', (h) => play(h, [], [put('h', value)])],
    ['another collection replaces', (h) => play(h, [], [head('h', two)])],
    ['a head without pages replaces', (h) => play(h, [], [head('h', noPages)])],
    ['SET replaces', (h) => command(h, set('h', ''))],
    ['DEL deletes', (h) => command(h, del('h'))],
    ['a COMMIT deletes and sets', (h) => command(h, commit([], del('h'), set('h', '')))],
    ['a COMMIT replaces', (h) => command(h, commit([], set('h', '')))],
    ['a STEP deletes', (h) => command(h, step('h', { does: 'delete' }))],
    ['a STEP gives a past deadline', (h) => command(h, step('h', { deadline: { logTime: 1 } }))],
    ['an ATOMIC replaces', (h) => command(h, atomic(['h', { does: { put: '' } }]))],
    ['expires', expire],
    ['has expired, whatever replaces it', (h) => play(h, [], [head('h', value, 1)], [{ ...put('h', ''), ...kept }])],
  ])('moves a collection to the trash if its head %s', (_, change) => expect(after(change)).toEqual([value]));

  it.each<[string, (h: Harness) => void]>([
    ['is rewritten', (h) => play(h, [], [head('h', `${one}other`)])],
    ['gets another deadline', (h) => play(h, [], [retime('h', value.length, 0)])],
    ['PERSIST rewrites', (h) => command(h, persist('h'))],
    ['is renamed', (h) => play(h, [], [{ ...remove('h'), ...kept }, head('g', value)])],
    ['has freed its pages', (h) => play(h, [], [{ ...head('h', noPages), ...kept }], [remove('h')])],
  ])('creates no trash for a head that %s', (_, change) => expect(after(change)).toEqual([]));

  it('a trash effect appends a trash record, from data version 8 on', () => {
    const effects: Effect[] = [{ kind: 'trash', value: `${one}cut` }, remove('h'), { kind: 'trash', value: two }];
    const after = (h: Harness) => {
      play(h, [], [head('h', one)]);
      play(h, [], effects);
      return trashOf(h);
    };
    expect(after(atVersion(make(), LARGE_VERSION - 1))).toEqual([]);
    expect(after(atVersion(make(), LARGE_VERSION))).toEqual([`${one}cut`, one, two]);
  });

  it('numbers trash records in the order in which their collections were deleted', () => {
    const h = make();
    play(h, [], [head('a', one), head('b', two)]);
    const drop = (key: string) => step(key, { does: 'delete' });
    command(h, list([], step('a', { deadline: { ttl: 9 } }), drop('b'), drop('a'), drop('b')));
    expect(trashOf(h)).toEqual([two, one]);
  });
}
