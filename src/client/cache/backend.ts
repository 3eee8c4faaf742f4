/**
 * The requests, local copies and running computations under one prefix. The namespaces of a Keyv store share one
 * backend, and so one change feed and one memory budget. Keys are named without the prefix.
 */
import type { Core } from '../core/core.js';
import { Copies } from './copies.js';
import { Flight, type Miss, type Outcome } from './flight.js';
import { jsonEncoding } from './json.js';
import { msgpackEncoding } from './msgpack.js';
import type { Settings } from './options.js';
import { PendingDeletions, type Target } from './pending.js';
import { Remote } from './remote.js';
import type { Encoding } from './values.js';

export class Backend {
  readonly group: BackendGroup;
  readonly settings: Settings;
  readonly encoding: Encoding;
  readonly remote: Remote;
  readonly copies: Copies;
  /** The latest flight (cache miss in progress) of each key, until it ends or is detached. */
  readonly #flights = new Map<string, Flight>();

  constructor(group: BackendGroup, prefix: string, settings: Settings) {
    this.group = group;
    this.settings = settings;
    this.encoding = settings.encoding === 'json' ? jsonEncoding : msgpackEncoding;
    this.remote = new Remote(group.core, prefix, settings.timeoutMs, group.pending);
    this.copies = new Copies(this.remote, this.encoding, settings);
  }

  /** Joins the key's flights (flight.ts) until one has an outcome that is fresh enough for this caller. */
  async load(key: string, compute: () => unknown, ttlMs: number): Promise<Outcome> {
    const { maxStaleMs, maxWaitMs } = this.settings;
    const startedAt = this.remote.core.now();
    const miss = { key, compute, ttlMs, waitUntil: startedAt + maxWaitMs };
    let outcomes: Promise<Outcome>[] = [];
    for (;;) {
      const latestFlight = this.#flights.get(key);
      const joinedFlight = latestFlight?.canJoin(startedAt) ? latestFlight : undefined;
      outcomes.push((joinedFlight ?? this.#startFlight(miss)).outcome);
      // An abandoned flight may still finish first. A caller never abandons a flight that it started.
      const outcome = await Promise.race(joinedFlight ? [...outcomes, joinedFlight.abandoned] : outcomes);
      if (!outcome) continue;
      if (startedAt - outcome.validAt <= maxStaleMs) return outcome;
      outcomes = [];
    }
  }

  #startFlight(miss: Omit<Miss, 'detach'>): Flight {
    const detach = () => this.#flights.get(miss.key) === flight && this.#flights.delete(miss.key);
    const flight: Flight = new Flight(this, { ...miss, detach });
    this.#flights.set(miss.key, flight);
    return flight;
  }

  /** Drops the copies and detaches the flights that a write outdates. */
  forget(target: Target): void {
    const { prefix } = this.remote;
    if (target.key?.startsWith(prefix)) {
      const key = target.key.slice(prefix.length);
      this.copies.invalidate(key);
      this.#flights.delete(key);
    } else if (target.key === undefined && (target.prefix.startsWith(prefix) || prefix.startsWith(target.prefix))) {
      const relativePrefix = target.prefix.slice(prefix.length);
      this.copies.invalidateAll(relativePrefix);
      for (const key of this.#flights.keys()) if (key.startsWith(relativePrefix)) this.#flights.delete(key);
    }
  }
}

/** The backends of one client. Their prefixes may overlap, so each has to see the writes of the others. */
export class BackendGroup {
  readonly core: Core;
  readonly pending: PendingDeletions;
  readonly #backends: Backend[] = [];

  constructor(core: Core) {
    this.core = core;
    this.pending = new PendingDeletions(core);
    core.onTestServerChange(() => this.#forget({ prefix: '', key: undefined }));
  }

  add(prefix: string, settings: Settings): Backend {
    this.#backends.push(new Backend(this, prefix, settings));
    return this.#backends.at(-1)!;
  }

  /** Runs a write. Invalidates its target before and after, even on an error, as the write may still have happened. */
  change<R>(target: Target, write: () => Promise<R>): Promise<R> {
    this.#forget(target);
    return this.pending.track(target, write).finally(() => this.#forget(target));
  }

  #forget(target: Target): void {
    for (const backend of this.#backends) backend.forget(target);
  }
}
