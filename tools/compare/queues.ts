/** BullMQ workloads, driven through the real package, which is installed in test/redis. */

import { Connection } from '../../src/apps/bench/connection.js';
import { type LoadOptions, type LoadResult, resultOf, startUsage } from '../../src/apps/bench/load.js';
import { LoadStats } from '../../src/apps/bench/load-stats.js';
import { POSTGRES_USER } from './postgres.js';
import { loadPackage } from './programs.js';

export type QueueLoad = 'BullMQ add' | 'BullMQ addBulk' | 'BullMQ process';

export const isQueueLoad = (command: string): command is QueueLoad => command.startsWith('BullMQ');

/** The options that make a load process run this module. */
export const queueOptions = (queue: QueueLoad, isPostgres: boolean) => ({ module: import.meta.url, queue, isPostgres });

type QueueOptions = LoadOptions & ReturnType<typeof queueOptions>;

export const BULK_JOBS = 1_000;

interface Queue {
  add(name: string, data: object): Promise<unknown>;
  addBulk(jobs: readonly object[]): Promise<unknown>;
  waitUntilReady(): Promise<unknown>;
  close(): Promise<void>;
}

interface Worker {
  on(event: 'completed', listener: (job: unknown, since: number) => void): void;
  on(event: 'error', listener: (error: Error) => void): void;
  waitUntilReady(): Promise<unknown>;
  run(): Promise<void>;
  close(): Promise<void>;
}

export interface BullMq {
  Queue: new (name: string, options: object) => Queue;
  Worker: new (name: string, processor: () => Promise<number>, options: object) => Worker;
  createPostgresBackend: unknown;
  setDefaultBackendFactory(factory: unknown): void;
}

interface Pg {
  Pool: new (options: object) => { query(text: string): Promise<unknown> };
}

/** BullMQ's connection options. For PostgreSQL, the pool keeps the default size of `pg`, 10. */
function connectionOf({ targets, isPostgres }: QueueOptions): object {
  const { host, port } = targets[0]!;
  return {
    host,
    port,
    ...(isPostgres && { user: POSTGRES_USER, database: 'postgres', schema: 'jobs', migrate: true }),
  };
}

function query(options: QueueOptions, text: string): Promise<unknown> {
  const { Pool } = loadPackage<Pg>('test/redis', 'pg');
  return new Pool(connectionOf(options)).query(text);
}

/** Jobs to queue in advance per second of a worker's run. The measurement ends early if they run out. */
const backlogOf = ({ pipeline, isPostgres }: QueueOptions): number =>
  Math.min(3_000 * Math.sqrt(pipeline), isPostgres ? 3_000 : 10_000);

/**
 * One client on the first target, with `pipeline` calls or jobs in flight. It counts jobs. A worker's latency is from
 * the start of a job to the reply that it is complete.
 */
async function measure(options: QueueOptions, ready: () => Promise<void>): Promise<LoadResult> {
  const { Queue, Worker, createPostgresBackend, setDefaultBackendFactory } = loadPackage<BullMq>(
    'test/redis',
    'bullmq',
  );
  const { queue: load, isPostgres, pipeline, seconds, warmupSeconds } = options;
  if (isPostgres) setDefaultBackendFactory(createPostgresBackend);
  const [name, connection] = [`bench-${process.pid}`, connectionOf(options)];
  const data = { text: 'x'.repeat(options.valueSize) };
  const bulk = Array.from({ length: BULK_JOBS }, () => ({ name: 'job', data }));
  const queue = new Queue(name, { connection });
  await queue.waitUntilReady();

  if (load !== 'BullMQ process') {
    await ready();
    const meter = new Meter(options, Number.POSITIVE_INFINITY);
    const add = async () => {
      for (let since = performance.now(); !meter.isOver; since = performance.now()) {
        await (load === 'BullMQ add' ? queue.add('job', data) : queue.addBulk(bulk));
        meter.count(load === 'BullMQ add' ? 1 : BULK_JOBS, since);
      }
    };
    await Promise.all(Array.from({ length: pipeline }, add));
    return await meter.result;
  }

  let jobs = 0;
  for (; jobs < backlogOf(options) * (warmupSeconds + seconds); jobs += BULK_JOBS) await queue.addBulk(bulk);
  // Autovacuum would give the planner these statistics only after the measurement.
  if (isPostgres) await query(options, 'ANALYZE');
  const worker = new Worker(name, async () => performance.now(), { connection, concurrency: pipeline, autorun: false });
  await worker.waitUntilReady();
  await ready();
  const meter = new Meter(options, jobs);
  worker.on('completed', (_, since) => meter.count(1, since));
  const failed = new Promise<never>((_, reject) => worker.on('error', reject));
  const running = worker.run();
  const result = await Promise.race([meter.result, failed]);
  await Promise.all([worker.close(), running]);
  return result;
}

/** Runs the load and then deletes all data, so use it only on the benchmark's own servers. */
export async function runLoad(options: QueueOptions, ready: () => Promise<void>) {
  const result = await measure(options, ready);
  if (options.isPostgres) return query(options, 'DROP SCHEMA jobs CASCADE').then(() => result);
  const connection = new Connection(new LoadStats(), 'resp');
  await connection.open(options.targets[0]!, Buffer.alloc(1_024));
  const requests = [{ bytes: Buffer.from('*1\r\n$8\r\nFLUSHALL\r\n'), count: 1, gets: 0 }];
  await connection.run(() => requests.pop());
  return result;
}

/** Warm-up and measurement begin and end with a reply, so that a large call counts whole or not at all. */
class Meter {
  isOver = false;
  readonly result: Promise<LoadResult>;
  readonly #stats = new LoadStats();
  readonly #options: LoadOptions;
  readonly #maxJobs: number;
  #since = 0;
  #usage = startUsage();
  #resolve: (result: LoadResult) => void = () => {};

  constructor(options: LoadOptions, maxJobs: number) {
    this.#options = options;
    this.#maxJobs = maxJobs;
    this.result = new Promise((resolve) => {
      this.#resolve = resolve;
    });
  }

  count(jobs: number, since: number): void {
    if (this.isOver) return;
    const stats = this.#stats;
    // A worker takes its first jobs one by one, and completes none meanwhile.
    if (stats.sets === 0) this.#since = performance.now();
    stats.sets += jobs;
    stats.recordReplies(jobs, since);
    const seconds = (performance.now() - this.#since) / 1000;
    if (stats.measuring) {
      this.isOver = seconds >= this.#options.seconds || stats.sets >= this.#maxJobs;
      if (this.isOver) this.#resolve(resultOf(stats, this.#usage()));
    } else if (seconds >= this.#options.warmupSeconds || stats.sets >= this.#maxJobs / 2) {
      stats.measuring = true;
      this.#since = performance.now();
      this.#usage = startUsage();
    }
  }
}
