/** Runs a script on a View: what it can see, and how its values become replies and the other way round. */

import { sha1 } from '../../env/sha1.js';
import { type Budget, Overrun } from '../../lua/budget.js';
import { compile } from '../../lua/compiler.js';
import { paidBy } from '../../lua/deferred-cost.js';
import { addLibraries } from '../../lua/library.js';
import { Machine } from '../../lua/machine.js';
import { isText, LuaError, LuaTable, ScriptEnd, toText } from '../../lua/values.js';
import type { Permissions } from '../../protocol/permissions.js';
import { reservedChannelError } from '../../protocol/sentinel.js';
import { Failure } from '../reply.js';
import { keysOf } from '../subcommands.js';
import type { Message, Outcome } from './atomic.js';
import { callCommand, keyRefusal, readOnly, refusalInScript } from './commands.js';
import { headOf } from './head.js';
import { type Caller, redisLibrary } from './library.js';
import { toReply } from './values.js';
import { Missing, type View } from './view.js';

const chunk = 'user_script';
const mayWrite = new Failure('ERR Can not execute a script with write flag using *_ro command.');

/** In place of a reply: the budget was too small, and nothing has changed. */
export const overrun = new Failure('ERR the script took too many steps; nothing was done');

/** JavaScript throws a RangeError when its stack is full, and a thread for scripts has a larger one. */
function isOverrun(error: unknown, budget: Budget): boolean {
  return error instanceof Overrun || (error instanceof RangeError && !budget.thread);
}

export interface Script {
  readonly source: string;
  readonly keys: readonly string[];
  readonly args: readonly string[];
  /** It may not write. */
  readonly isReadOnly: boolean;
  /** Those of the client that has sent it. */
  readonly permissions: Permissions | 'all' | 'none';
}

/** Why a source is no script, or `overrun`; undefined: it is one. */
export function problemOf(source: string, budget: Budget): Failure | undefined {
  const head = headOf(source);
  if (head instanceof Failure) return head;
  try {
    compile(head.code, new Machine(budget), chunk);
    return undefined;
  } catch (error) {
    if (error instanceof LuaError)
      return new Failure(`ERR Error compiling script (new function): ${String(error.value)}`);
    if (isOverrun(error, budget)) return overrun;
    throw error;
  }
}

// the run

/** The error of a script that has failed: its text, the script and its line. */
function failureOf(error: LuaError, source: string, line: number): Failure {
  const { value } = error;
  const known = value instanceof LuaTable ? value.get('err') : `ERR ${toText(value)}`;
  const text = isText(known) ? toText(known) : 'ERR unknown error';
  return new Failure(`${text} script: ${sha1(source)}, on @${chunk}:${line}.`);
}

/** Ends a script that was refused a key which it has declared. Redis would not have started it. */
class DeclaredKeyRefused extends ScriptEnd {}
const noPermission = new Failure('NOPERM this user has no permissions to access one of the keys used as arguments');

function callerOf(view: View, { permissions, isReadOnly, keys }: Script, messages: Message[], budget: Budget): Caller {
  const declared = new Set(permissions === 'all' ? [] : keys);
  const call: Caller['call'] = (words, isHeard) => {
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
  return { resp: 2, permissions, call };
}

function machineFor({ keys, args }: Script, view: View, caller: Caller, budget: Budget): Machine {
  const machine = new Machine(budget);
  addLibraries(machine, view.tools.random);
  machine.libraries.set('redis', () => redisLibrary(machine, caller));
  const { globals } = machine;
  globals.set('KEYS', LuaTable.of(keys));
  globals.set('ARGV', LuaTable.of(args));
  globals.meta = LuaTable.from({
    __index: (_, name) => {
      throw new LuaError(`Script attempted to access nonexistent global variable '${toText(name)}'`);
    },
  });
  globals.isReadOnly = globals.meta.isReadOnly = true;
  return machine;
}

/**
 * Runs a script up to its end. What it has changed before an error stays, as in Redis. If it is ended because it takes
 * too much, or is refused a declared key, it has changed nothing.
 */
export function runScript(script: Script, view: View, budget: Budget): Outcome {
  const { source, isReadOnly, permissions } = script;
  const head = headOf(source);
  if (head instanceof Failure) return { reply: head, messages: [], steps: 0 };
  if (isReadOnly && head.isReadOnly === false) return { reply: mayWrite, messages: [], steps: 0 };
  const messages: Message[] = [];
  const caller = callerOf(view, { ...script, isReadOnly: isReadOnly || head.isReadOnly === true }, messages, budget);
  const machine = machineFor(script, view, caller, budget);
  const mark = view.begin(permissions);
  try {
    const [result] = paidBy(budget, compile(head.code, machine, chunk));
    return { reply: toReply(result, caller.resp, machine), messages, steps: budget.steps };
  } catch (error) {
    if (error instanceof Missing) throw error;
    if (error instanceof LuaError)
      return { reply: failureOf(error, source, machine.line), messages, steps: budget.steps };
    // A ScriptEnd, or what JavaScript refuses: too many nested calls, for example.
    view.undo(mark);
    if (error instanceof DeclaredKeyRefused) return { reply: noPermission, messages: [], steps: budget.steps };
    const reply = isOverrun(error, budget) ? overrun : new Failure(`ERR ${(error as Error).message}`);
    return { reply, messages: [], steps: budget.steps };
  }
}
