/** Sealing, abandoned entries, gaps and failed reads: the replies of commands that get no result. */
import { describe, expect, test } from 'vitest';
import { type GiveUpReason, StoreEvent } from '../../../src/core/store/store.js';
import { HEADER_BYTES } from '../../../src/shared/base/format.js';
import type { MakeHarness } from './contract.js';
import { bytesOf } from './harness.js';
import { dataPayload, peer, set } from './payloads.js';

const definite = {
  'no-leader': 'ERR no-leader no leader answered within the time-out; nothing was done\n',
  timeout: 'ERR timeout no majority answered within the time-out; nothing was done\n',
  stopping: 'ERR stopping this node is stopping; nothing was done\n',
  'disk-full':
    'ERR disk-full the disk of this node, or those of a majority, have no room; nothing was done: free some space, or delete keys\n',
  overloaded: 'ERR timeout this node has more to do than it can do in time; nothing was done, try again later\n',
} as const;
const unknown = {
  'no-leader': 'UNKNOWN timeout no majority answered within the time-out; the write may still take effect\n',
  timeout: 'UNKNOWN timeout no majority answered within the time-out; the write may still take effect\n',
  stopping: 'UNKNOWN stopping this node is stopping; the write may still take effect\n',
  'disk-full': 'UNKNOWN timeout no majority answered within the time-out; the write may still take effect\n',
  overloaded: 'UNKNOWN timeout no majority answered within the time-out; the write may still take effect\n',
} as const;
const reasons = Object.keys(definite) as GiveUpReason[];

export function outcomeContract(make: MakeHarness): void {
  describe('sealed entries', () => sealTests(make));
  describe('abandoned entries', () => giveUpTests(make));
  describe('the timeout of held input', () => heldTests(make));
  describe('gaps and resending', () => gapTests(make));
}

function sealTests(make: MakeHarness): void {
  test('an entry without commands is not sealed', () => {
    const h = make();
    h.feed(h.open(), 'PING\nGET a\n');
    h.ingest();
    expect(h.sealEntry()).toBeUndefined();
  });

  test('a sealed entry has the layout documented in docs/internals/formats.md', () => {
    const h = make({ identity: new Uint8Array(16).fill(99), starts: 1, nonce: 5 });
    h.feed(h.open(), 'SET abc "d\\ne"\nSET a b NX\nSET a b XX\n');
    h.ingest();
    expect(h.store.openCommands).toBe(3);
    const entry = h.sealEntry()!;
    const operations = [set('abc', 'd\ne'), set('a', 'b', 1), set('a', 'b', 2)];
    const payload = dataPayload({ identity: 99, starts: 1, nonce: 5 }, 1, 3, ...operations);
    expect(entry.sequence).toBe(1);
    expect(Buffer.from(entry.record.subarray(0, HEADER_BYTES))).toEqual(Buffer.alloc(HEADER_BYTES));
    expect(Buffer.from(entry.record.subarray(HEADER_BYTES))).toEqual(Buffer.from(payload));
    expect(entry.payloadCrc).toBe(h.store.crc32c(payload));
    expect(h.store.openCommands).toBe(0);
  });

  test('openBytes counts the payload', () => {
    const h = make();
    h.feed(h.open(), 'SET abc d\nDEL x\n');
    h.ingest();
    const { openBytes } = h.store;
    expect(h.sealEntry()!.record.length).toBe(HEADER_BYTES + openBytes);
  });

  test('a sealed entry is a copy that later commands do not touch', () => {
    const h = make();
    const c = h.open();
    h.feed(c, 'SET a 1\n');
    h.ingest();
    const entry = h.sealEntry()!;
    const before = Buffer.from(entry.record);
    h.feed(c, 'SET b 2\nSET c 3\n');
    h.ingest();
    h.sealEntry();
    expect(Buffer.from(entry.record)).toEqual(before);
  });

  test('CRC32C gives the standard values, even when computed in parts', () => {
    const { crc32c } = make().store;
    expect(crc32c(bytesOf('123456789'))).toBe(0xe3069283);
    expect(crc32c(new Uint8Array(0))).toBe(0);
    expect(crc32c(new Uint8Array(32))).toBe(0x8a9136aa);
    expect(crc32c(new Uint8Array(32).fill(255))).toBe(0x62a8ab43);
    const bytes = Uint8Array.from({ length: 100_003 }, (_, i) => (i * 31) & 255);
    const whole = crc32c(bytes);
    for (const cut of [0, 1, 7, 8, 9, 255, 256, 65_536, 100_003]) {
      expect(crc32c(bytes.subarray(cut), crc32c(bytes.subarray(0, cut)))).toBe(whole);
      expect(crc32c(bytes, crc32c(bytes, 0, 0, cut), cut)).toBe(whole);
      expect(crc32c(bytes, 0, cut >> 1, cut)).toBe(crc32c(bytes.subarray(cut >> 1, cut)));
    }
  });
}

function giveUpTests(make: MakeHarness): void {
  test('an entry abandoned while an earlier entry is partly applied still gets its replies', () => {
    const h = make();
    const [a, b] = [h.open(), h.open()];
    h.feed(a, 'SET a 1\n');
    h.ingest();
    const first = h.sealEntry()!;
    h.feed(b, 'SET b 1\n');
    h.ingest();
    const second = h.sealEntry()!;
    h.commit(first);
    const operations = Array.from({ length: 4_000 }, (_, i) => set(`k${i}`, 'v'));
    h.commitPayload(dataPayload(peer, 1, operations.length, ...operations));
    h.commit(second);
    let slices = 0;
    for (; h.store.apply() === 'more'; slices++) {
      h.drain();
      h.store.giveUp(2, 'timeout', true);
      h.drain();
    }
    h.drain();
    expect(slices).toBeGreaterThan(0);
    expect(h.take(b)).toBe(unknown.timeout);
    expect(h.send(b, 'PING\n')).toBe('PONG\n');
  });

  test.each(reasons)('the commands of an entry that was never sent get ERR rather than UNKNOWN: %s', (why) => {
    const h = make();
    const c = h.open();
    h.feed(c, 'SET a 1\nGET a\nPING\nDEL a\n');
    h.ingest();
    const { sequence } = h.sealEntry()!;
    const empty = h.store.giveUp(sequence, why, false);
    h.drain();
    expect(h.take(c)).toBe(`${definite[why].repeat(2)}PONG\n${definite[why]}`);
    expect(empty.sequence).toBe(sequence);
    expect(empty.record.length).toBe(HEADER_BYTES + 40);
    expect(empty.payloadCrc).toBe(h.store.crc32c(empty.record.subarray(HEADER_BYTES)));
  });

  test.each(reasons)('in an entry that may have been sent, writes get UNKNOWN and reads get an error: %s', (why) => {
    const h = make();
    const c = h.open();
    h.feed(c, 'SET a 1\nGET a\nfoo\nINCR a\n');
    h.ingest();
    const { sequence } = h.sealEntry()!;
    h.store.giveUp(sequence, why, true);
    h.drain();
    expect(h.take(c)).toBe(
      `${unknown[why]}${definite[why]}ERR syntax unknown command "foo"; HELP lists the commands\n${unknown[why]}`,
    );
  });

  test('on full disks only deletions are accepted, and other writes are refused in order', () => {
    const h = make();
    const c = h.open();
    expect(h.send(c, 'SET a 1\nSET b 1\nSET c 1\nSET d 1\n')).toBe('OK\n'.repeat(4));
    h.store.acceptOnlyDeletions(true);
    const full = definite['disk-full'];
    expect(h.send(c, 'SET a 2\nINCR a\nCAS a 1 2\nPERSIST a\nSET a 2 NX\n')).toBe(full.repeat(5));
    expect(h.send(c, 'DEL a\nSET b 2\nGET b\nDEL b x\nPING\n')).toBe(`(integer) 1\n${full}"1"\n(integer) 1\nPONG\n`);
    expect(h.send(c, 'BEGIN\nDEL c\nCOMMIT\n')).toBe('OK\n(integer) 1\nOK\n');
    expect(h.send(c, 'BEGIN\nDEL d\nSET e 1\nCOMMIT\nCOUNT\n')).toBe(`OK\n(integer) 1\nOK\n${full}(integer) 1\n`);
    expect(h.send(c, 'SESSION\n')).toMatch(/^\(integer\)/);
    expect(h.send(c, 'SEQ 1 SET d 2\nSEQ 2 DEL d\n')).toBe(`${full}(integer) 1\n`);
    expect(h.send(c, 'SET a\n')).toMatch(/^ERR syntax/);
    h.store.acceptOnlyDeletions(false);
    expect(h.send(c, 'SET a 2\nCOUNT\n')).toBe('OK\n(integer) 1\n');
  });

  test('an empty entry takes the sequence number of an abandoned entry, so the next entry still applies', () => {
    const h = make();
    const c = h.open();
    h.feed(c, 'SET a 1\n');
    h.ingest();
    const first = h.sealEntry()!;
    h.feed(c, 'SET b 1\n');
    h.ingest();
    const second = h.sealEntry()!;
    const empty = h.store.giveUp(first.sequence, 'timeout', true);
    h.drain();
    h.commit(empty);
    h.commit(second);
    h.applyAll();
    expect(h.take(c)).toBe(`${unknown.timeout}OK\n`);
    expect(
      h
        .takeEvents()
        .filter((event) => event.kind === StoreEvent.applied)
        .map((event) => event.arg),
    ).toEqual([1, 2]);
    expect(h.send(c, 'MGET a b\n')).toBe('[null,"1"]\n');
  });

  test('an abandoned entry that is applied anyway sends no second reply', () => {
    const h = make();
    const c = h.open();
    h.feed(c, 'SET a 1\nGET a\n');
    h.ingest();
    const first = h.sealEntry()!;
    const empty = h.store.giveUp(first.sequence, 'timeout', true);
    h.drain();
    h.take(c);
    h.commit(first);
    h.commit(empty);
    h.applyAll();
    expect(h.take(c)).toBe('');
    expect(h.takeEvents().map((event) => event.kind)).toEqual([StoreEvent.applied]);
    expect(h.send(c, 'GET a\n')).toBe('"1"\n');
  });

  test('the commands of an abandoned entry are answered after those of earlier entries', () => {
    const h = make();
    const c = h.open();
    h.feed(c, 'SET a 1\n');
    h.ingest();
    const first = h.sealEntry()!;
    h.feed(c, 'SET a 2\n');
    h.ingest();
    const second = h.sealEntry()!;
    h.feed(c, 'SET a 3\n');
    h.ingest();
    h.store.giveUp(second.sequence, 'timeout', true);
    h.store.giveUpOpen('no-leader');
    h.drain();
    expect(h.take(c)).toBe('');
    h.commit(first);
    h.applyAll();
    expect(h.take(c)).toBe(`OK\n${unknown.timeout}${definite['no-leader']}`);
  });

  test('abandoning the open entry answers its commands and resumes held writes', () => {
    const h = make({ limits: { maxEntry: 100 } });
    const c = h.open();
    h.feed(c, `SET a ${'x'.repeat(100)}\nGET a\nPING\nSET b 1\n`);
    h.ingest();
    h.store.giveUpOpen('no-leader');
    h.drain();
    expect(h.take(c)).toBe(`${definite['no-leader'].repeat(2)}PONG\n`);
    expect(h.store.openCommands).toBe(0);
    expect(h.store.openBytes === 0 || h.store.openBytes === 40).toBe(true);
    h.run();
    expect(h.take(c)).toBe('OK\n');
    expect(h.send(c, 'MGET a b\n')).toBe('[null,"1"]\n');
    expect(h.records).toHaveLength(1);
  });

  test.each(reasons)('failed in-flight reads get an error, while fixed replies such as PONG are kept: %s', (why) => {
    const h = make();
    const [a, b, c] = [h.open(), h.open(), h.open()];
    h.feed(a, 'GET x\nPING\nCOUNT\nMGET x\n');
    h.feed(b, 'BEGIN\nROLLBACK\nSET a 1\n');
    h.feed(c, 'KEYS\nPING\n');
    h.ingest();
    expect(h.store.sealReads()).toBe(true);
    h.store.failReads(why);
    h.drain();
    expect(h.take(a)).toBe(`${definite[why]}PONG\n${definite[why].repeat(2)}`);
    expect(h.take(b)).toBe(definite[why]);
    expect(h.take(c)).toBe(definite[why]);
    expect(h.store.stats().transactions).toBe(0);
    h.run();
    expect(h.take(b)).toBe('OK\nOK\n');
    expect(h.take(c)).toBe('PONG\n');
    expect(h.send(b, 'GET a\n')).toBe('"1"\n');
  });

  test('failing the in-flight reads does not affect the next read batch', () => {
    const h = make();
    const [a, b] = [h.open(), h.open()];
    h.store.failReads('timeout');
    h.feed(a, 'GET x\n');
    h.ingest();
    h.store.sealReads();
    h.feed(b, 'GET x\n');
    h.ingest();
    h.store.failReads('timeout');
    h.run();
    expect(h.take(a)).toBe(definite.timeout);
    expect(h.take(b)).toBe('(nil)\n');
  });
}

function heldTests(make: MakeHarness): void {
  /** A write has left, and more commands of its connection wait behind it. */
  function behindWrite(lines: string) {
    const h = make();
    const c = h.open();
    h.feed(c, 'SET a 1\n');
    h.ingest();
    const { sequence } = h.sealEntry()!;
    h.nowMs += 10;
    h.feed(c, lines);
    h.ingest();
    const since = h.nowMs;
    h.nowMs += 5_000;
    return { h, c, sequence, since };
  }

  test('each overdue command is refused, unless it needs no majority', () => {
    const { h, c, sequence, since } = behindWrite('GET a\nPING\nSET a 2\nKEYS\nCOUNT\nSESSION\nINCR\nDEL a b\nBEGIN\n');
    h.store.giveUp(sequence, 'timeout', true);
    h.store.refuseHeld(since, 'timeout');
    h.ingest();
    const { timeout } = definite;
    expect(h.take(c)).toBe(
      `${unknown.timeout}${timeout}PONG\n${timeout.repeat(4)}ERR syntax usage: INCR key [by] [PX ms]\n${timeout.repeat(2)}`,
    );
    expect([h.store.openCommands, h.store.gatheredReads]).toEqual([0, 0]);
    // New input gets the full timeout.
    expect(h.send(c, 'ROLLBACK\nGET a\n')).toBe('OK\n(nil)\n');
  });

  test('a command that is not yet overdue keeps its original deadline', () => {
    const { h, c, sequence, since } = behindWrite('GET a\nSET a 2\n');
    h.store.giveUp(sequence, 'timeout', true);
    h.store.refuseHeld(since - 1, 'timeout');
    h.ingest();
    expect(h.take(c)).toBe(unknown.timeout);
    expect(h.store.gatheredReads).toBe(1);
    expect(h.store.gatheredSince).toBe(since);
    h.store.sealReads();
    h.store.failReads('timeout');
    h.ingest();
    expect(h.store.openCommands).toBe(1);
    expect(h.store.openSince).toBe(since);
  });

  test('restarts when an earlier command of the connection is executed', () => {
    const { h, c, sequence, since } = behindWrite('GET a\nSET a 2\n');
    h.commit(h.store.giveUp(sequence, 'timeout', true));
    h.applyAll();
    h.store.refuseHeld(since - 1, 'timeout');
    h.ingest();
    h.read();
    h.store.refuseHeld(since, 'timeout');
    h.run();
    expect(h.take(c)).toBe(`${unknown.timeout}(nil)\nOK\n`);
  });

  test('a COMMIT that is refused ends its transaction', () => {
    const h = make({ limits: { maxEntry: 100 } });
    const [c, other] = [h.open(), h.open()];
    expect(h.send(c, 'BEGIN\nSET a 1\n')).toBe('OK\nOK\n');
    h.feed(other, `SET b ${'x'.repeat(200)}\n`);
    h.feed(c, 'COMMIT\nGET a\n');
    h.ingest();
    const since = h.nowMs;
    h.nowMs += 5_000;
    h.store.refuseHeld(since, 'no-leader');
    h.ingest();
    expect(h.take(c)).toBe(definite['no-leader'].repeat(2));
    expect(h.store.stats().transactions).toBe(0);
  });

  test('counts from the actual arrival time when large input is parsed before the next loop iteration', () => {
    let now = 1_000;
    const h = make({ now: () => now });
    h.send(h.open(), 'PING\n');
    now = 60_000;
    const value = 'v'.repeat(1_000_000);
    for (let i = 0; i < 40 && h.store.openCommands === 0; i++) h.feed(h.open(), `SET k${i} ${value}\n`);
    expect(h.store.openCommands).toBeGreaterThan(0);
    expect(h.store.openSince).toBe(60_000);
  });

  test('excludes the time during which the client was not reading its replies', () => {
    const h = make();
    const c = h.open();
    h.store.pause(c, true);
    h.feed(c, 'SET a 1\n');
    h.ingest();
    h.nowMs += 9_000;
    h.store.refuseHeld(h.nowMs - 5_000, 'timeout');
    h.ingest();
    h.store.pause(c, false);
    h.run();
    expect(h.take(c)).toBe('OK\n');
  });
}

function gapTests(make: MakeHarness): void {
  test('local entries applied after a sequence gap are no-ops, and take effect when resent in order', () => {
    const h = make();
    const c = h.open();
    h.feed(c, 'INCR n\n');
    h.ingest();
    const first = h.sealEntry()!;
    h.feed(c, 'INCR n\n');
    h.ingest();
    const second = h.sealEntry()!;
    h.commit(second);
    h.applyAll();
    expect(h.takeEvents()).toEqual([expect.objectContaining({ kind: StoreEvent.gap, arg: 2 })]);
    expect(h.take(c)).toBe('');
    h.commit(first);
    h.commit(second);
    h.commit(first);
    h.commit(second);
    h.applyAll();
    expect(h.take(c)).toBe('(integer) 1\n(integer) 2\n');
    expect(h.takeEvents().map((event) => [event.kind, event.arg])).toEqual([
      [StoreEvent.applied, 1],
      [StoreEvent.applied, 2],
    ]);
    expect(h.store.applied).toBe(5);
  });

  test("an entry's replies are emitted before its `applied` event", () => {
    const h = make();
    const c = h.open();
    h.feed(c, 'SET a 1\n');
    h.ingest();
    h.commit(h.sealEntry()!);
    while (h.store.apply() === 'more');
    const order: string[] = [];
    h.store.drain({
      output: (slot) => void order.push(`output ${slot}`),
      event: (kind, _, arg) => void order.push(`event ${kind} ${arg}`),
    });
    expect(order).toEqual([`output ${c}`, `event ${StoreEvent.applied} 1`]);
  });
}
