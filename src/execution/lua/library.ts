/** The functions that every script has: those of Lua 5.1 without files, processes, coroutines and debugging. */

import type { Random } from '../../shared/env/env.js';
import { addCost } from '../budget/deferred-cost.js';
import { type Functions, functionAt, integerAt, tableAt, textAt, valueAt } from './arguments.js';
import { compile } from './compiler.js';
import { jsonLibrary } from './json.js';
import { tableFunctions, writableTableAt } from './lists.js';
import { type Machine, maxResults } from './machine.js';
import { messagePackFunctions } from './message-pack.js';
import { bitFunctions, mathLibrary } from './numbers.js';
import { stringLibrary } from './strings.js';
import { structFunctions } from './struct.js';
import {
  BadArgument,
  isText,
  isTrue,
  LuaError,
  type LuaFunction,
  LuaTable,
  toNumber,
  toText,
  typeOf,
  type Value,
} from './values.js';

/** Returns the value that `pcall` reports. As in Redis, a command error is reported as text, not as a table. */
function caughtValue({ value }: LuaError): Value {
  const text = value instanceof LuaTable ? value.get('err') : undefined;
  return isText(text) ? text : value;
}

function errorFunctions(machine: Machine): Functions {
  const protectedCall = (callee: Value, args: Value[], handle: (error: LuaError) => Value): Value[] =>
    machine.protect(
      () => [true, ...machine.call(callee, args, 0)],
      (error) => [false, handle(error)],
    );
  return {
    assert: (args) => {
      if (isTrue(valueAt(args, 1))) return args;
      throw new LuaError(textAt(args, 2, 'assertion failed!'));
    },
    error: (args) => {
      const [value, level] = [args[0], integerAt(args, 2, 1)];
      throw new LuaError(isText(value) && level > 0 ? machine.placeOfCaller(level) + toText(value) : value, true);
    },
    pcall: (args) => protectedCall(args[0], args.slice(1), caughtValue),
    xpcall: (args) => {
      const handler = valueAt(args, 2);
      return protectedCall(args[0], [], ({ value }) =>
        machine.protect(
          () => machine.call(handler, [value], 0)[0],
          () => 'error in error handling',
        ),
      );
    },
  };
}

/** The chunk name, in error messages, of code that a script has loaded. */
function chunkOf(name: string): string {
  if (/^[=@]/.test(name)) return name.slice(1);
  const [start] = /^[^\r\n]{0,43}/.exec(name)!;
  return `[string "${start}${start === name ? '' : '...'}"]`;
}

function loadFunctions(machine: Machine): Functions {
  const tryCompile = (source: string, name: string): Value[] => {
    machine.step(100);
    return machine.protect<Value[]>(
      () => [compile(source, machine, chunkOf(name))],
      ({ value }) => [undefined, value],
    );
  };
  return {
    loadstring: (args) => tryCompile(textAt(args, 1), textAt(args, 2, textAt(args, 1))),
    load: (args) => {
      for (let source = ''; ; ) {
        const [part] = machine.call(functionAt(args, 1), [], 0);
        if (part === undefined || part === '') return tryCompile(source, textAt(args, 2, '=(load)'));
        if (!isText(part)) return [undefined, `${machine.placeOfCaller(1)}reader function must return a string`];
        source += toText(part);
      }
    },
  };
}

const next: LuaFunction = (args) => {
  const table = tableAt(args, 1);
  if (!table.canIterateFrom(args[1])) throw new LuaError("invalid key to 'next'", true);
  return table.next(args[1])?.slice() ?? [undefined];
};

const nextElement: LuaFunction = (args) => {
  const at = integerAt(args, 2) + 1;
  const value = tableAt(args, 1).get(at);
  return value === undefined ? [] : [at, value];
};

function numberOfBase(text: string, base: number): Value {
  if (base < 2 || base > 36) throw new BadArgument(2, 'base out of range');
  addCost(30 + (text.length >> 2));
  const digits = '0123456789abcdefghijklmnopqrstuvwxyz'.slice(0, base);
  if (!new RegExp(`^[+-]?${base === 16 ? '(0x)?' : ''}[${digits}]+$`, 'i').test(text.trim())) return undefined;
  // C parses it as an unsigned 64-bit number.
  const n = Number.parseInt(text, base);
  return n < 0 ? n + 2 ** 64 : Math.min(n, 2 ** 64);
}

const plainFunctions: Functions = {
  next,
  pairs: (args) => [next, tableAt(args, 1), undefined],
  ipairs: (args) => [nextElement, tableAt(args, 1), 0],
  type: (args) => [typeOf(valueAt(args, 1))],
  tonumber: (args) => {
    const base = integerAt(args, 2, 10);
    return [base === 10 ? toNumber(valueAt(args, 1)) : numberOfBase(textAt(args, 1), base)];
  },
  select: (args) => {
    if (args[0] === '#') return [args.length - 1];
    const n = integerAt(args, 1);
    if (n === 0 || n <= -args.length) throw new BadArgument(1, 'index out of range');
    return args.slice(n);
  },
  unpack: (args) => {
    const table = tableAt(args, 1);
    const [from, to] = [integerAt(args, 2, 1), integerAt(args, 3, table.length)];
    if (to - from + args.length >= maxResults) throw new LuaError('too many results to unpack');
    const values: Value[] = [];
    for (let at = from; at <= to; at++) values.push(table.get(at));
    return values;
  },
  rawequal: (args) => [valueAt(args, 1) === valueAt(args, 2)],
  rawget: (args) => [tableAt(args, 1).get(valueAt(args, 2))],
  rawset: (args) => {
    const [table, key, value] = [writableTableAt(args, 1), valueAt(args, 2), valueAt(args, 3)];
    if (key === undefined || Number.isNaN(key)) throw new LuaError(`table index is ${key ?? 'nil'}`, true);
    table.set(key, value);
    return [table];
  },
  setmetatable: (args) => {
    const [table, meta] = [writableTableAt(args, 1), args[1]];
    if (args.length < 2 || !(meta === undefined || meta instanceof LuaTable))
      throw new BadArgument(2, 'nil or table expected');
    if (table.meta?.get('__metatable') !== undefined) throw new LuaError('cannot change a protected metatable');
    table.meta = meta;
    return [table];
  },
  // These are stubs, because JavaScript manages the memory.
  collectgarbage: ([option]) => [option === 'step' ? true : 0],
  gcinfo: () => [0],
};

function metaFunctions(machine: Machine): Functions {
  const addressesOfRun = machine.perRun(() => new Map<Value, string>([[null, '(nil)']]));
  return {
    tostring: (args) => {
      const value = valueAt(args, 1);
      if (typeof value !== 'object' && typeof value !== 'function') return [toText(value)];
      const handler = value instanceof LuaTable ? value.meta?.get('__tostring') : undefined;
      if (handler !== undefined) return [machine.call(handler, [value], 0)[0]];
      machine.step(30);
      const addresses = addressesOfRun();
      if (!addresses.has(value)) addresses.set(value, `0x${addresses.size.toString(16).padStart(12, '0')}`);
      return [`${typeOf(value)}: ${addresses.get(value)}`];
    },
    getmetatable: (args) => {
      const value = valueAt(args, 1);
      if (typeof value === 'string') return [LuaTable.from({ __index: machine.global('string') })];
      return [value instanceof LuaTable ? (value.meta?.get('__metatable') ?? value.meta) : undefined];
    },
  };
}

/** About the speed of the interpreter on a server's core. */
const stepsPerSecond = 30_000_000;

/**
 * As in Redis, `os` has only `clock`. It derives CPU time from the steps, because a script may run several times, and
 * should access the same keys each time.
 */
function osLibrary(machine: Machine): LuaTable {
  return LuaTable.from({
    clock: () => {
      machine.step();
      return [machine.steps / stepsPerSecond];
    },
  });
}

export function addLibrary(machine: Machine, name: string, library: LuaTable): void {
  library.isReadOnly = true;
  machine.globals.set(name, library);
}

/** Installs a machine's globals. */
export function addLibraries(machine: Machine, random: Pick<Random, 'float'>): void {
  const { globals } = machine;
  addLibrary(machine, 'string', stringLibrary(machine));
  addLibrary(machine, 'table', LuaTable.from(tableFunctions(machine)));
  addLibrary(machine, 'math', mathLibrary(machine, random));
  addLibrary(machine, 'os', osLibrary(machine));
  addLibrary(machine, 'bit', LuaTable.from(bitFunctions));
  addLibrary(machine, 'cjson', jsonLibrary(machine));
  addLibrary(machine, 'cmsgpack', LuaTable.from(messagePackFunctions(machine)));
  addLibrary(machine, 'struct', LuaTable.from(structFunctions(machine)));
  for (const functions of [plainFunctions, errorFunctions(machine), loadFunctions(machine), metaFunctions(machine)])
    for (const name in functions) globals.set(name, functions[name]);
  globals.set('_VERSION', 'Lua 5.1');
  globals.set('_G', globals);
}
