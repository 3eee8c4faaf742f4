/**
 * Requests that no round can run: those that are too long for one, and all that write while the data version is below
 * 6. Such a request runs at the node that was asked, on one state behind the read barrier, and changes nothing there.
 * If it has only read, that is all. Otherwise it commits if all that it has read is unchanged, or else runs again.
 *
 *     runs on                         commits with                after a conflict
 *     a thread (worker-pool.ts)       a task of a round           takes the write lease; a few tries
 *     below 6: first the node's own   an entry (operations.ts)    backs off, until the request time-out
 *
 * Invariant: only a conflict leads to another commit, so a request takes effect at most once. Its messages are returned
 * only by the run that took effect.
 */

import type { Cursors } from '../../commands/listing/cursors.js';
import { pack, unpack } from '../../commands/replies/packed.js';
import { Failure, type Reply } from '../../commands/replies/reply.js';
import { keysOf } from '../../commands/table/lookup.js';
import { threadCount } from '../../replica/health/memory.js';
import type { PartHost } from '../../replica/host.js';
import type { Outbox } from '../../replica/outbox.js';
import type { Users } from '../../replica/users/users.js';
import type { Client } from '../../server/clients/client.js';
import { ROUND_VERSION } from '../../store/rounds.js';
import { CommandOutcome, defaultLimits, MAX_RECORD_BYTES, type Sequenced } from '../../store/store.js';
import type { WasmStore } from '../../store/wasm-store.js';
import { failure, refusedFor, tooLarge, unknownFor } from '../errors.js';
import { operationsOf } from '../legacy/operations.js';
import type { OptimisticRunner, Origin } from '../origin.js';
import { type LongRequest, noReplies, noWrites, partsOf, type Result } from '../request.js';
import { shortBudget } from '../run-request.js';
import { Admission, stopping } from './admission.js';
import { type Attempt, type Attempted, attempt, type Done } from './attempt.js';
import { ended, RunFailure } from './run-failure.js';
import type { Output } from './task.js';
import { outOfMemory, type Worker, WorkerPool } from './worker-pool.js';
import { leaseMs, type WriteLease } from './write-lease.js';

/** Runs on a thread that may end in a conflict. Those that outlast a lease have fewer. */
const maxTries = 10;
const maxLongTries = 3;
/** No run on a thread begins later than this after the request has come here. */
const maxMs = 20_000;
const maxBackOffMs = 100;
/** The data version of the last release, whose entries operations.ts makes. */
const legacyVersion = 5;

const contended = new RunFailure('TRYAGAIN', (subject) => `keys of the ${subject} changed each time while it ran`);
const revoked = new Failure('NOPERM the permissions of this user changed while the request ran; nothing was done');
const tooSlow = ended(`took more than ${maxMs} ms in all of its runs`);

export interface OptimisticHost extends PartHost {
  readonly versions: { readonly active: number };
  readonly outbox: Pick<Outbox, 'add'>;
  readonly cursors: Cursors;
  readonly users: Pick<Users, 'permissionsOf'>;
  readonly lease: Pick<WriteLease, 'during'>;
}

interface Job {
  /** With the answers that its runs have asked for. */
  request: LongRequest;
  readonly client: Client;
  readonly sequenced: Sequenced | undefined;
  /** The same for each run, so that each run makes the same server calls. */
  readonly seed: number;
  /** When it came here (a bulk request: got its thread), and when its last run began: ms of the monotonic clock. */
  since: number;
  runSince: number;
}

/** One run on the state that the store has now. Undefined: that state was lost meanwhile. */
type Runner = (one: Attempt) => Attempted | Promise<Attempted | undefined>;

export class Optimistic implements OptimisticRunner {
  readonly #host: OptimisticHost;
  readonly #origin: Origin;
  readonly #pool: WorkerPool;
  /** Of the requests that run on the node's thread. */
  readonly #admission: Admission;
  #isStopped = false;

  constructor(host: OptimisticHost, origin: Origin) {
    this.#host = host;
    this.#origin = origin;
    this.#pool = new WorkerPool(host.env, threadCount(host.options));
    this.#admission = new Admission(host.env.timers, Number.POSITIVE_INFINITY, contended);
  }

  get #isLegacy(): boolean {
    return this.#host.versions.active < ROUND_VERSION;
  }

  async run(request: LongRequest, client: Client, sequenced?: Sequenced): Promise<Result> {
    if (sequenced && this.#isLegacy) throw failure('oldVersion');
    const { env, options } = this.#host;
    const since = this.#now();
    const job: Job = { request, client, sequenced, seed: env.random.float(), since, runSince: since };
    const keys = partsOf(request.program).flatMap((part) => ('source' in part ? part.keys : keysOf(part)));
    try {
      const here = () => this.#admission.run(keys, options.requestTimeoutMs, () => this.#short(job));
      const isBulk = request.bulk !== undefined;
      const short = this.#isLegacy && !isBulk ? await here() : 'overrun';
      return short === 'overrun' ? await this.#pool.use(keys, (worker) => this.#long(job, worker), isBulk) : short;
    } catch (error) {
      throw error instanceof RunFailure ? error.of(request.program) : error;
    }
  }

  async problemOf(source: string): Promise<Failure | undefined> {
    const output = await this.#pool.use([], (worker) => worker.call({ source }));
    const reply = output.kind === 'done' ? unpack(output.reply) : null;
    return reply instanceof Failure ? reply : undefined;
  }

  kill(): boolean {
    return this.#pool.end(ended('was ended by SCRIPT KILL'));
  }

  stop(): void {
    this.#isStopped = true;
    this.#admission.stop();
    this.#pool.stop();
  }

  #now(): number {
    return this.#host.env.clock.monotonic();
  }

  async #short(job: Job): Promise<Result | 'overrun'> {
    const { store, cursors } = this.#host;
    const runner: Runner = (one) =>
      attempt(
        one,
        store,
        cursors,
        shortBudget(() => this.#now()),
      );
    for (let conflicts = 1; ; conflicts++) {
      const result = await this.#try(job, runner);
      if (result !== undefined) return result;
      await this.#backOff(job, conflicts);
    }
  }

  async #long(job: Job, worker: Worker): Promise<Result> {
    if (job.request.bulk) job.since = this.#now();
    const once = () => this.#try(job, (one) => this.#runOnThread(job, one, worker));
    // The first run shows whether the request writes at all, and whether a lease is long enough for it.
    for (let conflicts = 1, result = await once(); ; conflicts++) {
      if (result === 'overrun') throw outOfMemory;
      if (result !== undefined) return result;
      const ms = this.#now() - job.runSince;
      if (this.#isLegacy) await this.#backOff(job, conflicts);
      else if (conflicts >= (ms < leaseMs ? maxTries : maxLongTries)) throw contended;
      result = await (this.#isLegacy || ms > 2 * leaseMs ? once() : this.#host.lease.during(once));
    }
  }

  /** Waits for a random time, so that nodes do not meet again. Throws when the request time-out has passed. */
  async #backOff({ since }: Job, conflicts: number): Promise<void> {
    const { env, options } = this.#host;
    if (conflicts >= maxLongTries && this.#now() - since >= options.requestTimeoutMs) throw contended;
    const ms = env.random.float() * Math.min(2 ** conflicts, maxBackOffMs);
    await new Promise<void>((resolve) => env.timers.after(ms, resolve));
  }

  /** Runs the request until it has all of its answers, and commits. Undefined: a conflict. */
  async #try(job: Job, runner: Runner): Promise<Result | 'overrun' | undefined> {
    for (;;) {
      const { isLegacy, logTime, running } = await this.#origin.behindBarrier(({ logTime, wallTime }) => {
        job.runSince = this.#now();
        const one: Attempt = { request: job.request, seed: job.seed, logTime, wallTime, isLegacy: this.#isLegacy };
        return { ...one, running: runner(one) };
      });
      const ran = await running;
      // As for a transaction: a change of users is done only when every node goes by it.
      if (this.#host.users.permissionsOf(job.client.identity) !== job.request.permissions) throw revoked;
      if (ran === undefined) return undefined;
      if (ran.kind === 'overrun') return 'overrun';
      if (ran.kind === 'blocks') return { reply: null, messages: [], blocked: ran.blocked };
      if (ran.kind === 'conflict') return { reply: noReplies, messages: [] };
      if (ran.kind === 'done') return isLegacy ? this.#commitEntry(job, ran, logTime) : this.#commitTask(job, ran);
      job.request = { ...job.request, answers: await this.#origin.answer(ran.serverCalls, job.request.answers) };
    }
  }

  async #runOnThread({ client, since }: Job, one: Attempt, worker: Worker): Promise<Attempted | undefined> {
    if (this.#now() - since >= maxMs) throw tooSlow;
    // Only the kernel hands requests to the executor.
    const store = this.#host.store as WasmStore;
    worker.slot ||= store.newReaderSlot();
    if (worker.slot === 0) throw outOfMemory;
    const { answers = new Map<string, Reply>(), ...request } = one.request;
    const count = store.count(one.logTime);
    const pin = store.pin(one.logTime);
    let output: Output;
    try {
      output = await worker.call({
        attempt: { ...one, request },
        answers: Array.from(answers, ([serverCall, answer]) => [serverCall, pack(answer)]),
        state: pin.state,
        slot: worker.slot,
        count,
        encoding: { protocol: client.protocol, isRaw: client.isRaw },
      });
    } catch (error) {
      pin.release();
      throw error;
    }
    if (!pin.release()) return undefined;
    this.#host.cursors.addAll(output.cursors);
    return output.kind === 'done' ? { ...output, reply: unpack(output.reply) } : output;
  }

  async #commitTask({ client, sequenced }: Job, { reply, messages, commit }: Done): Promise<Result | undefined> {
    if (!commit && !sequenced) return { reply, messages };
    const answer = await this.#origin.commit({ ...(commit ?? noWrites), sequenced, messages }, reply, client);
    return answer === undefined ? undefined : { reply: answer, messages: answer === reply ? messages : [] };
  }

  async #commitEntry(job: Job, { reply, messages, writes }: Done, logTime: number): Promise<Result | undefined> {
    if (!writes) return { reply, messages };
    const { store, versions } = this.#host;
    if (versions.active < legacyVersion) throw failure('oldVersion');
    const operations = operationsOf(writes, Math.max(store.logTime, logTime + this.#now() - job.runSince));
    if (operations.length > MAX_RECORD_BYTES - defaultLimits.maxEntry) throw tooLarge;
    const outcome = await this.#propose(operations);
    if (outcome === CommandOutcome.conflict) return undefined;
    if (outcome === CommandOutcome.outOfMemory) throw failure('outOfMemory');
    if (outcome === CommandOutcome.refused) throw tooLarge;
    return { reply, messages };
  }

  #propose(operations: Uint8Array): Promise<CommandOutcome> {
    const { store, outbox } = this.#host;
    if (this.#isStopped) throw stopping;
    if (store.loading) return Promise.resolve(CommandOutcome.conflict);
    const entry = store.sealOperations(operations);
    return new Promise((resolve, reject) => {
      outbox.add(entry, this.#now(), {
        givenUp: (why, mayHaveLeft) => reject(mayHaveLeft ? unknownFor(why) : refusedFor(why)),
        // Without an outcome, the entry is part of a loaded snapshot.
        decided: (outcome) => (outcome === undefined ? reject(failure('writeLost')) : resolve(outcome)),
      });
      this.#host.wake();
    });
  }
}
