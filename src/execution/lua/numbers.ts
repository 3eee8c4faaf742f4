/** The libraries `math` and `bit`. */
import { type Functions, integerAt, numberAt } from './arguments.js';
import type { Machine } from './machine.js';
import { BadArgument, LuaError, type LuaFunction, LuaTable, raise, type Value } from './values.js';

const maxInt32 = 2 ** 31 - 1;

/** `lrand48` of POSIX, which Redis gives to scripts: the same seed leads to the same numbers. */
class Rand48 {
  #state: bigint;

  constructor(seed: number) {
    this.#state = (BigInt(seed >>> 0) << 16n) | 0x330en;
  }

  float(): number {
    this.#state = BigInt.asUintN(48, this.#state * 0x5deece66dn + 11n);
    return (Number(this.#state >> 17n) % maxInt32) / maxInt32;
  }
}

/** `math.random` and `math.randomseed`. Until a script sets a seed, the numbers come from `unseeded`. */
function randomFunctions(machine: Machine, unseeded: { float(): number }): Functions {
  const state = machine.perRun(() => ({ source: unseeded }));
  return {
    random: (args) => {
      machine.step(8);
      const n = state().source.float();
      if (args.length === 0) return [n];
      if (args.length > 2) throw new LuaError('wrong number of arguments');
      const [from, to] = [args.length > 1 ? integerAt(args, 1) : 1, integerAt(args, args.length)];
      if (from > to) throw new BadArgument(args.length, 'interval is empty');
      return [from + Math.floor(n * ((to - from + 1) | 0))];
    },
    randomseed: (args) => {
      state().source = new Rand48(integerAt(args, 1));
      return [];
    },
  };
}

/** Computes n * 2^power in two halves, because the power alone may be out of range. */
const timesPowerOfTwo = (n: number, power: number): number => n * 2 ** (power >> 1) * 2 ** (power - (power >> 1));

function fractionAndPower(n: number): Value[] {
  if (n === 0 || !Number.isFinite(n)) return [n, 0];
  const nearestPower = Math.round(Math.log2(Math.abs(n)));
  const power = Math.abs(timesPowerOfTwo(n, -nearestPower)) >= 1 ? nearestPower + 1 : nearestPower;
  return [timesPowerOfTwo(n, -power), power];
}

const unary =
  (work: (n: number) => number): LuaFunction =>
  (args) => [work(numberAt(args, 1))];
const binary =
  (work: (a: number, b: number) => number): LuaFunction =>
  (args) => [work(numberAt(args, 1), numberAt(args, 2))];
const variadic =
  (work: (a: number, b: number) => number, at = numberAt): LuaFunction =>
  (args) => {
    let result = at(args, 1);
    for (let i = 2; i <= args.length; i++) result = work(result, at(args, i));
    return [result];
  };

const plainMathNames = 'abs ceil floor sqrt exp log log10 sin cos tan asin acos atan sinh cosh tanh'.split(
  ' ',
) as 'abs'[];
const mathFunctions: Functions = {
  ...Object.fromEntries(plainMathNames.map((name) => [name, unary(Math[name])])),
  atan2: binary(Math.atan2),
  deg: unary((n) => n / (Math.PI / 180)),
  rad: unary((n) => n * (Math.PI / 180)),
  fmod: binary((a, b) => a % b),
  mod: binary((a, b) => a % b),
  pow: binary(raise),
  ldexp: binary((n, power) => timesPowerOfTwo(n, power | 0)),
  max: variadic((a, b) => (b > a ? b : a)),
  min: variadic((a, b) => (b < a ? b : a)),
  frexp: (args) => fractionAndPower(numberAt(args, 1)),
  modf: (args) => {
    const n = numberAt(args, 1);
    return [Math.trunc(n), Number.isFinite(n) ? n % 1 : 1 / n];
  },
};

export function mathLibrary(machine: Machine, random: { float(): number }): LuaTable {
  return LuaTable.from({
    ...mathFunctions,
    ...randomFunctions(machine, random),
    pi: Math.PI,
    huge: Number.POSITIVE_INFINITY,
  });
}

/** Adding this constant rounds a number to an integer, half to even. */
const rounder = 2 ** 52 + 2 ** 51;
const bitsAt = (args: readonly Value[], at: number): number => (numberAt(args, at) + rounder) | 0;
const shift =
  (work: (n: number, by: number) => number): LuaFunction =>
  (args) => [work(bitsAt(args, 1), bitsAt(args, 2)) | 0];

export const bitFunctions: Functions = {
  band: variadic((a, b) => a & b, bitsAt),
  bor: variadic((a, b) => a | b, bitsAt),
  bxor: variadic((a, b) => a ^ b, bitsAt),
  lshift: shift((n, by) => n << by),
  rshift: shift((n, by) => n >>> by),
  arshift: shift((n, by) => n >> by),
  rol: shift((n, by) => (n << by) | (n >>> -by)),
  ror: shift((n, by) => (n >>> by) | (n << -by)),
  tobit: (args) => [bitsAt(args, 1)],
  bnot: (args) => [~bitsAt(args, 1)],
  bswap: (args) => {
    const n = bitsAt(args, 1);
    return [[0, 8, 16, 24].reduce((swapped, by) => (swapped << 8) | ((n >>> by) & 0xff), 0)];
  },
  tohex: (args) => {
    const allDigits = (bitsAt(args, 1) >>> 0).toString(16).padStart(8, '0');
    const digits = args.length > 1 ? bitsAt(args, 2) : 8;
    const text = allDigits.slice(Math.max(0, 8 - Math.abs(digits)));
    return [digits < 0 ? text.toUpperCase() : text];
  },
};
