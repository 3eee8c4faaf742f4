/**
 * Nobody can renew a lease during an outage, so the leader extends all of them before it counts one
 * (src/core/replica/time/log-time.ts). A lease does not store its TTL. It gets the time that it had left, within the
 * bounds below, unless its deadline is later anyway. Locks are not extended, because their holders have given up by
 * then.
 *
 * Invariant: log time stands still and no client writes until the extension is done. So it may take many rounds, and
 * the next leader may begin it again.
 */

import { DATABASE_COUNT } from '../../../shared/protocol/databases.js';
import { isLockKey, ownerEnd, ownerPrefix } from '../../../shared/protocol/lock-keys.js';
import { leasedKeyOf } from '../../commands/coordination/leases.js';
import type { Changes, Keyspace } from '../../commands/keyspace.js';

/** Enough for a client to reconnect and renew. */
const minTtlMs = 10_000;
/** Bounds how long a dead owner's key stays. */
const maxTtlMs = 600_000;
const keysPerPage = 100;

export class LeaseExtension {
  readonly term: number;
  readonly outageMs: number;
  isDone = false;
  readonly #inheritedMs: number;
  #database = 0;
  #from = ownerPrefix;
  /** Owner keys before `#from` that wait for their turn, the next one last. */
  #owners: string[] = [];

  /** An earlier leader has extended some leases for an outage of `inheritedMs`. */
  constructor(term: number, outageMs: number, inheritedMs: number) {
    this.#inheritedMs = inheritedMs;
    this.term = term;
    this.outageMs = outageMs;
  }

  /** Extends a lease, as a new request; the same one until `advance`. Returns undefined if none is left. */
  extendNext(keyspace: Keyspace): Changes | undefined {
    while (this.#owners.length === 0 && !this.isDone) this.#listOwners(keyspace);
    if (this.isDone) return undefined;
    keyspace.begin('all', undefined, this.#database);
    const owner = this.#owners.at(-1)!;
    const key = isLockKey(owner) ? leasedKeyOf(keyspace, owner) : undefined;
    const { deadline = 0 } = keyspace.get(owner) ?? {};
    const { logTime } = keyspace;
    const isExtended = deadline >= logTime + this.#inheritedMs + minTtlMs;
    const leftMs = deadline - logTime - (isExtended ? this.#inheritedMs : 0);
    const extended = logTime + this.outageMs + Math.min(Math.max(leftMs, minTtlMs), maxTtlMs);
    if (key !== undefined && deadline !== 0 && deadline < extended)
      for (const each of [key, owner]) keyspace.expire(each, extended);
    return keyspace.finish();
  }

  advance(): void {
    this.#owners.pop();
  }

  #listOwners(keyspace: Keyspace): void {
    keyspace.begin('all', undefined, this.#database);
    for (const key of keyspace.range(this.#from, ownerEnd, keysPerPage))
      if (this.#owners.unshift(key) === keysPerPage) break;
    this.#from = this.#owners.length > 0 ? `${this.#owners[0]}\0` : ownerPrefix;
    if (this.#owners.length === 0)
      this.isDone = ++this.#database === DATABASE_COUNT || keyspace.limits.databases !== 'on';
  }
}
