/**
 * The consumer groups of a stream, in its side tree. G and C are the names of a group and a consumer, each after its
 * length, so that neither is a prefix of another. Counts come from the tree's ranks.
 *
 *     g group       → last delivered id (16)  entries read (i64; -1: unknown)
 *     c G consumer  → time last seen (u64)  time last active (i64; -1: never; absent before data version 13)
 *     p G id        → delivery time (u64)  deliveries (i64)  consumer
 *     o G C id      → nothing
 *
 * Invariant: each `p` record has exactly one `o` record, under its consumer, and that consumer has a `c` record.
 */

import { maxKeyBytes } from '../arguments.js';
import type { Tree, TreeItem } from '../collections/tree.js';
import { Failure } from '../replies/reply.js';
import { after, type Id, i64At, idBytes, increment, maxId, minId, u64, u64At } from './ids.js';
import type { Span, Stream } from './stream.js';

/** An entry that was delivered and not acknowledged. */
export interface Pending {
  readonly id: Id;
  readonly consumer: string;
  /** Wall-clock time of the last delivery, in ms. */
  readonly time: number;
  readonly deliveries: bigint;
}

export interface Consumer {
  readonly name: string;
  /** When the consumer last tried to read or claim entries. */
  readonly seenTime: number;
  /** When the consumer was last assigned a pending entry, or `neverActive`. */
  readonly activeTime: number;
}

export const neverActive = -1;
/** Empty reads update a consumer's seen time at most this often, so that polling rarely writes to the stream. */
const pollRefreshMs = 2_000;

export const unknownCount = -1n;

const lengthPrefixed = (name: string): string => u64(name.length).slice(5) + name;

const spanOf = (tree: Tree, prefix: string): Span => ({ from: tree.rank(prefix), to: tree.rank(increment(prefix)) });

const entriesIn = (tree: Tree, { from, to }: Span): Iterable<TreeItem> => (from < to ? tree.entries(from, to) : []);

function checkName(kind: string, { length }: string): void {
  if (length > maxKeyBytes) throw new Failure(`ERR ${kind} name of ${length} bytes; the limit is ${maxKeyBytes}`);
}

function pendingOf(id: Id, record: string): Pending {
  return { id, time: Number(u64At(record, 0)), deliveries: i64At(record, 8), consumer: record.slice(16) };
}

function consumerOf(name: string, record: string): Consumer {
  const seenTime = Number(u64At(record, 0));
  return { name, seenTime, activeTime: record.length > 8 ? Number(i64At(record, 8)) : seenTime };
}

export class Group {
  readonly stream: Stream;
  readonly name: string;
  lastId: Id = minId;
  /** How many entries were ever added up to `lastId`. */
  entriesRead = unknownCount;
  readonly #tree: Tree;
  readonly #prefix: string;

  /** Parses a group's `record`. Without a record, creates a group that is stored only when it is saved. */
  constructor(stream: Stream, name: string, record?: string) {
    checkName('group', name);
    this.stream = stream;
    this.name = name;
    this.#tree = stream.side;
    this.#prefix = lengthPrefixed(name);
    if (record === undefined) return;
    this.lastId = record.slice(0, idBytes);
    this.entriesRead = i64At(record, idBytes);
  }

  static find(stream: Stream, name: string): Group | undefined {
    const record = stream.side.get(`g${name}`);
    return record === undefined ? undefined : new Group(stream, name, record);
  }

  static count(stream: Stream): number {
    const { from, to } = spanOf(stream.side, 'g');
    return to - from;
  }

  static *all(stream: Stream): Generator<Group> {
    for (const { key, value } of entriesIn(stream.side, spanOf(stream.side, 'g')))
      yield new Group(stream, key.slice(1), value);
  }

  /** Writes the group's record. The caller must save the stream. */
  put(): void {
    this.#update(`g${this.name}`, this.lastId + u64(this.entriesRead));
  }

  /** Writes the group's record and saves the stream. */
  save(event?: string): void {
    this.put();
    this.stream.save(event);
  }

  destroy(): void {
    this.#tree.delete(`g${this.name}`);
    for (const kind of 'cpo') this.#deleteAll(kind + this.#prefix);
    this.stream.save('xgroup-destroy');
  }

  // Consumers

  get consumerCount(): number {
    const { from, to } = spanOf(this.#tree, `c${this.#prefix}`);
    return to - from;
  }

  *consumers(): Generator<Consumer> {
    const prefix = `c${this.#prefix}`;
    for (const { key, value } of entriesIn(this.#tree, spanOf(this.#tree, prefix)))
      yield consumerOf(key.slice(prefix.length), value);
  }

  findConsumer(name: string): Consumer | undefined {
    const record = this.#tree.get(`c${this.#prefix}${name}`);
    return record === undefined ? undefined : consumerOf(name, record);
  }

  /** Notes when a consumer was seen, and creates it if it is new. By default it keeps its active time. */
  touch(consumer: string, time: number, activeTime = this.findConsumer(consumer)?.activeTime ?? neverActive): void {
    checkName('consumer', consumer);
    const record = u64(time) + u64(activeTime);
    if (this.#update(`c${this.#prefix}${consumer}`, record) === undefined) this.stream.hasNewConsumer = true;
  }

  /**
   * Records an empty read in the consumer's seen time. This is an optional write (../keyspace.ts), which is dropped if
   * it would make the request fail. Returns whether to save the group.
   */
  notePoll(consumer: string): boolean {
    const { keyspace } = this.stream;
    const { allowsOptionalWrites, wallTime } = keyspace;
    if (!allowsOptionalWrites || consumer.length > maxKeyBytes) return false;
    const existingConsumer = this.findConsumer(consumer);
    if (existingConsumer && Math.abs(wallTime - existingConsumer.seenTime) < pollRefreshMs) return false;
    this.touch(consumer, wallTime);
    keyspace.hasOptionalWrites = true;
    return true;
  }

  /** Deletes a consumer and its pending entries, and returns their count. */
  deleteConsumer(name: string): number {
    const ids = Array.from(entriesIn(this.#tree, this.#pendingSpan(name)), ({ key }) => key.slice(-idBytes));
    for (const id of ids) this.#tree.delete(this.#pendingPrefix() + id);
    this.#deleteAll(this.#pendingPrefix(name));
    this.#tree.delete(`c${this.#prefix}${name}`);
    return ids.length;
  }

  // Pending entries, of one consumer or (if none is given) of the whole group

  pendingCount(consumer?: string): number {
    const { from, to } = this.#pendingSpan(consumer);
    return to - from;
  }

  /** Yields up to `count` pending entries with ids in [start, end). The caller must not write while iterating. */
  *pending(consumer: string | undefined, count: number, start = minId, end = after(maxId)): Generator<Pending> {
    const { from, to } = this.#pendingSpan(consumer, start, end);
    for (const { key, value } of entriesIn(this.#tree, { from, to: Math.min(to, from + count) })) {
      const id = key.slice(-idBytes);
      yield consumer === undefined ? pendingOf(id, value) : this.findPending(id)!;
    }
  }

  /** Returns the lowest and highest pending ids. The group must have a pending entry. */
  pendingBounds(): readonly Id[] {
    const { from, to } = this.#pendingSpan();
    return [from, to - 1].map((rank) => this.#tree.at(rank).key.slice(-idBytes));
  }

  findPending(id: Id): Pending | undefined {
    const record = this.#tree.get(this.#pendingPrefix() + id);
    return record === undefined ? undefined : pendingOf(id, record);
  }

  /** Assigns a pending entry to an existing consumer, removing it from its previous one. */
  assign({ id, consumer, time, deliveries }: Pending): void {
    const key = this.#pendingPrefix() + id;
    const previousConsumer = this.#tree.get(key)?.slice(16);
    this.#tree.set(key, u64(time) + u64(deliveries) + consumer);
    if (previousConsumer === consumer) return;
    if (previousConsumer !== undefined) this.#tree.delete(this.#pendingPrefix(previousConsumer) + id);
    this.#tree.set(this.#pendingPrefix(consumer) + id, '');
  }

  /**
   * Moves a delivery time that lies in the future to now, as an optional write (../keyspace.ts). Otherwise an entry
   * that was delivered while the leader's clock was a day ahead could not be claimed for a day.
   */
  correctFutureDelivery(pending: Pending): void {
    const { keyspace } = this.stream;
    if (!keyspace.allowsOptionalWrites || pending.time <= keyspace.wallTime) return;
    this.assign({ ...pending, time: keyspace.wallTime });
    keyspace.hasOptionalWrites = true;
  }

  /** Removes an entry from the pending list. Returns whether it was pending. */
  acknowledge(id: Id): boolean {
    const key = this.#pendingPrefix() + id;
    const record = this.#tree.get(key);
    if (record === undefined) return false;
    this.#tree.delete(key);
    this.#tree.delete(this.#pendingPrefix(record.slice(16)) + id);
    return true;
  }

  // Read progress and lag. The progress follows Redis' rules, which assume that a range of entries cannot be counted.

  /** Advances the group's position past these delivered entries. */
  advance(ids: readonly Id[]): void {
    const { added, firstId } = this.stream;
    for (const id of ids) {
      if (this.#isCountValid(id, firstId)) this.entriesRead++;
      else if (added !== 0n) this.entriesRead = this.#addedUpTo(id, firstId);
      this.lastId = id;
    }
  }

  /** The number of undelivered entries. */
  get lag(): bigint {
    const { entries } = this.stream;
    return BigInt(entries.size - entries.rank(`${this.lastId}\0`));
  }

  /** Whether `entriesRead` is known, and XDEL has left no gap from `id` on. */
  #isCountValid(id: Id, firstId: Id): boolean {
    const { entries, maxDeletedId } = this.stream;
    return this.entriesRead !== unknownCount && (entries.size === 0 || maxDeletedId < firstId || maxDeletedId < id);
  }

  /** How many entries were ever added up to an id. That is known only at the ends of the stream. */
  #addedUpTo(id: Id, firstId: Id): bigint {
    const { added, entries, lastId, maxDeletedId } = this.stream;
    if (id === lastId || (entries.size === 0 && id < lastId)) return added;
    if (id > firstId || maxDeletedId >= firstId) return unknownCount;
    return added - BigInt(entries.size) + (id === firstId ? 1n : 0n);
  }

  #pendingPrefix(consumer?: string): string {
    return consumer === undefined ? `p${this.#prefix}` : `o${this.#prefix}${lengthPrefixed(consumer)}`;
  }

  #pendingSpan(consumer?: string, start = minId, end = after(maxId)): Span {
    const prefix = this.#pendingPrefix(consumer);
    return { from: this.#tree.rank(prefix + start), to: this.#tree.rank(prefix + end) };
  }

  /** Sets a record only if it differs, so that a no-op is not a write. Returns the old value. */
  #update(key: string, value: string): string | undefined {
    const oldValue = this.#tree.get(key);
    if (oldValue !== value) this.#tree.set(key, value);
    return oldValue;
  }

  #deleteAll(prefix: string): void {
    const { from, to } = spanOf(this.#tree, prefix);
    if (from < to) this.#tree.deleteRange(from, to);
  }
}
