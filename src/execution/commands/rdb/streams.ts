/**
 * Reads a stream: nodes of entries, its ids, and its groups. A node is a base id and a listpack:
 *
 *     live entries   deleted entries   n   n fields   0
 *     for each entry:   flags   ms - base   sequence - base   n values, or m and m pairs   its number of elements
 *
 * Revision 2 (Redis 7.0) adds counters, 3 a second time to consumers, 4 the ids of idempotent producers, and 5 pending
 * entries without a consumer.
 */
import { integerOf } from '../arguments.js';
import { corruptionError, EntryFlag } from './format.js';
import type { Input, Parser } from './input.js';
import { listpack } from './packed.js';

/**
 * A row of a collection, as in docs/reference/json-lines.md, "Collections". But a consumer also has the times when it
 * was seen and active (-1: never), and a pending entry has its delivery time in place of its idle time.
 */
export interface Element {
  readonly section: 'value' | 'ids' | 'groups' | 'consumers' | 'pending';
  readonly row: readonly string[];
  /** The expiry time of a hash field. */
  readonly expiresMs?: number | undefined;
}

/** Limits the fields per entry, because a few compressed bytes could describe a huge array. */
const maxFields = 2 ** 21;

const idOf = (ms: bigint, sequence: bigint): bigint => (BigInt.asUintN(64, ms) << 64n) | BigInt.asUintN(64, sequence);
const textOf = (id: bigint): string => `${id >> 64n}-${BigInt.asUintN(64, id)}`;

function check(condition: boolean, what: string): asserts condition {
  if (!condition) throw corruptionError(`a stream has inconsistent ${what}`);
}

function* readId(input: Input): Parser<bigint> {
  return idOf(yield* input.u64(), yield* input.u64());
}

function* readRawId(input: Input): Parser<string> {
  const bytes = yield* input.bytes(16);
  return `${bytes.readBigUInt64BE()}-${bytes.readBigUInt64BE(8)}`;
}

export function* readStream(input: Input, revision: number): Parser<void, Element> {
  let [count, firstId, highestId] = [0n, 0n, 0n];
  for (let nodes = yield* input.length(); nodes > 0; nodes--) {
    const [base, node] = [yield* input.blob(), yield* input.blob()];
    if (input.hasSkipped) continue;
    for (const [id, row] of entriesIn(base, node)) {
      check(id > highestId && row.length > 1, 'entries');
      firstId ||= id;
      [count, highestId] = [count + 1n, id];
      yield { section: 'value', row };
    }
  }
  // Ignore the stored length: old Redis releases saved wrong values, and later ones preserve them.
  yield* input.length();
  const lastId = yield* readId(input);
  const [, deletedId, addedCount] =
    revision < 2 ? [0n, 0n, count] : [yield* readId(input), yield* readId(input), yield* input.u64()];
  check(lastId >= highestId && addedCount < 2n ** 63n, 'counters');
  yield { section: 'ids', row: [textOf(lastId), `${addedCount > count ? addedCount : count}`, textOf(deletedId)] };
  const names = new Set<string>();
  for (let groups = yield* input.length(); groups > 0; groups--) {
    const name = yield* input.string();
    check(!names.has(name), 'groups');
    names.add(name);
    yield* readGroup(input, name, revision, { count, firstId, lastId });
  }
  if (revision >= 4) yield* skipProducers(input);
}

function* entriesIn(base: Buffer, node: Buffer): Generator<readonly [id: bigint, row: string[]]> {
  check(base.length === 16, 'nodes');
  const elements = listpack(node);
  const text = (): string => {
    const { value } = elements.next();
    check(value !== undefined, 'nodes');
    return value;
  };
  const integer = (): bigint => {
    const value = integerOf(text());
    check(value !== undefined, 'nodes');
    return BigInt(value);
  };
  const fieldCount = (): number => {
    const count = Number(integer());
    check(count >= 0 && count <= Math.min(maxFields, node.length), 'numbers of fields');
    return count;
  };
  const entries = integer() + integer();
  const sharedFields = Array.from({ length: fieldCount() }, text);
  text();
  for (let i = 0; i < entries; i++) {
    const flags = Number(integer());
    const id = idOf(base.readBigUInt64BE() + integer(), base.readBigUInt64BE(8) + integer());
    const row = [textOf(id)];
    if (flags & EntryFlag.sameFields) for (const field of sharedFields) row.push(field, text());
    else for (let remainingCount = fieldCount(); remainingCount > 0; remainingCount--) row.push(text(), text());
    text();
    if (!(flags & EntryFlag.deleted)) yield [id, row];
  }
  check(elements.next().done === true, 'nodes');
}

interface Extent {
  readonly count: bigint;
  readonly firstId: bigint;
  readonly lastId: bigint;
}

/** The `entries-read` that Redis 7 gives a group from Redis 6. It is known only at the ends of the stream, else -1. */
export function entriesUpTo(id: bigint, { count, firstId, lastId }: Extent): bigint {
  if (count === 0n || id === lastId) return count;
  if (id > firstId) return -1n;
  return id === firstId ? 1n : 0n;
}

/** Reads a consumer group: first all pending entries, then each consumer with the ids that it owns. */
function* readGroup(input: Input, group: string, revision: number, extent: Extent): Parser<void, Element> {
  const lastId = yield* readId(input);
  const entriesRead = revision < 2 ? entriesUpTo(lastId, extent) : BigInt.asIntN(64, yield* input.u64());
  check(entriesRead >= -1n, 'groups');
  yield { section: 'groups', row: [group, textOf(lastId), `${entriesRead}`] };
  const unownedEntries = new Map<string, readonly [timeMs: number, deliveries: bigint]>();
  for (let remainingCount = yield* input.length(); remainingCount > 0; remainingCount--) {
    const id = yield* readRawId(input);
    check(!unownedEntries.has(id), 'pending entries');
    unownedEntries.set(id, [yield* input.time(), BigInt.asIntN(64, yield* input.u64())]);
  }
  function* readConsumer(consumer: string, seenMs: number, activeMs: number, count: number): Parser<void, Element> {
    yield { section: 'consumers', row: [group, consumer, timeText(seenMs), activeMs < 0 ? '-1' : timeText(activeMs)] };
    for (let remainingCount = count; remainingCount > 0; remainingCount--) {
      const id = yield* readRawId(input);
      const pending = unownedEntries.get(id);
      check(pending !== undefined, 'pending entries');
      unownedEntries.delete(id);
      yield { section: 'pending', row: [group, consumer, id, timeText(pending[0]), `${pending[1]}`] };
    }
  }
  for (let remainingCount = yield* input.length(); remainingCount > 0; remainingCount--) {
    const [name, seenMs] = [yield* input.string(), yield* input.time()];
    const activeMs = revision >= 3 ? yield* input.time() : seenMs;
    yield* readConsumer(name, seenMs, activeMs, yield* input.length());
  }
  // Assign entries released by XNACK to a consumer with an empty name, which is how Redis' XPENDING shows them.
  const releasedCount = revision >= 5 ? yield* input.length() : 0;
  if (releasedCount > 0) yield* readConsumer('', 0, -1, releasedCount);
  check(unownedEntries.size === 0, 'pending entries');
}

const timeText = (ms: number): string => String(Math.min(Math.max(ms, 0), Number.MAX_SAFE_INTEGER));

/** Skips the idempotent producer state: two settings, each producer's recent ids, and two counters. */
function* skipProducers(input: Input): Parser<void> {
  yield* input.skipLengths(2);
  for (let producers = yield* input.length(); producers > 0; producers--) {
    yield* input.blob();
    for (let ids = yield* input.length(); ids > 0; ids--) {
      yield* input.blob();
      yield* readId(input);
    }
  }
  yield* input.skipLengths(2);
}
