/**
 * Work that reads, computes and writes, as one atomic step: scripts, and what the kernel has no step for. It runs in
 * the node that is asked, as a transaction that is tried again: what it needs is read, it runs at once and without a
 * pause on a View, and what it has changed is written in one step, if nothing that it has read has changed meanwhile.
 * Work that needs more begins again when that is read.
 *
 * Work that names the same keys and arrives while some of it is under way runs one after the other on the same reads,
 * and its changes are written together. So a counter that all clients share costs one write for all of them. Work that
 * shares only some keys stands in a queue.
 *
 * Where that is not enough, because other nodes or plain writes change the same keys all the time, the leader does the
 * work of all nodes, in turns with all other writes (turns.ts).
 *
 * All of this is on the node's own thread. A script that is too long for it gets the reply `overrun` (threads.ts).
 */

import { tooManyLong } from '../pubsub/long-names.js';
import type { Reply } from '../reply.js';
import { attemptOnce, contended, Failed, type Needs, type Ran, type Run, runOn } from './attempt.js';
import { Pace, type PaceHost } from './pace.js';
import type { Ask } from './reads.js';
import { seeded } from './seeded.js';
import { View, type ViewTools } from './view.js';

/** To begin with one piece of work costs as much as these steps. */
const stepsToBegin = 2_000;
/** Steps after which no further work joins. */
const maxSteps = 500_000;
/** Bytes of changes after which no further work joins. */
const maxTogether = 1_048_576;

export interface Message {
  readonly kind: 'channel' | 'shard';
  readonly channel: string;
  readonly text: string;
}

/** What work has left behind, besides the changes in its View. */
export interface Outcome {
  readonly reply: Reply;
  /** What it has published, which leaves when the changes are written. */
  readonly messages: readonly Message[];
  readonly steps: number;
}

/** What a client watches, as its EXEC says it. */
export interface Watched {
  readonly keys: readonly string[];
  /** Those of them that were absent at WATCH. */
  readonly absent: readonly string[];
  readonly checks: Uint8Array;
}

export interface Work {
  /** The keys that it names. */
  readonly keys: readonly string[];
  /** A command that does the same on any node. */
  readonly command?: readonly string[] | undefined;
  /** It is done only if none of these keys has changed. */
  readonly watched?: Watched | undefined;
  run(view: View): Outcome;
}

export interface AtomicTools extends ViewTools {
  readonly ask: Ask;
  /** The same on a connection of the line protocol. */
  readonly askLine: Ask;
  /** Makes the connection of `ask` watch what a client does. */
  watch(watched: Watched): void;
  /** Does something while the other nodes, and other clients of this one, write nothing (turns.ts). */
  inTurn<T>(work: () => Promise<T>, isSole?: boolean): Promise<T>;
  /** Resolves when no turn holds back the writes of scripts. */
  afterSoleTurn(): Promise<void>;
  /** The wall clock, ms. */
  now(): number;
  publish(message: Message): Promise<number>;
  /** Answers a command that is not about keys. */
  answer(words: readonly string[]): Promise<Reply>;
}

interface PacedTools extends AtomicTools {
  readonly pace: Pace;
  readonly time: PaceHost['time'];
}

/** undefined: a watched key has changed. */
export type Result = Reply | undefined;

interface Job {
  readonly work: Work;
  readonly resolve: (result: Result) => void;
  readonly reject: (error: unknown) => void;
  /** It was refused together with others, so it runs without them. */
  isAlone?: boolean;
}

export interface AtomicHost extends PaceHost {
  /** Lets work use connections that are its own until it is over. */
  use<T>(work: (tools: AtomicTools) => Promise<T>): Promise<T>;
  /** Has the leader carry out a command; undefined: this node leads, or there is no leader that can. */
  atLeader(command: readonly string[]): Promise<Reply | undefined>;
}

/** For so long after conflicts, work on the same keys is the leader's. */
const contendedMs = 5_000;
/** The pasts of more groups than this are forgotten. */
const maxPasts = 10_000;

export class Atomic {
  readonly #host: AtomicHost;
  readonly pace: Pace;
  /** The monotonic clock, ms. */
  readonly time = (): number => this.#host.time();
  readonly #pasts = new Map<string, Past>();
  /** Work that waits, by the keys that it names. */
  readonly #groups = new Map<string, Job[]>();
  /** The end of the queue for each key. */
  readonly #queues = new Map<string, Promise<void>>();

  constructor(host: AtomicHost) {
    this.#host = host;
    this.pace = new Pace(host);
  }

  /**
   * Does some work, perhaps together with other. Resolves with undefined if a watched key has changed, and rejects with
   * a Failure if the changes could not be written.
   */
  async run(work: Work): Promise<Result> {
    const refused = tooManyLong('keys of a script or EXEC', 128, work.keys);
    if (refused) return refused;
    const keys = [...new Set(work.keys)];
    const group = JSON.stringify(keys);
    const past = this.#past(group);
    const isContended = past.contendedAt !== undefined && this.#host.time() - past.contendedAt < contendedMs;
    const reply = isContended && work.command ? await this.#host.atLeader(work.command) : undefined;
    if (reply !== undefined) return reply;
    return new Promise((resolve, reject) => {
      const job: Job = { work, resolve, reject };
      // What a client watches concerns its work alone.
      const waiting = work.watched ? undefined : this.#groups.get(group);
      if (waiting) {
        waiting.push(job);
        return;
      }
      const jobs = [job];
      if (!work.watched) this.#groups.set(group, jobs);
      void this.#queue(keys, async () => {
        await this.#host.use(async (tools) => {
          while (jobs.length > 0) await together(jobs, { ...tools, pace: this.pace, time: this.time }, past);
          if (past.conflicts >= maxConflicts) past.contendedAt = this.#host.time();
          if (this.#groups.get(group) === jobs) this.#groups.delete(group);
        });
      });
    });
  }

  #past(group: string): Past {
    const known = this.#pasts.get(group);
    if (known) return known;
    if (this.#pasts.size >= maxPasts) this.#pasts.clear();
    const past: Past = { keys: new Set(), deadlines: new Set(), conflicts: 0, turns: 0, contendedAt: undefined };
    this.#pasts.set(group, past);
    return past;
  }

  /** Does work when all before it that names one of the keys is done. */
  async #queue(keys: readonly string[], work: () => Promise<void>): Promise<void> {
    const before = keys.map((key) => this.#queues.get(key));
    const end = Promise.all(before).then(work);
    for (const key of keys) this.#queues.set(key, end);
    await end;
    for (const key of keys) if (this.#queues.get(key) === end) this.#queues.delete(key);
  }
}

/** What jobs with the same keys have learned from those before them. */
interface Past extends Needs {
  /** Conflicts since the last time that there was none. */
  conflicts: number;
  turns: number;
  /** When there were too many conflicts last, ms of the monotonic clock. */
  contendedAt: number | undefined;
}

/** More keys than this are not remembered. */
const maxRemembered = 100;
/** After so many conflicts, jobs take turns with other nodes and clients. */
const maxConflicts = 2;
/** One in so many tries without a turn whether there are conflicts still: a turn delays all other writes. */
const turnsInRow = 8;
/**
 * Turns hold back writes, but not the expiry of keys in a range, and they end. So a job fails when it has had conflicts
 * in so many turns, and for so long.
 */
const maxTurns = 20;
const patienceMs = 5_000;

/** Does some of the jobs, from the first on, and takes them off the list. */
async function together(jobs: Job[], tools: PacedTools, past: Past): Promise<void> {
  let some: readonly Job[] = [];
  try {
    await tools.ask(['UNWATCH']);
    const remembered = past.keys.size + past.deadlines.size;
    const results = await attempt(jobs[0]!.isAlone ? jobs.slice(0, 1) : jobs, tools, past).catch(async (error) => {
      if (error instanceof Failed || jobs.length + remembered === 1) throw error;
      // Perhaps only others, now or before, need so much.
      forget(past);
      await tools.ask(['UNWATCH']);
      return attempt(jobs.slice(0, 1), tools, past);
    });
    some = jobs.splice(0, results.length);
    some.forEach(({ resolve }, i) => {
      resolve(results[i]);
    });
  } catch (error) {
    if (error instanceof Failed && error.wasRefused && error.count > 1) {
      // Those among them that only read or delete are not to blame.
      for (const job of jobs.slice(0, error.count)) job.isAlone = true;
      return;
    }
    // What was written together has failed together.
    some = jobs.splice(0, Math.max(1, (error as Failed).count ?? 1));
    for (const { reject } of some) reject((error as Failed).failure ?? error);
  }
}

/** Does jobs until what they have read is still true when their changes are written. */
async function attempt(jobs: readonly Job[], tools: PacedTools, past: Past): Promise<readonly Result[]> {
  const answers = new Map<string, Reply>();
  let present = jobs;
  const once = (hasTurn: boolean) => {
    // A job must see nothing that was looked up before it arrived. Answers outlast a conflict: they may be slow.
    if (answers.size === 0) present = [...jobs];
    if (Math.max(past.keys.size, past.deadlines.size) > maxRemembered) forget(past);
    const { keys, watched } = present[0]!.work;
    const run = (one: Run) => runHere(present, one, tools);
    return attemptOnce({ keys, watched, needs: past, answers, hasTurn, run }, tools);
  };
  for (let turns = 0, until = tools.time() + patienceMs; turns < maxTurns || tools.time() < until; ) {
    const needsTurn = past.conflicts >= maxConflicts;
    if (needsTurn) turns++;
    // What was under way when the turn began may still be a conflict.
    const results = needsTurn ? await tools.inTurn(async () => (await once(true)) ?? once(true)) : await once(false);
    if (!results) past.conflicts++;
    else if (!needsTurn) past.conflicts = 0;
    else if (++past.turns % turnsInRow === 0) past.conflicts = maxConflicts - 1;
    if (results) return results;
  }
  throw contended;
}

/** A deadline is read only with the value of its key, so both are forgotten together. */
function forget({ keys, deadlines }: Past): void {
  keys.clear();
  deadlines.clear();
}

/** After so many runs that ended at a key, the next ones explore, up to so many keys. */
const exactRuns = 2;
const maxGuesses = 1_000;

function runHere(jobs: readonly Job[], run: Run, { cursors, pace }: PacedTools): Promise<Ran> {
  const { state, now, seed, answers, earlier, guess } = run;
  const view = new View(
    state,
    now,
    { random: seeded(seed), cursors, answers, guess },
    earlier < exactRuns ? 0 : maxGuesses,
  );
  return pace.run((isDue) => runOn(view, () => runSome(jobs, view, isDue)));
}

/** Does jobs one after the other, as many as may run without a pause. */
function runSome(jobs: readonly Job[], view: View, isPauseDue: () => boolean): readonly Outcome[] {
  const outcomes: Outcome[] = [];
  let steps = 0;
  for (const { work } of jobs) {
    const outcome = work.run(view);
    outcomes.push(outcome);
    steps += outcome.steps + stepsToBegin;
    if (view.guesses > 0 || steps >= maxSteps || view.size >= maxTogether || isPauseDue()) break;
  }
  return outcomes;
}
