/**
 * What a thread for scripts does: one run of a program, on a copy of what the node has read. It changes nothing and
 * keeps nothing, so the thread can be ended at any moment.
 */
import type { ThreadContext, ThreadTask } from '../../env/env.js';
import { Budget } from '../../lua/budget.js';
import { type CursorList, Cursors } from '../listing/cursors.js';
import { encode, Ready, type Reply } from '../reply.js';
import type { Message } from './atomic.js';
import { type Done, type Lack, type Run, runOn } from './attempt.js';
import { type Packed, pack, unpack } from './packed.js';
import { maxChangedBytes, type Program, runProgram } from './program.js';
import type { Changes } from './reads.js';
import { overrun, problemOf } from './run.js';
import { seeded } from './seeded.js';
import { View } from './view.js';

interface Order extends Pick<Run, 'state' | 'now' | 'seed' | 'guess'> {
  readonly program: Program;
  readonly answers: readonly (readonly [question: string, answer: Packed])[];
}

/** A source alone is only compiled: the reply is its problem, or null. */
export type Input = (Order | { readonly source: string }) & { readonly maxSteps: number };

export interface Finished extends Changes {
  /** undefined: the steps were too few. */
  readonly reply: Packed | undefined;
  readonly messages: readonly Message[];
  /** Those that SCAN has added. */
  readonly cursors: CursorList;
}

/** `excess`: what the script has done too much of. */
export type Output = Finished | Lack | { readonly excess: string };

/** The speed of the simulation's threads, which is that of a slow machine. */
const stepsPerMs = 20_000;
/** As in Redis. */
const maxDepth = 20_000;
const depthPerMb = 1_000;
/** A run that guesses may have gone astray. It ends when it finds no new key in so many steps, or a third of all. */
const strayingSteps = 5_000_000;
/** The node's own thread reads and writes these keys, and sends these messages. */
const maxKeys = 200_000;
const maxChanges = 100_000;
const maxMessages = 100_000;

const nothing = { changes: [], isCleared: false, messages: [], cursors: [] };

function budgetFor(maxSteps: number, context: ThreadContext, view?: View): Budget {
  let [guesses, guessedAt] = [0, 0];
  const mayGoOn = (steps: number): boolean => {
    if (view && view.guesses > guesses) [guesses, guessedAt] = [view.guesses, steps];
    const isAstray = guesses > 0 && steps - guessedAt > Math.max(strayingSteps, steps / 3);
    return context.mayGoOn(steps / stepsPerMs) && !isAstray;
  };
  return new Budget(maxSteps, { depth: Math.min(maxDepth, depthPerMb * context.stackMb), mayGoOn });
}

/** Encoded here, because a reply of very many elements would hold up the node. */
function readied(reply: Reply): Ready {
  return new Ready(encode(reply, false), encode(reply, true));
}

function excessOf(texts: readonly string[]): Output | undefined {
  const bytes = texts.reduce((sum, text) => sum + text.length, 0);
  if (bytes <= maxChangedBytes) return undefined;
  return { excess: `made more than ${maxChangedBytes} bytes of keys, values and messages` };
}

function lacking(lack: Lack, loadedKeys: number): Output {
  const { values, answers } = lack.wanted;
  if (values.size > 0 && loadedKeys >= maxKeys) return { excess: `used more than ${maxKeys} keys` };
  return excessOf([...values, ...answers]) ?? lack;
}

function finished(program: Program, { outcomes, changes, isCleared }: Done, cursors: CursorList): Output {
  const { reply, messages } = outcomes[0]!;
  if (reply === overrun) return { ...nothing, reply: undefined };
  if (changes.length > maxChanges) return { excess: `changed more than ${maxChanges} keys` };
  if (messages.length > maxMessages) return { excess: `published more than ${maxMessages} messages` };
  const texts = [
    ...changes.flatMap(({ key, value }) => [key, value ?? '']),
    ...messages.flatMap(({ channel, text }) => [channel, text]),
  ];
  const ready = 'parts' in program && Array.isArray(reply) ? reply.map(readied) : readied(reply);
  return excessOf(texts) ?? { changes, isCleared, messages, cursors, reply: pack(ready) };
}

export function runTask(input: Input, context: ThreadContext): Output {
  if ('source' in input) {
    const problem = problemOf(input.source, budgetFor(input.maxSteps, context));
    return { ...nothing, reply: problem === overrun ? undefined : pack(problem ?? null) };
  }
  const { program, state, now, seed, guess } = input;
  const cursors = new Cursors();
  const answers = new Map(input.answers.map(([question, answer]) => [question, unpack(answer)]));
  // Runs are dear here, so each finds many times as many keys as those before it.
  const loaded = state.values.size;
  const maxGuesses = Math.min(2_000 + 20 * loaded, maxKeys - loaded - 1);
  const view = new View(state, now, { random: seeded(seed), cursors, answers, guess }, maxGuesses);
  const ran = runOn(view, () => [runProgram(program, view, budgetFor(input.maxSteps, context, view))]);
  if ('wanted' in ran) return lacking(ran, loaded);
  return finished(program, ran, cursors.all);
}

export const scriptTask: ThreadTask<Input, Output> = {
  module: import.meta.url,
  run: runTask,
  heapMb: 256,
  stackMb: 64,
};
