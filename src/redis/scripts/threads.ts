/**
 * Scripts that take too many steps for the node's own thread (docs/scripts.md). Such a script has changed nothing and
 * has left the queue of its keys. It begins again as a transaction of its own, with the same reads and the same commit
 * (attempt.ts). Only its runs are on another thread.
 *
 * There are two lanes. A medium script is short enough for a turn (turns.ts), so it gets through beside any writers. A
 * long one begins once more in the second lane. So scripts without an end hold up only other long ones.
 */
import type { Env } from '../../env/env.js';
import { Failure } from '../reply.js';
import type { AtomicHost, AtomicTools, Result, Work } from './atomic.js';
import { type Attempt, attemptOnce, contended, Failed, type Needs, type Ran, type Run } from './attempt.js';
import { type Call, Ended, Lane } from './lane.js';
import { pack, unpack } from './packed.js';
import type { Program } from './program.js';
import { overrun } from './run.js';
import type { Finished } from './task.js';

const medium = { maxSteps: 5_000_000, maxTries: 10, takesTurns: true };
const long = { maxSteps: Number.POSITIVE_INFINITY, maxTries: 3, takesTurns: false };
/** So long after a script has left the node's thread, it waits no more for a thread; and no run begins. */
const maxWaitMs = 10_000;
const maxMs = 20_000;

const tooSlow = new Ended(`took more than ${maxMs} ms in all of its runs`);

type Job = Pick<Work, 'keys' | 'watched'> & { readonly program: Program };

/** A script's stay in a lane. */
interface Stay extends Readonly<typeof medium> {
  readonly call: Call;
}

export class ScriptThreads {
  readonly #clock: Env['clock'];
  readonly #use: AtomicHost['use'];
  readonly #medium: Lane;
  readonly #long: Lane;

  constructor(env: Pick<Env, 'clock' | 'timers' | 'threads'>, use: AtomicHost['use']) {
    this.#clock = env.clock;
    this.#use = use;
    this.#medium = new Lane(env);
    this.#long = new Lane(env);
  }

  /** Resolves and rejects as `Atomic.run` does. */
  run(job: Job): Promise<Result> {
    const needs: Needs = { keys: new Set(), deadlines: new Set() };
    return this.#inLanes(job.keys, (stay) => this.#use((tools) => transact(job, needs, stay, tools)));
  }

  /** Why a long source is no script; undefined: it is one. */
  async problemOf(source: string): Promise<Failure | undefined> {
    const compile = async ({ call, maxSteps }: Stay) => replyOf((await call({ source, maxSteps })) as Finished);
    const reply = await this.#inLanes([], compile);
    return reply instanceof Failure ? reply : undefined;
  }

  async #inLanes(keys: readonly string[], work: (stay: Stay) => Promise<Result>): Promise<Result> {
    const since = this.#clock.monotonic();
    const ms = () => this.#clock.monotonic() - since;
    const stay = (lane: Lane, limits: typeof medium) =>
      lane.use(keys, maxWaitMs - ms(), (call) =>
        work({ ...limits, call: (input) => (ms() < maxMs ? call(input) : Promise.reject(tooSlow)) }),
      );
    const result = await stay(this.#medium, medium);
    return result === overrun ? stay(this.#long, long) : result;
  }

  /** Ends the long scripts that run now. False: there is none. */
  kill(): boolean {
    return this.#long.end(new Ended('was ended by SCRIPT KILL'));
  }

  stop(): void {
    this.#medium.stop();
    this.#long.stop();
  }
}

const replyOf = ({ reply }: Finished) => (reply === undefined ? overrun : unpack(reply));

async function transact(job: Job, needs: Needs, stay: Stay, tools: AtomicTools): Promise<Result> {
  let onlyReads = false;
  const run: Attempt['run'] = async (one) => {
    const ran = await runOnThread(job.program, one, stay, tools);
    if ('changes' in ran) onlyReads = ran.changes.length === 0 && !ran.isCleared;
    return ran;
  };
  const answers: Attempt['answers'] = new Map();
  // What only reads needs no turn: on a snapshot it has no conflicts.
  const once = (hasTurn: boolean) =>
    attemptOnce({ ...job, needs, answers, run, hasTurn, isAlone: true, onSnapshot: onlyReads }, tools).catch(
      (error) => {
        throw error instanceof Failed ? error.failure : error;
      },
    );
  await tools.ask(['UNWATCH']);
  for (let tries = 0; tries < stay.maxTries; tries++) {
    const needsTurn = stay.takesTurns && tries > 0 && !onlyReads;
    const results = await (needsTurn ? tools.inTurn(() => once(true), true) : once(false));
    if (results) return results[0];
  }
  throw contended;
}

async function runOnThread(program: Program, run: Run, { call, maxSteps }: Stay, tools: AtomicTools): Promise<Ran> {
  const { values, deadlines, ranges, count } = run.state;
  const output = await call({
    program,
    maxSteps,
    state: { values, deadlines, ranges, count },
    now: run.now,
    seed: run.seed,
    guess: run.guess,
    answers: [...run.answers].map(([question, answer]) => [question, pack(answer)]),
  });
  if ('wanted' in output) return output;
  const { changes, isCleared, messages, cursors } = output;
  tools.cursors.addAll(cursors);
  return { changes, isCleared, outcomes: [{ reply: replyOf(output), messages }] };
}
