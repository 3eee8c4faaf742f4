/** The Lua environment of scripts and functions: what their code can access, and how results become replies. */

import type { Quarters } from '../../../core/store/reserve.js';
import type { Random } from '../../../shared/env/env.js';
import type { Permissions } from '../../../shared/protocol/permissions.js';
import { Budget } from '../../budget/budget.js';
import { paidBy } from '../../budget/deferred-cost.js';
import { ScriptCache } from '../../lua/cache.js';
import { addLibraries, addLibrary } from '../../lua/library.js';
import { Machine } from '../../lua/machine.js';
import { isText, LuaError, type LuaFunction, LuaTable, toText, type Value } from '../../lua/values.js';
import { Failure, type Reply, ScriptFailure } from '../replies/reply.js';
import { type Caller, redisLibrary } from './library.js';
import { toReply } from './values.js';

/** The server facilities that a running script uses. */
export interface ScriptHost {
  readonly permissions: Permissions | 'all' | 'none';
  readonly random: Pick<Random, 'float'>;
  /** Runs a command. `isReplyUsed` is false if the script discards the reply. */
  call(args: readonly string[], isReplyUsed: boolean, isReadOnly: boolean): Reply;
  /** Lets the request use a share of the reserve above the memory limit. */
  grant(quarters: Quarters): void;
}

interface Invocation {
  readonly code: string;
  readonly isReadOnly: boolean;
  /** Calls the compiled code. */
  enter(main: LuaFunction, machine: Machine): readonly Value[];
  /** The script's name in error messages. */
  label(): string;
}

/** Makes a table read-only, and makes reading a missing key throw. */
export function seal(table: LuaTable): LuaTable {
  table.meta = LuaTable.from({
    __index: ([, name]) => {
      throw new LuaError(`Script attempted to access nonexistent global variable '${toText(name)}'`);
    },
  });
  table.isReadOnly = table.meta.isReadOnly = true;
  return table;
}

/** Installs the global `redis`, and `server`, which is Valkey's name for the same table. */
export function setServerApi(machine: Machine, api: LuaTable): void {
  addLibrary(machine, 'redis', api);
  addLibrary(machine, 'server', api);
}

export const syntaxFailure = ({ value }: LuaError): Failure =>
  new Failure(`ERR Error compiling script (new function): ${String(value)}`);

export function errorText({ value }: LuaError): string {
  const errorValue = value instanceof LuaTable ? value.get('err') : `ERR ${toText(value)}`;
  return isText(errorValue) ? toText(errorValue) : 'ERR unknown error';
}

/** Runs scripts on one shared Lua machine, because compiled code is bound to its machine. Script calls do not nest. */
export class Interpreter {
  readonly #idleBudget = new Budget(Number.POSITIVE_INFINITY);
  readonly #machine = new Machine(this.#idleBudget);
  readonly #redis = redisLibrary(this.#machine, () => this.#currentCaller!);
  readonly #chunkName: string;
  readonly #inputGlobals: readonly string[];
  readonly #cache: ScriptCache;
  #currentCaller: (Caller & Pick<ScriptHost, 'random'>) | undefined;

  /** `inputGlobals` names the globals that are set for each script call. */
  constructor(chunkName: string, inputGlobals: readonly string[], freeCompileSteps?: number) {
    const machine = this.#machine;
    this.#chunkName = chunkName;
    this.#inputGlobals = inputGlobals;
    this.#cache = new ScriptCache(machine, chunkName, freeCompileSteps);
    addLibraries(machine, { float: () => this.#currentCaller!.random.float() });
    setServerApi(machine, this.#redis);
    // Define the input globals now, so that the first script call costs no more steps than later calls.
    for (const name of inputGlobals) machine.globals.set(name, false);
    seal(machine.globals);
  }

  compile(code: string, budget: Budget): void {
    try {
      this.#cache.load(code, budget);
    } finally {
      this.#release();
    }
  }

  run({ code, isReadOnly, enter, label }: Invocation, host: ScriptHost, budget: Budget): Reply {
    const machine = this.#machine;
    const { permissions, random } = host;
    const call: Caller['call'] = (args, isReplyUsed) => host.call(args, isReplyUsed, isReadOnly);
    this.#currentCaller = { resp: 2, permissions, random, call };
    let main: LuaFunction | undefined;
    try {
      main = this.#cache.load(code, budget);
      return toReply(paidBy(budget, () => enter(main!, machine))[0], this.#currentCaller.resp, machine);
    } catch (error) {
      if (!(error instanceof LuaError)) throw error;
      if (!main) return syntaxFailure(error);
      return new ScriptFailure(`${errorText(error)} script: ${label()}, on @${this.#chunkName}:${machine.line}.`);
    } finally {
      this.#release();
    }
  }

  /** Drops references to the script's data, which may be large and would otherwise stay until the next script runs. */
  #release(): void {
    this.#currentCaller = undefined;
    this.#machine.reset(this.#idleBudget);
    for (const name of this.#inputGlobals) this.#machine.globals.set(name, false);
  }
}
