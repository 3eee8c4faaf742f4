/** The library `string` of Lua 5.1. */

import { noteJoined } from '../budget/deferred-cost.js';
import { integerAt, longAt, textAt } from './arguments.js';
import { format } from './format.js';
import { type Machine, maxResults } from './machine.js';
import { findMatch, hasSpecials, type Match } from './patterns.js';
import {
  BadArgument,
  isText,
  isTrue,
  LuaError,
  type LuaFunction,
  LuaTable,
  toText,
  typeOf,
  type Value,
} from './values.js';

function charAt(args: readonly Value[], at: number): string {
  const code = integerAt(args, at);
  if (code < 0 || code > 255) throw new BadArgument(at, 'invalid value');
  return String.fromCharCode(code);
}

/** Converts a Lua position (1-based, or negative to count from the end) to a 0-based offset. */
function offsetOf(position: number, length: number): number {
  return position < 0 ? Math.max(length + position, 0) : position - 1;
}

/** Flips the case of the 26 letters starting at code `first`. A regex would hold all its matches in memory. */
function inOtherCase(text: string, first: number): string {
  const bytes = Buffer.from(text, 'latin1');
  for (let i = 0; i < bytes.length; i++) if (bytes[i]! >= first && bytes[i]! < first + 26) bytes[i]! ^= 0x20;
  return bytes.toString('latin1');
}

/** Maximum pattern length passed to `indexOf`, which can take quadratic time and cannot be interrupted. */
const maxIndexOfLength = 200;

function findPlain(text: string, pattern: string, from: number, machine: Machine): number {
  if (pattern.length <= maxIndexOfLength) return text.indexOf(pattern, from);
  const head = pattern.slice(0, maxIndexOfLength);
  for (let at = text.indexOf(head, from); at >= 0; at = text.indexOf(head, at + 1)) {
    machine.step(20 + (pattern.length >> 8));
    if (text.slice(at, at + pattern.length) === pattern) return at;
  }
  return -1;
}

/** The replacement for a match in `gsub`. */
function replacement(replacer: Value, { captures }: Match, whole: string, machine: Machine): string {
  let value: Value;
  if (replacer instanceof LuaTable) value = machine.index(replacer, captures[0], 0);
  else if (typeof replacer === 'function') value = machine.call(replacer, [...captures], 0)[0];
  else {
    machine.step(8 + (toText(replacer).length >> 4));
    let bytes = toText(replacer).length;
    return toText(replacer).replace(/%(.?)/gs, (spec, char: string) => {
      machine.step(8 + (whole.length >> 4));
      const capture = char === '0' ? whole : /\d/.test(char) ? captures[Number(char) - 1] : char || '\0';
      if (capture === undefined) throw new LuaError('invalid capture index');
      const part = toText(capture);
      bytes += part.length - spec.length;
      machine.checkStringLength(bytes);
      return part;
    });
  }
  if (!isTrue(value)) return whole;
  if (!isText(value)) throw new LuaError(`invalid replacement value (a ${typeOf(value)})`);
  return toText(value);
}

export function stringLibrary(machine: Machine): LuaTable {
  const find = (args: readonly Value[], name: string): Match | undefined => {
    const [text, pattern] = [textAt(args, 1), textAt(args, 2)];
    const from = Math.min(offsetOf(longAt(args, 3, 1), text.length), text.length);
    if (name !== 'find' || (!isTrue(args[3]) && hasSpecials(pattern)))
      return findMatch(text, pattern, Math.max(from, 0), machine);
    const at = findPlain(text, pattern, from, machine);
    machine.step(((at < 0 ? text.length : at) - from + pattern.length) >> 4);
    return at < 0 ? undefined : { from: at, to: at + pattern.length, captures: [pattern], hasCaptures: false };
  };

  /** Returns the first argument, charging for every character. */
  const whole = (args: readonly Value[]): string => {
    const text = textAt(args, 1);
    machine.step(2 * text.length);
    return text;
  };

  const functions: Readonly<Record<string, LuaFunction>> = {
    len: (args) => [(typeof args[0] === 'string' ? args[0] : textAt(args, 1)).length],
    lower: (args) => [inOtherCase(whole(args), 0x41)],
    upper: (args) => [inOtherCase(whole(args), 0x61)],
    reverse: (args) => [Buffer.from(whole(args), 'latin1').reverse().toString('latin1')],
    rep: (args) => {
      const [text, count] = [textAt(args, 1), Math.max(0, integerAt(args, 2))];
      machine.checkStringLength(text.length * count);
      machine.step((text.length * count) >> 4);
      return [text.repeat(count)];
    },
    sub: (args) => {
      const text = textAt(args, 1);
      const to = longAt(args, 3, -1);
      const from = Math.max(0, offsetOf(longAt(args, 2), text.length));
      return [text.slice(from, to < 0 ? Math.max(0, text.length + to + 1) : to)];
    },
    byte: (args) => {
      const text = textAt(args, 1);
      const first = longAt(args, 2, 1);
      const from = Math.max(0, offsetOf(first, text.length));
      const last = longAt(args, 3, first);
      const part = text.slice(from, last < 0 ? Math.max(0, text.length + last + 1) : last);
      if (part.length + args.length > maxResults) throw new LuaError('stack overflow (string slice too long)');
      return part.split('').map((char) => char.charCodeAt(0));
    },
    char: (args) => [args.map((_, i) => charAt(args, i + 1)).join('')],
    format: (args) => [format(args, machine)],
    find: (args) => {
      const match = find(args, 'find');
      if (!match) return [undefined];
      return [match.from + 1, match.to, ...(match.hasCaptures ? match.captures : [])];
    },
    match: (args) => [...(find(args, 'match')?.captures ?? [undefined])],
    gmatch: (args) => {
      // In `gmatch`, a leading `^` is a literal, not an anchor.
      const [text, pattern] = [textAt(args, 1), textAt(args, 2).replace(/^\^/, '%^')];
      let at = 0;
      const next: LuaFunction = () => {
        const match = at > text.length ? undefined : findMatch(text, pattern, at, machine);
        if (!match) return [];
        at = match.to === match.from ? match.to + 1 : match.to;
        return [...match.captures];
      };
      return [next];
    },
    gsub: (args) => {
      const [text, pattern, replacer] = [textAt(args, 1), textAt(args, 2), args[2]];
      const maxCount = integerAt(args, 4, text.length + 1);
      if (!isText(replacer) && typeof replacer !== 'function' && !(replacer instanceof LuaTable))
        throw new BadArgument(3, 'string/function/table expected');
      let [result, at, count] = ['', 0, 0];
      while (count < maxCount && at <= text.length) {
        const match = findMatch(text, pattern, at, machine);
        if (!match) break;
        count++;
        result = machine.joined(result, text.slice(at, match.from));
        result = machine.joined(result, replacement(replacer, match, text.slice(match.from, match.to), machine));
        at = match.to;
        if (match.to === match.from) result += text[at++] ?? '';
        if (pattern.startsWith('^')) break;
      }
      result = machine.joined(result, text.slice(at));
      noteJoined(result.length);
      return [result, count];
    },
  };
  return LuaTable.from({ ...functions, gfind: functions.gmatch });
}
