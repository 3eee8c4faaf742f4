/**
 * Malformed input from a grammar and from mutations: lines to both stores, requests of RESP to the kernel, frames and
 * control parts to the transport, first bytes to the sniffer. Only errors that close a link are thrown, and memory does
 * not grow. FUZZ_INPUTS sets the number of lines and frames (125,000), FUZZ_SEED the seed.
 */

import v8 from 'node:v8';
import vm from 'node:vm';
import { describe, expect, it } from 'vitest';
import { EntryType, StoreEvent, versions } from '../../../src/core/store/store.js';
import { JsStore } from '../../../src/core/store/twin/js-store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { ControlError } from '../../../src/core/transport/control.js';
import { FrameError, FrameFlag, type FrameKind, FrameWriter, greeting } from '../../../src/core/transport/frame.js';
import { SendQueue } from '../../../src/core/transport/queue.js';
import { commands } from '../../../src/shared/protocol/commands.js';
import { sniff } from '../../../src/shared/protocol/connections/sniff.js';
import { redisCommands } from '../../../src/shared/protocol/redis-commands.js';
import { respRequest } from '../../../src/shared/protocol/resp-client.js';
import { plainCrc32c } from '../../core/log/crc32c.js';
import { Dice } from '../../core/store/dice.js';
import { Harness, testOptions, textOf } from '../../core/store/harness.js';
import { dump } from '../../core/store/snapshots.js';
import { allMessages, MemorySocket, Receiver, writtenBy } from '../../core/transport/support.js';

const inputs = Number(process.env.FUZZ_INPUTS ?? 125_000);
const firstSeed = Number(process.env.FUZZ_SEED ?? Date.now() % 1_000_000);
const timeout = 600_000 + inputs / 5;
/** CPU time grows on a shared machine, so this only detects superlinear work. */
const maxStallMs = 500;
const maxGrowthBytes = 8 * 1024 ** 2;
const linesAtOnce = 32;
const chunkBytes = 65_536;
/** The store is emptied after this many lines, because mutated lines keep adding keys. */
const linesToFill = 20_000;

v8.setFlagsFromString('--expose-gc');
const collect = vm.runInNewContext('gc') as () => void;

/** Bytes in use: those of V8, and those of the kernel, which V8 does not count. */
function held(harness?: Harness): number {
  // The first collection sometimes leaves megabytes.
  collect();
  collect();
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external + (harness?.store.stats().usedBytes ?? 0);
}

/**
 * Runs `work`. Returns how long it took by the clock or by the processor, whichever is less, because other processes
 * may use the machine.
 */
function milliseconds(work: () => void): number {
  const cpu = process.cpuUsage();
  const began = performance.now();
  work();
  const took = performance.now() - began;
  const { user, system } = process.cpuUsage(cpu);
  return Math.min(took, (user + system) / 1_000);
}

const words = [
  '',
  '0',
  '1',
  '-1',
  '"',
  '""',
  '"a b"',
  'k',
  'key',
  '\\',
  '"\\u00e9"',
  '"\\udc80"',
  '"\\x"',
  '9223372036854775807',
];
const options = ['NX', 'XX', 'EX', 'PX', 'LIMIT', 'STALE', 'FROM', '10', '1e3', '10000000000000000'];

/** A line that is a command, or nearly one. */
function line(dice: Dice): string {
  const name = dice.once(12) ? dice.of('G', 'SETT', 'sET', '"GET"', '\x00') : dice.of(...commands).name;
  if (name === 'QUIT') return '';
  const parts = [dice.once(3) ? name.toLowerCase() : name];
  for (let i = dice.below(5); i > 0; i--)
    parts.push(dice.once(4) ? dice.of(...options) : dice.once(3) ? `k${dice.below(50)}` : dice.of(...words));
  if (dice.once(200)) parts.push('x'.repeat(dice.of(70_000, 1_100_000)));
  return mutated(dice, parts.join(dice.of(' ', ' ', ' ', '  ', '\t')));
}

function mutated(dice: Dice, text: string): string {
  if (dice.once(2)) return text;
  const at = dice.below(text.length + 1);
  const byte = String.fromCharCode(dice.of(dice.below(256), 0, 9, 13, 32, 34, 92, 255));
  const rest = text.slice(at + dice.below(3));
  return (text.slice(0, at) + (dice.once(3) ? '' : byte) + rest).replaceAll('\n', ' ');
}

/** Every line gets one line in reply. The store and its connections go on, and their memory is measured. */
function feedLines(harness: Harness, count: number, dice: Dice): number {
  const slots = [harness.open(), harness.open(), harness.open()];
  let longest = 0;
  for (let done = 0; done < count; done += linesAtOnce) {
    const slot = dice.of(...slots);
    const text = `${dice.many(linesAtOnce, linesAtOnce, () => line(dice)).join(dice.once(3) ? '\r\n' : '\n')}\n`;
    const cut = dice.below(chunkBytes);
    longest = Math.max(longest, feed(harness, slot, text, cut));
    const replies = harness.take(slot).split('\n').length - 1;
    if (replies !== linesAtOnce)
      throw new Error(`${linesAtOnce} lines got ${replies} answers: ${JSON.stringify(text.slice(0, 2_000))}`);
    if (done % linesToFill < linesAtOnce) empty(harness, slots);
    forget(harness);
  }
  empty(harness, slots);
  return longest;
}

/** Feeds a text in chunks like a socket, the first of `first` bytes. Returns the longest time that a chunk took. */
function feed(harness: Harness, slot: number, text: string, first: number): number {
  let longest = 0;
  for (let at = 0, end = first; at < text.length; at = end, end += chunkBytes) {
    const work = () => {
      harness.feed(slot, text.slice(at, end));
      harness.run();
    };
    longest = Math.max(longest, milliseconds(work));
  }
  return longest;
}

const redisWords = [...words, ...options, 'EXAT', 'KEEPTTL', 'GET', 'IFEQ', 'IFNE', 'GT', 'LT', 'PERSIST', '1.5'];

/** A request of RESP, or nearly. */
function request(dice: Dice): string {
  const name = dice.once(12) ? dice.of('G', 'SETT', 'POST', '', '\x00') : dice.of(...redisCommands).name;
  const parts = [name, ...dice.many(0, 5, () => (dice.once(2) ? `k${dice.below(50)}` : dice.of(...redisWords)))];
  if (dice.once(200)) parts.push('x'.repeat(dice.of(70_000, 1_100_000)));
  const text = dice.once(12) ? `${parts.join(' ')}\r\n` : respRequest(parts);
  if (dice.once(3)) return text;
  const at = dice.below(text.length + 1);
  const byte = String.fromCharCode(dice.of(dice.below(256), 0, 10, 13, 36, 42, 45, 49, 57));
  return text.slice(0, at) + (dice.once(3) ? '' : byte) + text.slice(at + dice.below(3));
}

/** Every connection goes on, or ends after an error. */
function feedRequests(harness: Harness, count: number, dice: Dice): number {
  const lines = [harness.open()];
  let longest = 0;
  for (let done = 0; done < count; done += linesAtOnce) {
    const slot = harness.open('resp');
    const text = dice.many(linesAtOnce, linesAtOnce, () => request(dice)).join('');
    longest = Math.max(longest, feed(harness, slot, text, dice.below(chunkBytes)));
    const ended = harness.takeEvents().some((event) => event.slot === slot && event.kind === StoreEvent.close);
    const reply = harness.take(slot);
    // QUIT ends it too, and HTTP without a reply.
    if (ended && !/(^|\n)(-ERR Protocol error[^\n]*|\+OK\r)\n$/.test(reply)) expect(text).toMatch(/post|host:/i);
    harness.store.close(slot);
    harness.run();
    if (done % linesToFill < linesAtOnce) empty(harness, lines);
    forget(harness);
  }
  empty(harness, lines);
  harness.store.close(lines[0]!);
  harness.run();
  return longest;
}

/** Removes what lines may leave behind: transactions and keys. */
function empty(harness: Harness, slots: readonly number[]): void {
  for (const slot of slots) harness.send(slot, 'ROLLBACK\n');
  for (const { key } of dump(harness.store)) harness.send(slots[0]!, `DEL ${JSON.stringify(textOf(key))}\n`);
  expect(harness.store.stats().keys).toBe(0);
  forget(harness);
}

/** Drops what the harness keeps for other tests. */
function forget(harness: Harness): void {
  harness.takeEvents();
  harness.records.fill(new Uint8Array(0));
}

/** The bytes of valid messages. */
function frames(): Uint8Array {
  const socket = new MemorySocket();
  const queue = new SendQueue(socket, plainCrc32c, () => {});
  for (const message of allMessages()) queue.push(message);
  const chunks: Uint8Array[] = [];
  do {
    queue.pump();
    chunks.push(socket.take());
  } while (chunks.at(-1)!.length > 0);
  return Buffer.concat(chunks);
}

const tokens = [
  0x00, 0x7f, 0x80, 0x90, 0x91, 0x9f, 0xa1, 0xc0, 0xc1, 0xc2, 0xc3, 0xc4, 0xc5, 0xc7, 0xca, 0xcb, 0xcd, 0xcf, 0xd3,
  0xd9, 0xdc, 0xdd, 0xde, 0xff,
];

/** A frame with a valid header, and a control part from the grammar of MessagePack, or nearly. */
function grammatical(dice: Dice, writer: FrameWriter): Uint8Array {
  const control = Uint8Array.from([
    0x90 | dice.below(9),
    ...dice.many(0, 20, () => (dice.once(2) ? dice.of(...tokens) : dice.below(256))),
  ]);
  const raw = new Uint8Array(dice.once(4) ? dice.below(200) : 0);
  writer.frame(
    dice.below(33) as FrameKind,
    dice.below(5) & (FrameFlag.first | FrameFlag.last | 4),
    dice.once(4) ? dice.below(2 ** 32) : raw.length,
    raw.length,
    control,
  );
  writer.raw(raw);
  return Uint8Array.from(writtenBy(writer));
}

/** Valid messages with some bytes changed, removed or repeated. */
function broken(dice: Dice, right: Uint8Array): Uint8Array {
  const bytes = Uint8Array.from(right);
  for (let i = dice.below(4); i > 0; i--) bytes[dice.below(bytes.length)] = dice.below(256);
  const [from, to] = [dice.below(bytes.length), dice.below(bytes.length)];
  if (dice.once(3)) return Buffer.concat([bytes.subarray(0, from), bytes.subarray(to)]);
  return bytes.subarray(0, from);
}

/** For any input, a link delivers a message, waits, or ends with an error of its own. */
function feedFrames(count: number, dice: Dice): number {
  const right = frames();
  const writer = new FrameWriter(plainCrc32c);
  let longest = 0;
  for (let i = 0; i < count; i++) {
    const bytes = dice.once(2) ? grammatical(dice, writer) : broken(dice, right);
    longest = Math.max(
      longest,
      milliseconds(() => {
        const receiver = new Receiver(greeting());
        try {
          const cut = dice.below(bytes.length + 1);
          receiver.push(bytes.subarray(0, cut)).push(bytes.subarray(cut));
        } catch (error) {
          if (!(error instanceof FrameError) && !(error instanceof ControlError)) throw error;
        }
        sniff(bytes.subarray(0, 64));
      }),
    );
  }
  return longest;
}

const [kernel, twin] = [new Harness(new WasmStore(testOptions())), new Harness(new JsStore(testOptions()))];
for (const harness of [kernel, twin]) {
  harness.commit(harness.store.configRecord({ version: versions.newest }), EntryType.config);
  harness.applyAll();
}
const kinds = [
  { what: 'lines to the kernel', harness: kernel, run: (dice: Dice, of: number) => feedLines(kernel, of / 4, dice) },
  { what: 'requests to the kernel', harness: kernel, run: (dice: Dice, of: number) => feedRequests(kernel, of, dice) },
  { what: 'lines to the twin', harness: twin, run: (dice: Dice, of: number) => feedLines(twin, of / 4, dice) },
  { what: 'frames to a link', run: (dice: Dice, of: number) => feedFrames(of / 2, dice) },
];

describe('malformed input', () => {
  it.each(kinds)('causes no unexpected exception and leaks no memory: $what', { timeout }, ({ what, harness, run }) => {
    run(new Dice(1), 10_000);
    const before = held(harness);
    const longest = run(new Dice(firstSeed), inputs);
    const grown = held(harness) - before;
    expect(longest, `${what}, FUZZ_SEED=${firstSeed}: longest stall, ms`).toBeLessThan(maxStallMs);
    expect(grown, `${what}, FUZZ_SEED=${firstSeed}: bytes more than before`).toBeLessThan(maxGrowthBytes);
  });
});
