/** Reads the collections of RDB in all their encodings, element by element. */
import { scoreOf } from '../numbers/scores.js';
import { corruptionError, VALKEY_VERSION } from './format.js';
import type { Input, Parser } from './input.js';
import { intset, listpack, type Unpack, ziplist, zipmap } from './packed.js';
import { type Element, readStream } from './streams.js';

type Read = (input: Input) => Parser<void, Element>;
export type CollectionFormat = readonly [type: 'hash' | 'list' | 'set' | 'zset' | 'stream', read: Read];

const element = (row: readonly string[], expiresMs?: number): Element => ({ section: 'value', row, expiresMs });

function scoredElement(member: string, score: number): Element {
  if (Number.isNaN(score)) throw corruptionError('a score is not a number');
  return element([member, String(score).replace('Infinity', 'inf')]);
}

const scoredByText = ([member, score]: readonly string[]): Element => scoredElement(member!, scoreOf(score!));

const repeated = (read: Read): Read =>
  function* (input) {
    for (let remainingCount = yield* input.length(); remainingCount > 0; remainingCount--) yield* read(input);
  };

/** Reads one packed string and groups its elements into rows of `width`. */
const packed = (unpack: Unpack, width: number, convert: (row: readonly string[]) => Element = element): Read =>
  function* (input) {
    const bytes = yield* input.blob();
    if (input.hasSkipped) return;
    let row: string[] = [];
    for (const text of unpack(bytes)) {
      if (row.push(text) < width) continue;
      yield convert(row);
      row = [];
    }
    if (row.length > 0) throw corruptionError('a packed collection lacks its last value');
  };

function* readSingle(input: Input): ReturnType<Read> {
  yield element([yield* input.string()]);
}

function* readPair(input: Input): ReturnType<Read> {
  yield element([yield* input.string(), yield* input.string()]);
}

function* readTextScoredMember(input: Input): ReturnType<Read> {
  const [member, length] = [yield* input.string(), yield* input.byte()];
  const text = ['nan', 'inf', '-inf'][length - 253] ?? (yield* input.bytes(length)).toString('latin1');
  yield scoredByText([member, text]);
}

function* readBinaryScoredMember(input: Input): ReturnType<Read> {
  yield scoredElement(yield* input.string(), (yield* input.bytes(8)).readDoubleLE());
}

const packedSingles = packed(listpack, 1);

function* listNode(input: Input): ReturnType<Read> {
  const read = [undefined, readSingle, packedSingles][yield* input.length()];
  if (!read) throw corruptionError('a node of a list has an unknown form');
  yield* read(input);
}

// Hashes with field TTLs. Redis' encodings begin with the earliest deadline.

function* expiringHash(input: Input): ReturnType<Read> {
  const earliestMs = yield* input.time();
  for (let remainingCount = yield* input.length(); remainingCount > 0; remainingCount--) {
    const expiryOffset = yield* input.length();
    yield element(
      [yield* input.string(), yield* input.string()],
      expiryOffset === 0 ? undefined : earliestMs + expiryOffset - 1,
    );
  }
}

const packedTriples = packed(listpack, 3, (row) => element(row.slice(0, 2), Number(row[2]) || undefined));

function* packedExpiringHash(input: Input): ReturnType<Read> {
  yield* input.time();
  yield* packedTriples(input);
}

function* valkeyField(input: Input): ReturnType<Read> {
  const [field, value, expiresMs] = [yield* input.string(), yield* input.string(), yield* input.time()];
  yield element([field, value], expiresMs < 0 ? undefined : expiresMs);
}

const stream = (revision: number): CollectionFormat => ['stream', (input) => readStream(input, revision)];

type Formats = Readonly<Record<number, CollectionFormat>>;

const commonFormats: Formats = {
  1: ['list', repeated(readSingle)],
  2: ['set', repeated(readSingle)],
  3: ['zset', repeated(readTextScoredMember)],
  4: ['hash', repeated(readPair)],
  5: ['zset', repeated(readBinaryScoredMember)],
  9: ['hash', packed(zipmap, 2)],
  10: ['list', packed(ziplist, 1)],
  11: ['set', packed(intset, 1)],
  12: ['zset', packed(ziplist, 2, scoredByText)],
  13: ['hash', packed(ziplist, 2)],
  14: ['list', repeated(packed(ziplist, 1))],
  15: stream(1),
  16: ['hash', packed(listpack, 2)],
  17: ['zset', packed(listpack, 2, scoredByText)],
  18: ['list', repeated(listNode)],
  19: stream(2),
  20: ['set', packedSingles],
  21: stream(3),
};
const redisFormats: Formats = {
  24: ['hash', expiringHash],
  25: ['hash', packedExpiringHash],
  26: stream(4),
  27: stream(5),
};
const valkeyFormats: Formats = { 22: ['hash', repeated(valkeyField)] };

export const collectionFormat = (encoding: number, version: number): CollectionFormat | undefined =>
  commonFormats[encoding] ?? (version === VALKEY_VERSION ? valkeyFormats : redisFormats)[encoding];
