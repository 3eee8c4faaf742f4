/**
 * Finds the locks, semaphores and elections (src/shared/protocol/lock-keys.ts).
 *
 * Their keys may lie anywhere among the others. So each request searches a bounded number of keys for the names of
 * locks, goes on where the last one stopped, and then reads the queues of all names that are known.
 */

import { isLockKey, stampOf, suffixOf } from '../../client/coordination/keys.js';
import { rangePages } from '../../client/range.js';
import { lockNameOf, queuePrefix } from '../../shared/protocol/lock-keys.js';
import type { Bytes, Lock, LockAttempt, Requests } from './api.js';
import { type KeyPage, type Link, prefixEnd, toBuffer } from './link.js';

/** One request scans at most this many pages of keys. */
const pagesPerRequest = 25;
const pageKeys = 2_000;
const maxLocks = 500;
const maxShownAttempts = 50;
const maxSearches = 8;

interface Search {
  from: Bytes;
  /** The number of keys searched in the current pass. */
  searched: number;
  isComplete: boolean;
  readonly names: Set<Bytes>;
}

export class Locks {
  /** The searches in progress, by database and prefix. */
  readonly #searches = new Map<Bytes, Search>();

  async list(link: Link, prefix: Bytes): Promise<Requests['locks']['reply']> {
    const id = JSON.stringify([link.address.database, prefix]);
    if (!this.#searches.has(id) && this.#searches.size === maxSearches) this.#searches.clear();
    const search = this.#searches.get(id) ?? { from: prefix, searched: 0, isComplete: false, names: new Set() };
    this.#searches.set(id, search);
    const wasAtStart = search.from === prefix;
    await advance(link, prefix, search);
    const searched = wasAtStart && search.from === prefix ? null : search.searched;
    const names = [...search.names].sort();
    // Refresh the log time, from which RANGE computes TTLs: PTTL makes an idle cluster append a log entry.
    if (names.length > 0) await link.read('PTTL', names[0]!);
    const locks = await Promise.all(names.map((name) => readLock(link, name)));
    for (const [i, name] of names.entries()) if (!locks[i]) search.names.delete(name);
    return {
      locks: locks.filter((lock) => lock !== undefined),
      isComplete: search.isComplete,
      searched,
      isCut: names.length === maxLocks,
    };
  }
}

async function advance(link: Link, prefix: Bytes, search: Search): Promise<void> {
  if (search.from === prefix) search.searched = 0;
  for (let pages = 0; pages < pagesPerRequest; pages++) {
    const { keys, next } = await link.read<KeyPage>('RANGE', search.from, prefixEnd(prefix), 'LIMIT', pageKeys);
    for (const name of keys.map(lockNameOf))
      if (name !== undefined && search.names.size < maxLocks) search.names.add(name);
    search.searched += keys.length;
    search.from = next ?? prefix;
    search.isComplete ||= next === null;
    if (next === null) return;
  }
}

interface EntryPage {
  readonly entries: readonly (readonly [key: Bytes, value: Bytes, revision: number, ttlMs: number])[];
  readonly next: Bytes | null;
}

/** Reads a lock's holders and waiters. Returns undefined if its queue is empty. */
async function readLock(link: Link, name: Bytes): Promise<Lock | undefined> {
  const { lastHolder, permits = 1 } = await link.read<{ lastHolder: number; permits?: number }>(
    'LOCKINFO',
    name,
    'DETAILS',
  );
  const queue = queuePrefix(name);
  const attempts: LockAttempt[] = [];
  const range = { from: queue, to: prefixEnd(queue), flags: ['REVISIONS'] };
  for await (const page of rangePages((args) => link.read<EntryPage>(...args), range)) {
    for (const [key, text, , ttlMs] of page.entries) {
      const value = toBuffer(text);
      const token = stampOf(value);
      if (isLockKey(key) && token > 0) attempts.push({ token, ttlMs: ttlMs < 0 ? null : ttlMs, ...suffixOf(value) });
    }
  }
  if (attempts.length === 0) return undefined;
  attempts.sort((a, b) => a.token - b.token);
  const holders = attempts.filter(({ token }, at) => at === 0 || token <= lastHolder);
  const waiters = attempts.slice(holders.length);
  const [holding, waiting] = [holders.length, waiters.length];
  return {
    name,
    holders: holders.slice(0, maxShownAttempts),
    holding,
    waiters: waiters.slice(0, maxShownAttempts),
    waiting,
    permits: permits > 1 || attempts.some((one) => one.permits) ? permits : undefined,
  };
}
