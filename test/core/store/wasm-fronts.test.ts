/** Several fronts on one state, in one thread: what a node will do with a thread for each front. */
import { describe, expect, test } from 'vitest';
import { writeRecordHeader } from '../../../src/core/log/record.js';
import { EntryType, type SealedEntry, StoreEvent, type StoreSink } from '../../../src/core/store/store.js';
import type { WasmFront } from '../../../src/core/store/wasm-front.js';
import { WasmState } from '../../../src/core/store/wasm-state.js';
import { checkedLimits } from '../../../src/core/store/wasm-store.js';
import { bytesOf, testOptions, textOf } from './harness.js';

const builds = ['debug', 'release'] as const;
type Build = (typeof builds)[number];

/** A client of one of the fronts. */
class Client {
  text = '';
  readonly front: WasmFront;
  readonly slot: number;

  constructor(front: WasmFront) {
    this.front = front;
    this.slot = front.open();
  }

  feed(input: string): void {
    this.front.feed(this.slot, bytesOf(input));
  }

  /** The replies since the last call. */
  take(): string {
    const { text } = this;
    this.text = '';
    return text;
  }
}

/** Drives a state and its fronts as a node would, whose entries are committed at once. */
class Node {
  readonly state: WasmState;
  readonly fronts: WasmFront[] = [];
  readonly applied: number[] = [];
  private readonly clients: Client[] = [];
  private entries = 0;
  private nowMs = 1_000;

  constructor(build: Build, maximumPages = 0) {
    this.state = new WasmState(testOptions(), checkedLimits(undefined), build, maximumPages);
  }

  front(): WasmFront {
    const front = this.state.openFront();
    this.fronts.push(front);
    return front;
  }

  end(front: WasmFront): void {
    this.fronts.splice(this.fronts.indexOf(front), 1);
    this.state.endFront(front);
  }

  client(front: WasmFront): Client {
    const client = new Client(front);
    this.clients.push(client);
    return client;
  }

  ingest(): void {
    this.nowMs++;
    for (const front of this.fronts) front.ingest(this.nowMs);
  }

  apply(entry: SealedEntry): void {
    this.entries++;
    const fields = { index: this.entries, term: 1, logTime: this.entries, wall: 0, type: EntryType.data };
    writeRecordHeader(entry.record, fields, entry.payloadCrc, this.state.crc32c);
    expect(this.state.stage(entry.record)).toBe(true);
    for (let outcome = 'more'; outcome !== 'done'; ) {
      outcome = this.state.apply();
      expect(outcome).not.toBe('no-memory');
      for (const front of this.fronts) while (!front.answer());
    }
  }

  private read(front: WasmFront): void {
    front.sealReads();
    for (const step of [() => front.evalReads(), () => front.resumeReads()]) {
      for (let done = step(); done !== true; done = step()) if (done === undefined) this.state.pinRevisions();
    }
  }

  /** Hands out replies. False when there were none. */
  private drain(front: WasmFront): boolean {
    let any = false;
    front.drain({
      output: (slot, bytes, start, end) => {
        any = true;
        const client = this.clients.findLast((one) => one.front === front && one.slot === slot)!;
        client.text += textOf(bytes.subarray(start, end));
      },
      event: () => {},
    });
    return any;
  }

  private report(): void {
    const sink: StoreSink = {
      output: () => {},
      event: (kind, _, sequence) => {
        expect(kind).toBe(StoreEvent.applied);
        this.applied.push(sequence);
      },
    };
    this.state.report(sink);
  }

  /** Until all clients have their replies. */
  run(): void {
    for (let moved = true; moved; ) {
      this.ingest();
      const entry = this.state.seal();
      if (entry) this.apply(entry);
      for (const front of this.fronts) this.read(front);
      moved = entry !== undefined;
      for (const front of this.fronts) moved = this.drain(front) || front.ready || moved;
    }
    this.report();
  }

  send(client: Client, input: string): string {
    client.feed(input);
    this.run();
    return client.take();
  }
}

/** Where the kernel's heap begins, in pages. */
const HEAP_BEGINS = 608;

const lines = (text: string) => text.split('\n').slice(0, -1);

describe.each(builds)('two fronts on one state, %s', (build) => {
  function pair(): { node: Node; a: Client; b: Client } {
    const node = new Node(build);
    return { node, a: node.client(node.front()), b: node.client(node.front()) };
  }

  test('share an entry, and each client gets its own replies in order', () => {
    const { node, a, b } = pair();
    const others = [a, b].map(({ front }) => node.client(front));
    const all = [a, b, ...others];
    for (let round = 0; round < 25; round++) {
      for (const [i, client] of all.entries()) {
        client.feed(`SET k${i} ${round}\nINCR sum\nGET k${i}\nINCR sum 2\nMGET k${i} none\n`);
      }
    }
    node.run();
    // All commands were there before the first entry, so all are in it.
    expect(node.applied).toEqual([1]);
    const sums = all.map((client, i) => {
      const replies = lines(client.take());
      expect(replies).toHaveLength(125);
      const numbers: number[] = [];
      for (let round = 0; round < 25; round++) {
        const [set, one, value, two, values] = replies.slice(5 * round);
        expect([set, value, values]).toEqual(['OK', `"${round}"`, `["${round}",null]`]);
        numbers.push(...[one!, two!].map((reply) => Number(/^\(integer\) (\d+)$/.exec(reply)![1])));
      }
      expect(numbers, `client ${i}`).toEqual(numbers.toSorted((x, y) => x - y));
      return numbers;
    });
    expect(new Set(sums.flat()).size).toBe(200);
    expect(node.send(a, 'GET sum\n')).toBe('"300"\n');
    expect(node.send(b, 'GET k0\nGET k1\nCOUNT\n')).toBe('"24"\n"24"\n(integer) 5\n');
  });

  test('detect conflicts between their transactions, as a single front does', () => {
    const { node, a, b } = pair();
    node.send(a, 'SET x 1\nSET y 1\n');
    expect([node.send(a, 'BEGIN\nGET x\n'), node.send(b, 'BEGIN\nGET x\nGET y\n')]).toEqual([
      'OK\n"1"\n',
      'OK\n"1"\n"1"\n',
    ]);
    a.feed('SET x 2\nCOMMIT\n');
    b.feed('SET x 3\nCOMMIT\n');
    node.run();
    const outcomes = [a.take(), b.take()].sort();
    expect(outcomes[0]).toMatch(/^OK\nERR conflict /);
    expect(outcomes[1]).toBe('OK\nOK\n');
    // A transaction sees the state at its beginning, also when the other front writes.
    node.send(a, 'BEGIN\nGET y\n');
    node.send(b, 'SET y 2\n');
    expect(node.send(a, 'GET y\nSET z 1\nCOMMIT\nGET y\n')).toMatch(/^"1"\nOK\nERR conflict .*\n"2"\n$/);
  });

  test('give their clients the same errors when a shared entry is abandoned', () => {
    const { node, a, b } = pair();
    for (const client of [a, b]) client.feed('SET k 1\nGET k\n');
    node.ingest();
    const entry = node.state.seal()!;
    for (const client of [a, b]) client.feed('SET k 2\n');
    node.ingest();
    node.apply(node.state.giveUp(entry.sequence, 'timeout', true));
    node.run();
    for (const client of [a, b]) expect(client.take()).toMatch(/^UNKNOWN .*\nERR .*\nOK\n$/);
    expect(node.send(a, 'GET k\n')).toBe('"2"\n');
  });

  test('when memory is short, the longest-idle transactions of either front lose their snapshots', () => {
    const node = new Node(build, HEAP_BEGINS + 420);
    const fronts = [node.front(), node.front()];
    const writer = node.client(fronts[0]!);
    const transactions: Client[] = [];
    for (let round = 0; round < 8; round++) {
      const value = `${round}`.padEnd(900, '.');
      for (let from = 0; from < 4_000; from += 100) {
        node.send(writer, Array.from({ length: 100 }, (_, i) => `SET k${from + i} ${value}\n`).join(''));
      }
      transactions.push(node.client(fronts[round % 2]!));
      expect(node.send(transactions.at(-1)!, 'BEGIN\n')).toBe('OK\n');
    }
    const seen = transactions.map((client) => node.send(client, 'GET k3999\n'));
    const aborted = seen.filter((reply) => reply.startsWith('ERR aborted this node ran short of memory')).length;
    expect(aborted).toBeGreaterThan(1);
    expect(aborted).toBeLessThan(8);
    const values = seen.map((_, round) => `"${`${round}`.padEnd(900, '.')}"\n`);
    expect(seen.slice(aborted)).toEqual(values.slice(aborted));
  });

  test('keep working after a snapshot is loaded', () => {
    const { node, a, b } = pair();
    node.send(a, 'SET a old\n');
    const state = node.state.snapshotBegin();
    const chunk = node.state.snapshotNext(1 << 20)!;
    node.state.snapshotEnd();
    node.send(a, 'SET a new\nBEGIN\nGET a\n');
    node.send(b, 'BEGIN\nGET a\n');
    node.state.loadBegin();
    expect(node.state.loadChunk(chunk)).toBe(true);
    expect(node.state.loadEnd(state)).toBe('ok');
    for (const client of [a, b])
      expect(node.send(client, 'GET a\nROLLBACK\nGET a\n')).toMatch(/^ERR aborted .*\n.*\n"old"\n$/);
  });

  test('closing one front frees all its memory, and the other front keeps working', () => {
    const node = new Node(build);
    const a = node.client(node.front());
    node.send(a, 'SET a 1\n');
    const memory = () => [node.state.stats().usedBytes, node.state.stats().reservedBytes];
    let before: number[] = [];
    for (let round = 0; round < 100; round++) {
      const b = node.client(node.front());
      const [reader, holder] = [node.client(b.front), node.client(b.front)];
      node.send(reader, 'BEGIN\nGET a\n');
      holder.feed(`SET half ${'x'.repeat(100_000)}`);
      expect(node.send(b, `SET long ${'l'.repeat(200_000)}\nGET long\n`)).toHaveLength(200_006);
      a.feed('INCR a\n');
      b.feed('INCR b\nGET b\n');
      node.ingest();
      const sealed = node.state.seal()!;
      // This one is not sealed when the front ends, so it has no effect.
      b.feed('INCR b 1000\n');
      node.ingest();
      node.end(b.front);
      expect(node.send(a, 'PING\n')).toBe('');
      node.apply(sealed);
      node.run();
      expect(a.take()).toBe(`(integer) ${round + 2}\nPONG\n`);
      expect(node.send(a, 'GET b\n')).toBe(`"${round + 1}"\n`);
      if (round === 3) before = memory();
    }
    expect(memory()).toEqual(before);
  });
});
