/**
 * Forwards this node's runs to the leader. Runs that arrive together share a batch, which gets a sequence number. So
 * the outbox resends or abandons a batch like an entry, and it takes effect once.
 *
 * Invariant: a run learns its results only when this node applies the round that has them.
 */

import type { ReplicaApi } from '../../core/replica/api.js';
import { readRound } from '../../core/store/rounds.js';
import { MAX_KEPT_REPLY } from '../../core/store/session-record.js';
import type { GiveUpReason } from '../../core/store/store.js';
import { assert } from '../../shared/base/assert.js';
import { HEADER_BYTES } from '../../shared/base/format.js';
import { leaseCommands, lockCommands } from '../../shared/protocol/command-sets/execution.js';
import { lostDelivery } from '../../shared/protocol/lost-delivery.js';
import { returnsData } from '../commands/etcd/requests.js';
import type { Message } from '../commands/keyspace.js';
import { budgetedBytes } from '../commands/replies/chunks.js';
import { encodeFor, lineReply } from '../commands/replies/line-reply.js';
import { type Failure, type Reply, Status } from '../commands/replies/reply.js';
import { commandNamed } from '../commands/table/lookup.js';
import type { Audit } from './activity/audit.js';
import { BatchWriter, readResults, splitResults } from './batch.js';
import type { Client } from './client.js';
import { failure, malformedFailure, refusedFor, tooLarge, unknownFor, writeLost } from './errors.js';
import { type Reservations, sleep } from './long/reservations.js';
import { type Call, type Commit, noProgress, type Progress, partsOf, RepeatedReply, type Run } from './request.js';
import type { Program } from './run-request.js';
import type { Server } from './server.js';

interface Dependencies {
  readonly audit: Audit;
  readonly dispatcher: { publish(messages: Iterable<Message>): Promise<void> };
  readonly replica: ReplicaApi;
  readonly reservations: Reservations;
  readonly server: Server;
}

/** Limits on batches and tasks in flight: about one round's worth, because plain entries wait behind them. */
const maxBatches = 4;
const maxTasks = 1_024;
/** A batch ends with the task that reaches this many bytes. */
const targetBatchBytes = 1024 ** 2;
/** Limit on bytes in flight. A full cache makes the leader return large writes, and each retry copies them. */
const maxBytesInFlight = 3.5 * targetBatchBytes;
const timeoutPerPieceMs = 50;
/** The delay before resending the commit of a chain that the leader could not append yet. */
const chainRetryMs = 5;
/** If the leader keeps deferring a run for this long, batches are sent one at a time so newer runs cannot pass it. */
const starvationThresholdMs = 250;

interface WaitingRun {
  run: Run;
  readonly arrivedAt: number;
  /** The monotonic time from which the request timeout counts. */
  since: number;
  /** The reply pool's `blockedMs` counter at the time when the run first had to wait for reply memory. */
  heldSince?: number | undefined;
  readonly resolve: (progress: Progress) => void;
}

export class Forwarder {
  readonly #executor: Dependencies;
  #waitingRuns: WaitingRun[] = [];
  readonly #runsAwaitingReplyMemory = new Set<readonly WaitingRun[]>();
  #batchesInFlight = 0;
  #tasksInFlight = 0;
  #bytesInFlight = 0;
  /** The origin of this node's batches. Undefined before the first batch. */
  #origin: Uint8Array | undefined;
  /** Batch results from the last applied round, by sequence number. */
  readonly #results = new Map<number, string>();
  #roundIndex = 0;
  /** When a batch last returned long replies. Time spent queued behind long replies does not count towards timeouts. */
  #longRepliesAt = Number.NEGATIVE_INFINITY;
  #isStarving = false;
  /** Whether the last batch has passed older runs. */
  #hasOvertaken = false;
  #hasAnswered = false;
  #isStopped = false;

  constructor(executor: Dependencies) {
    this.#executor = executor;
  }

  /** Sends a run to the leader. Resolves with at least one reply, or with the reason why the first task did not run. */
  submit(run: Run): Promise<Progress> {
    return new Promise((resolve) => this.#enqueue(run, resolve));
  }

  #enqueue(run: Run, resolve: WaitingRun['resolve'], heldSince?: number): void {
    const now = this.#executor.replica.now();
    this.#waitingRuns.push({ run, arrivedAt: now, since: now, heldSince, resolve });
    if (this.#isStopped) this.stop();
    this.#executor.replica.wake();
  }

  /**
   * Sends a long request's commit to the leader. Resolves with `reply`, the session's stored reply to a retry, or a
   * Failure. Resolves with undefined on a conflict.
   */
  async commit(commit: Omit<Commit, 'line'>, reply: Reply, client: Client): Promise<Reply | undefined> {
    const { replica, reservations } = this.#executor;
    const line = commit.sequenced ? lineReply(reply, client.isRaw) : '';
    // The leader does not get the command, so it could not shorten the line itself.
    const shortLine = line.length > MAX_KEPT_REPLY ? lostDelivery(commit.call?.program, line) : undefined;
    const tasks = [{ ...commit, line: shortLine ?? line }];
    const run = { identity: client.identity, client, encoding: undefined, tasks, onWritten: commit.call?.onCommitted };
    let progress = await this.submit(run);
    for (; progress.stop === 'reserved'; progress = await this.submit(run))
      await (commit.chain ? sleep(replica, chainRetryMs) : reservations.waitForEnd());
    const [outcome] = progress.replies;
    if (typeof outcome === 'string') return new RepeatedReply(outcome);
    if (outcome instanceof Status) return reply;
    // The leader returns an empty commit without a reply only if the disks are completely full.
    return outcome === null ? undefined : (outcome ?? failure('diskFull'));
  }

  /** Whether any run has received its results since this method was last called. */
  takeAnswered(): boolean {
    const hasAnswered = this.#hasAnswered;
    this.#hasAnswered = false;
    return hasAnswered;
  }

  get canSeal(): boolean {
    const hasSpace = this.#batchesInFlight < (this.#isStarving ? 1 : maxBatches) && this.#tasksInFlight < maxTasks;
    return (
      hasSpace &&
      this.#bytesInFlight < maxBytesInFlight &&
      this.#waitingRuns.length > 0 &&
      !this.#executor.replica.store.loading
    );
  }

  get waitingRuns(): number {
    return this.#waitingRuns.length;
  }

  get fillsRound(): boolean {
    let tasks = 0;
    for (let at = 0; at < this.#waitingRuns.length && tasks < maxTasks; at++)
      tasks += this.#waitingRuns[at]!.run.tasks.length;
    return tasks >= maxTasks;
  }

  /** Puts waiting runs into the outbox. Returns the number of their tasks. */
  seal(): number {
    const tasksBefore = this.#tasksInFlight;
    this.#holdLongReplies();
    while (this.canSeal) {
      const writer = new BatchWriter();
      const runs: WaitingRun[] = [];
      const takenRuns = new Set<WaitingRun>();
      for (const waitingRun of this.#nextRuns()) {
        if (this.#tasksInFlight + writer.tasks >= maxTasks || writer.bytes >= targetBatchBytes) break;
        const { run } = waitingRun;
        const count = writer.run(run, targetBatchBytes);
        if (count === 0 && runs.length > 0) break;
        takenRuns.add(waitingRun);
        if (count < run.tasks.length) waitingRun.run = { ...run, tasks: run.tasks.slice(0, Math.max(count, 1)) };
        if (count === 0) fail(waitingRun, tooLarge);
        else runs.push(waitingRun);
      }
      this.#waitingRuns = this.#waitingRuns.filter((waitingRun) => !takenRuns.has(waitingRun));
      if (runs.length > 0) this.#send(writer, runs);
    }
    return this.#tasksInFlight - tasksBefore;
  }

  /**
   * The candidates for the next batch. Behind a backlog, every second batch is for locks and leases, because they would
   * expire while their renewals wait. The other batches take the oldest runs, so neither kind starves.
   */
  #nextRuns(): readonly WaitingRun[] {
    const lockRuns = this.#hasBacklog && !this.#hasOvertaken ? this.#waitingRuns.filter(beginsWithLockCommand) : [];
    this.#hasOvertaken = lockRuns.length > 0;
    return this.#hasOvertaken ? lockRuns : this.#waitingRuns;
  }

  get #hasBacklog(): boolean {
    const [oldest] = this.#waitingRuns;
    return oldest !== undefined && this.#executor.replica.now() - oldest.arrivedAt > starvationThresholdMs;
  }

  #send(writer: BatchWriter, runs: readonly WaitingRun[]): void {
    const { store, outbox } = this.#executor.replica;
    assert(this.#batchesInFlight < maxBatches, 'forwarder: too many batches are undecided');
    const { origin, sequence } = store.sealBatch();
    const record = writer.finish({ origin, sequence });
    const { tasks } = writer;
    let isGivenUp = false;
    this.#origin = origin;
    this.#batchesInFlight++;
    this.#tasksInFlight += tasks;
    this.#bytesInFlight += record.length;
    const since = runs.reduce((first, { since }) => Math.min(first, since), Number.POSITIVE_INFINITY);
    const sealed = (bytes: Uint8Array) => ({
      sequence,
      record: bytes,
      payloadCrc: store.crc32c(bytes.subarray(HEADER_BYTES)),
    });
    outbox.add(sealed(record), since, {
      extraTimeoutMs: extraTimeoutFor(runs),
      revised: () => {
        if (!runs.some(({ run }) => isAbandoned(run))) return undefined;
        const revised = new BatchWriter();
        for (const { run } of runs)
          revised.run(isAbandoned(run) ? { ...run, tasks: [noOp] } : run, Number.POSITIVE_INFINITY);
        return sealed(revised.finish({ origin, sequence }));
      },
      givenUp: (why, mayHaveLeft) => {
        isGivenUp = true;
        for (const waitingRun of runs) fail(waitingRun, mayHaveLeft ? unknownFor(why) : refusedFor(why));
      },
      decided: () => {
        const text = this.#results.get(sequence);
        const results = text === undefined ? undefined : readResults(text);
        this.#results.delete(sequence);
        this.#batchesInFlight--;
        this.#tasksInFlight -= tasks;
        this.#bytesInFlight -= record.length;
        assert(this.#batchesInFlight >= 0, 'forwarder: a batch is decided twice');
        assert(
          this.#batchesInFlight > 0 || this.#tasksInFlight === 0,
          'forwarder: tasks are undecided without a batch',
        );
        results?.forEach((progress, at) => {
          progress.index = this.#roundIndex;
          this.#executor.audit.logCommittedFlushes(runs[at]!.run, progress);
        });
        if (!isGivenUp) this.#answer(runs, results, text?.length ?? 0);
        // The clients were told UNKNOWN, but the batch took effect, so publish its messages.
        else if (results) void this.#executor.dispatcher.publish(messagesOf(runs, results));
      },
    });
  }

  /** Gives the runs their results. `results` is undefined if the round arrived in a snapshot. */
  #answer(runs: readonly WaitingRun[], results: readonly Progress[] | undefined, resultBytes: number): void {
    const returnedRuns: WaitingRun[] = [];
    runs.forEach((waitingRun, at) => {
      const progress = results?.[at];
      if (progress && waitingRun.run.onWritten) {
        waitingRun.run.onWritten(Number(progress.details.at(-2)), Number(progress.details.at(-1)));
        progress.details = progress.details.slice(0, -2);
      }
      if (!progress) fail(waitingRun, results ? malformedFailure : writeLost);
      else if (progress.replies.length === 0 && progress.stop === 'later') returnedRuns.push(waitingRun);
      else waitingRun.resolve(progress);
    });
    if (resultBytes >= budgetedBytes) this.#longRepliesAt = this.#executor.replica.now();
    for (const waitingRun of returnedRuns) waitingRun.since = Math.max(waitingRun.since, this.#longRepliesAt);
    // Returned runs go first in the next batch, so that each run makes progress.
    if (returnedRuns.length > 0)
      this.#waitingRuns = [...returnedRuns, ...this.#waitingRuns].sort((a, b) => a.arrivedAt - b.arrivedAt);
    this.#isStarving = this.#hasBacklog && (this.#isStarving || returnedRuns.length > 0);
    this.#hasAnswered = true;
  }

  /**
   * While the reply pool is full, holds back runs that may have long replies. That time does not count for the request
   * timeout.
   */
  #holdLongReplies(): void {
    const pool = this.#executor.server.connections.memory.pools.replies;
    if (pool.hasSpace('write') || !this.#waitingRuns.some(mayReturnData)) return;
    const heldRuns = this.#waitingRuns.filter(mayReturnData);
    this.#waitingRuns = this.#waitingRuns.filter((waitingRun) => !mayReturnData(waitingRun));
    let since = pool.blockedMs;
    for (const waitingRun of heldRuns) {
      waitingRun.heldSince ??= pool.blockedMs;
      since = Math.min(since, waitingRun.heldSince);
    }
    this.#runsAwaitingReplyMemory.add(heldRuns);
    void pool.space(since, 'write').then(() => {
      if (!this.#runsAwaitingReplyMemory.delete(heldRuns)) return;
      for (const { run, resolve, heldSince } of heldRuns) this.#enqueue(run, resolve, heldSince);
    });
  }

  /** Called when the round at `index` is applied. Extracts the results of this node's batches. */
  applied(index: number): void {
    const { log } = this.#executor.replica;
    if (index < log.firstIndex() || this.#origin === undefined) return;
    const round = readRound(log.entries(index, index, 1)[0]!.bytes);
    assert(round !== undefined, 'forwarder: an entry that took effect as a round is none');
    const { origins, results } = round;
    const texts = splitResults(results);
    this.#roundIndex = index;
    origins.forEach(({ origin, sequence }, at) => {
      if (Buffer.compare(origin, this.#origin!) === 0) this.#results.set(sequence, texts[at] ?? '');
    });
  }

  /** Rejects the unbatched runs that began waiting at or before the time `placeBy` (see outbox.ts). */
  refuse(placeBy: number, why: GiveUpReason): void {
    if (this.#waitingRuns.length === 0) return;
    for (const waitingRun of this.#waitingRuns) if (waitingRun.since <= placeBy) fail(waitingRun, refusedFor(why));
    this.#waitingRuns = this.#waitingRuns.filter(({ since }) => since > placeBy);
  }

  stop(): void {
    this.#isStopped = true;
    this.#waitingRuns = this.#waitingRuns.concat(...this.#runsAwaitingReplyMemory);
    this.#runsAwaitingReplyMemory.clear();
    this.refuse(Number.POSITIVE_INFINITY, 'stopping');
  }
}

/** Stands for an abandoned call, so that each run of a batch keeps its place among the results. */
const noOp: Call = { program: { kind: 'etcd', request: ['renew', []] } };

const isAbandoned = ({ tasks: [task] }: Run): boolean => 'program' in task! && task.isAbandoned?.() === true;

function beginsWithLockCommand({ run }: WaitingRun): boolean {
  const task = run.tasks[0]!;
  if (!('program' in task)) return false;
  const { program } = task;
  return program.kind === 'etcd'
    ? program.request[0] === 'renew'
    : Array.isArray(program) && lockCommands.has(program[0]);
}

/** Whether a run's replies may be long. Commits are exempt: their reply exists, and they may hold a reservation. */
const mayReturnData = ({ run }: WaitingRun): boolean =>
  run.tasks.some((task) => 'program' in task && mayReplyLong(task.program));

const mayReplyLong = (program: Program): boolean =>
  program.kind === 'etcd'
    ? returnsData(program.request)
    : !partsOf(program).every((part) => !('source' in part) && hasShortReply(part));

/** Whether a command's reply is always short. A write that needs no read permission cannot return stored data. */
function hasShortReply(args: readonly string[]): boolean {
  const needs = commandNamed(args[0]!)?.needs;
  if (needs === 'set') return !args.slice(3).some((option) => /^get$/i.test(option));
  return needs === 'write' || needs === 'score' || needs === 'atomic' || leaseCommands.has(args[0]!);
}

/** Extra time for a batch beyond the request timeout, so that a slow disk can write all pieces of a chain. */
const extraTimeoutFor = (runs: readonly WaitingRun[]): number =>
  runs.reduce(
    (ms, { run: { tasks } }) => ms + ('checks' in tasks[0]! ? (tasks[0].chain?.pieces ?? 0) * timeoutPerPieceMs : 0),
    0,
  );

/** The pub/sub messages that these runs have published. A commit is always the only task of its run. */
function messagesOf(runs: readonly WaitingRun[], results: readonly Progress[]): Iterable<Message> {
  const messagesByRun = results.map(({ replies, messages }, at) => {
    // `tasks` may be empty by now, because the dispatcher removes calls once they have replies.
    const [task] = runs[at]!.run.tasks;
    return task && 'checks' in task && replies[0] instanceof Status ? (task.messages ?? []) : messages;
  });
  return (function* () {
    for (const messages of messagesByRun) yield* messages;
  })();
}

/** Answers all tasks of a run with one error. */
export function failedProgress({ encoding, tasks }: Run, error: Failure): Progress {
  const reply = encoding ? encodeFor(encoding, error) : error;
  return { ...noProgress(), replies: tasks.map(() => reply) };
}

const fail = ({ run, resolve }: WaitingRun, error: Failure): void => resolve(failedProgress(run, error));
