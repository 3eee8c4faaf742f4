/**
 * The options of SET, INCR, KEYS and COUNT. Only the kernel has SET with IFEQ, KEEPTTL, GET, EXAT or PXAT,
 * `INCR … PX ms`, `KEYS … AFTER key` and `COUNT prefix`.
 */

import { MAX_TTL_MS, OpFlag } from '../../../../shared/base/format.js';
import type { MessageName } from '../../../../shared/protocol/commands.js';
import { parseInteger } from '../text.js';

/** The first invalid argument of a command, and the message about it. */
export interface Fault {
  readonly message: MessageName;
  readonly arg: string;
}

export interface SetOptions {
  /** `OpFlag.nx`, `OpFlag.xx`, or 0. */
  readonly condition: number;
  /** The TTL in ms, or 0 for none. */
  readonly ttlMs: number;
  readonly fault: Fault | undefined;
}

const FIRST_OPTION = 3;
const msByTtlOption: ReadonlyMap<string, number> = new Map([
  ['EX', 1_000],
  ['PX', 1],
]);
const flagsByCondition: ReadonlyMap<string, number> = new Map([
  ['NX', OpFlag.nx],
  ['XX', OpFlag.xx],
]);
const noOptions: SetOptions = { condition: 0, ttlMs: 0, fault: undefined };

/**
 * Parses the options of a SET from all arguments of its line: EX seconds or PX milliseconds, and NX or XX, in any order
 * after the value.
 */
export function setOptions(args: readonly string[]): SetOptions {
  if (args.length <= FIRST_OPTION) return noOptions;
  let condition = 0;
  let ttlMs = 0;
  const withFault = (message: MessageName, arg: string): SetOptions => ({ condition, ttlMs, fault: { message, arg } });
  for (let at = FIRST_OPTION; at < args.length; at++) {
    const arg = args[at]!;
    const option = /^[enpx]x$/i.test(arg) ? arg.toUpperCase() : '';
    const unitMs = msByTtlOption.get(option);
    if (unitMs !== undefined && ttlMs === 0 && at + 1 < args.length) {
      ttlMs = timeToLive(args[++at]!, unitMs);
      if (ttlMs === 0) return withFault('setTime', args[at]!);
    } else if (flagsByCondition.has(option) && condition === 0) condition = flagsByCondition.get(option)!;
    else return withFault(/^(?:ifeq|keepttl|get|[ep]xat)$/i.test(arg) ? 'kernelOnly' : 'setOption', arg);
  }
  return { condition, ttlMs, fault: undefined };
}

/** Returns the time to live in ms; 0 when the argument is not a number within the bounds. */
function timeToLive(arg: string, unitMs: number): number {
  const number = parseInteger(arg);
  return number === undefined || number < 1n || number > BigInt(MAX_TTL_MS / unitMs) ? 0 : Number(number) * unitMs;
}

/** The syntax error in the arguments of INCR key [by] [PX ms]. */
export function incrFault(args: readonly string[]): Fault | undefined {
  const hasIncrement = args.length === 3 || args.length === 5;
  if (hasIncrement && parseInteger(args[2]!) === undefined) return { message: 'byNotInteger', arg: args[2]! };
  if (args.length < 4) return undefined;
  const arg = args.at(-2)!;
  return { message: /^px$/i.test(arg) ? 'kernelOnly' : 'incrOption', arg };
}

const MAX_KEYS_LIMIT = 1_000_000n;

/** The syntax error in KEYS [prefix] [AFTER key] [LIMIT n], if any. An odd argument count implies a prefix. */
export function keysFault(args: readonly string[]): Fault | undefined {
  const firstOptionAt = args.length % 2 === 0 ? 2 : 1;
  for (let at = firstOptionAt; at < args.length; at += 2) {
    const [option, number] = [args[at]!, args[at + 1]!];
    if (/^after$/i.test(option)) return { message: 'kernelOnly', arg: option };
    // The first argument that is not an option is the prefix.
    if (at > firstOptionAt || !/^limit$/i.test(option))
      return { message: 'keysLimit', arg: at === 1 ? number : option };
    const limit = parseInteger(number);
    if (!limit || limit < 1n || limit > MAX_KEYS_LIMIT) return { message: 'keysLimit', arg: number };
  }
  return undefined;
}

export function countFault(args: readonly string[]): Fault | undefined {
  return args.length === 1 ? undefined : { message: 'kernelOnly', arg: 'COUNT prefix' };
}
