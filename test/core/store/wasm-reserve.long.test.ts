/**
 * A store whose memory is so little that records must move out of sparse pages (assembly/memory/compact.ts): its twin,
 * which moves nothing, gives the same bytes, and clients notice nothing. Without moving, each of these runs out of
 * memory.
 */
import { describe, expect, test } from 'vitest';
import { EntryType } from '../../../src/core/store/store.js';
import { JsStore } from '../../../src/core/store/twin/js-store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Dice } from './dice.js';
import { Harness, testOptions } from './harness.js';
import { Pair } from './pair.js';
import { commit, configPayload, dataPayload, join, peer, seq, session, set, u64 } from './payloads.js';
import { RandomSteps } from './random-steps.js';
import { atVersion, play } from './rounds.js';
import { withReply } from './session-model.js';
import type { Taken } from './snapshots.js';
import { list } from './steps.js';

const builds = ['debug', 'release'] as const;
type Build = (typeof builds)[number];

/**
 * Where the kernel's heap begins, and as many pages as it may have: an entry needs some 140 in a row before it begins.
 */
const HEAP_BEGINS = 608;
const HEAP = 420;
const PAGE = 65_536;

const inputLost = 'ERR out-of-memory this node has no memory for what its clients send; closing the connection\n';
const requestsFull =
  'ERR out-of-memory this node has no memory for more requests now; nothing was done, try again later\n';

function small(build: Build, n = 1): WasmStore {
  return new WasmStore(testOptions(n), build, HEAP_BEGINS + HEAP);
}

/** Writes `bytes` of values of `size`, then deletes all but about one a page; as lines, many at a time. */
function* fillAndThin(prefix: string, size: number, bytes: number): Generator<string> {
  const keys = Array.from({ length: Math.floor(bytes / (size + 100)) }, (_, i) => `${prefix}/${i}`);
  const kept = Math.ceil(PAGE / size);
  const lines = keys.map((key, i) => `SET ${key} ${key.padEnd(size, 'x')}${i % 5 === 0 ? ' EX 1000000' : ''}\n`);
  lines.push(...keys.filter((_, i) => i % kept !== 0).map((key) => `DEL ${key}\n`));
  const many = Math.min(2_000, Math.ceil(900_000 / size));
  for (let i = 0; i < lines.length; i += many) yield lines.slice(i, i + many).join('');
}

const sizes = [700, 3_000, 1_500, 9_000, 500, 2_000, 40_000, 5_000, 900, 100_000];

describe.each(builds)('a %s store with little memory', (build) => {
  test('gives the same replies, contents and hash as the twin despite compaction, and its snapshots load', () => {
    const dice = new Dice(5);
    const pair = new Pair(new JsStore(testOptions()), small(build));
    pair.commitPayload(configPayload({ key: 'limit', value: u64(6_000_000n) }), EntryType.config, 'limit');
    const [writer, other] = [pair.open(), pair.open()];
    const send = (text: string) => {
      pair.feed(writer, text);
      pair.feed(other, `GET r${dice.below(12)}/${dice.below(3_000)}\nCOUNT\n`);
      pair.settle();
    };
    for (const [round, size] of sizes.entries()) {
      for (const lines of fillAndThin(`r${round}`, size, 4_500_000)) send(lines);
      pair.logTime += 100;
      // Deletes two thirds of what the earlier cycles left.
      const gone = Array.from({ length: 3_000 }, (_, i) => `r${round - 1}/${i}`).filter(() => dice.below(3) !== 0);
      send(`DEL ${gone.join(' ')}\n`);
    }
    pair.snapshotBegin();
    let taken: readonly Taken[] | undefined;
    while (taken === undefined) taken = pair.snapshotNext(100_000);
    const loaded = new Pair(new JsStore(testOptions(2)), small(build, 2));
    loaded.load(taken, pair.records);
    expect(loaded.holds()).toBe(pair.holds());
  });

  test('reserves enough memory for random steps, including those that copy values or fail their conditions', () => {
    const dice = new Dice(11);
    const pair = new Pair(new JsStore(testOptions()), small(build));
    pair.commitPayload(configPayload({ key: 'version', value: u64(6n) }), EntryType.config, 'version');
    pair.commitPayload(configPayload({ key: 'limit', value: u64(5_000_000n) }), EntryType.config, 'limit');
    const key = () => `key${dice.below(90)}`;
    const value = () => 'v'.repeat(dice.below(dice.of(100, 5_000, 40_000)));
    const steps = new RandomSteps(dice, key, value);
    steps.atomics = true;
    const changes = () => dice.many(1, 15, () => steps.step());
    for (let sequence = 1; sequence <= 1_500; sequence++) {
      const commands = dice.once(2) ? changes() : [list([], ...changes()), list([], ...changes())];
      commands.push(steps.atomic());
      const payload = dataPayload(peer, sequence, commands.length, ...commands);
      pair.commitPayload(payload, EntryType.data, `entry ${sequence}`);
      pair.apply();
    }
    pair.compare();
    expect(pair.stores[0]!.stats().revision).toBeGreaterThan(4_000);
  });

  test('reserves one block, not a whole page, for each of 1,024 writes to a maximum-size session record', () => {
    const h = atVersion(new Harness(new WasmStore(testOptions(), build, HEAP_BEGINS + 950)));
    const number = Number(/\d+/.exec(h.send(h.open(), 'SESSION\n')));
    let record = h.store.session(number, 0)!;
    for (let sequence = 1; sequence <= 16; sequence++) {
      record = withReply(record, { session: number, sequence, lowest: 0, ordered: false }, 'r'.repeat(1_024));
    }
    play(h, [], [{ kind: 'session', number, record }]);
    const conflict = commit([{ key: 'k'.repeat(64), revision: 1 }], set('k', ''));
    const commands = Array.from({ length: 1_024 }, (_, i) =>
      i < 250 ? join(seq(number, 17 + (i % 240)), conflict) : session(number),
    );
    h.commitPayload(dataPayload(peer, 1, commands.length, ...commands));
    h.applyAll();
    expect(h.store.session(number, 0)).toHaveLength(8 + 16 * 1_028 + 240 * 67);
  });

  test('protects the memory of an entry in progress from clients that send more input', () => {
    const store = small(build);
    const h = new Harness(store);
    const operations = Array.from({ length: 9_000 }, (_, i) => set(`key${i}`, 'v'.repeat(900)));
    h.commitPayload(dataPayload(peer, 1, operations.length, ...operations), EntryType.data);
    expect(store.apply()).toBe('more');
    const clients = Array.from({ length: 80 }, () => h.open());
    const half = 'x'.repeat(1 << 19);
    let outcome = 'more';
    for (let slices = 0; outcome === 'more'; slices++) {
      for (const c of clients.slice(slices * 40, slices * 40 + 40)) h.feed(c, half);
      h.ingest();
      outcome = store.apply();
    }
    expect(outcome).toBe('done');
    expect(store.stats().keys).toBe(9_000);
  });

  test("refuses an entry's reads if their replies would use the memory that its writes need", () => {
    const h = new Harness(small(build));
    const [c, o] = [h.open(), h.open()];
    h.send(c, 'SET a 1\n');
    // In the same entry: the length of the replies cannot be known when the reads join it.
    h.feed(o, `SET large ${'l'.repeat(400_000)}\n`);
    const lines = Array.from({ length: 80 }, (_, i) =>
      [...Array.from({ length: 8 }, (_, n) => `SET k${i}/${n} ${'v'.repeat(900)}\n`), 'GET large\n'].join(''),
    );
    const replies = h.send(c, lines.join('')).split('\n');
    expect(replies.filter((reply) => reply === 'OK')).toHaveLength(640);
    const read = replies.filter((reply) => reply.startsWith('"l')).length;
    const refused = replies.filter((reply) => reply.startsWith('ERR out-of-memory this node has no memory for')).length;
    expect(read).toBeGreaterThan(2);
    expect(refused).toBeGreaterThan(0);
    expect(read + refused).toBe(80);
  });

  test('refuses a read inside an entry if its result alone exceeds the free memory', () => {
    const h = new Harness(small(build));
    const read = `ENTRY${' a'.repeat(400_000)}\n`;
    const replies = h.send(h.open(), `SET a 1\n${read}GET a\n`);
    expect(replies.slice(0, 200)).toBe(`OK\n${requestsFull}"1"\n`);
    // Outside an entry it has no outcome. So the request itself fits.
    expect(h.send(h.open(), read).slice(0, 12)).toBe('{"revision":');
  });

  test('compaction does not disturb an open transaction that sees the moved records', () => {
    const h = new Harness(small(build));
    const [writer, reader] = [h.open(), h.open()];
    const keys = Array.from({ length: 200 }, (_, i) => `key${i}`);
    h.send(writer, keys.map((key) => `SET ${key} ${key.padEnd(900, '.')} EX 1000000\n`).join(''));
    h.send(reader, 'BEGIN\n');
    h.send(writer, keys.map((key) => `SET ${key} new\n`).join(''));
    for (const [round, size] of sizes.slice(0, 8).entries()) {
      for (const lines of fillAndThin(`r${round}`, size, 4_500_000)) h.send(writer, lines);
      const seen = h.send(reader, `MGET ${keys.join(' ')}\n`);
      expect(seen).toBe(`${JSON.stringify(keys.map((key) => key.padEnd(900, '.')))}\n`);
    }
    expect(h.send(reader, 'INCR other\nCOMMIT\nGET key1\n')).toMatch(/^\(integer\) 1\nERR conflict .*\n"new"\n$/);
  });

  test('releases the snapshots of the longest-idle transactions when compaction is not enough', () => {
    const h = new Harness(small(build));
    const writer = h.open();
    const transactions: number[] = [];
    for (let round = 0; round < 8; round++) {
      for (let from = 0; from < 4_000; from += 200) {
        const lines = Array.from({ length: 200 }, (_, i) => `SET k${from + i} ${`${round}`.padEnd(900, '.')}\n`);
        h.send(writer, lines.join(''));
      }
      transactions.push(h.open());
      h.nowMs++;
      expect(h.send(transactions.at(-1)!, 'BEGIN\n')).toBe('OK\n');
    }
    const seen = transactions.map((c) => h.send(c, 'GET k3999\n'));
    const aborted = seen.filter((reply) => reply.startsWith('ERR aborted this node ran short of memory')).length;
    expect(aborted).toBeGreaterThan(0);
    expect(aborted).toBeLessThan(8);
    const values = seen.map((_, round) => `"${`${round}`.padEnd(900, '.')}"\n`);
    expect(seen.slice(aborted)).toEqual(values.slice(aborted));
  });

  test('reports lack of memory, not too-large, for a line or transaction that it cannot hold', () => {
    const h = new Harness(small(build));
    const [clients, key] = [[h.open(), h.open(), h.open()], 'k'.repeat(60_000)];
    for (const c of clients) for (let i = 0; i < 15; i++) h.feed(c, 'x'.repeat(1 << 19));
    h.run();
    const replies = clients.map((c) => h.take(c)).filter((reply) => reply !== '');
    expect(replies).toEqual(Array(replies.length).fill(inputLost));
    expect(replies.length).toBeGreaterThan(0);
    const writer = h.open();
    h.send(writer, 'BEGIN\n');
    const written = Array.from({ length: 400 }, (_, i) => h.send(writer, `SET ${i}${key} 1\n`));
    expect(new Set(written)).toEqual(new Set(['OK\n', requestsFull]));
  });

  test.each([
    [100, 0.7, 0.8],
    [9_000, 0.8, 0.9],
    [22_200, 0.55, 0.65],
    [100_000, 0.85, 0.9],
  ])(
    'reports its capacity for values of %i bytes, and can hold that much',
    (size, min, max) => {
      const heap = 1_600;
      const store = new WasmStore({ ...testOptions(), heapBytes: heap * PAGE }, build);
      const h = new Harness(store);
      const c = h.open();
      const value = 'v'.repeat(size);
      const many = Math.ceil(900_000 / size);
      let capacity = 0;
      for (let i = 0; ; i += many) {
        const { logicalBytes } = store.stats();
        capacity = store.capacity();
        if (logicalBytes > 0.9 * capacity && capacity > 0) break;
        h.send(c, Array.from({ length: many }, (_, n) => `SET key${i + n} ${value}\n`).join(''));
      }
      expect(capacity / (heap * PAGE)).toBeGreaterThan(min);
      expect(capacity / (heap * PAGE)).toBeLessThan(max);
    },
    60_000,
  );

  test('exceeds its soft heap limit if that is needed to apply an entry or load a snapshot', () => {
    const options = { ...testOptions(), heapBytes: 500 * PAGE };
    const store = new WasmStore(options, build);
    const h = new Harness(store);
    const c = h.open();
    for (let i = 0; i < 60; i++) expect(h.send(c, `SET key${i} ${'v'.repeat(1_000_000)}\n`)).toBe('OK\n');
    expect(store.stats().reservedBytes).toBeGreaterThan(60_000_000);
    const state = store.snapshotBegin();
    const chunks: Uint8Array[] = [];
    for (let chunk = store.snapshotNext(PAGE); chunk; chunk = store.snapshotNext(PAGE)) chunks.push(chunk);
    store.snapshotEnd();
    const other = new WasmStore(options, build);
    other.loadBegin();
    for (const chunk of chunks) expect(other.loadChunk(chunk)).toBe(true);
    expect(other.loadEnd(state)).toBe('ok');
    expect(other.stats().reservedBytes).toBeLessThan(80_000_000);
    expect(other.capacity()).toBeLessThan(70_000_000);
  }, 60_000);

  test('answers a running KEYS correctly while compaction moves records', () => {
    const h = new Harness(small(build));
    const [writer, reader] = [h.open(), h.open()];
    const keys = Array.from({ length: 2_100 }, (_, i) => `k${String(i).padStart(5, '0')}`);
    // They stand alone in their pages, between what is deleted again.
    for (let from = 0; from < keys.length; from += 100) {
      const lines = keys.slice(from, from + 100).map((key, i) => {
        const value = 'v'.repeat(500 + 100 * Math.floor(from / 700));
        return `SET ${key} ${value}\n${Array.from({ length: 8 }, (_, n) => `SET f${from + i}/${n} ${value}\n`).join('')}`;
      });
      h.send(writer, lines.join(''));
    }
    for (let i = 0; i < keys.length; i += 50) {
      const names = Array.from({ length: 400 }, (_, n) => `f${i + (n >> 3)}/${n & 7}`);
      h.send(writer, `DEL ${names.join(' ')}\n`);
    }
    const wanted = `${JSON.stringify(keys)}\n`;
    let answers = 0;
    // A slice of KEYS, the next one as soon as it is answered.
    const look = () => {
      h.store.evalReads();
      if (h.store.resumeReads()) {
        h.drain();
        const reply = h.take(reader);
        // It needs memory of its own, which may be short; but what it answers is right.
        if (reply !== '' && !reply.startsWith('ERR out-of-memory ')) {
          expect(reply === wanted).toBe(true);
          answers++;
        }
        h.feed(reader, 'KEYS k LIMIT 10000\n');
      }
      h.ingest();
      h.store.sealReads();
    };
    look();
    for (const [round, size] of sizes.slice(0, 8).entries()) {
      for (const lines of fillAndThin(`r${round}`, size, 4_000_000)) {
        h.feed(writer, lines);
        do {
          h.ingest();
          const entry = h.sealEntry();
          if (entry) h.commit(entry);
          look();
          for (let slices = 0; h.store.apply() === 'more'; slices++) {
            look();
            expect(slices).toBeLessThan(10_000);
          }
          h.drain();
        } while (h.store.ready);
      }
    }
    expect(answers).toBeGreaterThan(10);
  });
});
