/**
 * Entries whose worst case does not fit the memory (assembly/apply/space.ts). The store here has a hard limit. Its
 * twin, or a store without a limit, gives the expected state and replies.
 */

import { describe, expect, test } from 'vitest';
import { PinnedReader } from '../../../src/core/store/pinned.js';
import type { Effect } from '../../../src/core/store/rounds.js';
import { EntryType, type Store } from '../../../src/core/store/store.js';
import { JsStore } from '../../../src/core/store/twin/js-store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { respRequest } from '../../../src/shared/protocol/resp-client.js';
import { Harness, testOptions } from './harness.js';
import { commit, dataPayload, del, join, joinAll, peer, persist, session, set, setFor } from './payloads.js';
import { atVersion, chainOf, head, play, put, remove, roundOf } from './rounds.js';
import { withReply } from './session-model.js';
import { load, take } from './snapshots.js';
import { atomicOf, list, step } from './steps.js';

type Build = 'debug' | 'release';
/** Where the kernel's heap begins, and its pages. A unit reserves about 150 of them. */
const HEAP_BEGINS = 608;
const HEAP = 420;
const PAGE = 65_536;

const small = (build: Build) => new WasmStore(testOptions(), build, HEAP_BEGINS + HEAP);
const times = <T>(count: number, make: (n: number) => T): T[] => Array.from({ length: count }, (_, n) => make(n));
const keys = times(8_000, (n) => `h${String(n).padStart(4, '0')}`);
const isLast = (n: number) => n === keys.length - 1;

/**
 * Heads that just fill their blocks, so their trash needs blocks of another class. Strings of the same size stand
 * between them, so deleting heads empties no page.
 */
function fill(h: Harness, build: Build, strings = 4_000): Harness {
  const length = build === 'debug' ? 959 : 979;
  const effects = keys.flatMap((key, n): Effect[] => {
    const collection = head(key, key.padEnd(length, '#'));
    return n % 2 === 0 && n < 2 * strings ? [collection, put(`s${key.slice(1)}`, 'v'.repeat(length))] : [collection];
  });
  atVersion(h);
  for (let at = 0; at < effects.length; at += 200) play(h, [], effects.slice(at, at + 200));
  return h;
}

let sequence = 0;
function command(h: Harness, commands: number, operations: Uint8Array): void {
  h.commitPayload(dataPayload({ ...peer, starts: ++sequence }, 1, commands, operations));
}

const deleteAll = (h: Harness) => command(h, 1, joinAll(keys.map((key, n) => del(key, !isLast(n)))));

function stateOf(store: Store) {
  const { revision, applied, keys, stateHash, logicalBytes } = store.stats();
  return { revision, applied, keys, stateHash, logicalBytes };
}

/** The twin reaches the same state from the same log, and the records are those that the totals describe. */
function expectRightState({ store, records }: Harness): void {
  const twin = new Harness(new JsStore(testOptions(2)));
  for (const record of records) twin.stage(record);
  twin.applyAll();
  expect(stateOf(store)).toEqual(stateOf(twin.store));
  expect(load(new WasmStore(testOptions(3)), take(store))).toBe('ok');
  expect(store.keys('', '', 1e6, store.logTime)).toEqual(twin.store.keys('', '', 1e6, store.logTime));
}

/** One loop iteration of a node. */
function iterate(h: Harness) {
  const outcome = h.store.apply();
  if (h.store.evalReads()) h.store.resumeReads();
  h.drain();
  return outcome;
}

function startReads(h: Harness, client: number, lines: string): void {
  h.feed(client, lines);
  h.ingest();
  h.store.sealReads();
}

const requests: [string, (h: Harness) => void][] = [
  ['DEL', deleteAll],
  ['COMMIT', (h) => command(h, 1, commit([], joinAll(keys.map((key) => del(key)))))],
  ['EXEC', (h) => command(h, 1, list([], joinAll(keys.map((key) => step(key, { does: 'delete' })))))],
  [
    'ATOMIC',
    (h) => {
      // The last steps write into the gaps of these strings. So their records stand between the heads while those go.
      const gaps = keys.filter((_, n) => n % 16 === 0).map((key) => `s${key.slice(1)}`);
      const value = h.store.read(gaps[0]!, 0)!.value.slice(16);
      play(h, [], gaps.map(remove));
      const writes = gaps.map((key, n) =>
        step(key, { does: { put: value }, deadline: { ttl: 1e6 }, more: n + 1 < gaps.length }),
      );
      command(h, 1, atomicOf(joinAll([...keys.map((key) => step(key, { does: 'delete', more: true })), ...writes])));
    },
  ],
  ['rounds', (h) => h.commit(roundOf(h.records.length, [], [keys.map(remove)]), EntryType.round)],
  ['SETs', (h) => command(h, keys.length, joinAll(keys.map((key) => set(key, ''))))],
];

describe.each(['debug', 'release'] as const)('a nearly full WasmStore, %s', (build) => {
  test.each(
    requests,
  )('applies %s whose trash records do not fit in memory, and publishes it atomically', (_, request) => {
    const store = small(build);
    const h = fill(new Harness(store), build);
    request(h);
    const before = stateOf(store);
    let slices = 0;
    for (; store.stats().applied === before.applied; slices++) {
      expect(stateOf(store)).toEqual(before);
      expect(store.apply()).not.toBe('no-memory');
    }
    const after = stateOf(store);
    h.applyAll();
    expect(stateOf(store)).toEqual(after);
    expect([slices > 1, store.exclusiveEntries]).toEqual([true, 1]);
    expectRightState(h);
  });

  test('`hasPartialChain` is true while a chain whose trash does not fit in memory is only partly published', () => {
    const store = small(build);
    const h = atVersion(fill(new Harness(store), build));
    const before = stateOf(store);
    const pieces = times(16, (n) => keys.slice(500 * n, 500 * (n + 1)).map(remove));
    let exposed = 0;
    for (const entry of chainOf(h.records.length, [], ...pieces)) {
      if (store.hasPartialChain) exposed++;
      else expect(stateOf(store)).toEqual(before);
      h.commit(entry, EntryType.round);
      while (store.apply() === 'more');
    }
    expect([exposed > 0, store.hasPartialChain, store.exclusiveEntries]).toEqual([true, false, 1]);
    expectRightState(h);
  });

  test('leaves exclusive mode when a snapshot is loaded in the middle of a chain', () => {
    const store = small(build);
    const h = atVersion(fill(new Harness(store), build));
    const pieces = times(16, (n) => keys.slice(500 * n, 500 * (n + 1)).map(remove));
    for (const entry of chainOf(h.records.length, [], ...pieces).slice(0, -1)) {
      h.commit(entry, EntryType.round);
      while (store.apply() === 'more');
    }
    expect(store.hasPartialChain).toBe(true);
    const ahead = atVersion(new Harness(new JsStore(testOptions(2))));
    play(ahead, [], [put('a', '1')]);
    expect(load(store, take(ahead.store))).toBe('ok');
    expect([store.hasPartialChain, stateOf(store)]).toEqual([false, stateOf(ahead.store)]);
  });

  test('returns the correct replies for an EXEC whose records were moved by compaction', () => {
    const reads = times(20, (n) => respRequest(['GETSET', `s${String(2 * n).padStart(4, '0')}`, `${n}`]));
    const writes = [respRequest(['MSET', ...keys.flatMap((key) => [key, key])]), respRequest(['GET', keys[7]!])];
    const input = [respRequest(['MULTI']), ...reads, ...writes, respRequest(['EXEC'])].join('');
    const [store, large] = [small(build), new WasmStore(testOptions(), build)];
    const [found, expected] = [store, large].map((each) => {
      const h = fill(new Harness(each), build, 2_000);
      return h.send(h.open('resp'), input);
    });
    expect(found!.endsWith('+OK\r\n$5\r\nh0007\r\n')).toBe(true);
    expect(found === expected).toBe(true);
    expect([store.exclusiveEntries, large.exclusiveEntries]).toEqual([1, 0]);
    expect(stateOf(store)).toEqual(stateOf(large));
  });

  test('before applying an oversized entry, ends transactions and thread pins, and waits for any running snapshot', () => {
    const store = small(build);
    store.allowReaders();
    const h = fill(new Harness(store), build);
    const client = h.open();
    expect(h.send(client, 'BEGIN\nGET absent\n')).toBe('OK\n(nil)\n');
    const pin = store.pin(0);
    const state = store.snapshotBegin();
    deleteAll(h);
    for (let slices = 0; slices < 500; slices++) expect(store.apply()).toBe('more');
    const chunks: Uint8Array[] = [];
    for (let chunk = store.snapshotNext(PAGE); chunk; chunk = store.snapshotNext(PAGE)) {
      chunks.push(chunk);
      expect(store.apply()).toBe('more');
    }
    store.snapshotEnd();
    h.applyAll();
    expect(load(new JsStore(testOptions(2)), { state, chunks })).toBe('ok');
    expect(h.send(client, 'GET absent\n')).toMatch(/^ERR aborted /);
    expect(pin.release()).toBe(false);
    const reader = new PinnedReader(store.pin(0).state, store.newReaderSlot());
    expect([reader.read('h0000'), reader.read('s0000')?.value[0]]).toEqual([undefined, 'v']);
    expectRightState(h);
  });

  test('gives a later BEGIN the new revision, even if a listing has requested the old revision meanwhile', () => {
    const store = small(build);
    const h = fill(new Harness(store), build);
    h.send(h.open(), 'BEGIN\n');
    deleteAll(h);
    while (store.stats().transactions > 0) iterate(h);
    const lister = h.open();
    startReads(h, lister, 'KEYS h LIMIT 100000\n');
    if (store.evalReads()) store.resumeReads();
    store.close(lister);
    while (iterate(h) === 'more');
    command(h, 1, set('x', 'new'));
    const client = h.open();
    startReads(h, client, 'BEGIN\n');
    iterate(h);
    expect(h.send(client, 'GET x\n')).toBe('OK\n"new"\n');
  });

  test("refuses reads in an incrementally applied entry if they would use memory that the entry's later writes need", () => {
    const h = atVersion(new Harness(small(build)));
    const [writer, client] = [h.open(), h.open()];
    h.send(writer, `SET timed ${'t'.repeat(1e6)} EX 1000\n`);
    // Each PERSIST might copy that value, so the entry is incremental.
    h.feed(writer, `${'PERSIST timed\n'.repeat(30)}SET large ${'l'.repeat(400_000)}\n`);
    const replies = h.send(client, `SET a 1\n${'GET large\nSET a 2\n'.repeat(60)}`).split('\n');
    expect(replies.filter((reply) => reply === 'OK')).toHaveLength(61);
    expect(replies.filter((reply) => reply.startsWith('"l')).length).toBeLessThan(12);
  });

  /** Applies an entry that is small beside its worst case. A transaction that is open meanwhile is not disturbed. */
  function expectIncremental(h: Harness, commands: number, operations: Uint8Array): void {
    const client = h.open();
    expect(h.send(client, 'BEGIN\n')).toBe('OK\n');
    command(h, commands, operations);
    h.applyAll();
    expect(h.send(client, 'GET absent\nROLLBACK\n')).toBe('(nil)\nOK\n');
    expect((h.store as WasmStore).exclusiveEntries).toBe(0);
    expectRightState(h);
  }

  test('applies a DEL of 400,000 absent keys incrementally instead of reserving memory for all of them', () => {
    const operations = joinAll(times(400_000, (n) => del(`${n}`, n < 399_999)));
    expectIncremental(fill(new Harness(small(build)), build), 1, operations);
  });

  test('applies 64 PERSISTs that might each copy a large value', () => {
    const h = atVersion(new Harness(small(build)));
    const operations = [setFor('large', 'v'.repeat(1e6), 1e6), ...times(64, () => persist('large'))];
    expectIncremental(h, operations.length, joinAll(operations));
  });

  test('applies 1,024 writes to a large session record, although all its versions do not fit in memory together', () => {
    const store = small(build);
    const h = atVersion(new Harness(store));
    const number = Number(/\d+/.exec(h.send(h.open(), 'SESSION\n')));
    let record = store.session(number, 0)!;
    for (let n = 1; n <= 16; n++)
      record = withReply(record, { session: number, sequence: n, lowest: 0, ordered: false }, 'r'.repeat(1_024));
    play(h, [], [{ kind: 'session', number, record }]);
    command(h, 1_024, joinAll(times(1_024, () => session(number))));
    h.applyAll();
    expect(store.exclusiveEntries).toBe(1);
    expectRightState(h);
  });

  test('serves no more reads once the data itself does not fit in memory', () => {
    const store = small(build);
    const h = fill(new Harness(store), build);
    command(h, 8_000, joinAll(times(8_000, (n) => set(`more${n}`, 'v'.repeat(1_000)))));
    expect(() => h.applyAll()).toThrow('no memory');
    expect(() => store.read('more0', 0)).toThrow();
    expect(store.evalReads()).toBe(false);
  });
});

test('WasmStore, release: keys can still be deleted and added when there is no memory to rebuild the hash table', () => {
  const store = small('release');
  const h = atVersion(new Harness(store));
  const apply = (from: number, make: (n: number) => Uint8Array, each: number) => {
    command(h, 500 * each, joinAll(times(500, (n) => make(from + n))));
    h.applyAll();
  };
  // This many keys need a table of 32 pages. Tombstones then call for a new table of 64.
  const live = 150_000;
  for (let from = 0; from < live; from += 500) apply(from, (n) => set(`${n}`, ''), 1);
  let ballast = 0;
  while (store.stats().usedBytes < (HEAP - 185) * PAGE) apply(0, (n) => set(`ballast${ballast++}`, 'v'.repeat(n)), 1);
  for (let from = 0; from < live; from += 500) apply(from, (n) => join(del(`${n}`), set(`${n + live}`, '')), 2);
  expect(store.count(0)).toBe(live + ballast);
  expect(times(live, (n) => store.revisionOf(`${n + live}`, 0))).not.toContain(0);
});
