/**
 * Workload: clients of `db.cache` read, compute, set and delete a few keys. Each value is a number that is used once.
 *
 * A value is *outdated* by an acknowledged write that began after the value's own `set` was acknowledged, or after its
 * computation began. Checked: no call returns it `maxStaleMs` later, the writer's own calls not at all, and the cluster
 * no longer has it. And a new key that all clients miss at once is computed once, unless a fault has interfered.
 */
import type { Cache } from '../../../src/client/cache/cache.js';
import { withoutCluster } from '../../../src/client/cache/remote.js';
import type { Db } from '../../../src/client/db/db.js';
import { SeededRandom } from '../../../src/sim/random.js';
import { Violation } from '../check/violation.js';
import type { Works } from './worker.js';

const prefix = 'local/';
const maxStaleMs = 600;
/** Shorter than a lease, also by a clock that drifts. */
const undisturbedMs = 2_500;

interface Client {
  readonly db: Db;
  readonly cache: Cache<number>;
}

interface Value {
  readonly key: string;
  /** Writes that begin after this time outdate it. */
  settledAt: number;
  /** The client that is computing it, or has, without the cluster; and until when. */
  unleased?: { readonly client: Client; until: number };
}

const errorsOf = ({ cache: { stats } }: Client): number => stats.unavailable + stats.refused;

export class ClientCaches {
  readonly #works: Works;
  readonly #random: SeededRandom;
  readonly #clients: Client[] = [];
  readonly #values: Value[] = [];
  readonly #writes: { key: string; client: Client; began: number; ended: number }[] = [];
  #stampedes = 0;

  constructor(works: Works) {
    this.#works = works;
    this.#random = new SeededRandom(`${works.stage.world.seed}/client caches`);
  }

  get counts() {
    const hits = this.#clients.reduce((sum, { cache }) => sum + cache.stats.localHits, 0);
    return { 'local hits': hits, 'misses computed once': this.#stampedes };
  }

  /** In some of the runs. */
  start(): void {
    if (this.#random.chance(0.35)) this.#run().catch(this.#works.stage.fail);
  }

  get #now(): number {
    return this.#works.stage.world.now;
  }

  async #run(): Promise<void> {
    const { cluster, nodes } = this.#works.stage;
    this.#works.active++;
    for (let at = 0; at < 3; at++) {
      const db = cluster.db({ nodes: [...nodes.slice(at), ...nodes.slice(0, at)] });
      this.#clients.push({ db, cache: db.cache(prefix, { ttlMs: 20_000, maxStaleMs, maxWaitMs: 3_000 }) });
    }
    const callers = [...this.#clients, ...this.#clients].map((client) => this.#repeat(600, () => this.#call(client)));
    await Promise.all([...callers, this.#repeat(4_000, () => this.#stampede())]);
    await Promise.all(this.#clients.map(({ db }) => db.close()));
    this.#works.active--;
  }

  async #repeat(maxRestMs: number, act: () => Promise<void>): Promise<void> {
    for (; !this.#works.over; await this.#sleep(this.#random.between(0, maxRestMs))) await act();
  }

  #sleep(ms: number): Promise<void> {
    const { cluster, world } = this.#works.stage;
    return new Promise((resolve) =>
      cluster.clients.timers.after(ms, () => {
        world.settlesNext = true;
        resolve();
      }),
    );
  }

  async #call(client: Client): Promise<void> {
    const key = this.#random.pick(['a', 'b', 'c']);
    if (this.#random.chance(0.15)) await this.#write(client, key).catch(withoutCluster);
    const [began, errors, choice] = [this.#now, errorsOf(client), this.#random.float()];
    if (choice < 0.1) return this.#checkStored(client, key);
    const compute = () => this.#compute(client, key, errorsOf(client) > errors);
    const number = await (choice < 0.4 ? client.cache.get(key) : client.cache.getOrSet(key, compute));
    if (number === undefined) return;
    const { unleased } = this.#values[number]!;
    for (const write of this.#outdating(key, number, began)) {
      const text = `${key} gave ${number}, ${(began - write.ended).toFixed()} ms after a write had outdated it`;
      if (write.client === client) throw new Violation('cache reads its own writes', text);
      const isExempt = unleased?.client === client && began <= unleased.until;
      if (began - write.ended > maxStaleMs && !isExempt) throw new Violation('bounded staleness', text);
    }
  }

  async #write(client: Client, key: string): Promise<void> {
    const began = this.#now;
    const value: Value = { key, settledAt: Number.POSITIVE_INFINITY };
    await (this.#random.chance(0.6) ? client.cache.delete(key) : client.cache.set(key, this.#values.push(value) - 1));
    value.settledAt = this.#now;
    this.#writes.push({ key, client, began, ended: this.#now });
  }

  async #compute(client: Client, key: string, hasFailed: boolean): Promise<number> {
    const unleased = { client, until: Number.POSITIVE_INFINITY };
    const number = this.#values.push({ key, settledAt: this.#now, ...(hasFailed && { unleased }) }) - 1;
    await this.#sleep(this.#random.pick([1, 1, 100, 100, 900, 1_800, 3_500]));
    unleased.until = this.#now;
    return number;
  }

  async #checkStored({ db }: Client, key: string): Promise<void> {
    const began = this.#now;
    const stored = await db.get(prefix + key, { timeoutMs: 500 }).catch(withoutCluster);
    if (stored?.startsWith('=') && this.#outdating(key, Number(stored.slice(1)), began).length > 0)
      throw new Violation('no stale value is stored', `${key} has ${stored}, which a write had outdated`);
  }

  /** The writes that had outdated a value at a time. */
  #outdating(key: string, number: number, time: number) {
    const value = this.#values[number];
    if (value?.key !== key) throw new Violation('replies', `the cache gave ${number} for ${key}`);
    return this.#writes.filter((write) => write.key === key && write.began > value.settledAt && write.ended <= time);
  }

  async #stampede(): Promise<void> {
    const errors = () => this.#clients.map(errorsOf).join();
    const [began, before] = [this.#now, errors()];
    let computations = 0;
    const compute = () => this.#sleep(50).then(() => ++computations);
    await Promise.all([...this.#clients, ...this.#clients].map(({ cache }) => cache.getOrSet(`new ${began}`, compute)));
    if (errors() !== before || this.#now - began > undisturbedMs) return;
    if (computations !== 1) throw new Violation('a miss computes once', `a key was computed ${computations} times`);
    this.#stampedes++;
  }
}
