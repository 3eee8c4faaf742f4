/**
 * One try of a transaction on a View: reads, runs until nothing is missing, writes if all that was read is still true,
 * and then publishes. The caller decides on which thread the runs are, and what follows a conflict.
 */
import { Failure, type Reply, sizeOf } from '../reply.js';
import type { AtomicTools, Outcome, Result, Watched, Work } from './atomic.js';
import { type Changes, KeyReads, RangeReads, type Reads } from './reads.js';
import { overrun } from './run.js';
import { Missing, type State, type View } from './view.js';

/** What was needed besides the keys that are named. */
export interface Needs {
  readonly keys: Set<string>;
  readonly deadlines: Set<string>;
}

/** What a run depends on. */
export interface Run {
  /** The number of runs before it in this try. */
  readonly earlier: number;
  readonly state: State;
  readonly answers: ReadonlyMap<string, Reply>;
  /** The wall clock, ms. */
  readonly now: number;
  readonly seed: number;
  readonly guess: string | undefined;
}

export interface Done extends Changes {
  readonly outcomes: readonly Pick<Outcome, 'reply' | 'messages'>[];
}

/** What a run has missed. */
export interface Lack extends Pick<View, 'wanted'> {
  /** It has guessed, and ended with an error. */
  readonly hasFailed?: boolean;
  readonly listing?: { readonly what: 'keys' | 'count'; readonly prefixes: readonly string[] };
}

export type Ran = Done | Lack;

export interface Attempt extends Pick<Work, 'keys' | 'watched'> {
  readonly needs: Needs;
  readonly answers: Map<string, Reply>;
  readonly hasTurn: boolean;
  /** After an error its connections are closed. So it sends no ROLLBACK, which a stopping node would not answer. */
  readonly isAlone?: boolean;
  /** It reads as work that lists keys does. */
  readonly onSnapshot?: boolean;
  run(run: Run): Promise<Ran>;
}

/** Errors of a commit that has written nothing, because of what it would have written. */
const refusals = /^(OOM|MISCONF|ERR too-large) /;

/** This many jobs have failed together. Unless they were refused, their changes may be written. */
export class Failed extends Error {
  readonly count: number;
  readonly failure: unknown;
  constructor(count: number, failure: unknown) {
    super('failed');
    this.count = count;
    this.failure = failure;
  }

  get wasRefused(): boolean {
    return this.failure instanceof Failure && refusals.test(this.failure.text);
  }
}

export function runOn(view: View, work: () => readonly Outcome[]): Ran {
  const { wanted } = view;
  try {
    const outcomes = work();
    if (view.guesses === 0) return { outcomes, changes: view.changes, isCleared: view.isCleared };
    const replies = [outcomes.at(-1)!.reply].flat();
    return { wanted, hasFailed: replies.some((reply) => reply instanceof Failure && reply !== overrun) };
  } catch (error) {
    if (!(error instanceof Missing)) throw error;
    const { what, key, prefixes } = error;
    if (what === 'keys' || what === 'count') return { wanted, listing: { what, prefixes } };
    wanted[`${what}s`].add(key);
    return { wanted };
  }
}

export const contended = new Failure('TRYAGAIN keys of the script changed each time while it ran; nothing was done');

/** undefined: there was a conflict. */
type Results = readonly Result[] | undefined;

export async function attemptOnce(attempt: Attempt, tools: AtomicTools): Promise<Results> {
  const { watched } = attempt;
  if (attempt.onSnapshot) return attemptOnSnapshot(attempt, tools);
  if (watched) tools.watch(watched);
  const reads = new KeyReads(tools.ask, watched !== undefined);
  await readKnown(attempt, reads);
  const done = await complete(attempt, reads, tools);
  if (done) return commit(attempt, done, reads, tools);
  await reads.drop();
  return attemptOnSnapshot(attempt, tools);
}

function readKnown({ keys, needs }: Attempt, reads: Reads): Promise<void> {
  return reads.read([...new Set([...keys, ...needs.keys])], [...needs.deadlines]);
}

async function attemptOnSnapshot(attempt: Attempt, tools: AtomicTools): Promise<Results> {
  if (attempt.watched) tools.watch(attempt.watched);
  const reads = await beginRanges(attempt.watched, tools);
  if (!reads) return [undefined];
  let done: Done;
  try {
    if (attempt.onSnapshot) await readKnown(attempt, reads);
    done = (await complete(attempt, reads, tools))!;
    await reads.prepare(done);
  } catch (error) {
    // The transaction must not stay open for the next jobs.
    if (!attempt.isAlone) await reads.drop().catch(() => {});
    throw error;
  }
  return commit(attempt, done, reads, tools);
}

async function commit({ watched, hasTurn }: Attempt, done: Done, reads: Reads, tools: AtomicTools): Promise<Results> {
  const { outcomes } = done;
  if (!hasTurn && done.changes.length > 0) await tools.afterSoleTurn();
  try {
    if (outcomes.every(({ reply }) => reply === overrun)) await reads.drop();
    else if (!(await reads.write(done))) return watched && !(await holds(watched, tools)) ? [undefined] : undefined;
    await publishAll(done, tools);
  } catch (error) {
    throw new Failed(outcomes.length, error);
  }
  return outcomes.map(({ reply }) => reply);
}

/** So many messages share a round trip to the other members. */
export const publishedTogether = 256;

async function publishAll({ outcomes }: Done, tools: AtomicTools): Promise<void> {
  const all = outcomes.flatMap(({ messages }) => messages);
  for (let at = 0; at < all.length; at += publishedTogether) {
    // A node without peers waits for nothing here, and would serve no other client meanwhile.
    if (at > 0) await tools.ask(['PING']).catch(() => {});
    await Promise.all(all.slice(at, at + publishedTogether).map(tools.publish));
  }
}

/** Whether no watched key has changed. */
async function holds(watched: Watched, { ask, watch }: AtomicTools): Promise<boolean> {
  watch(watched);
  return (await ask(['MULTI'], ['EXEC'])).at(-1) !== null;
}

/**
 * Begins a transaction. It depends on the watched keys too: they have not changed up to a moment after its BEGIN, and
 * its COMMIT finds whether they have since. undefined: one of them has changed.
 */
async function beginRanges(watched: Watched | undefined, tools: AtomicTools): Promise<RangeReads | undefined> {
  await tools.askLine(['BEGIN']);
  const reads = new RangeReads(tools.askLine, tools.now);
  if (!watched) return reads;
  await reads.read(watched.keys, []);
  // A key that was absent and is so again would pass the check, although the snapshot has it.
  const isSame = watched.absent.every((key) => reads.values.get(key) === null);
  if (isSame && (await tools.ask(['MULTI'], ['EXEC'])).at(-1) !== null) return reads;
  await reads.drop();
  return undefined;
}

/** After so many runs the clock stands still: the names of keys may depend on it. */
const timedRuns = 4;
const maxRuns = 500;
/** After so many runs that failed at a guess, keys are read that the script may never use. */
const patientRuns = 16;

/** A script that goes through a listing will want the next keys too: half as many as it has so far. */
function readAhead({ wanted }: Lack, { ranges, values }: State): void {
  const [first = ''] = wanted.values;
  for (const keys of ranges.values()) {
    const at = keys.indexOf(first);
    const next = at < 0 ? [] : keys.slice(at, at + (values.size >> 1));
    for (const key of next) if (!values.has(key)) wanted.values.add(key);
  }
}

/** The node's own thread makes all answers, keeps them, and copies them for each run. */
const maxAnswerBytes = 2 * 1024 ** 2;
const tooManyAnswers = new Failure(
  `ERR a script may use ${maxAnswerBytes} bytes of questions to the node and their answers; nothing was done`,
);
/** Bytes of questions that are asked together. The node serves others between such parts. */
const askedTogether = 1_000;

async function answerAll(questions: Iterable<string>, answers: Attempt['answers'], tools: AtomicTools): Promise<void> {
  let bytes = sizeOf([...answers]);
  const answer = async (question: string): Promise<void> => {
    const reply = await tools.answer(JSON.parse(question) as string[]);
    bytes += sizeOf([question, reply]);
    if (bytes > maxAnswerBytes) throw tooManyAnswers;
    answers.set(question, reply);
  };
  const open: Promise<void>[] = [];
  let openBytes = 0;
  for (const question of questions) {
    if (openBytes >= askedTogether) {
      await Promise.all([...open.splice(0), tools.ask(['PING'])]);
      openBytes = 0;
    }
    open.push(answer(question));
    openBytes += question.length;
  }
  await Promise.all(open);
}

/**
 * A script that computes with its values fails at an absent one, and would find one key in each run. The value at which
 * it failed last is probably like the next ones.
 */
function guessAfter(failures: number, last: string | null | undefined): string | undefined {
  return failures < patientRuns ? undefined : [undefined, last ?? '1', '1'][failures % 3];
}

/** Looks up the values, deadlines and answers that a run has missed. */
async function supply({ needs, answers }: Attempt, { wanted }: Lack, reads: Reads, tools: AtomicTools): Promise<void> {
  for (const key of wanted.values) needs.keys.add(key);
  for (const key of wanted.deadlines) needs.deadlines.add(key);
  if (wanted.answers.size > 0) await answerAll(wanted.answers, answers, tools);
  await reads.read([...wanted.values], [...wanted.deadlines]);
}

/** Runs again while something is missing. undefined: that is a range of keys, which these reads do not have. */
async function complete(attempt: Attempt, reads: Reads, tools: AtomicTools): Promise<Done | undefined> {
  const seed = tools.random.float();
  for (let earlier = 0, now = 0, failures = 0, failedAt = ''; earlier < maxRuns; earlier++) {
    if (earlier < timedRuns) now = tools.now();
    const guess = guessAfter(failures, reads.values.get(failedAt));
    const ran = await attempt.run({ earlier, state: reads, answers: attempt.answers, now, seed, guess });
    if ('outcomes' in ran) return ran;
    if (ran.hasFailed) [failedAt = ''] = ran.wanted.values;
    if (ran.hasFailed && ++failures > patientRuns) readAhead(ran, reads);
    await supply(attempt, ran, reads, tools);
    if (!ran.listing) continue;
    if (!(reads instanceof RangeReads)) return undefined;
    if (ran.listing.what === 'count') await reads.countAll();
    for (const prefix of ran.listing.prefixes) await reads.range(prefix);
  }
  throw new Failure(
    `ERR a script may read ${maxRuns} keys whose names depend on each other; nothing was done. Pass them in KEYS`,
  );
}
