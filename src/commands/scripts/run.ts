/** Compiles and runs the scripts of EVAL. */

import { sha1 } from '../../env/sha1.js';
import { type Budget, Overrun } from '../../lua/budget.js';
import type { Machine } from '../../lua/machine.js';
import { LuaError, type LuaFunction, LuaTable } from '../../lua/values.js';
import { Quarters } from '../../store/reserve.js';
import { Failure, type Reply } from '../replies/reply.js';
import { headOf } from './head.js';
import { Interpreter, type ScriptHost, syntaxFailure } from './interpreter.js';

export const mayWrite = new Failure('ERR Can not execute a script with write flag using *_ro command.');

/** In place of a reply: the budget was too small, and nothing has changed. */
export const overrun = new Failure('ERR the script took too many steps; nothing was done');

/** JavaScript throws a RangeError when its stack is full, and a thread for scripts has a larger one. */
export function isOverrun(error: unknown, budget: Budget): boolean {
  return error instanceof Overrun || (error instanceof RangeError && !budget.thread);
}

/** Make it with one literal: after a spread, V8 gives each object with a further property a shape of its own. */
export interface Script {
  readonly source: string;
  /** It is an FCALL, and `source` is the name of its function. */
  readonly isFunction?: boolean;
  /** Every node keeps the source, so a batch carries only this. */
  readonly digest?: string | undefined;
  readonly keys: readonly string[];
  readonly args: readonly string[];
  /** It may not write. */
  readonly isReadOnly: boolean;
}

/** The name of a script in logs: its digest, or the name of its function. */
export const labelOf = ({ source, isFunction }: Script): string => (isFunction ? source.slice(0, 128) : sha1(source));

const interpreter = new Interpreter('user_script', ['KEYS', 'ARGV']);

/** Why a source is no script, or `overrun`; undefined: it is one. */
export function problemOf(source: string, budget: Budget): Failure | undefined {
  const head = headOf(source);
  if (head instanceof Failure) return head;
  try {
    interpreter.compile(head.code, budget);
    return undefined;
  } catch (error) {
    if (error instanceof LuaError) return syntaxFailure(error);
    if (isOverrun(error, budget)) return overrun;
    throw error;
  }
}

/**
 * Runs a script up to its end. An error of Lua is its reply, and what it has changed before stays, as in Redis. It
 * throws a ScriptEnd, what the host throws, or what JavaScript refuses: too many nested calls, for example. The caller
 * then takes its changes back.
 */
export function runLua(script: Script, host: ScriptHost, budget: Budget): Reply {
  const head = headOf(script.source);
  if (head instanceof Failure) return head;
  if (script.isReadOnly && head.isReadOnly === false) return mayWrite;
  if (head.allowsOom) host.grant(Quarters.consumers);
  const enter = (main: LuaFunction, { globals }: Machine) => {
    globals.set('KEYS', LuaTable.of(script.keys));
    globals.set('ARGV', LuaTable.of(script.args));
    return main([]);
  };
  const isReadOnly = script.isReadOnly || head.isReadOnly === true;
  return interpreter.run({ code: head.code, isReadOnly, enter, label: () => labelOf(script) }, host, budget);
}
