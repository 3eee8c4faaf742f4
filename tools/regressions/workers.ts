/** Applications of job queues. A call adds a job, and waits until one of `workers` workers has finished it. */
import type { Db, DeadLetterOptions } from '../../src/client/client.js';
import type { Application, Call, Context } from './cell.js';
import type { KeyOf } from './transactions.js';

interface Job {
  readonly id: string;
  /** The counter that the job increments. */
  readonly key: string;
}

interface Queue {
  add(caller: number, job: Job): Promise<unknown>;
  /** Handles jobs until the shutdown, and calls `finished` for each. */
  work(worker: number, finished: (job: Job) => void): Promise<void>;
}

function startWorkers(context: Context, queue: Queue, workers: number, keyOf: KeyOf): Call {
  const waiting = new Map<string, () => void>();
  let jobs = 0;
  for (let worker = 0; worker < workers; worker++)
    queue
      .work(worker, ({ id }) => waiting.get(id)?.())
      .catch((error) => context.shutdown.aborted || context.spawn(Promise.reject(error)));
  return (caller) => {
    const job = { id: `${jobs++}`, key: keyOf(caller) };
    const finished = new Promise<void>((resolve) => waiting.set(job.id, resolve));
    return context.totals.track(job.key, Promise.all([queue.add(caller, job), finished]));
  };
}

/** The worker of the guide: it acknowledges a job in the transaction that has its writes, so they happen once. */
export const streamWorkers =
  (workers: number, keyOf: KeyOf, workMs: number): Application =>
  (context) => {
    const { db, sleep, spawn, shutdown: signal } = context;
    const group = 'workers';
    const commit = (worker: number, entry: string, { key }: Job) =>
      db(worker).transaction(async (tx) => {
        if ((await tx.xack('jobs', group, [entry])) === 0) return;
        await tx.set(key, `${Number((await tx.get(key)) ?? 0) + 1}`);
      });
    const queue: Queue = {
      add: (caller, job) => db(caller).xadd('jobs', { ...job }),
      async work(worker, finished) {
        for await (const { id, fields } of db(worker).consume('jobs', { group, claimAfterMs: 5_000, signal })) {
          const job = { id: fields.id!, key: fields.key! };
          await sleep(workMs);
          const committed = commit(worker, id, job).then(() => finished(job));
          spawn(committed);
          await Promise.allSettled([committed]);
        }
      },
    };
    return startWorkers(context, queue, workers, keyOf);
  };

const deadLetter = { key: 'dead', maxDeliveries: 3 };

/** Releases before 0.12 refuse `deadLetter.concurrency`. An iterator sends nothing until it is read. */
function concurrentIfKnown(db: Db, concurrency: number): DeadLetterOptions {
  try {
    void db.consume('jobs', { group: 'workers', deadLetter: { ...deadLetter, concurrency } }).return?.();
    return { ...deadLetter, concurrency };
  } catch {
    return deadLetter;
  }
}

/** Each job is left unfinished twice: by failing, so that only its last delivery succeeds, or by an orderly restart. */
export const interruptedWorkers =
  (workers: number, keyOf: KeyOf, workMs: number, cause: 'failure' | 'restart'): Application =>
  (context) => {
    const { db, sleep, shutdown } = context;
    const runs = new Map<string, number>();
    const options = {
      group: 'workers',
      claimAfterMs: 2 * workMs,
      ...(cause === 'failure' && { deadLetter: concurrentIfKnown(db(), workers) }),
    };
    const runUntilRestart = async (worker: number, finished: (job: Job) => void) => {
      const restart = new AbortController();
      const signal = AbortSignal.any([shutdown, restart.signal]);
      for await (const { id, fields } of db(worker).consume('jobs', { ...options, signal })) {
        runs.set(id, (runs.get(id) ?? 0) + 1);
        if (runs.get(id)! < 3 && cause === 'restart') return restart.abort();
        if (runs.get(id)! < 3) continue;
        await sleep(workMs);
        if ((await db(worker).xack('jobs', options.group, [id])) > 0) await db(worker).increment(fields.key!);
        finished({ id: fields.id!, key: fields.key! });
      }
    };
    const queue: Queue = {
      add: (caller, job) => db(caller).xadd('jobs', { ...job }),
      async work(worker, finished) {
        while (!shutdown.aborted) await runUntilRestart(worker, finished);
      },
    };
    return startWorkers(context, queue, workers, keyOf);
  };

interface Mishap {
  /** How long the outage lasts into the last deliveries. */
  readonly outageMs?: number;
  /** The number of the job whose last delivery ends all running jobs, as a crash does. */
  readonly crashingJob?: number;
  readonly maxDeadLetters: number;
}

/** An outage fails the first two deliveries of all jobs. The only call waits for them all, and counts dead letters. */
export const lastDeliveries =
  (workers: number, jobs: number, workMs: number, { outageMs = 0, crashingJob, maxDeadLetters }: Mishap): Application =>
  async ({ db, sleep, shutdown: signal, wrong }) => {
    const options = { group: 'workers', claimAfterMs: 3 * workMs, deadLetter, signal };
    let isDown = outageMs > 0;
    let crashes = 0;
    let done = 0;
    const work = async () => {
      for await (const { id, fields, deliveries } of db().consume('jobs', options)) {
        if (deliveries < deadLetter.maxDeliveries) continue;
        const wasDown = isDown;
        const earlierCrashes = crashes;
        void sleep(outageMs).then(() => (isDown = false));
        await sleep(workMs);
        if (Number(fields.n) === crashingJob) crashes++;
        if (!wasDown && crashes === earlierCrashes && (await db().xack('jobs', options.group, [id])) > 0) done++;
      }
    };
    for (let n = 0; n < jobs; n++) await db().xadd('jobs', { n: `${n}` });
    for (let worker = 0; worker < workers; worker++) work().catch((error) => signal.aborted || wrong(`${error}`));
    return async () => {
      do await sleep(workMs);
      while ((await db().xlen(deadLetter.key)) + done < jobs);
      if (jobs - done > maxDeadLetters) throw new Error(`${jobs - done} of ${jobs} jobs are dead letters`);
    };
  };

export const listWorkers =
  (workers: number, keyOf: KeyOf, workMs: number): Application =>
  (context) => {
    const { db, sleep, shutdown: signal } = context;
    const queue: Queue = {
      add: (caller, job) => db(caller).space<Job>('list/').rpush('jobs', [job]),
      async work(worker, finished) {
        for (;;) {
          const job = await db(worker).space<Job>('list/').blpop('jobs', { signal });
          await sleep(workMs);
          await db(worker).increment(job.key);
          finished(job);
        }
      },
    };
    return startWorkers(context, queue, workers, keyOf);
  };
