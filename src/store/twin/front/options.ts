/**
 * The options of SET, INCR, KEYS and COUNT. Only the kernel has SET with IFEQ, KEEPTTL, GET, EXAT or PXAT,
 * `INCR … PX ms`, `KEYS … AFTER key` and `COUNT prefix`.
 */

import { MAX_TTL_MS, OpFlag } from '../../../format/format.js';
import type { MessageName } from '../../../protocol/commands.js';
import { parseInteger } from '../text.js';

/** The first invalid word of a command, and the message about it. */
export interface Fault {
  readonly message: MessageName;
  readonly word: string;
}

export interface SetOptions {
  /** `OpFlag.nx`, `OpFlag.xx`, or 0. */
  readonly condition: number;
  /** 0: no deadline. */
  readonly ttlMs: number;
  readonly fault: Fault | undefined;
}

const FIRST = 3;
const units: ReadonlyMap<string, number> = new Map([
  ['EX', 1_000],
  ['PX', 1],
]);
const conditions: ReadonlyMap<string, number> = new Map([
  ['NX', OpFlag.nx],
  ['XX', OpFlag.xx],
]);
const none: SetOptions = { condition: 0, ttlMs: 0, fault: undefined };

/**
 * Parses the options of a SET from all words of its line: EX seconds or PX milliseconds, and NX or XX, in any order
 * after the value.
 */
export function setOptions(words: readonly string[]): SetOptions {
  if (words.length <= FIRST) return none;
  let condition = 0;
  let ttlMs = 0;
  const faulty = (message: MessageName, word: string): SetOptions => ({ condition, ttlMs, fault: { message, word } });
  for (let at = FIRST; at < words.length; at++) {
    const word = words[at]!;
    const option = /^[enpx]x$/i.test(word) ? word.toUpperCase() : '';
    const unit = units.get(option);
    if (unit !== undefined && ttlMs === 0 && at + 1 < words.length) {
      ttlMs = timeToLive(words[++at]!, unit);
      if (ttlMs === 0) return faulty('setTime', words[at]!);
    } else if (conditions.has(option) && condition === 0) condition = conditions.get(option)!;
    else return faulty(/^(?:ifeq|keepttl|get|[ep]xat)$/i.test(word) ? 'kernelOnly' : 'setOption', word);
  }
  return { condition, ttlMs, fault: undefined };
}

/** Returns the time to live in ms; 0 when the word is not a number within the bounds. */
function timeToLive(word: string, unit: number): number {
  const number = parseInteger(word);
  return number === undefined || number < 1n || number > BigInt(MAX_TTL_MS / unit) ? 0 : Number(number) * unit;
}

/** The syntax error in the arguments of INCR key [by] [PX ms]. */
export function incrFault(words: readonly string[]): Fault | undefined {
  const hasBy = words.length === 3 || words.length === 5;
  if (hasBy && parseInteger(words[2]!) === undefined) return { message: 'byNotInteger', word: words[2]! };
  if (words.length < 4) return undefined;
  const word = words.at(-2)!;
  return { message: /^px$/i.test(word) ? 'kernelOnly' : 'incrOption', word };
}

const MAX_KEYS_LIMIT = 1_000_000n;

/** The syntax error in the arguments of KEYS [prefix] [AFTER key] [LIMIT n]. A prefix makes their number odd. */
export function keysFault(words: readonly string[]): Fault | undefined {
  const first = words.length % 2 === 0 ? 2 : 1;
  for (let at = first; at < words.length; at += 2) {
    const [option, number] = [words[at]!, words[at + 1]!];
    if (/^after$/i.test(option)) return { message: 'kernelOnly', word: option };
    // The first word that is no option is the prefix.
    if (at > first || !/^limit$/i.test(option)) return { message: 'keysLimit', word: at === 1 ? number : option };
    const limit = parseInteger(number);
    if (!limit || limit < 1n || limit > MAX_KEYS_LIMIT) return { message: 'keysLimit', word: number };
  }
  return undefined;
}

export function countFault(words: readonly string[]): Fault | undefined {
  return words.length === 1 ? undefined : { message: 'kernelOnly', word: 'COUNT prefix' };
}
