/**
 * Two million damaged requests. Each gets a protocol error and the end of its connection, or a definite reply to
 * whatever it says; none holds up a turn, and no memory is left behind.
 */
import { expect, it } from 'vitest';
import { StoreEvent, type StoreSink } from '../../src/core/store/store.js';
import { WasmStore } from '../../src/core/store/wasm-store.js';
import { Dice } from '../core/store/dice.js';
import { testOptions, textOf } from '../core/store/harness.js';
import { escaped, fixtureFiles, readCases, requestOf } from './fixtures.js';
import { replyEnd } from './replies.js';

const frames = 2_000_000;
/** As many connections send one frame each, and then FIN. */
const together = 500;
/**
 * Rounds of a node's loop after which all of them have their replies and are closed. Each word of a damaged request may
 * become a command that takes a round.
 */
const maxRounds = 32;

const requests = fixtureFiles().flatMap((file) =>
  readCases(file).flatMap(({ steps }) => steps.map(requestOf).filter(({ length }) => length > 0 && length < 300)),
);
const counts = ['-1', '0', '1', '3', '65', '1048577', '2147483647', '2147483648', '536870913', '99999999999999999999'];
const pieces = [
  '\r\n',
  '\n',
  '\r',
  '*',
  '$',
  '\0',
  '"',
  "'",
  ' ',
  '-',
  '$-1\r\n',
  '*0\r\n',
  '*1\r\n*1\r\n',
  'GET a\r\n',
];

/** A request that is cut, damaged, or has wrong lengths; or bytes without any sense. */
function damaged(dice: Dice): Buffer {
  let frame = Buffer.from(dice.of(...requests));
  for (let left = 1 + dice.below(3); left > 0; left--) {
    const at = dice.below(frame.length);
    const [before, after] = [frame.subarray(0, at), frame.subarray(at)];
    const kind = dice.below(6);
    if (kind === 0) frame[at] = dice.below(256);
    else if (kind === 1) frame = Buffer.concat([before, after.subarray(1 + dice.below(4))]);
    else if (kind === 2) frame = Buffer.concat([before, Buffer.from(dice.of(...pieces)), after]);
    else if (kind === 3) frame = Buffer.from(before);
    else if (kind === 4) frame = Buffer.concat([frame, Buffer.from(dice.of(...requests))]);
    else {
      const text = textOf(frame).replace(/(?<=[*$])\d+/g, (count) => (dice.once(3) ? dice.of(...counts) : count));
      frame = Buffer.from(text, 'latin1');
    }
    if (frame.length === 0) return Buffer.from('*');
  }
  return frame;
}

/** Connections of a store that has no leader: every request that needs one gets an error. */
class ConnectionLimiter implements StoreSink {
  readonly store = new WasmStore(testOptions());
  readonly replies = new Map<number, string>();
  readonly closed = new Set<number>();
  longestMs = 0;
  private asked: number[] = [];

  output(slot: number, bytes: Uint8Array, start: number, end: number): void {
    this.replies.set(slot, this.replies.get(slot)! + textOf(bytes.subarray(start, end)));
  }

  event(kind: StoreEvent, slot: number): void {
    if (kind === StoreEvent.close) this.closed.add(slot);
  }

  request(slot: number): void {
    this.replies.set(slot, `${this.replies.get(slot)!}+HOST\r\n`);
    this.asked.push(slot);
  }

  /** Sends each frame on a connection of its own. Returns the slots. */
  send(all: readonly Buffer[]): readonly number[] {
    this.replies.clear();
    this.closed.clear();
    const slots = all.map((frame) => {
      const slot = this.store.open('resp');
      this.replies.set(slot, '');
      this.store.feed(slot, frame);
      this.store.finish(slot);
      return slot;
    });
    for (let round = 0; round < maxRounds && this.closed.size < all.length; round++) this.turn();
    return slots;
  }

  turn(): void {
    const began = process.cpuUsage();
    this.store.ingest(1_000);
    const { user, system } = process.cpuUsage(began);
    this.longestMs = Math.max(this.longestMs, (user + system) / 1_000);
    this.store.giveUpOpen('no-leader');
    if (this.store.sealReads()) this.store.failReads('no-leader');
    this.store.drain(this);
    for (const slot of this.asked) this.store.release(slot);
    this.asked = [];
  }
}

/** CPU time includes V8's own threads and grows on a shared machine, so this only detects superlinear work. */
const maxTurnMs = 500;

it('each malformed request gets a protocol error or a reply, and leaks no memory', () => {
  const limiter = new ConnectionLimiter();
  const dice = new Dice(22);
  let [refused, answered, used] = [0, 0, 0];
  for (let sent = 0; sent < frames; sent += together) {
    const all = Array.from({ length: together }, () => damaged(dice));
    const slots = limiter.send(all);
    slots.forEach((slot, i) => {
      const reply = limiter.replies.get(slot)!;
      const place = () => `${escaped(textOf(all[i]!))} got ${escaped(reply)}`;
      if (!limiter.closed.has(slot)) expect.fail(`no end after ${maxRounds} rounds: ${place()}`);
      for (let at = 0; at < reply.length; ) {
        const end = replyEnd(reply, at);
        if (end < 0) expect.fail(`half a reply: ${place()}`);
        const isRefusal = reply.startsWith('-ERR Protocol error', at);
        if (isRefusal && end < reply.length) expect.fail(`more after a protocol error: ${place()}`);
        if (isRefusal) refused++;
        else answered++;
        at = end;
      }
      limiter.store.close(slot);
    });
    const { usedBytes } = limiter.store.stats();
    if (sent === frames / 10) used = usedBytes;
    if (sent > frames / 10 && usedBytes > used + 65_536)
      expect.fail(`${usedBytes - used} bytes more after ${sent} frames`);
  }
  expect(refused).toBeGreaterThan(frames / 10);
  expect(answered).toBeGreaterThan(frames / 10);
  expect(limiter.longestMs).toBeLessThan(maxTurnMs);
});

const word = (text: string): string => `$${text.length}\r\n${text}\r\n`;
/** Requests as long as a client can make them. */
const long: Readonly<Record<string, string>> = {
  'many words': `*100001\r\n${word('DEL')}${word('key').repeat(100_000)}`,
  'the most words': `*1048576\r\n${word('').repeat(1_048_576)}`,
  'a long value': `*3\r\n${word('SET')}${word('key')}${word('v'.repeat(1_048_576))}`,
  'too long a value': `*3\r\n${word('SET')}${word('key')}${word('v'.repeat(16_777_216))}`,
  'no end': '*'.repeat(1_048_576),
  'no end of a length': `*3\r\n$${'1'.repeat(1_048_576)}`,
};

it.each(
  Object.keys(long),
)('a request with %s uses under 500 ms of CPU time per event loop iteration, whatever the chunk size', (name) => {
  const request = Buffer.from(long[name]!, 'latin1');
  for (const piece of [100, 1_400, 65_536, request.length]) {
    const limiter = new ConnectionLimiter();
    const slot = limiter.store.open('resp');
    limiter.replies.set(slot, '');
    // Limits the number of chunks of each size. A cost that grows with the buffered input shows in the last chunks.
    const from = Math.max(0, request.length - piece * 2_000);
    if (from > 0) limiter.store.feed(slot, request.subarray(0, from));
    for (let at = from; at < request.length; at += piece) {
      limiter.store.feed(slot, request.subarray(at, at + piece));
      limiter.turn();
    }
    expect(limiter.longestMs, `pieces of ${piece} bytes`).toBeLessThan(maxTurnMs);
  }
});
