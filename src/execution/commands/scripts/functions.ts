/**
 * Loads function libraries, and runs their functions.
 *
 * Invariant: no upvalue outlives a call, because each call runs the library's top level anew. Such state would differ
 * between nodes, survive a rolled-back call, and grow without a bound. The top level registers the same functions
 * each time, because a library is accepted only if its top level uses no stateful global, such as `math`.
 */

import { Quarters } from '../../../core/store/reserve.js';
import { Budget, Overrun, ScriptEnd } from '../../budget/budget.js';
import { paidBy } from '../../budget/deferred-cost.js';
import { compile } from '../../lua/compiler.js';
import { addLibrary } from '../../lua/library.js';
import { Machine } from '../../lua/machine.js';
import { stringLibrary } from '../../lua/strings.js';
import { LuaError, type LuaFunction, LuaTable } from '../../lua/values.js';
import { Failure, type Reply } from '../replies/reply.js';
import { errorText, Interpreter, type ScriptHost, seal, setServerApi } from './interpreter.js';
import { loadingLibrary } from './library.js';
import type { FunctionIndex, Library } from './library-records.js';
import { type Registration, registerFunction, splitLibrary } from './registration.js';
import { isOverrun, overrun, type Script, writeFlagError } from './run.js';

const chunkName = 'user_function';
/** Step limit for a library's top level. Every FCALL reruns it, so it must leave most of a round's budget unused. */
const maxLoadSteps = 1_000_000;
/** Compile steps exempt from the budget, enough for about 60,000 tokens: a library may bundle a whole package. */
const freeCompileSteps = 4_000_000;

const notFound = new Failure('ERR Function not found');

/** The functions registered by the library top level that is currently running. */
let registeredFunctions: Map<string, Registration> | undefined;
let interpreter: Interpreter | undefined;

const redisAtTopLevel = seal(
  loadingLibrary((args) => {
    registerFunction(registeredFunctions, args);
    return [];
  }),
);

function runTopLevel(main: LuaFunction, machine: Machine): ReadonlyMap<string, Registration> {
  const redis = machine.globals.get('redis') as LuaTable;
  setServerApi(machine, redisAtTopLevel);
  registeredFunctions = new Map();
  try {
    main([]);
    return registeredFunctions;
  } finally {
    registeredFunctions = undefined;
    setServerApi(machine, redis);
  }
}

/**
 * Compiles a library and collects its functions. Returns a Failure if it is invalid, and `overrun` if the budget runs
 * out.
 */
export function libraryOf(source: string, budget: Budget): Library | Failure {
  const parts = splitLibrary(source);
  if (parts instanceof Failure) return parts;
  const machine = new Machine(budget);
  setServerApi(machine, redisAtTopLevel);
  // Needed for method calls on strings.
  addLibrary(machine, 'string', stringLibrary(machine));
  seal(machine.globals);
  const loadBudget = new Budget(maxLoadSteps, budget.thread, budget.isLate);
  const registrationFailure = (why: string) => new Failure(`ERR Error registering functions: ${why}`);
  let main: LuaFunction | undefined;
  try {
    main = compile(parts.code, machine, chunkName);
    machine.reset(loadBudget);
    machine.addChunk(chunkName);
    const registrations = paidBy(loadBudget, () => runTopLevel(main!, machine));
    machine.chargeDeferredCost();
    const functions = [...registrations.values()].map(({ callback: _, ...info }) => info);
    return functions.length > 0 ? { ...parts, functions } : new Failure('ERR No functions registered');
  } catch (error) {
    if (error instanceof LuaError)
      return main
        ? registrationFailure(errorText(error))
        : new Failure(`ERR Error compiling function: ${String(error.value)}`);
    if (error instanceof Overrun && loadBudget.steps > maxLoadSteps)
      return registrationFailure('ERR FUNCTION LOAD timeout');
    if (isOverrun(error, budget)) return overrun;
    if (error instanceof ScriptEnd || error instanceof RangeError) return registrationFailure(`ERR ${error.message}`);
    throw error;
  }
}

/** Runs an FCALL. Errors are handled as in `runLua`. */
export function runFunction(call: Script, index: FunctionIndex | undefined, host: ScriptHost, budget: Budget): Reply {
  const key = call.source.toLowerCase();
  const library = index?.get(key);
  if (!library) return notFound;
  const { name, flags } = library.functions.find((one) => one.name.toLowerCase() === key)!;
  const isReadOnly = flags.includes('no-writes');
  if (call.isReadOnly && !isReadOnly) return writeFlagError;
  if (flags.includes('allow-oom')) host.grant(Quarters.consumers);
  interpreter ??= new Interpreter(chunkName, [], freeCompileSteps);
  const enter = (main: LuaFunction, machine: Machine) => {
    const callback = runTopLevel(main, machine).get(key)?.callback;
    return machine.call(callback, [LuaTable.of(call.keys), LuaTable.of(call.args)], 0);
  };
  return interpreter.run({ code: library.code, isReadOnly, enter, label: () => name }, host, budget);
}
