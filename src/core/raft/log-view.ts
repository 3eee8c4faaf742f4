/**
 * The log as the core sees it: what the host keeps (`LogReader`), overlaid by the entries that no Ready has handed out
 * yet.
 *
 *   index   1 … … … … | firstIndex … … … … | first pending … last pending
 *           snapshot  | host's log         | pending (replaces entries that the host still has at these indexes)
 *                             ^ persisted: everything up to here is durable, as this log has it
 *
 * Invariants:
 * - pending has no gap and begins at most one past the host's last entry;
 * - terms never fall along the log;
 * - no entry at or below the commit index is replaced;
 * - persisted ≤ last index, and it falls when an entry that it covers is replaced;
 * - the memberships are those that the entries of the log set.
 *
 * The host must meet one condition: a disk write must not include an entry that was replaced in memory before the write
 * began. Otherwise the sequence (5, term 2), (5, term 3), (5, term 2) could go wrong: a late completion of the first
 * write would mark the third entry as durable, although a crash would leave the second entry on disk.
 */
import { assert } from '../../shared/base/assert.js';
import { ContradictedEntriesError, failInvariant } from './invariant.js';
import type { Memberships } from './membership.js';
import type { Entry, LogReader } from './types.js';

export class LogView {
  readonly #log: LogReader;
  readonly #memberships: Memberships;
  #pending: Entry[] = [];
  persisted: number;
  /** Index of the last entry that the host must have by now. */
  #hostLastIndex: number;

  constructor(log: LogReader, persisted: number, memberships: Memberships) {
    this.#log = log;
    this.#memberships = memberships;
    this.#hostLastIndex = log.lastIndex();
    this.persisted = persisted;
    if (persisted < this.firstIndex - 1)
      failInvariant(`persisted ${persisted} is before the log, which begins with ${this.firstIndex}`);
    if (persisted > this.#hostLastIndex)
      failInvariant(`persisted ${persisted} is beyond the last entry ${this.#hostLastIndex}`);
  }

  /** Index of the first entry after the snapshot. The term of the entry before it is known as well. */
  get firstIndex(): number {
    return this.#log.firstIndex();
  }

  get lastIndex(): number {
    const pending = this.#pending;
    return pending.length > 0 ? pending[pending.length - 1]!.index : this.#hostLastIndex;
  }

  get lastTerm(): number {
    return this.term(this.lastIndex);
  }

  /** Index of the first entry that no Ready has handed out yet. */
  get #firstPending(): number {
    return this.#pending.length > 0 ? this.#pending[0]!.index : this.#hostLastIndex + 1;
  }

  term(index: number): number {
    if (index === 0) return 0;
    const offset = this.#firstPending;
    if (index < offset) return index >= this.firstIndex - 1 ? this.#log.term(index) : this.#failCompacted(index);
    const entry = this.#pending[index - offset];
    return entry !== undefined ? entry.term : failInvariant(`no entry ${index}: the log ends at ${this.lastIndex}`);
  }

  #failCompacted(index: number): never {
    return failInvariant(`entry ${index} is no longer in the log, which begins with ${this.firstIndex}`);
  }

  /** Whether the log has an entry of this term at this index (the consistency check of §5.3). */
  matches(index: number, term: number): boolean {
    return index <= this.lastIndex && this.term(index) === term;
  }

  /**
   * Whether a candidate's log that ends at (lastIndex, lastTerm) is at least as up to date as this node's log (§5.4.1).
   */
  notNewerThan(lastIndex: number, lastTerm: number): boolean {
    const ownTerm = this.lastTerm;
    return lastTerm > ownTerm || (lastTerm === ownTerm && lastIndex >= this.lastIndex);
  }

  /** Binary-searches [low, high] for the last index whose term is at most `term`. Returns `low` if there is none. */
  lastWithTerm(low: number, high: number, term: number): number {
    while (low < high) {
      const middle = Math.ceil((low + high) / 2);
      if (this.term(middle) <= term) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  /** Entries from `from` to the end: at least one, and more as long as they fit in `maxBytes`. */
  entries(from: number, maxBytes: number): readonly Entry[] {
    const offset = this.#firstPending;
    // Most calls want exactly the pending entries. The array can be shared, because it does not change once it is
    // handed out.
    if (from === offset && totalBytes(this.#pending) <= maxBytes) return this.#pending;
    const found = from < offset ? this.#log.entries(from, offset - 1, maxBytes) : [];
    let next = from + found.length;
    if (next < offset) return found;
    let remainingBytes = maxBytes;
    for (const entry of found) remainingBytes -= entry.bytes.length;
    for (; next <= this.lastIndex; next++) {
      const entry = this.#pending[next - offset]!;
      remainingBytes -= entry.bytes.length;
      if (remainingBytes < 0 && found.length > 0) break;
      found.push(entry);
    }
    return found;
  }

  /** Adds an entry at the end. A leader's log changes in no other way (Leader Append-Only, §5.3). */
  append(entry: Entry): void {
    if (entry.index !== this.lastIndex + 1)
      failInvariant(`entry ${entry.index} appended to a log that ends at ${this.lastIndex}`);
    if (entry.term < this.lastTerm)
      failInvariant(`entry ${entry.index} has term ${entry.term}, the one before it ${this.lastTerm}`);
    // `[entry]` has a capacity of one element; `push` on an empty array allocates seventeen.
    if (this.#pending.length === 0) this.#pending = [entry];
    else this.#pending.push(entry);
    if (entry.membership !== undefined) this.#memberships.add(entry.index, entry.membership);
  }

  /**
   * Merges a leader's entries into the log, after the consistency check has passed. Matching entries are kept, so a
   * delayed append changes nothing. The first conflict replaces the rest of the log (§5.3). Entries up to
   * `immutableIndex` must not conflict, because they are committed or came from this same leader.
   */
  merge(entries: readonly Entry[], immutableIndex: number): void {
    let at = 0;
    while (at < entries.length && this.matches(entries[at]!.index, entries[at]!.term)) at++;
    if (at === entries.length) return;
    const first = entries[at]!.index;
    if (first <= immutableIndex) {
      throw new ContradictedEntriesError(
        `raft invariant: the leader replaces entry ${first} by one of term ${entries[at]!.term}, but entries up to ${immutableIndex} must not change`,
      );
    }
    if (first <= this.lastIndex) this.#truncate(first);
    for (; at < entries.length; at++) this.append(entries[at]!);
  }

  /** Drops all entries from `first` on. The host does the same when it receives the entry that replaces them. */
  #truncate(first: number): void {
    assert(first >= this.firstIndex, 'raft: an entry of the snapshot is being replaced');
    const offset = this.#firstPending;
    if (first > offset) {
      this.#pending = this.#pending.slice(0, first - offset);
    } else {
      this.#pending = [];
      this.#hostLastIndex = first - 1;
    }
    this.persisted = Math.min(this.persisted, first - 1);
    this.#memberships.truncate(first);
  }

  /**
   * Records that the host's disk holds everything up to the entry (index, term). Returns true if `persisted` advanced.
   * Ignores a late completion when that entry has been replaced or is about to be written again, because that
   * completion proves nothing about the new bytes.
   */
  persist(index: number, term: number): boolean {
    if (index <= this.persisted || index >= this.#firstPending || this.term(index) !== term) return false;
    this.persisted = index;
    return true;
  }

  /**
   * Called when a snapshot up to the entry (index, term) is durable, and the host's log now begins after it. If the log
   * contained that entry, later entries are kept; otherwise the log is empty (§7). No entry may be pending.
   */
  restart(index: number, term: number): void {
    const last = this.#log.lastIndex();
    if (this.#pending.length > 0)
      failInvariant(`a snapshot up to ${index} was installed before the host had received all entries`);
    if (last < index || this.#log.term(index) !== term) {
      failInvariant(`a snapshot up to ${index} of term ${term} was installed, but the log does not follow it`);
    }
    this.#hostLastIndex = last;
    this.persisted = Math.max(index, Math.min(this.persisted, last));
    this.#memberships.truncate(last + 1);
  }

  /** Returns the pending entries. The host must have them in memory before it calls the core again. */
  take(): Entry[] {
    const entries = this.#pending;
    if (entries.length === 0) {
      if (this.#log.lastIndex() !== this.#hostLastIndex) {
        failInvariant(
          `the host's log ends at ${this.#log.lastIndex()}, but the core has handed it entries up to ${this.#hostLastIndex}`,
        );
      }
      return entries;
    }
    const first = entries[0]!.index;
    assert(first <= this.#log.lastIndex() + 1, "raft: pending entries leave a gap after the host's log");
    assert(first > this.persisted, 'raft: an entry counts as persisted before the host has it');
    this.#hostLastIndex = entries[entries.length - 1]!.index;
    assert(this.#hostLastIndex === first + entries.length - 1, 'raft: pending entries have a gap');
    this.#pending = [];
    return entries;
  }
}

function totalBytes(entries: readonly Entry[]): number {
  let bytes = 0;
  for (let i = 0; i < entries.length; i++) bytes += entries[i]!.bytes.length;
  return bytes;
}
