/** A script, or the commands of an EXEC, as plain data: it runs in the same way on any thread. */
import { Budget, Overrun } from '../../lua/budget.js';
import { forgetCost, paidBy } from '../../lua/deferred-cost.js';
import { ScriptEnd } from '../../lua/values.js';
import { reservedChannelError } from '../../protocol/sentinel.js';
import { Failure, maxReplyBytes, type Reply, sizeOf } from '../reply.js';
import { keysOf } from '../subcommands.js';
import type { Message, Outcome } from './atomic.js';
import { callCommand, keyRefusal, readOnly, refusalInScript } from './commands.js';
import { type Script as Bare, isOverrun, overrun, runLua, type ScriptHost } from './run.js';
import { Missing, type View } from './view.js';

export type Script = Bare & Pick<ScriptHost, 'permissions'>;

export type Part = Script | readonly string[];

/** Its reply is an array, with that of each part. */
interface Queued {
  readonly parts: readonly Part[];
  readonly permissions: Script['permissions'];
}

export type Program = Script | Queued;

/** Some milliseconds, in which the node's own thread does nothing else. */
const shortSteps = 250_000;
/** Some work takes longer than its steps say. Then the clock sends the script to a thread, long before an election. */
const shortMs = 150;
/** Twice what a transaction can write. Commands such as SETRANGE make much of few bytes. */
export const maxChangedBytes = 32 * 1024 ** 2;

/** The budget of a run on the node's thread that begins now. `time`: the monotonic clock, ms. */
export function shortBudget(time: () => number): Budget {
  const until = time() + shortMs;
  return new Budget(shortSteps, undefined, () => time() > until);
}

const execTooLarge = new Failure(`EXECABORT the commands made more than ${maxChangedBytes} bytes; nothing was done`);
export const execTooLong = new Failure(`UNKNOWN EXEC took effect, but its reply has more than ${maxReplyBytes} bytes`);

/** The scripts of an EXEC share the budget. If the reply is `overrun`, nothing has changed. */
export function runProgram(program: Program, view: View, budget: Budget): Outcome {
  if ('source' in program) return runScript(program, view, budget);
  const mark = view.begin(program.permissions);
  const maxSize = view.size + maxChangedBytes;
  const replies: Reply[] = [];
  const messages: (readonly Message[])[] = [];
  const runCommand = commandsOn(view, budget);
  for (const part of program.parts) {
    const outcome = 'source' in part ? runScript(part, view, budget) : runCommand(part);
    const isTooLarge = !('source' in part) && view.size > maxSize;
    if (outcome.reply === overrun || isTooLarge) {
      view.undo(mark);
      return { reply: isTooLarge ? execTooLarge : overrun, messages: [], steps: budget.steps };
    }
    replies.push(outcome.reply);
    messages.push(outcome.messages);
  }
  const reply = sizeOf(replies) > maxReplyBytes ? execTooLong : replies;
  return { reply, messages: messages.flat(), steps: budget.steps };
}

/** Commands whose time grows with the number of keys. */
const listings = /^(keys|scan|randomkey|dbsize)$/i;
/** More steps than an ordinary listing of the most keys takes, and than a plain write does. */
const freeSteps = 10_000_000;
const freeStepsPerCommand = 50;

/**
 * Runs the commands of one EXEC. Threads take fewer changes, so the clock sends an EXEC there only at a second listing,
 * or when its commands do far more work than their size suggests.
 */
function commandsOn(view: View, budget: Budget): (words: readonly string[]) => Omit<Outcome, 'steps'> {
  let [listed, credit] = [0, freeSteps];
  const settle = (steps: number): void => {
    credit -= steps;
    if (credit < 0) budget.checkClock();
  };
  forgetCost();
  return (words) => {
    credit += freeStepsPerCommand;
    try {
      if (listings.test(words[0]!) && ++listed > 1) budget.checkClock();
      return { reply: paidBy({ settle }, () => callCommand(view, words, false)), messages: [] };
    } catch (error) {
      if (error instanceof Overrun) return { reply: overrun, messages: [] };
      throw error;
    }
  };
}

/** Ends a script that was refused a key which it has declared. Redis would not have started it. */
class DeclaredKeyRefused extends ScriptEnd {}
const noPermission = new Failure('NOPERM this user has no permissions to access one of the keys used as arguments');

function hostOf(view: View, { permissions, keys }: Script, messages: Message[], budget: Budget): ScriptHost {
  const declared = new Set(permissions === 'all' ? [] : keys);
  const call: ScriptHost['call'] = (words, isHeard, isReadOnly) => {
    budget.checkClock();
    const refusal = refusalInScript(permissions, words);
    if (refusal === keyRefusal && keysOf(words).some((key) => declared.has(key))) throw new DeclaredKeyRefused();
    if (refusal) return refusal;
    if (words.length !== 3 || !/^s?publish$/i.test(words[0]!)) return callCommand(view, words, isReadOnly);
    if (isReadOnly) return readOnly;
    const reserved = reservedChannelError(words[1]!);
    if (reserved) return new Failure(reserved);
    messages.push({ kind: /^s/i.test(words[0]!) ? 'shard' : 'channel', channel: words[1]!, text: words[2]! });
    // To count the subscribers takes a question to every node, and one more run.
    return isHeard ? view.answer(words.slice(0, 2)) : 0;
  };
  return { permissions, random: view.tools.random, call };
}

/** If a script is ended because it takes too much, or is refused a declared key, it has changed nothing. */
export function runScript(script: Script, view: View, budget: Budget): Outcome {
  const messages: Message[] = [];
  const mark = view.begin(script.permissions);
  try {
    return { reply: runLua(script, hostOf(view, script, messages, budget), budget), messages, steps: budget.steps };
  } catch (error) {
    if (error instanceof Missing) throw error;
    view.undo(mark);
    if (error instanceof DeclaredKeyRefused) return { reply: noPermission, messages: [], steps: budget.steps };
    const reply = isOverrun(error, budget) ? overrun : new Failure(`ERR ${(error as Error).message}`);
    return { reply, messages: [], steps: budget.steps };
  }
}
