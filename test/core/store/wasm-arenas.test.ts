/** A store whose data exceeds its heap, which has a hard limit of 26 MiB here. The twin gives the expected state. */
import { describe, expect, test } from 'vitest';
import type { ArenaOptions } from '../../../src/core/kernel/arenas.js';
import { EntryType, type Store } from '../../../src/core/store/store.js';
import { JsStore } from '../../../src/core/store/twin/js-store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Dice } from './dice.js';
import { Harness, testOptions } from './harness.js';
import { commit, dataPayload, del, joinAll, peer, set, setFor } from './payloads.js';
import { atVersion, chainOf, head, play, put, retime } from './rounds.js';
import { load, take } from './snapshots.js';
import { wipe } from './steps.js';

const MIB = 1024 ** 2;
const times = <T>(count: number, make: (n: number) => T): T[] => Array.from({ length: count }, (_, n) => make(n));
const text = (n: number, length = 4_000): string => ''.padEnd(length, `${n};`);

function small(options: Partial<ArenaOptions>): WasmStore {
  const arenas = { bytes: 128 * MIB, segmentBytes: MIB / 4, heapBudgetBytes: 4 * MIB, ...options };
  return new WasmStore({ ...testOptions(), arenas }, 'debug', 608 + 420);
}

function started(options: Partial<ArenaOptions> = {}, residentLimitBytes = 4 * MIB): Harness {
  const h = atVersion(new Harness(small(options)));
  h.commit(h.store.configRecord({ residentLimitBytes }), EntryType.config);
  return h;
}

function apply(h: Harness, commands: readonly Uint8Array[], each = 100): void {
  for (let at = 0; at < commands.length; at += each) {
    const some = commands.slice(at, at + each);
    h.commitPayload(dataPayload({ ...peer, starts: h.records.length }, 1, some.length, joinAll(some)));
    h.applyAll();
  }
}

const fill = (h: Harness, count = 10_000) =>
  apply(
    h,
    times(count, (n) => setFor(`k${n}`, text(n), 1e9)),
  );

function stateOf(store: Store) {
  const { revision, keys, stateHash, logicalBytes, residentBytes } = store.stats();
  return { revision, keys, stateHash, logicalBytes, residentBytes };
}

/** A load hashes every value again. After a wipe, no item may be left. */
function expectRightState(h: Harness): void {
  const twin = new Harness(new JsStore(testOptions(2)));
  for (const record of h.records) twin.stage(record);
  twin.applyAll();
  expect(stateOf(h.store)).toEqual(stateOf(twin.store));
  const other = small({ isForced: true });
  expect(load(other, take(h.store))).toBe('ok');
  expect(stateOf(other)).toEqual(stateOf(twin.store));
  apply(h, [wipe()]);
  while (h.store.sweep());
  expect(h.store.stats().arenaBytes).toBe(0);
}

test('no arena is touched without a resident limit', () => {
  const h = started({ heapBudgetBytes: 0 }, 0);
  fill(h, 2_000);
  expect(load(h.store, take(h.store))).toBe('ok');
  expect((h.store as WasmStore).shared.arenas.map((arena) => arena.byteLength)).toEqual([0, 0, 0, 0]);
});

describe.each([
  ['by its budget', 4 * MIB],
  ['only under pressure', 1024 * MIB],
])('a store that spills %s', (_, heapBudgetBytes) => {
  test('applies a chain that is larger than its heap', { tags: ['slow'] }, () => {
    const h = started({ heapBudgetBytes });
    const pieces = times(50, (piece) => times(200, (n) => put(`k${piece}:${n}`, text(n))));
    for (const entry of chainOf(h.records.length, [], ...pieces)) h.commit(entry, EntryType.round);
    h.applyAll();
    expect([h.store.stats().keys, (h.store as WasmStore).exclusiveEntries]).toEqual([
      10_000,
      Number(heapBudgetBytes > 4 * MIB),
    ]);
    expectRightState(h);
  });

  test('applies one entry that copies more values than its heap holds', { tags: ['slow'] }, () => {
    const h = started({ heapBudgetBytes });
    fill(h);
    play(
      h,
      [],
      times(8_000, (n) => retime(`k${n}`, 4_000, 0)),
    );
    expect(h.store.stats().expiringKeys).toBe(2_000);
    expectRightState(h);
  });
});

test('a single entry can move 10,000 collections to the trash', () => {
  const h = started();
  for (let at = 0; at < 10_000; at += 100)
    play(
      h,
      [],
      times(100, (n) => head(`h${at + n}`, text(at + n))),
    );
  apply(
    h,
    times(10_000, (n) => del(`h${n}`)),
    10_000,
  );
  expect(h.store.stats().keys).toBe(0);
  expectRightState(h);
});

test.each<[string, (n: number) => Uint8Array, number]>([
  ['tiny keys', (n) => set(`t${n}`, ''), 60_000],
  ['long keys', (n) => set(text(n, 22_000), text(n, 9_000)), 1_000],
  [
    'large values swapped for tiny ones',
    (n) => commit([], del(`k${n}`), ...times(30, (i) => set(`${n}:${i}`, ''))),
    2_500,
  ],
])(
  'at the resident limit, %s are refused, but values can still shrink and keys can be deleted',
  { tags: ['slow'] },
  (_, command, count) => {
    const h = started();
    fill(h);
    apply(h, times(count, command));
    const full = h.store.stats();
    expect(4 * MIB - full.residentBytes).toSatisfy((left: number) => left >= 0 && left < 23_000);
    apply(
      h,
      times(7_000, (n) => (n % 2 === 0 ? set(`k${3_000 + n}`, text(n, n % 200)) : del(`k${3_000 + n}`))),
    );
    expect(h.store.stats().keys).toBe(full.keys - 3_500);
    expect(full.logicalBytes - h.store.stats().logicalBytes).toBeGreaterThan(26e6);
    expectRightState(h);
  },
);

test('random overwrites leave little garbage in the arenas, and an open transaction still reads its old values', () => {
  const [h, dice] = [started(), new Dice(1)];
  fill(h);
  const overwrite = (count: number) =>
    apply(
      h,
      times(count, (n) => set(`k${dice.below(10_000)}`, text(n))),
    );
  overwrite(15_000);
  const segments = (h.store as WasmStore).shared.arenas.reduce((sum, arena) => sum + arena.byteLength, 0) / (8 * MIB);
  expect((segments * MIB) / 4 / h.store.stats().arenaBytes).toBeLessThan(1.35);
  const [client, reads] = [h.open(), times(100, (n) => `GET k${n}\n`).join('')];
  const before = h.send(client, `${reads}BEGIN\n`);
  overwrite(5_000);
  expect(h.send(client, `${reads}ROLLBACK\n`) === before).toBe(true);
  expectRightState(h);
});

test('values stay in the heap when the arenas are full', () => {
  const h = started({ bytes: 4 * MIB, heapBudgetBytes: 0 });
  for (let round = 0; round < 3; round++) fill(h, 3_000);
  expect(h.store.stats().arenaBytes / MIB).toSatisfy((mib: number) => mib > 2 && mib < 4);
  expectRightState(h);
});

test('the heap capacity accounts for the expiry index', () => {
  const [plain, timed] = [set, (key: string, value: string) => setFor(key, value, 1e9)].map((write) => {
    const h = new Harness(new WasmStore(testOptions(), 'release', 608 + 420));
    apply(
      h,
      times(30_000, (n) => write(`${n}`, '')),
      1_000,
    );
    return h.store.capacity();
  });
  expect(timed! / plain!).toBeLessThan(0.9);
});

test('the estimated capacity for long keys does not depend on how many values have been spilled', () => {
  for (const heapBudgetBytes of [0, 1024 * MIB]) {
    const arenas = { bytes: 64 * MIB, heapBudgetBytes, isForced: true };
    const h = new Harness(new WasmStore({ ...testOptions(), arenas }));
    const writes = times(300, (n) => set(text(n, 22_000), text(n, 9_000)));
    apply(h, [...writes, wipe(), ...writes, ...writes]);
    while (h.store.sweep());
    // Two stubs of 22 KiB take a page of 64, and the heap has about 3.6 GiB for records.
    expect(h.store.capacity(true) / 1024 / MIB).toSatisfy((gib: number) => gib > 2.4 && gib < 2.5);
  }
});
