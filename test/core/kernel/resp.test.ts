/**
 * The codec of RESP. Every request of the fixtures is split whole, byte by byte and at every place, with the same
 * arguments each time; and an invalid request gets the error that Redis gives.
 */
import { isDeepStrictEqual } from 'node:util';
import { describe, expect, test } from 'vitest';
import type { Kernel } from '../../../src/core/kernel/kernel.js';
import { defaultLimits, type StoreLimits } from '../../../src/core/store/store.js';
import { insertLimits, textBlob } from '../../../src/core/store/text-blob.js';
import { respMessageNames, respTexts } from '../../../src/shared/protocol/resp.js';
import { fixtureFiles, readCases, requestOf, wordsOf } from '../../redis/fixtures.js';
import { Dice } from '../store/dice.js';
import { builds, bytesOf, TestKernel } from './support.js';

const texts = respTexts().map((text) => insertLimits(text, defaultLimits));

/** A front with its limits and texts. */
class TestFront {
  readonly kernel: Kernel;
  readonly state: TestKernel;

  constructor(build: (typeof builds)[number], limits: Partial<StoreLimits> = {}) {
    this.state = new TestKernel(build);
    this.kernel = this.state.kernel.front();
    this.kernel.u8.set(textBlob(defaultLimits), this.kernel.constant('TEXT_BASE'));
    const { maxKey, maxValue, maxLine, maxReply, maxTransaction, maxEntry } = { ...defaultLimits, ...limits };
    const args = (this.kernel.own + this.kernel.constant('F_ARGS')) >>> 2;
    this.kernel.u32.set([maxKey, maxValue, maxLine, maxReply, maxTransaction, maxEntry], args);
    this.call('frontInit');
  }

  call(name: string, ...args: number[]): number {
    return Reflect.get(this.kernel.exports, name)(...args);
  }

  put(bytes: Uint8Array, offset = 0): number {
    return this.state.put(bytes, offset);
  }
}

/** One connection's input. Collects the splitter's output as arguments, or as the text of an error. */
class Input {
  readonly found: (string[] | string)[] = [];
  isOver = false;
  private held = Buffer.alloc(0);
  private readonly kernel: TestFront;
  private readonly request: number;

  constructor(kernel: TestFront) {
    this.kernel = kernel;
    this.request = kernel.put(new Uint8Array(16));
  }

  feed(bytes: Uint8Array): void {
    this.held = Buffer.concat([this.held, bytes]);
    while (!this.isOver && this.next());
  }

  /** Splits the next request. False when it is not complete. */
  private next(): boolean {
    const start = this.kernel.put(this.held, 64);
    const end = start + this.held.length;
    const after = this.kernel.call('splitRequest', this.request, start, end) >>> 0;
    const skipped = this.state('RQ_SKIPPED');
    if (after === 0) {
      if (skipped !== 0) this.drop();
      return false;
    }
    if (after < 256) this.fail(after);
    else if (skipped !== 0) this.skip(skipped);
    else if (this.words().length > 0) this.found.push(this.words());
    this.held = this.held.subarray(after - start);
    return true;
  }

  private words(): string[] {
    return Array.from({ length: this.kernel.call('wordCount') }, (_, i) => {
      const at = this.kernel.call('word', i) >>> 0;
      const u32 = this.kernel.kernel.wordsTo(at + 8);
      return this.kernel.state.text(u32[at >>> 2]!, u32[(at >>> 2) + 1]!);
    });
  }

  private fail(message: number): void {
    const mark = String.fromCharCode(this.held[this.state('RQ_REST')] ?? 0);
    this.found.push(texts[message]!.replace('\x01', /[\r\n]/.test(mark) ? ' ' : mark));
    this.isOver = true;
  }

  private skip(message: number): void {
    this.found.push(texts[message]!.replace('\x02', String(this.state('RQ_SHOWN'))));
    this.kernel.put(new Uint8Array(16));
  }

  /** Drops what is not needed of a request that is skipped. */
  private drop(): void {
    const rest = this.state('RQ_REST');
    const dropped = Math.min(rest, this.held.length);
    this.held = this.held.subarray(dropped);
    this.kernel.kernel.u32[(this.request + this.kernel.kernel.constant('RQ_REST')) >>> 2] = rest - dropped;
  }

  /** What is kept between two pieces. */
  get kept(): number {
    return this.held.length;
  }

  private state(field: string): number {
    const at = this.request + this.kernel.kernel.constant(field);
    return this.kernel.kernel.wordsTo(at + 4)[at >>> 2]!;
  }
}

function split(kernel: TestFront, ...pieces: Uint8Array[]): Input {
  const input = new Input(kernel);
  for (const piece of pieces) input.feed(piece);
  return input;
}

const steps = fixtureFiles()
  .flatMap(readCases)
  .flatMap((one) => one.steps);

describe.each(builds)('the RESP request parser of the %s kernel', (build) => {
  const kernel = new TestFront(build);

  test('parses the arguments of every request in the fixtures', () => {
    for (const step of steps.filter((step) => !step.isRaw))
      expect(split(kernel, requestOf(step)).found).toEqual([wordsOf(step.text)]);
  });

  test('gives the same errors as Redis for invalid requests', () => {
    const wrong = steps.filter((step) => step.replies.at(-1)?.[2].startsWith('-ERR Protocol error'));
    expect(wrong.length).toBeGreaterThan(25);
    for (const step of wrong)
      expect(`${split(kernel, requestOf(step)).found.at(-1)}\r\n`, step.text).toBe(step.replies.at(-1)![2]);
  });

  test('parses a request the same way wherever it is split into chunks', { tags: ['slow'] }, () => {
    const requests = new Set(steps.map((step) => requestOf(step).toString('latin1')));
    for (const text of requests) {
      const bytes = bytesOf(text);
      const { found } = split(kernel, bytes);
      const single = Array.from(bytes, (_, i) => bytes.subarray(i, i + 1));
      expect(split(kernel, ...single).found, text).toEqual(found);
      const cuts = single.map((_, cut) => split(kernel, bytes.subarray(0, cut), bytes.subarray(cut)).found);
      const differs = cuts.find((other) => !isDeepStrictEqual(other, found));
      expect(differs ?? found, text).toEqual(found);
    }
  });

  test('skips an oversized value without buffering it, and continues parsing', () => {
    const small = new TestFront(build, { maxValue: 1000, maxLine: 5000 });
    const ping = array('PING');
    const long = Buffer.concat([array('SET', 'k', 'v'.repeat(1001)), ping]);
    const expected = ['-ERR value of 1001 bytes; the limit is 1048576', ['PING']];
    expect(split(small, long).found).toEqual(expected);
    const input = new Input(small);
    for (let at = 0; at < long.length - ping.length; at += 7) {
      input.feed(long.subarray(at, Math.min(at + 7, long.length - ping.length)));
      expect(input.kept).toBeLessThan(50);
    }
    input.feed(ping);
    expect(input.found).toEqual(expected);
    const many = array('MSET', ...Array.from({ length: 6 }, () => 'v'.repeat(1000)), 'w'.repeat(1001));
    expect(split(small, many, ping).found).toEqual([
      '-ERR request of more than 8388608 bytes; it was skipped',
      ['PING'],
    ]);
  });

  test('gives a protocol error for a line that is too long', () => {
    const long = bytesOf('1'.repeat(65_537));
    for (const [before, error] of [
      ['', 'inline request'],
      ['*', 'mbulk count string'],
      ['*1\r\n$', 'bulk count string'],
    ] as const) {
      expect(split(kernel, bytesOf(before), long).found).toEqual([`-ERR Protocol error: too big ${error}`]);
      expect(split(kernel, bytesOf(before), long.subarray(0, 65_000)).found).toEqual([]);
    }
  });

  test('treats damaged input the same way wherever it is split', () => {
    const requests = steps.map((step) => requestOf(step)).filter((bytes) => bytes.length < 200);
    const dice = new Dice(7);
    for (let i = 0; i < 5_000; i++) {
      const bytes = Buffer.concat(dice.many(1, 4, () => dice.of(...requests)));
      for (let changes = dice.below(4); changes > 0; changes--)
        bytes[dice.below(bytes.length)] = dice.of(dice.below(256), 13, 10, 36, 42, 49, 57);
      const cuts = dice.many(0, 5, () => dice.below(bytes.length)).sort((a, b) => a - b);
      const pieces = [0, ...cuts].map((from, j) => bytes.subarray(from, cuts[j] ?? bytes.length));
      expect(split(kernel, ...pieces).found, JSON.stringify(bytes.toString('latin1'))).toEqual(
        split(kernel, bytes).found,
      );
    }
  });
});

function array(...words: string[]): Buffer {
  return bytesOf(`*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`);
}

// ---- replies

/** Outcomes as assembly/apply/outcomes.ts draws them. */
function outcome(kind: number, message: number, ...parts: (number | bigint | string)[]): Buffer {
  const head = Buffer.from([0, 0, kind, message]);
  const fields = parts.map((part) => {
    if (typeof part === 'string') return Buffer.from(part.padEnd((part.length + 3) & ~3, '\0'), 'latin1');
    const bytes = Buffer.alloc(typeof part === 'bigint' ? 8 : 4);
    if (typeof part === 'bigint') bytes.writeBigInt64LE(part);
    else bytes.writeUInt32LE(part);
    return bytes;
  });
  return Buffer.concat([head, ...fields]);
}

const done = outcome(0, 0);
const nil = outcome(1, 0);
const integer = (n: bigint) => outcome(2, 0, n);
const bytes = (text: string) => outcome(3, 0, text.length, text);
const list = (...elements: Buffer[]) => Buffer.concat([outcome(6, 0, elements.length), ...elements]);
const numberOf = (name: (typeof respMessageNames)[number]) => 128 + respMessageNames.indexOf(name);

const replies: [string, Buffer, string, string?][] = [
  ['done', done, '+OK\r\n'],
  ['nil', nil, '$-1\r\n', '_\r\n'],
  ['a digit', integer(7n), ':7\r\n'],
  ['the smallest integer', integer(-(2n ** 63n)), ':-9223372036854775808\r\n'],
  ['an empty string', bytes(''), '$0\r\n\r\n'],
  ['any bytes', bytes('a\r\n\0\xff'), '$5\r\na\r\n\0\xff\r\n'],
  ['a long string', bytes('x'.repeat(100_000)), `$100000\r\n${'x'.repeat(100_000)}\r\n`],
  [
    'a list',
    list(done, nil, list(integer(12n)), bytes('v')),
    '*4\r\n+OK\r\n$-1\r\n*1\r\n:12\r\n$1\r\nv\r\n',
    '*4\r\n+OK\r\n_\r\n*1\r\n:12\r\n$1\r\nv\r\n',
  ],
  ['an error', outcome(7, 19), '-ERR value is not an integer or out of range\r\n'],
  ['an error with a word', outcome(8, numberOf('badMark'), 1, '\r'), "-ERR Protocol error: expected '$', got ' '\r\n"],
  ['an error with a number', outcome(9, 10, 2_000_000n), '-ERR value of 2000000 bytes; the limit is 1048576\r\n'],
  [
    'a reply that is too long',
    bytes('x'.repeat(9_000_000)),
    '-ERR reply of more than 8388608 bytes; ask for less at a time\r\n',
  ],
];

describe.each(builds)('the RESP reply encoder of the %s kernel', (build) => {
  const kernel = new TestFront(build);

  /** What `write` writes. */
  function written(write: () => void): string {
    kernel.call('draftBegin');
    write();
    const start = kernel.call('draftStart') >>> 0;
    const text = Buffer.from(kernel.kernel.u8.slice(start, kernel.call('outputAt') >>> 0)).toString('latin1');
    kernel.call('draftDrop');
    return text;
  }

  test.each(replies)('writes %s', (_, from, resp2, resp3 = resp2) => {
    const at = kernel.put(from);
    for (const [isResp3, expected] of [resp2, resp3].entries()) {
      let end = 0;
      expect(
        written(() => {
          end = kernel.call('respReply', at, isResp3) >>> 0;
        }),
      ).toBe(expected);
      expect(end - at).toBe(from.length);
    }
  });

  test('prepends the element count to a list that it has already written', () => {
    const element = kernel.put(bytes('abc'));
    for (const n of [0, 1, 9, 10, 1234]) {
      const list = written(() => {
        for (let i = 0; i < n; i++) kernel.call('respReply', element, 0);
        kernel.call('respListEnd', n);
      });
      expect(list).toBe(`*${n}\r\n${'$3\r\nabc\r\n'.repeat(n)}`);
    }
  });
});
