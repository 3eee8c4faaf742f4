/**
 * Clients that ask and do not read: replies are made only as far as they are taken, and no other client waits. What is
 * counted is work and bytes, so these tests do not depend on how fast the machine is.
 */
import { describe, expect, test } from 'vitest';
import { StoreEvent } from '../../../src/core/store/store.js';
import type { MakeHarness } from './contract.js';
import { evalAll, type Harness } from './harness.js';

const mebibyte = 1_048_576;
const value = 'v'.repeat(mebibyte);

/** Counts the bytes for each connection; one that has got more than `capacity` is paused, as by a full socket. */
function takeUpTo(h: Harness, capacity: number, made: Map<number, number>): void {
  const full: number[] = [];
  h.store.drain({
    output: (slot, _bytes, start, end) => {
      const bytes = (made.get(slot) ?? 0) + end - start;
      made.set(slot, bytes);
      if (bytes > capacity) full.push(slot);
    },
    event: () => {},
  });
  for (const slot of full) h.store.pause(slot, true);
}

/** One loop iteration of a node whose index is applied at once. */
function iterate(h: Harness, capacity: number, made: Map<number, number>): void {
  h.store.ingest(h.nowMs);
  const entry = h.sealEntry();
  if (entry) {
    h.commit(entry);
    while (h.store.apply() === 'more');
  }
  h.store.sealReads();
  h.store.evalReads();
  h.store.resumeReads();
  takeUpTo(h, capacity, made);
}

const sum = (numbers: Iterable<number>) => [...numbers].reduce((all, one) => all + one, 0);

export function deferredReadsContract(make: MakeHarness): void {
  describe('clients that do not read', () => {
    slowReaderTests(make);
    pausedTests(make);
    sideTests(make);
  });
}

function slowReaderTests(make: MakeHarness): void {
  const length = 262_144;
  const many = 60;
  const inputs: [string, string][] = [
    ['GET', 'GET big\n'.repeat(many)],
    ['MGET', 'MGET big big\n'.repeat(many / 2)],
    ['GET STALE', 'GET big STALE\n'.repeat(many)],
    ['GET in a transaction', `BEGIN\n${'GET big\n'.repeat(many)}`],
    ['GET behind a write', `SET a 1\n${'GET big\n'.repeat(many)}`],
    ['GET of what was just written', `SET own ${'o'.repeat(length)}\n${'GET own\n'.repeat(many)}`],
  ];
  test.each(
    inputs,
  )('only a few replies are generated for each such client, so other clients are barely delayed: %s', (_, input) => {
    const h = make();
    const other = h.open();
    h.send(other, `SET big ${'v'.repeat(length)}\nSET x 1\n`);
    const slowReaders = Array.from({ length: 16 }, () => h.open());
    for (const slot of slowReaders) h.feed(slot, input);
    const made = new Map<number, number>();
    let peak = 0;
    for (let round = 0; round < 30; round++) {
      made.delete(other);
      const before = sum(made.values());
      h.feed(other, 'GET x\n');
      for (let i = 0; !made.has(other) && i < 100; i++) iterate(h, length, made);
      peak = Math.max(peak, sum(made.values()) - before);
    }
    // Of 16 * 60 replies.
    expect(peak / length).toBeLessThan(3 * 16);
    expect(sum(made.values()) / length).toBeLessThan(10 * 16);
    // They come back, and nothing is missing.
    for (const slot of slowReaders) h.store.pause(slot, false);
    const all = (slot: number) => made.get(slot)! >= many * length;
    for (let i = 0; !slowReaders.every(all) && i < 1_000; i++) iterate(h, Number.POSITIVE_INFINITY, made);
    expect(slowReaders.every(all)).toBe(true);
  });
}

function pausedTests(make: MakeHarness): void {
  test("a paused connection's reads are deferred, and see the state at the time it resumes", () => {
    const h = make();
    const [c, o] = [h.open(), h.open()];
    h.send(o, 'SET a 1\n');
    h.feed(c, 'GET a\nPING\nMGET a b\nCOUNT\n');
    h.ingest();
    h.store.pause(c, true);
    h.read();
    expect(h.take(c)).toBe('');
    expect(h.store.deferredConnections).toBe(1);
    expect(h.send(o, 'SET a 2\nSET b 3\nGET a\n')).toBe('OK\nOK\n"2"\n');
    h.store.pause(c, false);
    h.feed(c, 'GET b\n');
    h.run();
    expect(h.take(c)).toBe('"2"\nPONG\n["2","3"]\n(integer) 2\n"3"\n');
    expect(h.store.deferredConnections).toBe(0);
  });

  test("a failed read's error comes after the replies to the connection's earlier deferred reads", () => {
    const h = make();
    const c = h.open();
    h.send(c, `SET big ${value}\n`);
    h.feed(c, 'GET big\nGET a\n');
    h.ingest();
    h.store.sealReads();
    expect(h.store.evalReads()).toBe(true);
    h.feed(c, 'PING\nGET b\n');
    h.ingest();
    h.store.sealReads();
    h.store.failReads('timeout');
    h.drain();
    expect(h.take(c)).toBe('');
    evalAll(h.store);
    h.drain();
    expect(h.take(c)).toMatch(/^"v{1048576}"\n\(nil\)\nPONG\nERR timeout .*\n$/);
  });

  test("within a read batch, one client's short replies are sent before another client's long replies", () => {
    const h = make();
    const [c, o] = [h.open(), h.open()];
    h.send(o, `SET big ${value}\n`);
    h.feed(c, 'MGET a big\n'.repeat(8));
    h.feed(o, 'GET a\n');
    h.ingest();
    h.store.sealReads();
    expect(h.store.evalReads()).toBe(true);
    h.drain();
    expect([h.take(c), h.take(o)]).toEqual(['', '(nil)\n']);
    while (!h.store.resumeReads()) h.drain();
    h.drain();
    expect(h.take(c)).toBe(`[null,"${value}"]\n`.repeat(8));
  });

  test('BEGIN and KEYS are deferred on a paused connection, but still run on other connections', () => {
    const h = make();
    const [b, k, o] = [h.open(), h.open(), h.open()];
    h.send(o, Array.from({ length: 9_000 }, (_, i) => `SET key${i} 1\n`).join(''));
    h.feed(b, 'BEGIN\n');
    h.feed(k, 'KEYS\n');
    h.ingest();
    h.store.sealReads();
    h.store.evalReads();
    h.store.resumeReads();
    h.store.pause(b, true);
    h.store.pause(k, true);
    h.drain();
    h.take(k);
    h.feed(o, 'KEYS key1 LIMIT 2\n');
    h.run();
    expect(h.take(o)).toBe('["key1","key10"]\n');
    h.store.pause(b, false);
    h.store.pause(k, false);
    h.run();
    expect(h.take(b)).toBe('OK\n');
    expect(h.store.deferredConnections).toBe(0);
  });

  test('a client that disconnects leaves no deferred read, and frees its slot', () => {
    const h = make();
    const c = h.open();
    h.send(c, `SET big ${value}\n`);
    const before = h.store.stats().usedBytes;
    for (const paused of [true, false, true]) {
      h.feed(c, `${'GET big\n'.repeat(60)}SET held 1\n`);
      h.ingest();
      h.store.pause(c, paused);
      h.store.sealReads();
      h.store.evalReads();
      expect(h.store.deferredConnections).toBe(1);
      h.store.close(c);
      expect(h.store.deferredConnections).toBe(0);
      h.run();
      expect(h.take(c)).toBe('');
      expect(h.open()).toBe(c);
    }
    expect(h.store.stats().usedBytes).toBe(before);
  });

  test('a stopping node answers its deferred reads', () => {
    const h = make();
    const c = h.open();
    h.feed(c, 'GET a\nPING\n');
    h.ingest();
    h.store.pause(c, true);
    h.read();
    h.store.failReads('timeout');
    h.drain();
    expect(h.take(c)).toBe('');
    h.store.failReads('stopping');
    h.drain();
    expect(h.take(c)).toMatch(/^ERR stopping .*\nPONG\n$/);
    expect(h.store.deferredConnections).toBe(0);
  });
}

function sideTests(make: MakeHarness): void {
  test('reads pipelined after a write join its entry until their replies total 4 MiB; further reads wait for the write', () => {
    const h = make();
    const c = h.open();
    h.send(c, `SET big ${value}\n`);
    h.feed(c, `SET a 1\n${'GET big\n'.repeat(40)}SET a 2\nGET a\n`);
    h.ingest();
    expect(h.held.has(c)).toBe(true);
    h.write();
    expect(h.take(c)).toBe(`OK\n${`"${value}"\n`.repeat(4)}`);
    h.run();
    expect(h.take(c)).toBe(`${`"${value}"\n`.repeat(36)}OK\n"2"\n`);
  });

  test('a half-closed client gets all its replies before the connection closes', () => {
    const h = make();
    const c = h.open();
    h.send(c, `SET big ${value}\n`);
    h.feed(c, 'GET big\n'.repeat(30));
    h.store.finish(c);
    h.ingest();
    h.store.pause(c, true);
    h.run();
    const ended = () => h.takeEvents().some((event) => event.kind === StoreEvent.close);
    expect(ended()).toBe(false);
    h.store.pause(c, false);
    h.run();
    expect(h.take(c)).toBe(`"${value}"\n`.repeat(30));
    expect(ended()).toBe(true);
  });
}
