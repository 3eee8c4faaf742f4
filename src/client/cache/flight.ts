/**
 * One miss of a key in this process, with the leases of memcache (Nishtala et al., NSDI 2013): the flight finds a
 * value, waits for another process to store one, or takes the lease and computes it.
 *
 * The lease is the key's own value, so any `set`, `delete` or eviction revokes it. A flight that has waited too long
 * computes under the lease that it has seen. Then the first result is stored, so a hung function blocks no caller,
 * and a slow one is still stored.
 *
 * Invariant: a value is stored only in place of a lease that the key has had since before its computation began.
 */
import { onAbort } from '../core/abort.js';
import { DistributedError } from '../core/errors.js';
import type { Timer } from '../core/platform.js';
import type { Copies } from './copies.js';
import { type Found, type Remote, withoutCluster } from './remote.js';
import { isLease, newLease, type Payload, toPayload, toStored } from './values.js';

/** After so long, another process takes over from one that has died. */
const leaseMs = 5_000;
const renewMs = 1_000;
/** A waiter also polls, for caches without a feed. */
const minPollMs = 10;
const maxPollMs = 250;

export interface Miss {
  readonly key: string;
  readonly ttlMs: number;
  /** Until when it waits for other processes, and for how long other callers wait for its own computation. */
  readonly waitUntil: number;
  readonly maxWaitMs: number;
  compute(): unknown;
  /** Further callers must begin a flight of their own. */
  detach(): void;
}

export interface Outcome {
  readonly payload: Payload | undefined;
  /** No `set` or `delete` before this time has outdated it. Infinity: it was computed without the cluster. */
  readonly validAt: number;
  /** The first read has found it. */
  readonly isHit: boolean;
}

export class Flight {
  readonly outcome: Promise<Outcome>;
  #abandon = (): void => {};
  /** Resolves if the computation is overdue or has lost its lease. */
  readonly abandoned = new Promise<undefined>((resolve) => {
    this.#abandon = () => resolve(void this.#miss.detach());
  });
  readonly #remote: Remote;
  readonly #miss: Miss;
  #lease: string | undefined;
  /** The latest new lease that it has asked for, which the key may have before the reply arrives. */
  #requested: string | undefined;
  #validAt = Number.POSITIVE_INFINITY;
  #renewal: Timer | undefined;

  constructor(remote: Remote, copies: Copies, miss: Miss) {
    this.#remote = remote;
    this.#miss = miss;
    const stopListening = onAbort(remote.core.signal, () => void this.#release(this.#lease ?? this.#requested));
    const fallback = remote.fallback();
    this.outcome = this.#findOrLease(copies)
      .catch((error) => {
        if (this.#requested && error instanceof DistributedError && !error.definite)
          remote.releaseInBackground(miss.key, this.#requested, leaseMs);
        this.#requested = undefined;
        return fallback(error);
      })
      .then((outcome) => outcome ?? this.#compute())
      .finally(() => {
        stopListening();
        miss.detach();
      });
  }

  /** Undefined: the flight has a lease. */
  async #findOrLease(copies: Copies): Promise<Outcome | undefined> {
    const { core } = this.#remote;
    const { key, waitUntil } = this.#miss;
    for (let reads = 0; ; reads++) {
      const pauseFor = ({ stored }: Found): number =>
        stored && isLease(stored) ? Math.min(minPollMs * 2 ** reads, maxPollMs, waitUntil - core.now()) : 0;
      const { payload, stored, sentAt } = await copies.read(key, pauseFor);
      if (payload !== undefined) return { payload, validAt: sentAt, isHit: reads === 0 };
      const held = stored && isLease(stored) ? stored.toString() : undefined;
      if (held && sentAt < waitUntil) continue;
      const lease = held ?? newLease(core);
      this.#requested = held ? undefined : lease;
      if (!(await this.#confirm('SET', lease, 'PX', `${leaseMs}`, ...(stored ? ['IFEQ', stored] : ['NX'])))) continue;
      this.#lease = lease;
      return undefined;
    }
  }

  async #compute(): Promise<Outcome> {
    const { compute, maxWaitMs } = this.#miss;
    const overdue = this.#inBackground(maxWaitMs, this.#abandon);
    if (this.#lease) this.#renewLater(this.#lease);
    let payload: Payload | undefined;
    try {
      const value = await compute();
      if (value !== undefined) payload = toPayload(value);
    } finally {
      overdue.cancel();
      this.#renewal?.cancel();
      this.#renewal = undefined;
      if (this.#lease) await this.#storeOrRelease(this.#lease, payload);
    }
    return { payload, validAt: this.#validAt, isHit: false };
  }

  async #storeOrRelease(lease: string, payload: Payload | undefined): Promise<void> {
    if (payload !== undefined) {
      const storing = this.#confirm('SET', toStored(payload), 'PX', `${this.#miss.ttlMs}`, 'IFEQ', lease);
      if ((await storing.catch(withoutCluster)) !== undefined) return;
    }
    await this.#release(lease);
  }

  async #release(lease: string | undefined): Promise<void> {
    if (lease && (await this.#confirm('DELEX', 'IFEQ', lease).catch(withoutCluster)) === undefined)
      this.#remote.releaseInBackground(this.#miss.key, lease, leaseMs);
  }

  #renewLater(lease: string): void {
    this.#renewal = this.#inBackground(renewMs, async () => {
      const isHeld = await this.#confirm('SET', lease, 'PX', `${leaseMs}`, 'IFEQ', lease).catch(withoutCluster);
      if (!this.#renewal || this.#remote.core.signal.aborted) return;
      if (isHeld === false) this.#abandon();
      else this.#renewLater(lease);
    });
  }

  /** Sends a conditional write. Its success shows that nothing has outdated the computation so far. */
  async #confirm(name: string, ...args: readonly (string | Uint8Array)[]): Promise<boolean> {
    const sentAt = this.#remote.core.now();
    const hasHeld = Boolean(await this.#remote.write(name, this.#miss.key, ...args));
    if (hasHeld) this.#validAt = sentAt;
    return hasHeld;
  }

  #inBackground(ms: number, callback: () => void): Timer {
    const timer = this.#remote.core.after(ms, callback);
    timer.keepAlive?.(false);
    return timer;
  }
}
