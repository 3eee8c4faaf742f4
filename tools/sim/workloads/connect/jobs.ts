/**
 * Workload: two processes that run `work`, with quick jobs, jobs that outlast their claim, and jobs that always fail.
 * It checks that:
 *
 * - each job ends with exactly one effect or exactly one dead letter, also if it was put back;
 * - a process runs quick last deliveries one at a time, if the only faults are clock steps;
 * - nor does a running job start again then.
 *
 * Scheduled jobs and backoff run beside them, on a stream of their own (jobs-later.ts).
 */
import type { Db } from '../../../../src/client/db/db.js';
import type { Job } from '../../../../src/client/messaging/job.js';
import { Violation } from '../../check/violation.js';
import type { WorkloadContext } from '../worker.js';
import { DbClients, noTimeout, requireDistinct, tolerate } from './db-clients.js';
import { LaterJobs } from './jobs-later.js';

const [stream, deadLetters, effects] = ['work-stream', 'work-dead', 'work-effects'];
const claimAfterMs = 1_500;
const maxDeliveries = 2;
const options = { group: 'workers', concurrency: 4, claimAfterMs, deadLetter: { key: deadLetters, maxDeliveries } };
const failure = new Error('a job that always fails');

export class Jobs {
  readonly #counts = { 'jobs of work': 0, 'last deliveries': 0, 'renewed jobs': 0, 'dead letters put back': 0 };
  readonly #later: LaterJobs;
  readonly #context: WorkloadContext;
  readonly #clients: DbClients;
  readonly #runningIds = new Set<string>();
  readonly #hasOnlyClockSteps: boolean;

  /** `hasOnlyClockSteps`: whether the run's faults leave all messages and processes alone. */
  constructor(context: WorkloadContext, hasOnlyClockSteps: boolean) {
    this.#context = context;
    this.#clients = new DbClients(context, 'jobs');
    this.#hasOnlyClockSteps = hasOnlyClockSteps;
    this.#later = new LaterJobs(context, hasOnlyClockSteps);
  }

  get counts(): Record<string, number> {
    return { ...this.#counts, ...this.#later.counts };
  }

  get keys(): string[] {
    return [stream, deadLetters, effects, ...this.#later.keys];
  }

  start(): void {
    this.#context.active++;
    const settled = this.#clients.withDb((db) => this.#produce(db)).then((added) => this.#check(added));
    const all = Promise.all([settled, this.#runProcess(settled), this.#runProcess(settled), this.#later.run()]);
    all.then(() => this.#context.active--, this.#context.stage.fail);
  }

  /** Resolves with the jobs that were acknowledged. */
  async #produce(db: Db): Promise<string[]> {
    const added: string[] = [];
    const add = (job: string) => db.xadd(stream, { job }).then(() => added.push(job), tolerate);
    for (let n = 0; !this.#context.over; n++) {
      const kinds = ['quick', 'slow', 'failing', 'failing too'];
      await Promise.all(kinds.map((kind) => add(`${kind} ${n}`)));
      await this.#clients.sleep(this.#clients.random.between(3_000, 6_000));
      if (n % 2 === 1)
        this.#counts['dead letters put back'] +=
          (await db.retryDeadLetters(stream, { from: deadLetters }).catch(tolerate)) ?? 0;
    }
    return added;
  }

  #check(added: readonly string[]): Promise<void> {
    const findUnfinished = async (db: Db) => {
      const [done, letters] = await db.transaction((tx) => Promise.all([tx.lrange(effects), tx.xrange(deadLetters)]));
      const finished = [...done, ...letters.map(({ fields }) => fields.job!)];
      requireDistinct('workers', 'an effect or dead letter of the job', finished);
      this.#counts['jobs of work'] = done.length;
      const missing = added.find((job) => !finished.includes(job));
      return missing && `the job ${missing} has neither an effect nor a dead letter`;
    };
    return this.#clients.withDb((db) => this.#clients.settle('workers', () => findUnfinished(db)), noTimeout);
  }

  #runProcess(settled: Promise<void>): Promise<void> {
    return this.#clients.withDb(async (db) => {
      const lastDeliveries = new Set<Job<string>>();
      const onError = (error: unknown) => {
        if (error !== failure && (error as { code?: string }).code !== 'lock-lost') tolerate(error);
      };
      const handle = (job: Job<string>) => this.#handle(job, lastDeliveries);
      const worker = db.work(stream, { ...options, ...noTimeout, delete: true, onError }, handle);
      await Promise.race([settled, worker.closed]);
      await worker.close();
    });
  }

  async #handle(job: Job<string>, lastDeliveries: Set<Job<string>>): Promise<void> {
    const [name, { fail }] = [job.fields.job!, this.#context.stage];
    if (this.#runningIds.has(job.id) && this.#hasOnlyClockSteps)
      fail(new Violation('workers', `the job ${name} was started again while it ran`));
    if (job.deliveries === maxDeliveries && name.startsWith('failing')) {
      this.#counts['last deliveries']++;
      if (lastDeliveries.size > 0 && this.#hasOnlyClockSteps)
        fail(new Violation('workers', `the job ${name} had its last delivery beside another one`));
      lastDeliveries.add(job);
    }
    this.#runningIds.add(job.id);
    try {
      const isSlow = name.startsWith('slow') && !this.#context.over;
      await this.#clients.sleep(isSlow ? 2.5 * claimAfterMs : 100);
      if (isSlow) this.#counts['renewed jobs']++;
      if (name.startsWith('failing')) throw failure;
      await job.commit((tx) => tx.rpush(effects, [name]));
    } finally {
      this.#runningIds.delete(job.id);
      lastDeliveries.delete(job);
    }
  }
}
