/**
 * A flight handles one cache miss in this process, using memcache-style leases (Nishtala et al., NSDI 2013): the flight
 * finds a value, waits for another process to store one, or takes the lease and computes it.
 *
 * The lease is the key's own value, so any `set`, `delete` or eviction revokes it. A flight that has waited too long
 * also computes, sharing the other process's lease. Whichever result is ready first is stored, so a hung function
 * blocks no caller, and the result of a slow function is still stored.
 *
 * A computation that leaves nothing to store replaces its lease with a short-lived *marker*. Flights that see the
 * marker compute in parallel; otherwise the waiters for a missing row would take the lease one after another.
 *
 * Invariant: a value is stored only in place of a lease or marker that the key has had since before its computation
 * began. Each lease and marker is unique, so it never comes back after an invalidation.
 */
import { onAbort } from '../core/abort.js';
import { DistributedError, withoutCluster } from '../core/errors.js';
import type { Timer } from '../core/platform.js';
import type { Word } from '../line-codec.js';
import { copyOf } from '../tables/schema/differences.js';
import type { Copies } from './copies.js';
import type { Settings } from './options.js';
import type { Remote, RemoteEntry } from './remote.js';
import {
  decodePayload,
  type Encoding,
  isLease,
  isMarker,
  newLease,
  newMarker,
  type Payload,
  toStored,
} from './values.js';

const maxRenewMs = 1_000;
/**
 * A marker's TTL, long enough for several polls by a waiter. A computation that outlasts this TTL renews the marker.
 */
const markerMs = 1_000;
/** Bounds of the interval at which a waiting flight polls the key, because the cache may have no change feed. */
const minPollMs = 10;
const maxPollMs = 250;

interface Host {
  readonly remote: Remote;
  readonly copies: Copies;
  readonly encoding: Encoding;
  readonly settings: Settings;
}

export interface Miss {
  readonly key: string;
  readonly ttlMs: number;
  /** The deadline for waiting on another process's computation. */
  readonly waitUntil: number;
  compute(): unknown;
  /** Stops further callers from joining this flight. */
  detach(): void;
}

export interface Outcome {
  readonly payload: Payload | undefined;
  /** When the value was last known to be current. Infinity without a lease, where `canJoin` checks freshness. */
  readonly validAt: number;
  /** Whether the first read found the value. */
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
  readonly #host: Host;
  readonly #miss: Miss;
  #lease: string | undefined;
  #marker: string | undefined;
  /** Set if the computation runs without a lease: its start time, and the cluster outage at that time, if any. */
  #unleasedStart: { readonly since: number; readonly outage: object | undefined } | undefined;
  /** The most recently requested lease. The key may hold it before the reply arrives. */
  #requestedLease: string | undefined;
  #validAt = Number.POSITIVE_INFINITY;
  #renewalTimer: Timer | undefined;

  constructor(host: Host, miss: Miss) {
    const { remote, copies, settings } = host;
    this.#host = host;
    this.#remote = remote;
    this.#miss = miss;
    const stopListening = onAbort(remote.core.signal, () => void this.#release(this.#lease ?? this.#requestedLease));
    const fallback = remote.fallback();
    this.outcome = this.#findOrLease(copies)
      .catch((error) => {
        if (this.#requestedLease && error instanceof DistributedError && !error.definite)
          remote.releaseInBackground(miss.key, this.#requestedLease, settings.leaseMs);
        this.#requestedLease = undefined;
        return fallback(error);
      })
      .then((outcome) => outcome ?? this.#compute())
      .finally(() => {
        stopListening();
        miss.detach();
      });
  }

  /**
   * Whether a call begun at `startedAt` may share this flight. Restricted without a lease, as invalidations go unseen.
   */
  canJoin(startedAt: number): boolean {
    if (!this.#unleasedStart) return true;
    const { since, outage } = this.#unleasedStart;
    return outage ? outage === this.#remote.outage : startedAt - since <= this.#host.settings.maxStaleMs;
  }

  /** Returns the cached value, or undefined once the flight has a lease or has seen a marker and should compute. */
  async #findOrLease(copies: Copies): Promise<Outcome | undefined> {
    const { core } = this.#remote;
    const { key, waitUntil } = this.#miss;
    const { leaseMs } = this.#host.settings;
    for (let reads = 0; ; reads++) {
      const pauseFor = ({ stored }: RemoteEntry): number =>
        stored && isLease(stored) ? Math.min(minPollMs * 2 ** reads, maxPollMs, waitUntil - core.now()) : 0;
      const { payload, stored, sentAt, expiresAt } = await copies.read(key, pauseFor);
      if (payload !== undefined) return { payload, validAt: sentAt, isHit: reads === 0 };
      if (stored && isMarker(stored)) {
        this.#marker = stored.toString();
        this.#renewLater(this.#marker, Math.max(expiresAt - core.now(), 0) / 2);
        return undefined;
      }
      const existingLease = stored && isLease(stored) ? stored.toString() : undefined;
      if (existingLease && sentAt < waitUntil) continue;
      const lease = existingLease ?? newLease(core);
      this.#requestedLease = existingLease ? undefined : lease;
      if (!(await this.#conditionalWrite('SET', lease, 'PX', `${leaseMs}`, ...(stored ? ['IFEQ', stored] : ['NX']))))
        continue;
      this.#lease = lease;
      return undefined;
    }
  }

  async #compute(): Promise<Outcome> {
    const { encoding, settings } = this.#host;
    const abandonTimer = this.#backgroundTimer(settings.maxWaitMs, this.#abandon);
    if (this.#lease) this.#renewLater(this.#lease);
    else this.#unleasedStart = { since: this.#remote.core.now(), outage: this.#remote.outage };
    let value: unknown;
    let stored: Word | undefined;
    try {
      value = await this.#miss.compute();
      if (value !== undefined) stored = this.#encode(value);
    } finally {
      abandonTimer.cancel();
      this.#renewalTimer?.cancel();
      this.#renewalTimer = undefined;
      await this.#storeOrMark(stored);
    }
    const payload = stored ? decodePayload(encoding, Buffer.from(stored)) : { bytes: 0, copy: () => copyOf(value) };
    return { payload, validAt: this.#validAt, isHit: false };
  }

  /** Returns undefined for a value that the encoding does not preserve. Its callers still get it. */
  #encode(value: unknown): Word | undefined {
    try {
      return toStored(this.#host.encoding, value);
    } catch (error) {
      this.#remote.counts.refused++;
      this.#remote.warn('encoding', `did not store a computed value: ${(error as Error).message}`);
      return undefined;
    }
  }

  async #storeOrMark(stored: Word | undefined): Promise<void> {
    const [lease, expectedValue] = [this.#lease, this.#lease ?? this.#marker];
    if (expectedValue && stored && (await this.#replace(expectedValue, stored, this.#miss.ttlMs)) !== undefined) return;
    if (lease && (await this.#replace(lease, newMarker(this.#remote.core), markerMs)) === undefined)
      await this.#release(lease);
  }

  async #release(lease: string | undefined): Promise<void> {
    if (lease && (await this.#conditionalWrite('DELEX', 'IFEQ', lease).catch(withoutCluster)) === undefined)
      this.#remote.releaseInBackground(this.#miss.key, lease, this.#host.settings.leaseMs);
  }

  #renewLater(lease: string, withinMs = maxRenewMs): void {
    const { leaseMs } = this.#host.settings;
    this.#renewalTimer = this.#backgroundTimer(Math.min(leaseMs / 5, withinMs), async () => {
      const isHeld = await this.#replace(lease, lease, leaseMs);
      if (!this.#renewalTimer || this.#remote.core.signal.aborted) return;
      if (isHeld === false) this.#abandon();
      else this.#renewLater(lease);
    });
  }

  /** Sets the key if it still has the lease or marker. Returns undefined if the write is refused or unanswered. */
  async #replace(expectedValue: string, value: Word, ttlMs: number): Promise<boolean | undefined> {
    const succeeded = await this.#conditionalWrite('SET', value, 'PX', `${ttlMs}`, 'IFEQ', expectedValue).catch(
      withoutCluster,
    );
    if (succeeded === false && this.#lease) this.#loseLease();
    return succeeded;
  }

  /** Drops the lease and warns if it expired, because a computation whose lease always expires is never stored. */
  #loseLease(): void {
    const unrenewedMs = Math.round(this.#remote.core.now() - this.#validAt);
    this.#lease = undefined;
    if (unrenewedMs < this.#host.settings.leaseMs) return;
    this.#remote.counts.expiredLeases++;
    const remedy = 'if the computation blocks its thread for so long, raise the option leaseMs';
    this.#remote.warn(
      'lease',
      `did not store a value, because its lease was not renewed for ${unrenewedMs} ms; ${remedy}`,
    );
  }

  /** Sends a conditional write. Success proves that the key was not invalidated, so it advances `#validAt`. */
  async #conditionalWrite(name: string, ...args: readonly (string | Uint8Array)[]): Promise<boolean> {
    const sentAt = this.#remote.core.now();
    const succeeded = Boolean(await this.#remote.write(name, this.#miss.key, ...args));
    if (succeeded) this.#validAt = sentAt;
    return succeeded;
  }

  #backgroundTimer(ms: number, callback: () => void): Timer {
    const timer = this.#remote.core.after(ms, callback);
    timer.keepAlive?.(false);
    return timer;
  }
}
