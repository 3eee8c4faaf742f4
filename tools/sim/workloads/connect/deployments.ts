/**
 * Workload: worker processes with several loops each, which crash, or stop for a deployment, and start again. Their
 * entries are too long for a session to keep in a reply. It checks that:
 *
 * - an entry comes again only after `claimAfterMs`, or once when its consumer's name starts;
 * - a graceful stop leaves no entry taken that has not reached a handler;
 * - each entry ends with exactly one effect or exactly one dead letter, and none stays pending.
 */
import type { Db } from '../../../../src/client/db/db.js';
import { Violation } from '../../check/violation.js';
import type { WorkloadContext } from '../worker.js';
import { DbClients, noTimeout, requireDistinct, tolerate } from './db-clients.js';

const [stream, deadLetters, effects, group] = ['deployed-stream', 'deployed-dead', 'deployed-effects', 'workers'];
const loops = 4;
const claimAfterMs = 2_000;
const timeoutMs = 10_000;
const options = { group, claimAfterMs, renewForMs: 4_000, deadLetter: { key: deadLetters, maxDeliveries: 2 } };
/** Idle times come from the leader's wall clock, so they mean nothing after these faults. */
const clockFaults = /^clock /;

/** One start of a worker process. */
interface Process {
  readonly consumer: string | undefined;
  readonly stop: AbortController;
  readonly seenIds: Set<string>;
  hasCrashed: boolean;
  hadError: boolean;
}

export class Deployments {
  readonly counts = { 'jobs done': 0, 'dead letters': 0, 'graceful stops checked': 0, 'repeats timed': 0 };
  readonly keys = [stream, deadLetters, effects];
  readonly #context: WorkloadContext;
  readonly #clients: DbClients;
  /** For each delivered entry, a time before its first delivery, and how many of its repeats had to wait. */
  readonly #deliveries = new Map<string, { fromMs: number; count: number }>();
  #isSettled = false;

  constructor(context: WorkloadContext) {
    this.#context = context;
    this.#clients = new DbClients(context, 'deployments');
  }

  start(): void {
    this.#context.active++;
    const all = Promise.all([this.#produceAndCheck(), this.#keepRunning('named'), this.#keepRunning(undefined)]);
    all.then(() => this.#context.active--, this.#context.stage.fail);
  }

  get #nowMs(): number {
    return this.#context.stage.world.now;
  }

  async #produceAndCheck(): Promise<void> {
    const clients = this.#clients;
    const added: string[] = [];
    let count = 0;
    const add = (db: Db, job = String(count++)) =>
      db.xadd(stream, { job, sentMs: String(this.#nowMs).padEnd(1_100) }).then(() => added.push(job), tolerate);
    await clients.withDb(async (db) => {
      for (; !this.#context.over; await clients.sleep(clients.random.between(0, 6_000)))
        await Promise.all([add(db), add(db), add(db)]);
    });
    await clients.withDb((db) => clients.settle('workers', () => this.#findUnfinished(db, added)), noTimeout);
    this.#isSettled = true;
  }

  async #findUnfinished(db: Db, added: readonly string[]): Promise<string | undefined> {
    const done = await db.lrange(effects);
    const letters = await db.command<[string, string[]][]>('XRANGE', deadLetters, '-', '+');
    const finished = [...done, ...letters.map(([, fields]) => fields[fields.indexOf('job') + 1]!)];
    requireDistinct('workers', 'an effect or dead letter of the job', finished);
    Object.assign(this.counts, { 'jobs done': done.length, 'dead letters': letters.length });
    const missing = added.find((job) => !finished.includes(job));
    if (missing) return `the job ${missing} has neither an effect nor a dead letter`;
    const [pending] = added.length > 0 ? await db.command<[number]>('XPENDING', stream, group) : [0];
    return pending > 0 ? `${pending} entries stay pending` : undefined;
  }

  async #keepRunning(consumer: string | undefined): Promise<void> {
    // A request that was given up may take an entry at any later time.
    let mayHaveStranded = false;
    while (!this.#isSettled)
      await this.#clients.withDb(
        async (db) => {
          mayHaveStranded = !(await this.#runProcess(db, consumer)) || mayHaveStranded;
          if (!mayHaveStranded && this.#deliveries.size > 0) await this.#checkNoneStranded(db, consumer);
        },
        { timeoutMs },
      );
  }

  /** Resolves with whether all requests of the process were completed. */
  async #runProcess(db: Db, consumer: string | undefined): Promise<boolean> {
    const clients = this.#clients;
    const stop = new AbortController();
    const process: Process = { consumer, stop, seenIds: new Set(), hasCrashed: false, hadError: false };
    const running = Promise.all(Array.from({ length: loops }, () => this.#loop(db, process)));
    running.catch(this.#context.stage.fail);
    const stopAtMs = this.#nowMs + clients.random.between(0, 20_000);
    let runningAtMs = this.#nowMs;
    for (; !stop.signal.aborted; await clients.sleep(500)) {
      runningAtMs = this.#nowMs;
      if (this.#context.over ? this.#isSettled : this.#nowMs > stopAtMs) stop.abort();
    }
    await running;
    return !process.hadError && this.#nowMs - runningAtMs < timeoutMs;
  }

  async #loop(db: Db, process: Process): Promise<void> {
    const [{ consumer, stop }, clients] = [process, this.#clients];
    try {
      for await (const { id, fields } of db.consume(stream, { ...options, consumer, signal: stop.signal })) {
        this.#recordDelivery(process, id, Number(fields.sentMs));
        const isPoison = Number(fields.job) % 7 === 3;
        // Stopping now meets the other loops while they take the rest of a burst.
        if (!this.#context.over && clients.random.chance(isPoison ? 0.5 : 0.1)) {
          process.hasCrashed ||= isPoison;
          stop.abort();
        }
        if (!this.#context.over && clients.random.chance(0.1)) await clients.sleep(3_000);
        if (isPoison || process.hasCrashed) continue;
        await db
          .transaction(async (tx) => {
            if ((await tx.xack(stream, group, [id], { delete: true })) === 1) await tx.rpush(effects, [fields.job!]);
          })
          .catch(tolerate);
      }
    } catch (error) {
      tolerate(error);
      process.hadError ||= !stop.signal.aborted;
      stop.abort();
    }
  }

  #recordDelivery({ consumer, seenIds }: Process, id: string, sentMs: number): void {
    const earlier = this.#deliveries.get(id);
    const mayBeAtStart = consumer !== undefined && !seenIds.has(id);
    seenIds.add(id);
    this.#deliveries.set(id, earlier ?? { fromMs: sentMs, count: 0 });
    if (!earlier || mayBeAtStart || Object.keys(this.#context.stage.counts).some((kind) => clockFaults.test(kind)))
      return;
    this.counts['repeats timed']++;
    if (this.#nowMs - earlier.fromMs < ++earlier.count * claimAfterMs - 5)
      throw new Violation('workers', `the entry ${id} came again before its claim had ended`);
  }

  async #checkNoneStranded(db: Db, consumer = 'default'): Promise<void> {
    const rows = await db
      .command<[string, string, number, number][]>('XPENDING', stream, group, '-', '+', 100, consumer)
      .catch(tolerate);
    if (rows) this.counts['graceful stops checked']++;
    const stranded = rows?.find(([id, , , deliveries]) => deliveries === 1 && !this.#deliveries.has(id));
    if (stranded) throw new Violation('workers', `the entry ${stranded[0]} was taken, but has reached no handler`);
  }
}
