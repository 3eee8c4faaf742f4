/**
 * Workload: a cache that keeps the store at its memory limit, so that every other workload runs beside evictions.
 *
 * Each key is written once. Checked: no write fails for memory; a read finds a whole value or none; a key that was seen
 * evicted never returns, on any node; and neither the cache's neighbours nor a lock inside it are evicted.
 */
import { encodeRequest } from '../../../src/shared/protocol/cluster.js';
import type { SimClient } from '../../../src/testing/sim/client.js';
import { WriteOnceChecker } from '../check/counters.js';
import { Violation } from '../check/violation.js';
import { countdown, countReply, startWorker, type WorkloadContext } from './worker.js';

/** The memory limit in cache runs: several times the data of the other workloads. */
export const cacheLimitBytes = 1024 ** 2;
const prefix = 'cache/';
/** Value lengths. The largest counts twice its length against the limit, which exceeds the headroom. */
const lengths = [100, 3_000, 33_000];
/** Reads choose among this many of the newest keys, about half of which are evicted. */
const readKeys = 80;

interface Written {
  readonly read: string;
  readonly value: string;
  isEvicted: boolean;
}

export class Caches {
  readonly #context: WorkloadContext;
  readonly #written: Written[] = [];
  readonly #durable = new WriteOnceChecker();
  #isDeclared = false;
  #number = 0;
  readonly counts = { 'evicted keys': 0 };

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  start(): void {
    for (let writer = 0; writer < 2; writer++)
      startWorker(
        this.#context,
        (client, done) => (this.#isDeclared ? this.#write(client, done) : this.#declare(done)),
        'line',
        600,
        true,
      );
    startWorker(this.#context, (client, done) => this.#read(client, done), 'line', 300, true);
  }

  /** Declares the cache. This fails until it reaches a leader whose cluster has the required data version. */
  #declare(done: () => void): void {
    const { stage, random } = this.#context;
    const client = stage.cluster.client([...stage.leaders][0] ?? random.pick(stage.nodes));
    client.send(encodeRequest({ request: 'cache', prefix: btoa(prefix), evicts: true }).trimEnd(), (reply) => {
      this.#isDeclared ||= reply === '{"done":true}';
      client.close();
      done();
    });
  }

  #write(client: SimClient, done: () => void): void {
    const { random } = this.#context;
    const count = random.integer(1, 4);
    const one = countdown(count + 1, done);
    for (let left = count; left > 0; left--) {
      const key = `${prefix}${++this.#number}`;
      const value = key.padEnd(random.pick(lengths), 'v');
      const [write, read] = random.chance(0.6) ? [`SET ${key}`, `GET ${key}`] : [`HSET ${key} f`, `HGET ${key} f`];
      client.send(`${write} ${value}`, (reply) => {
        if (this.#countReply(reply) === 'acknowledged') this.#written.push({ read, value, isEvicted: false });
        one();
      });
    }
    const n = this.#number;
    const durable = random.pick([`cache.${n}`, `cache0${n}`, `"${prefix}${n}\\u0000lock:${'0'.repeat(24)}"`]);
    client.send(`SET ${durable} ${n}`, (reply) => {
      this.#durable.written(durable, String(n), this.#countReply(reply));
      one();
    });
  }

  #countReply(reply: string | undefined) {
    if (reply?.startsWith('ERR out-of-memory')) throw new Violation('caches', `a write was answered ${reply}`);
    return countReply(this.#context.counts, reply);
  }

  #read(client: SimClient, done: () => void): void {
    if (this.#written.length === 0) {
      done();
      return;
    }
    const written = this.#context.random.pick(this.#written.slice(-readKeys));
    const { read, value, isEvicted } = written;
    client.send(read, (reply) => {
      if (reply === '(nil)' && !isEvicted) {
        written.isEvicted = true;
        this.counts['evicted keys']++;
      } else if (reply?.startsWith('ERR failed') || (reply?.startsWith('"') && (isEvicted || reply !== `"${value}"`)))
        throw new Violation('caches', `${read}${isEvicted ? ', after its eviction,' : ''} gave ${reply.slice(0, 80)}`);
      done();
    });
  }

  get keys(): string[] {
    return Array.from({ length: this.#number }, (_, n) => `${prefix}${n + 1}`);
  }

  /** The keys that must never be evicted. */
  get finalKeys(): string[] {
    return [...this.#durable.keys];
  }

  final(key: string, value: string | null): void {
    this.#durable.final(key, value);
  }
}
