/** Runs a script: what it can see, and how its values become replies and the other way round. */

import type { Random } from '../../env/env.js';
import { sha1 } from '../../env/sha1.js';
import { Budget, Overrun } from '../../lua/budget.js';
import { ScriptCache } from '../../lua/cache.js';
import { paidBy } from '../../lua/deferred-cost.js';
import { addLibraries, addLibrary } from '../../lua/library.js';
import { Machine } from '../../lua/machine.js';
import { isText, LuaError, type LuaFunction, LuaTable, toText } from '../../lua/values.js';
import type { Permissions } from '../../protocol/permissions.js';
import { Quarters } from '../../store/reserve.js';
import { Failure, type Reply, ScriptFailure } from '../replies/reply.js';
import { headOf } from './head.js';
import { type Caller, redisLibrary } from './library.js';
import { toReply } from './values.js';

const chunk = 'user_script';
const mayWrite = new Failure('ERR Can not execute a script with write flag using *_ro command.');

/** In place of a reply: the budget was too small, and nothing has changed. */
export const overrun = new Failure('ERR the script took too many steps; nothing was done');

/** JavaScript throws a RangeError when its stack is full, and a thread for scripts has a larger one. */
export function isOverrun(error: unknown, budget: Budget): boolean {
  return error instanceof Overrun || (error instanceof RangeError && !budget.thread);
}

export interface Script {
  readonly source: string;
  readonly keys: readonly string[];
  readonly args: readonly string[];
  /** It may not write. */
  readonly isReadOnly: boolean;
}

/** What a script can reach. */
export interface ScriptHost {
  readonly permissions: Permissions | 'all' | 'none';
  readonly random: Pick<Random, 'float'>;
  /** `isHeard`: the script uses the reply. */
  call(args: readonly string[], isHeard: boolean, isReadOnly: boolean): Reply;
  /** Lets the request use a share of the reserve above the memory limit. */
  grant(quarters: Quarters): void;
}

/** All scripts of a thread run on one machine, because compiled code is bound to it. Runs do not nest. */
class Interpreter {
  readonly #idle = new Budget(Number.POSITIVE_INFINITY);
  readonly #machine = new Machine(this.#idle);
  readonly #cache = new ScriptCache(this.#machine, chunk);
  #running: (Caller & Pick<ScriptHost, 'random'>) | undefined;

  constructor() {
    const machine = this.#machine;
    addLibraries(machine, { float: () => this.#running!.random.float() });
    addLibrary(
      machine,
      'redis',
      redisLibrary(machine, () => this.#running!),
    );
    const { globals } = machine;
    // So they have their slots before the first run, which must not take more steps than later ones.
    for (const name of ['KEYS', 'ARGV']) globals.set(name, false);
    globals.meta = LuaTable.from({
      __index: ([, name]) => {
        throw new LuaError(`Script attempted to access nonexistent global variable '${toText(name)}'`);
      },
    });
    globals.isReadOnly = globals.meta.isReadOnly = true;
  }

  compile(code: string, budget: Budget): void {
    try {
      this.#cache.load(code, budget);
    } finally {
      this.#release();
    }
  }

  run({ source, keys, args }: Script, code: string, isReadOnly: boolean, host: ScriptHost, budget: Budget): Reply {
    const machine = this.#machine;
    const { permissions, random } = host;
    const call: Caller['call'] = (args, isHeard) => host.call(args, isHeard, isReadOnly);
    this.#running = { resp: 2, permissions, random, call };
    let main: LuaFunction | undefined;
    try {
      main = this.#cache.load(code, budget);
      machine.globals.set('KEYS', LuaTable.of(keys));
      machine.globals.set('ARGV', LuaTable.of(args));
      return toReply(paidBy(budget, () => main!([]))[0], this.#running.resp, machine);
    } catch (error) {
      if (error instanceof LuaError) return main ? failureOf(error, source, machine.line) : syntaxFailure(error);
      throw error;
    } finally {
      this.#release();
    }
  }

  /** The data of a run may be large, and the next run far off. */
  #release(): void {
    this.#running = undefined;
    this.#machine.reset(this.#idle);
    this.#machine.globals.set('KEYS', false);
    this.#machine.globals.set('ARGV', false);
  }
}

const interpreter = new Interpreter();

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

const syntaxFailure = ({ value }: LuaError): Failure =>
  new Failure(`ERR Error compiling script (new function): ${String(value)}`);

/** The error of a script that has failed: its text, the script and its line. */
function failureOf(error: LuaError, source: string, line: number): Failure {
  const { value } = error;
  const known = value instanceof LuaTable ? value.get('err') : `ERR ${toText(value)}`;
  const text = isText(known) ? toText(known) : 'ERR unknown error';
  return new ScriptFailure(`${text} script: ${sha1(source)}, on @${chunk}:${line}.`);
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
  return interpreter.run(script, head.code, script.isReadOnly || head.isReadOnly === true, host, budget);
}
