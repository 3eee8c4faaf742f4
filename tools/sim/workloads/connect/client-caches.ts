/**
 * Workload: clients of `db.cache` read, compute, set and delete a few keys. Each value is a number that is used once.
 *
 * A value is *outdated* by an acknowledged write that began after the value's own `set` was acknowledged, or after its
 * computation began. Checked: no call returns it `maxStaleMs` later, the writer's own calls not at all, and the cluster
 * no longer has it. And a new key that all clients miss at once is computed once, unless a fault has interfered.
 *
 * A write that an outage has failed outdates values for its own client at once, and for the others when that client has
 * no pending deletions left. Computations are slow at times, throw, or return nothing. Callers change what they get.
 */
import type { Cache } from '../../../../src/client/cache/cache.js';
import { DistributedError, hasCode, withoutCluster } from '../../../../src/client/core/errors.js';
import type { Db } from '../../../../src/client/db/db.js';
import type { SimNode } from '../../../../src/testing/sim/cluster.js';
import { SeededRandom } from '../../../../src/testing/sim/random.js';
import { Violation } from '../../check/violation.js';
import type { WorkloadContext } from '../worker.js';

const prefix = 'local/';
const keys = ['a', 'b', 'c'];
const maxStaleMs = 600;
/** A stampede that ends within this time cannot have outlived a lease, even with clock drift. */
const undisturbedMs = 2_500;

interface Client {
  readonly db: Db;
  readonly cache: Cache<Boxed | undefined>;
}

type Boxed = [number];

interface Write {
  readonly key: string;
  readonly client: Client;
  readonly began: number;
  readonly ended: number;
  /** When the write, or the deletion that replaces a failed one, is known to have committed. */
  committed: number;
}

const computeError = new Error('the computation has failed');
function ignoreComputeError(error: unknown): undefined {
  if (error !== computeError) throw error;
}

interface Value {
  readonly key: string;
  /** Writes that begin after this time make the value stale. */
  settledAt: number;
  /** For a value computed during an outage: the client, and until when its calls may share the result. */
  unleased?: { readonly client: Client; until: number };
}

const errorsOf = ({ cache: { stats } }: Client): number => stats.unavailable + stats.refused;

export class ClientCaches {
  readonly #context: WorkloadContext;
  readonly #random: SeededRandom;
  readonly #clients: Client[] = [];
  readonly #values: Value[] = [];
  readonly #writes: Write[] = [];
  #stampedes = 0;
  #repairs = 0;
  #outlasted = 0;

  constructor(context: WorkloadContext) {
    this.#context = context;
    this.#random = new SeededRandom(`${context.stage.world.seed}/client caches`);
  }

  get counts() {
    const hits = this.#clients.reduce((sum, { cache }) => sum + cache.stats.localHits, 0);
    return {
      'local hits': hits,
      'misses computed once': this.#stampedes,
      'cache writes made up for': this.#repairs,
      'computations that outlasted an outage': this.#outlasted,
    };
  }

  start(): void {
    const { stage } = this.#context;
    this.#run().catch(stage.fail);
    for (const node of stage.nodes) this.#keepReading(this.#connect([node])).catch(stage.fail);
  }

  #connect(nodes: readonly SimNode[]): Client {
    const db = this.#context.stage.cluster.db({ nodes });
    return { db, cache: db.cache(prefix, { ttlMs: 20_000, maxStaleMs, maxWaitMs: 3_000 }) };
  }

  /**
   * Reads without waiting for replies. The other callers block at their first miss or write when their node fails, so
   * they rarely look at a copy while it is going stale.
   */
  async #keepReading(client: Client): Promise<void> {
    await this.#repeat(100, async () => {
      this.#get(client, this.#random.pick(keys)).catch(withoutCluster).catch(this.#context.stage.fail);
    });
    await client.db.close();
  }

  get #now(): number {
    return this.#context.stage.world.now;
  }

  async #run(): Promise<void> {
    const { nodes } = this.#context.stage;
    this.#context.active++;
    for (let at = 0; at < 3; at++) this.#clients.push(this.#connect([...nodes.slice(at), ...nodes.slice(0, at)]));
    const callers = [...this.#clients, ...this.#clients].map((client) => this.#repeat(600, () => this.#call(client)));
    await Promise.all([...callers, this.#repeat(4_000, () => this.#stampede())]);
    await Promise.all(this.#clients.map(({ db }) => db.close()));
    this.#context.active--;
  }

  async #repeat(maxRestMs: number, act: () => Promise<void>): Promise<void> {
    for (; !this.#context.over; await this.#sleep(this.#random.between(0, maxRestMs))) await act();
  }

  #sleep(ms: number): Promise<void> {
    const { cluster, world } = this.#context.stage;
    return new Promise((resolve) =>
      cluster.clients.timers.after(ms, () => {
        world.settlesNext = true;
        resolve();
      }),
    );
  }

  async #call(client: Client): Promise<void> {
    const key = this.#random.pick(keys);
    this.#noteRepairs(client);
    if (this.#random.chance(0.15)) await this.#write(client, key);
    const choice = this.#random.float();
    if (choice < 0.1) return this.#checkStored(client, key);
    if (choice < 0.15) return this.#readAroundWrite(client, key);
    if (choice > 0.4) return this.#getOrSet(client, key);
    await Promise.all(
      [0, 2, 700].map((maxMs) => this.#sleep(this.#random.between(0, maxMs)).then(() => this.#get(client, key))),
    );
  }

  async #get(client: Client, key: string): Promise<void> {
    const began = this.#now;
    this.#check(client, key, began, await client.cache.get(key));
  }

  async #getOrSet(client: Client, key: string): Promise<void> {
    const [began, errors] = [this.#now, errorsOf(client)];
    let hasComputed = false;
    const compute = () => {
      hasComputed = true;
      return this.#compute(client, key, errorsOf(client) > errors);
    };
    this.#check(client, key, began, await client.cache.getOrSet(key, compute).catch(ignoreComputeError));
    // A stale value is stored as its computation ends. A check at a random time rarely sees it before a reader.
    if (hasComputed) await this.#checkStored(client, key);
  }

  /** The second read must not share the first, although the write between them has no reply yet. */
  async #readAroundWrite(client: Client, key: string): Promise<void> {
    const [, write, boxed] = await Promise.all([
      this.#get(client, key),
      this.#write(client, key),
      client.cache.get(key),
    ]);
    if (write && boxed && this.#writesThatOutdate(key, boxed[0]).includes(write))
      throw new Violation('cache reads its own writes', `${key} gave ${boxed}, from before a write in flight`);
  }

  #check(client: Client, key: string, began: number, boxed: Boxed | undefined): void {
    if (boxed === undefined) return;
    const [number] = boxed;
    boxed[0] = -1;
    for (const write of this.#writesThatOutdate(key, number)) {
      const text = `${key} gave ${number}, ${(began - write.ended).toFixed()} ms after a write had outdated it`;
      // A write can fail at once, so an equal time does not show that it came first.
      if (write.client === client && write.began < began && write.ended <= began)
        throw new Violation('cache reads its own writes', text);
      const { unleased } = this.#values[number]!;
      const isExempt = unleased?.client === client && began <= unleased.until;
      if (began - write.committed > maxStaleMs && !isExempt) throw new Violation('bounded staleness', text);
    }
  }

  /** Sets or deletes the key and records the write. Returns undefined if it was refused. */
  async #write(client: Client, key: string): Promise<Write | undefined> {
    const began = this.#now;
    const value: Value = { key, settledAt: Number.POSITIVE_INFINITY };
    try {
      await (this.#random.chance(0.6)
        ? client.cache.delete(key)
        : client.cache.set(key, [this.#values.push(value) - 1]));
      value.settledAt = this.#now;
    } catch (error) {
      if (!(error instanceof DistributedError)) throw error;
      if (error.definite && !hasCode(error, 'unreachable')) return undefined;
    }
    this.#writes.push({ key, client, began, ended: this.#now, committed: value.settledAt });
    return this.#writes.at(-1);
  }

  #noteRepairs(client: Client): void {
    if (client.cache.stats.pendingDeletes > 0) return;
    for (const write of this.#writes) {
      if (write.client !== client || write.committed <= this.#now) continue;
      write.committed = this.#now;
      this.#repairs++;
    }
  }

  async #compute(client: Client, key: string, hasFailed: boolean): Promise<Boxed | undefined> {
    const unleased = { client, until: Number.POSITIVE_INFINITY };
    const number = this.#values.push({ key, settledAt: this.#now, ...(hasFailed && { unleased }) }) - 1;
    if (hasFailed && this.#random.chance(0.5)) await this.#outlastOutage(key, unleased);
    else await this.#sleep(this.#random.pick([1, 1, 100, 100, 900, 1_800, 3_500, 6_000]));
    unleased.until = Math.min(unleased.until, this.#now);
    const choice = this.#random.float();
    if (choice < 0.1) throw computeError;
    return choice < 0.2 ? undefined : [number];
  }

  /** Once the cluster answers, another client writes the key, and a new call must not join this computation. */
  async #outlastOutage(key: string, unleased: NonNullable<Value['unleased']>): Promise<void> {
    const { client } = unleased;
    for (let attempts = 0; attempts < 10 && unleased.until > this.#now; attempts++) {
      await this.#sleep(150);
      if ((await client.cache.delete('probe').catch(withoutCluster)) !== undefined) unleased.until = this.#now;
    }
    if (unleased.until > this.#now) return;
    await this.#write(this.#clients.find((other) => other !== client)!, key);
    await this.#sleep(maxStaleMs + 10);
    if (this.#context.over) return;
    this.#outlasted++;
    this.#getOrSet(client, key).catch(withoutCluster).catch(this.#context.stage.fail);
  }

  async #checkStored({ db }: Client, key: string): Promise<void> {
    const began = this.#now;
    const stored = await db.get(prefix + key, { timeoutMs: 500 }).catch(withoutCluster);
    const writes = stored?.startsWith('=') ? this.#writesThatOutdate(key, Number(stored.slice(2, -1))) : [];
    if (writes.some(({ committed }) => committed <= began))
      throw new Violation('no stale value is stored', `${key} has ${stored}, which a write had outdated`);
  }

  #writesThatOutdate(key: string, number: number): Write[] {
    const value = this.#values[number];
    if (value?.key !== key) throw new Violation('replies', `the cache gave ${number} for ${key}`);
    return this.#writes.filter((write) => write.key === key && write.began > value.settledAt);
  }

  async #stampede(): Promise<void> {
    const errors = () => this.#clients.map(errorsOf).join();
    const [began, before] = [this.#now, errors()];
    let computations = 0;
    const compute = () => this.#sleep(50).then((): Boxed => [++computations]);
    await Promise.all([...this.#clients, ...this.#clients].map(({ cache }) => cache.getOrSet(`new ${began}`, compute)));
    if (errors() !== before || this.#now - began > undisturbedMs) return;
    if (computations !== 1) throw new Violation('a miss computes once', `a key was computed ${computations} times`);
    this.#stampedes++;
  }
}
