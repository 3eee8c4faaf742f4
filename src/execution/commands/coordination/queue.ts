/**
 * The queue of a lock: one *place* for each holder and waiter, ordered by its token (src/shared/protocol/lock-keys.ts).
 * ranking.ts says which of them hold it.
 *
 * Invariants:
 * - A new place has a higher token than all before it. So a holder keeps the lock as long as its key exists, which is
 *   all that a fence checks.
 * - A key without a token, as after an edit by hand, is no place. It neither holds the lock nor hides another place.
 * - The cost of a command does not grow with the queue. Waiters' keys are sorted by token, and a pointer leads from an
 *   id to its key. A command that would have to read more than a few keys asks the node's `Rankings` instead.
 */
import { sha1 } from '../../../shared/env/sha1.js';
import {
  permitsIn,
  permitsKey,
  pointerKey,
  queueEnd,
  queuePrefix,
  sortedKey,
  stampDigits,
  stampedValue,
  unsortedKey,
} from '../../../shared/protocol/lock-keys.js';
import { maxKeyBytes } from '../arguments.js';
import type { Keyspace } from '../keyspace.js';
import type { Acquisition } from './arguments.js';
import { type Rank, Ranking } from './ranking.js';

export interface Place {
  readonly token: number;
  readonly key: string;
  readonly value: string;
}

export const maxKeysRead = 16;

export class LockQueue {
  readonly #keyspace: Keyspace;
  readonly #name: string;
  /** All sorted keys are at or after this one, and all unsorted keys before it. */
  readonly #firstSorted: string;

  constructor(keyspace: Keyspace, name: string) {
    this.#keyspace = keyspace;
    this.#name = name;
    this.#firstSorted = sortedKey(name, 0);
  }

  /** Waiters for a name that leaves no room for sorted keys get unsorted ones. */
  get #sortsWaiters(): boolean {
    return this.#firstSorted.length <= maxKeyBytes;
  }

  placeOf(id: string): Place | undefined {
    const digest = sha1(id);
    const unsorted = this.#placeAt(unsortedKey(this.#name, digest));
    const pointer = unsorted ? undefined : this.#keyspace.get(pointerKey(this.#name, digest));
    return pointer ? this.#placeAt(sortedKey(this.#name, Number(pointer.value))) : unsorted;
  }

  /** The keys of a place, which are renewed and deleted together. */
  keysOf(id: string, { token, key, value }: Place): string[] {
    const keys = key < this.#firstSorted ? [key] : [key, pointerKey(this.#name, sha1(id))];
    return permitsIn(value.slice(stampDigits)) ? keys : [...keys, permitsKey(token)];
  }

  add({ id, text, permits }: Acquisition, token: number, deadline: number, waits: boolean): Place {
    const isSorted = waits && this.#sortsWaiters;
    const key = isSorted ? sortedKey(this.#name, token) : unsortedKey(this.#name, sha1(id));
    const value = stampedValue(token, text);
    this.#keyspace.put(key, value, deadline);
    if (isSorted) this.#keyspace.put(pointerKey(this.#name, sha1(id)), `${token}`, deadline);
    if (!permitsIn(text)) this.#keyspace.put(permitsKey(token), `${permits}`, deadline);
    return { token, key, value };
  }

  admits(permits: number): boolean {
    const ranking = this.#ranking(permits);
    return ranking.ranks.length < ranking.capacity(permits);
  }

  /** Whether a place holds the lock. By default it has the permits that it has recorded. */
  holds(place: Place, permits?: number): boolean {
    const hasNotWaited = place.key < this.#firstSorted && this.#sortsWaiters;
    return hasNotWaited || place.token <= this.lastHolder(permits ?? this.permitsOf(place));
  }

  /** How many places hold the lock at most, for a caller with these permits. Places with fewer lower that number. */
  capacity(permits = 1): number {
    return this.#ranking(permits).capacity(permits);
  }

  /** The highest token with which a caller with these permits holds the lock, or 0. */
  lastHolder(permits = 1): number {
    const ranking = this.#ranking(permits);
    return ranking.ranks[Math.min(ranking.capacity(permits), ranking.ranks.length) - 1]?.token ?? 0;
  }

  permitsOf({ token, value }: Place): number | undefined {
    return permitsIn(value.slice(stampDigits)) ?? (Number(this.#keyspace.get(permitsKey(token))?.value) || undefined);
  }

  first(count: number): Place[] {
    return this.#placesFrom(this.#ranking(count), 0, 1, count);
  }

  /** Up to `count` places directly ahead of a place, in order. */
  before(own: Place, count: number): Place[] {
    let ranking = this.#keyspace.locks?.rankings.find(this.#keyspace, this.#name);
    for (let limit = count; !ranking; limit *= 2) {
      const keys = this.#keyspace.lastKeys(this.#firstSorted, sortedKey(this.#name, own.token), limit);
      const ranks = keys.flatMap((key) => this.rankAt(key) ?? []);
      if (ranks.length < count && keys.length === limit) continue;
      ranking = this.#ranking(1);
      for (const rank of ranks) ranking.set(rank.key, rank);
    }
    return this.#placesFrom(ranking, ranking.positionOf(own) - 1, -1, count).reverse();
  }

  /** A kept ranking may still have keys that have just expired. */
  #placesFrom({ ranks }: Ranking, start: number, step: 1 | -1, count: number): Place[] {
    const places: Place[] = [];
    for (let at = start; ranks[at] && places.length < count; at += step) {
      const place = this.#placeAt(ranks[at]!.key);
      if (place) places.push(place);
    }
    return places;
  }

  /** All unsorted places, and at least the first `count` sorted ones. */
  #ranking(count: number): Ranking {
    const rankings = this.#keyspace.locks?.rankings;
    return (
      rankings?.find(this.#keyspace, this.#name) ??
      this.read(count, rankings && !this.#keyspace.isWiped ? maxKeysRead : undefined) ??
      rankings!.load(this.#keyspace, this.#name)
    );
  }

  /** Reads such a ranking from the keys. Returns undefined if that takes more than `maxKeys`. */
  read(count = Number.POSITIVE_INFINITY, maxKeys = Number.POSITIVE_INFINITY): Ranking | undefined {
    const ranks: Rank[] = [];
    let keysLeft = maxKeys;
    let sortedLeft = count;
    for (const key of this.#keyspace.range(
      queuePrefix(this.#name),
      queueEnd(this.#name),
      Math.min(count, maxKeys) + 1,
    )) {
      if (keysLeft-- === 0) return undefined;
      const rank = this.rankAt(key);
      if (rank && ranks.push(rank) && key >= this.#firstSorted && --sortedLeft === 0) break;
    }
    return new Ranking(ranks);
  }

  rankAt(key: string): Rank | undefined {
    const place = this.#placeAt(key);
    return place && { token: place.token, key, permits: this.permitsOf(place) };
  }

  #placeAt(key: string): Place | undefined {
    const value = this.#keyspace.get(key)?.value ?? '';
    const token = Number(value.slice(0, stampDigits));
    return token > 0 ? { token, key, value } : undefined;
  }
}
