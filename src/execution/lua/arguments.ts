/** Checks and converts the arguments of library functions. Positions start at 1. */
import { read } from '../budget/deferred-cost.js';
import { BadArgument, isText, type LuaFunction, LuaTable, toNumber, toText, typeOf, type Value } from './values.js';

export type Functions = Readonly<Record<string, LuaFunction>>;
type Arguments = readonly Value[];

function throwTypeMismatch(args: Arguments, at: number, type: string): never {
  throw new BadArgument(at, `${type} expected, got ${at > args.length ? 'no value' : typeOf(args[at - 1])}`);
}

export function valueAt(args: Arguments, at: number): Value {
  if (at > args.length) throw new BadArgument(at, 'value expected');
  return args[at - 1];
}

export function textAt(args: Arguments, at: number, defaultValue?: string): string {
  const value = args[at - 1];
  if (value === undefined && defaultValue !== undefined) return defaultValue;
  return isText(value) ? read(toText(value)) : throwTypeMismatch(args, at, 'string');
}

export function numberAt(args: Arguments, at: number, defaultValue?: number): number {
  const value = args[at - 1];
  if (value === undefined && defaultValue !== undefined) return defaultValue;
  return toNumber(value) ?? throwTypeMismatch(args, at, 'number');
}

/** Truncates an argument to an integer. A number that overflows 64 bits becomes INT64_MIN, as in C. */
export function longAt(args: Arguments, at: number, defaultValue?: number): number {
  const n = numberAt(args, at, defaultValue);
  return Math.abs(n) < 2 ** 63 ? Math.trunc(n) : -(2 ** 63);
}

/** The lower 32 bits of `longAt`. */
export function integerAt(args: Arguments, at: number, defaultValue?: number): number {
  return longAt(args, at, defaultValue) | 0;
}

export function tableAt(args: Arguments, at: number): LuaTable {
  const value = args[at - 1];
  return value instanceof LuaTable ? value : throwTypeMismatch(args, at, 'table');
}

export function functionAt(args: Arguments, at: number): LuaFunction {
  const value = args[at - 1];
  return typeof value === 'function' ? value : throwTypeMismatch(args, at, 'function');
}
