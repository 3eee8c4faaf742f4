/**
 * The part of the workload in jobs.ts that schedules, replaces and cancels jobs, also in transactions. Two processes
 * run them with `backoff`. Their stream keeps its entries. It checks that:
 *
 * - a scheduled job enters the stream once, and a cancelled or rolled back one never;
 * - a name is in both keys of the schedule or in neither;
 * - each entry ends with exactly one effect or exactly one dead letter, which has the error of its job;
 * - no job enters before its date, by the leader's clock;
 * - until a clock fails, no job runs before its delay or backoff has passed. Nor does one run after a PermanentError,
 *   unless its claim may have ended.
 */
import type { Db } from '../../../../src/client/db/db.js';
import { PermanentError } from '../../../../src/client/messaging/failures.js';
import type { Job } from '../../../../src/client/messaging/job.js';
import { Violation } from '../../check/violation.js';
import type { WorkloadContext } from '../worker.js';
import { DbClients, noTimeout, requireDistinct, tolerate } from './db-clients.js';

const stream = 'later-stream';
const dueKey = `${stream}(due)`;
const jobsKey = `${stream}(scheduled)`;
const deadLetters = 'later-dead';
const effects = 'later-effects';
/** A hash in which transactions record the `Fate` of their jobs, so that it is known even without their replies. */
const fates = 'later-fates';

const claimAfterMs = 2_500;
const backoff = { delayMs: 500 };
const deadLetter = { key: deadLetters, maxDeliveries: 3, keepError: true };
const options = { group: 'workers', concurrency: 4, claimAfterMs, backoff, deadLetter, ...noTimeout };
/** Wall clocks count whole milliseconds. */
const roundingMs = 2;
const rollback = new Error('a transaction that is rolled back');

class JobError extends Error {}

/** How often a job enters the stream. */
type Fate = 'once' | 'never' | 'at most once';

interface PlannedJob {
  readonly label: string;
  readonly kind: 'quick' | 'flaky' | 'failing' | 'permanent';
  readonly when: { readonly at: Date } | { readonly delayMs: number };
  fate: Fate;
  /** The highest delivery that a handler has seen, and the earliest time of the world for a later one. */
  deliveries: number;
  notBeforeMs: number;
}

export class LaterJobs {
  readonly counts = { 'scheduled jobs': 0, 'cancelled jobs': 0, 'backoffs timed': 0, 'errors kept': 0 };
  readonly keys = [stream, dueKey, jobsKey, deadLetters, effects, fates];
  readonly #context: WorkloadContext;
  readonly #clients: DbClients;
  readonly #jobs = new Map<string, PlannedJob>();
  /** What cancelling or replacing has made of a job. It overrides the record of the job's transaction. */
  readonly #revisedFates = new Map<PlannedJob, Fate>();
  readonly #hasOnlyClockSteps: boolean;

  constructor(context: WorkloadContext, hasOnlyClockSteps: boolean) {
    this.#context = context;
    this.#clients = new DbClients(context, 'later jobs');
    this.#hasOnlyClockSteps = hasOnlyClockSteps;
  }

  run(): Promise<unknown> {
    const clients = this.#clients;
    const settled = clients
      .withDb((db) => this.#produce(db))
      .then(() => clients.withDb((db) => clients.settle('workers', () => this.#findUnfinished(db)), noTimeout));
    return Promise.all([settled, this.#runProcess(settled), this.#runProcess(settled)]);
  }

  get #hasSteadyClocks(): boolean {
    return !Object.keys(this.#context.stage.counts).some((kind) => kind.startsWith('clock '));
  }

  #leaderDateMs(): number {
    const { leaders, cluster } = this.#context.stage;
    const leader = this.#hasSteadyClocks ? undefined : [...leaders].at(-1);
    return (leader?.host ?? cluster.clients).clock.wall();
  }

  async #produce(db: Db): Promise<void> {
    while (!this.#context.over) {
      const kinds = ['flaky', 'failing', 'permanent'] as const;
      const kept = kinds.map((kind) => this.#schedule(db, this.#plan(kind)));
      await Promise.all([...kept, this.#cancel(db), this.#cancel(db), this.#replace(db), this.#rollBack(db)]);
      await this.#clients.sleep(this.#clients.random.between(1_500, 3_000));
    }
  }

  #plan(kind: PlannedJob['kind'], delayMs = this.#clients.random.integer(0, 2_000)): PlannedJob {
    const label = `${kind} ${this.#jobs.size}`;
    const when = this.#clients.random.chance(0.5) ? { delayMs } : { at: new Date(this.#leaderDateMs() + delayMs) };
    const notBeforeMs = this.#context.stage.world.now + delayMs;
    const job: PlannedJob = { label, kind, when, fate: 'never', deliveries: 0, notBeforeMs };
    this.#jobs.set(label, job);
    return job;
  }

  /** Resolves with true if the call was acknowledged. */
  async #schedule(db: Db, job: PlannedJob, name = job.label): Promise<true | undefined> {
    const { label, when } = job;
    try {
      if (this.#clients.random.chance(0.5))
        await db.transaction(async (tx) => {
          await tx.schedule(stream, { label }, { name, ...when });
          await tx.hset(fates, { [label]: 'once' });
        });
      else {
        job.fate = 'at most once';
        await db.schedule(stream, { label }, { name, ...when });
      }
      job.fate = 'once';
      return true;
    } catch (error) {
      return tolerate(error);
    }
  }

  /** Every second call races with the workers that move the job. */
  async #cancel(db: Db): Promise<void> {
    const { random } = this.#clients;
    const job = this.#plan('quick');
    if (!(await this.#schedule(db, job))) return;
    const leftMs = job.notBeforeMs - this.#context.stage.world.now;
    if (random.chance(0.5)) await this.#clients.sleep(Math.max(0, Math.min(2_000, leftMs) + random.between(-20, 40)));
    const isInTransaction = random.chance(0.5);
    const call = isInTransaction
      ? db.transaction(async (tx) => {
          const wasWaiting = await tx.unschedule(stream, job.label);
          if (wasWaiting) await tx.hset(fates, { [job.label]: 'never' });
          return wasWaiting;
        })
      : db.unschedule(stream, job.label);
    const isCancelled = await call.catch(tolerate);
    if (isCancelled) this.counts['cancelled jobs']++;
    if (isCancelled) this.#revisedFates.set(job, 'never');
    else if (isCancelled === undefined && !isInTransaction) this.#revisedFates.set(job, 'at most once');
  }

  /** Only a clock that jumps forward can release the first job. */
  async #replace(db: Db): Promise<void> {
    const first = this.#plan('quick', 3_600_000);
    this.#revisedFates.set(first, 'at most once');
    if (await this.#schedule(db, first)) await this.#schedule(db, this.#plan('quick'), first.label);
  }

  async #rollBack(db: Db): Promise<void> {
    const { label, when } = this.#plan('quick');
    await db
      .transaction(async (tx) => {
        await tx.schedule(stream, { label }, { name: label, ...when });
        throw rollback;
      })
      .catch((error: unknown) => error === rollback || tolerate(error));
  }

  async #findUnfinished(db: Db): Promise<string | undefined> {
    const [entries, letters, done, recorded, times, waiting] = await db.transaction((tx) =>
      Promise.all([
        tx.xrange(stream),
        tx.xrange(deadLetters),
        tx.lrange(effects),
        tx.hgetall(fates),
        tx.zrange(dueKey),
        tx.hgetall(jobsKey),
      ]),
    );
    const entered = entries.map(({ fields }) => fields.label!);
    const finished = [...done, ...letters.map(({ fields }) => fields.label!)];
    requireDistinct('workers', 'the entry of the scheduled job', entered);
    requireDistinct('workers', 'an effect or dead letter of the scheduled job', finished);
    if (String(times.map(({ member }) => member).sort()) !== String(Object.keys(waiting).sort()))
      throw new Violation('workers', `${dueKey} and ${jobsKey} have different names`);
    for (const { fields } of letters) this.#checkError(this.#jobs.get(fields.label!)!, fields.sourceError);
    this.counts['scheduled jobs'] = entered.length;
    this.counts['errors kept'] = letters.filter(({ fields }) => fields.sourceError).length;
    for (const [label, job] of this.#jobs) {
      const fate = this.#revisedFates.get(job) ?? recorded[label] ?? job.fate;
      const dueMs = times.find(({ member }) => waiting[member]!.endsWith(`:${label}`))?.score;
      const copies = Number(entered.includes(label)) + Number(dueMs !== undefined);
      if (copies > (fate === 'never' ? 0 : 1) || (copies === 0 && fate === 'once'))
        throw new Violation('workers', `the job ${label} must enter its stream ${fate}, but has ${copies} copies`);
      if (entered.includes(label) && !finished.includes(label))
        return `the scheduled job ${label} has neither an effect nor a dead letter`;
      // A clock that was set back delays a job beyond the end of the run.
      if (dueMs !== undefined && fate === 'once' && (this.#hasSteadyClocks || dueMs <= this.#leaderDateMs()))
        return `the scheduled job ${label} has not entered its stream`;
    }
    return undefined;
  }

  /** After other faults than clock steps, a job may have used up its deliveries without an error, or in its commit. */
  #checkError({ label, kind }: PlannedJob, error: string | undefined): void {
    if (!this.#hasOnlyClockSteps && (error === undefined || kind === 'quick' || kind === 'flaky')) return;
    if (kind === 'flaky' || error !== `${kind === 'permanent' ? 'PermanentError' : 'Error'}: ${label}`)
      throw new Violation('workers', `the job ${label} has a dead letter with the error ${error}`);
  }

  #runProcess(settled: Promise<void>): Promise<void> {
    const onError = (error: unknown) => {
      if (error instanceof Violation) throw error;
      const isPlanned = error instanceof JobError || error instanceof PermanentError;
      if (!isPlanned && (error as { code?: string }).code !== 'lock-lost') tolerate(error);
    };
    return this.#clients.withDb(async (db) => {
      const worker = db.work(stream, { ...options, onError }, (job) => this.#handle(job));
      await Promise.race([settled, worker.closed]);
      await worker.close();
    });
  }

  async #handle(job: Job<string>): Promise<void> {
    const planned = this.#jobs.get(job.fields.label!)!;
    const { label, kind } = planned;
    this.#checkTime(planned, job);
    if (kind === 'permanent') throw new PermanentError(label);
    if (kind === 'failing' || (kind === 'flaky' && job.deliveries < deadLetter.maxDeliveries))
      throw new JobError(label);
    await job.commit((tx) => tx.rpush(effects, [label]));
  }

  #checkTime(job: PlannedJob, { id, deliveries }: Job<string>): void {
    const { label, when, kind } = job;
    const { now } = this.#context.stage.world;
    if ('at' in when && Number.parseInt(id, 10) < when.at.getTime())
      throw new Violation('workers', `the job ${label}, due at ${when.at.getTime()}, has entered its stream as ${id}`);
    if (deliveries <= job.deliveries || !this.#hasSteadyClocks) return;
    const earlyMs = Math.floor(job.notBeforeMs - now);
    if (earlyMs > roundingMs)
      throw new Violation('workers', `delivery ${deliveries} of the job ${label} came ${earlyMs} ms early`);
    if (job.deliveries > 0) this.counts['backoffs timed']++;
    const waitMs = kind === 'permanent' ? Number.POSITIVE_INFINITY : backoff.delayMs * 2 ** (deliveries - 1);
    // If the failure is not recorded in time, the job comes again when the claim of this delivery ends.
    job.notBeforeMs = Math.min(now + waitMs, job.notBeforeMs + claimAfterMs);
    job.deliveries = deliveries;
  }
}
