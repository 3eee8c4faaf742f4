/**
 * Workload: locks, leases, watches and mirrors of the client library, beside the Redis clients of ../claims.ts.
 *
 * Contenders share a lock, and write their tokens with it as the fence. They do so even when they know that they have
 * lost it, as a paused process would, and now and then the key of a holder is deleted behind its back. Each holder also
 * counts, and moves a value between keys in one transaction; a watch and a mirror follow that.
 *
 * The contenders also take one lease from each other, always with the same value, and use it as a fence.
 *
 * Checks that fenced writes never overlap, that tokens rise, that no two locks are held at once, that the watch has no
 * gap and no duplicate, and that the mirror shows only whole transactions. In the end, both have the cluster's state.
 */
import type { Db, Lease, Lock, Mirror, WatchEvent } from '../../../../src/client/client.js';
import { hasCode } from '../../../../src/client/core/errors.js';
import { Violation } from '../../check/violation.js';
import { Claims } from '../claims.js';
import type { WorkloadContext } from '../worker.js';

const contenders = 3;
const name = 'coordinated/lock';
/** The keys of the lock are under this prefix too. */
const prefix = 'coordinated/';
const counter = `${prefix}count`;
const slots = [0, 1, 2, 3, 4].map((slot) => `${prefix}slot${slot}`);
/** The watch and the mirror must catch up within this time after the last write. */
const catchUpMs = 10_000;
const pauseMs = 200;

const describe = (keys: ReadonlyMap<string, string>): string => JSON.stringify([...keys].sort());

export class Coordination {
  readonly counts = {
    locks: 0,
    'locks of Redis clients': 0,
    'leases of Redis clients': 0,
    'writes under a lease': 0,
    'fenced writes': 0,
    'fenced writes refused': 0,
    'events watched': 0,
    'watch resets': 0,
  };
  readonly #context: WorkloadContext;
  readonly #writes: { readonly revision: number; readonly token: number }[] = [];
  readonly #leaseWrites: { readonly revision: number; readonly lease: Lease }[] = [];
  readonly #watched = new Map<string, string>();
  readonly #stop = new AbortController();
  /** Whether all clocks run at the same speed, which `held` assumes. */
  readonly #hasGoodClocks: boolean;
  #holder: Lock | undefined;
  #lastToken = 0;
  #moves = 0;

  constructor(context: WorkloadContext, hasGoodClocks: boolean) {
    this.#context = context;
    this.#hasGoodClocks = hasGoodClocks;
  }

  start(): void {
    const context = this.#context;
    new Claims(context, this.#hasGoodClocks, (kind) => this.counts[`${kind} of Redis clients`]++).start();
    context.active++;
    this.#run().then(
      () => context.active--,
      (error) => context.stage.fail(error),
    );
  }

  async #run(): Promise<void> {
    const { stage } = this.#context;
    // Faults may keep the reader from its first node for longer than any deadline.
    const reader = stage.cluster.db({ timeoutMs: Number.POSITIVE_INFINITY });
    const writers = Array.from({ length: contenders }, () => stage.cluster.db());
    const fail = (error: Error): void => stage.fail(error);
    this.#watch(reader).catch(fail);
    const [mirror] = await Promise.all([
      reader.mirror(prefix).then((mirror) => {
        this.#checkMirror(mirror).catch(fail);
        return mirror;
      }),
      ...writers.flatMap((db) => [this.#contend(db), this.#lease(db)]),
    ]);
    this.#checkWrites();
    this.#checkLeaseWrites();
    await this.#converge(reader, mirror);
    this.#stop.abort();
    await Promise.all([reader, ...writers].map((db) => db.close()));
  }

  #sleep(minMs: number, maxMs: number): Promise<void> {
    const { stage, random } = this.#context;
    return new Promise((resolve) => stage.cluster.clients.timers.after(random.between(minMs, maxMs), resolve));
  }

  // Locks

  async #contend(db: Db): Promise<void> {
    const { random, restMs } = this.#context;
    for (;;) {
      await this.#sleep(0, 4 * restMs);
      if (this.#context.over) return;
      const options = { ttlMs: random.pick([1_000, 3_000]), timeoutMs: random.pick([50, 3_000, 3_000]) };
      const lock = await tolerate(random.chance(0.2) ? db.tryLock(name, options) : db.lock(name, options));
      if (lock === undefined) continue;
      this.#checkHolder(lock);
      await this.#write(db, lock);
      if (random.chance(0.15)) await this.#break(db, lock);
      await this.#sleep(0, 2 * restMs);
      await this.#write(db, lock);
      await tolerate(lock.release());
    }
  }

  #checkHolder(lock: Lock): void {
    this.counts.locks++;
    if (!this.#hasGoodClocks) return;
    if (this.#holder?.held)
      throw new Violation('locks', `the tokens ${this.#holder.token} and ${lock.token} are held at once`);
    if (lock.token <= this.#lastToken)
      throw new Violation('tokens', `the token ${lock.token} came after ${this.#lastToken}`);
    this.#holder = lock;
    this.#lastToken = lock.token;
  }

  /** Deletes the lock's key as an operator would, without the holder's `held` noticing. */
  async #break(db: Db, lock: Lock): Promise<void> {
    if (this.#holder === lock) this.#holder = undefined;
    await tolerate(db.delete(lock.key));
  }

  /** Counts, then leaves the number of this move in two neighbouring slots, and deletes the others. */
  async #write(db: Db, lock: Lock): Promise<void> {
    const move = ++this.#moves;
    const atomic = db.atomic();
    for (const [i, slot] of slots.entries()) {
      if ((i + move) % slots.length < 2) atomic.set(slot, `${move}`);
      else atomic.delete(slot);
    }
    const [, written] = await Promise.all([tolerate(db.increment(counter)), tolerate(atomic.commit({ fence: lock }))]);
    this.counts[written ? 'fenced writes' : 'fenced writes refused']++;
    if (written?.ok) this.#writes.push({ revision: written.revision, token: lock.token });
  }

  #checkWrites(): void {
    const writes = this.#writes.toSorted((a, b) => a.revision - b.revision);
    for (const [i, { revision, token }] of writes.entries()) {
      const before = writes[i - 1]?.token ?? 0;
      if (token < before)
        throw new Violation('fences', `the token ${token} wrote at revision ${revision}, after the token ${before}`);
    }
  }

  // Leases

  async #lease(db: Db): Promise<void> {
    while (!this.#context.over) {
      await this.#sleep(100, 600);
      const lease = await tolerate(db.lease('leased/key', 'same', { ttlMs: 1_000 }));
      for (let i = 0; lease && i < 3; i++) {
        const written = await tolerate(db.atomic().set('leased/data', `${i}`).commit({ fence: lease }));
        if (written?.ok) this.#leaseWrites.push({ revision: written.revision, lease });
        await this.#sleep(0, 300);
      }
      if (lease) await tolerate(lease.release());
    }
  }

  /** A lease that has been succeeded never writes again. */
  #checkLeaseWrites(): void {
    const writes = this.#leaseWrites.toSorted((a, b) => a.revision - b.revision);
    const seen = new Set<Lease>();
    for (const [i, { revision, lease }] of writes.entries()) {
      if (seen.has(lease) && lease !== writes[i - 1]!.lease)
        throw new Violation('fences', `a lease wrote at revision ${revision}, after its successor`);
      seen.add(lease);
    }
    this.counts['writes under a lease'] = writes.length;
  }

  // Watch and mirror

  /** Watches the prefix, sometimes restarting with `after` so that one connection has two different cursors. */
  async #watch(db: Db): Promise<void> {
    const { signal } = this.#stop;
    let after: number | undefined;
    let isState = true;
    while (!signal.aborted) {
      for await (const event of db.watch(prefix, { after })) {
        // A prefix without keys has a state without events, and then the first change looks like a state.
        isState ||= event.type === 'reset';
        if (!isState) this.#checkChange(event, after!);
        this.#applyEvent(event);
        if (!event.isLast) continue;
        checkSlots('watch', this.#watched);
        isState = false;
        after = event.revision;
        if (!this.#context.over && this.#context.random.chance(0.05)) break;
      }
      if (!signal.aborted) await this.#sleep(0, 3_000);
    }
  }

  #checkChange({ key, value, revision }: WatchEvent<string>, after: number): void {
    if (revision <= after) throw new Violation('watch', `an event of revision ${revision} came after ${after}`);
    const count = Number(this.#watched.get(counter) ?? 0);
    if (key === counter && Number(value) !== count + 1)
      throw new Violation('watch', `the count ${value} came after ${count}`);
  }

  #applyEvent(event: WatchEvent<string>): void {
    this.counts[event.type === 'reset' ? 'watch resets' : 'events watched']++;
    if (event.type === 'reset') this.#watched.clear();
    else if (event.type === 'set') this.#watched.set(event.key, event.value);
    else this.#watched.delete(event.key);
  }

  async #checkMirror(mirror: Mirror<string>): Promise<void> {
    for (let revision = 0; !this.#stop.signal.aborted; ) {
      if (mirror.revision < revision)
        throw new Violation('mirror', `the revision ${mirror.revision} came after ${revision}`);
      revision = mirror.revision;
      checkSlots('mirror', mirror);
      await mirror.changed().catch((error) => {
        if (!this.#stop.signal.aborted) throw error;
      });
    }
  }

  async #converge(db: Db, mirror: Mirror<string>): Promise<void> {
    for (let waitedMs = 0; ; waitedMs += pauseMs) {
      const keys = [counter, ...slots];
      const values = await db.getMany(keys, { timeoutMs: Number.POSITIVE_INFINITY });
      const state = describe(new Map(keys.flatMap((key, i) => (values[i] === undefined ? [] : [[key, values[i]]]))));
      const views = [
        ['mirror', mirror],
        ['watch', this.#watched],
      ] as const;
      const [view, shown] = views.find(([, keys]) => describe(keys) !== state) ?? [];
      if (view === undefined) return;
      if (waitedMs > catchUpMs) throw new Violation(view, `it has ${describe(shown!)}, and the cluster ${state}`);
      await this.#sleep(pauseMs, pauseMs);
    }
  }
}

function checkSlots(view: 'mirror' | 'watch', keys: ReadonlyMap<string, string>): void {
  const values = [...keys].filter(([key]) => key !== counter).map(([, value]) => value);
  if (values.length !== 0 && (values.length !== 2 || values[0] !== values[1]))
    throw new Violation(view, `no transaction has left ${describe(keys)}`);
}

/** Awaits a call, and returns undefined for the errors that faults and contention may cause. */
async function tolerate<T>(call: Promise<T>): Promise<T | undefined> {
  try {
    return await call;
  } catch (error) {
    if (hasCode(error, 'unreachable', 'timeout', 'lock-taken', 'lock-lost', 'disk-full')) return undefined;
    throw error;
  }
}
