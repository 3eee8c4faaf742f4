/** Compiles and runs the scripts of EVAL. */

import { Quarters } from '../../../core/store/reserve.js';
import { sha1 } from '../../../shared/env/sha1.js';
import { type Budget, Overrun } from '../../budget/budget.js';
import type { Machine } from '../../lua/machine.js';
import { LuaError, type LuaFunction, LuaTable } from '../../lua/values.js';
import { Failure, type Reply } from '../replies/reply.js';
import { parseShebang } from './head.js';
import { Interpreter, type ScriptHost, syntaxFailure } from './interpreter.js';

export const writeFlagError = new Failure('ERR Can not execute a script with write flag using *_ro command.');

/** Returned instead of a reply when the step budget runs out. Nothing has changed. */
export const overrun = new Failure('ERR the script took too many steps; nothing was done');

/** Whether the script ran out of steps, or overflowed the main thread's stack (worker threads have a larger one). */
export function isOverrun(error: unknown, budget: Budget): boolean {
  return error instanceof Overrun || (error instanceof RangeError && !budget.thread);
}

/**
 * A script call. Create it with a single object literal: with a spread plus a property, every object would get its own
 * V8 shape.
 */
export interface Script {
  readonly source: string;
  /** True for an FCALL, where `source` is the function's name. */
  readonly isFunction?: boolean;
  /** The source's SHA-1 digest. Set only if every node has the source, so that a batch can carry just the digest. */
  readonly digest?: string | undefined;
  readonly keys: readonly string[];
  readonly args: readonly string[];
  /** True if the script must not write. */
  readonly isReadOnly: boolean;
}

/** The name of a script in logs: its digest, or the name of its function. */
export const labelOf = ({ source, isFunction }: Script): string => (isFunction ? source.slice(0, 128) : sha1(source));

const interpreter = new Interpreter('user_script', ['KEYS', 'ARGV']);

/** Checks that a script compiles. Returns the error or `overrun`, or undefined if it is valid. */
export function compileError(source: string, budget: Budget): Failure | undefined {
  const shebang = parseShebang(source);
  if (shebang instanceof Failure) return shebang;
  try {
    interpreter.compile(shebang.code, budget);
    return undefined;
  } catch (error) {
    if (error instanceof LuaError) return syntaxFailure(error);
    if (isOverrun(error, budget)) return overrun;
    throw error;
  }
}

/**
 * Runs a script. A Lua error becomes the reply and earlier writes stay, as in Redis. A ScriptEnd, a host error or a
 * JavaScript error (such as stack overflow) is thrown, and the caller then rolls back.
 */
export function runLua(script: Script, host: ScriptHost, budget: Budget): Reply {
  const shebang = parseShebang(script.source);
  if (shebang instanceof Failure) return shebang;
  if (script.isReadOnly && shebang.isReadOnly === false) return writeFlagError;
  if (shebang.allowsOom) host.grant(Quarters.consumers);
  const enter = (main: LuaFunction, { globals }: Machine) => {
    globals.set('KEYS', LuaTable.of(script.keys));
    globals.set('ARGV', LuaTable.of(script.args));
    return main([]);
  };
  const isReadOnly = script.isReadOnly || shebang.isReadOnly === true;
  return interpreter.run({ code: shebang.code, isReadOnly, enter, label: () => labelOf(script) }, host, budget);
}
