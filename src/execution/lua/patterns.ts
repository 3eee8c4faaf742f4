/**
 * The patterns of Lua 5.1: classes (`%d`), sets (`[a-z]`), repetitions (`*`, `+`, `-`, `?`), anchors, captures, `%b()`
 * and `%f[set]`. The matcher is that of the reference manual, §5.4.1.
 */
import type { Machine } from './machine.js';
import { LuaError, type Value } from './values.js';

const classes: Readonly<Record<string, RegExp>> = {
  a: /[A-Za-z]/,
  c: /[\x00-\x1f\x7f]/,
  d: /\d/,
  l: /[a-z]/,
  p: /[!-/:-@[-`{-~]/,
  s: /[ \t\r\n\f\v]/,
  u: /[A-Z]/,
  w: /[A-Za-z0-9]/,
  x: /[\dA-Fa-f]/,
  z: /\0/,
};

/** Whether a character is in the class `%letter`. An upper-case letter negates the class. */
function inClass(char: string, letter: string): boolean {
  const classPattern = classes[letter.toLowerCase()];
  if (!classPattern) return letter === char;
  return classPattern.test(char) === (letter === letter.toLowerCase());
}

/** A capture's start and length. The length is -1 while it is open, and -2 for a position capture. */
interface Capture {
  readonly from: number;
  length: number;
}

export interface Match {
  readonly from: number;
  readonly to: number;
  /** The captures, or the whole match if the pattern has none. */
  readonly captures: readonly Value[];
  /** The pattern has captures. */
  readonly hasCaptures: boolean;
}

class Matcher {
  readonly #text: string;
  readonly #pattern: string;
  readonly #machine: Machine;
  captures: Capture[] = [];

  constructor(text: string, pattern: string, machine: Machine) {
    this.#text = text;
    this.#pattern = pattern;
    this.#machine = machine;
  }

  /** Matches the pattern from offset `p` against the text from offset `s`. Returns the match's end, or -1. */
  match(s: number, p: number): number {
    this.#machine.step(2);
    const pattern = this.#pattern;
    if (p >= pattern.length) return s;
    const char = pattern[p];
    if (char === '(') return pattern[p + 1] === ')' ? this.#open(s, p + 2, -2) : this.#open(s, p + 1, -1);
    if (char === ')') return this.#close(s, p + 1);
    if (char === '$' && p + 1 === pattern.length) return s === this.#text.length ? s : -1;
    if (char === '%' && pattern[p + 1] === 'b') return this.#balance(s, p + 2);
    if (char === '%' && pattern[p + 1] === 'f') return this.#frontier(s, p + 2);
    if (char === '%' && /\d/.test(pattern[p + 1] ?? '')) return this.#matchBackReference(s, p);
    return this.#matchItem(s, p);
  }

  #matchItem(s: number, p: number): number {
    const end = this.#itemEnd(p);
    const quantifier = this.#pattern[end];
    if (quantifier === '?') {
      const matchEnd = this.#matchesChar(s, p, end) ? this.match(s + 1, end + 1) : -1;
      return matchEnd >= 0 ? matchEnd : this.match(s, end + 1);
    }
    if (quantifier === '*') return this.#matchGreedy(s, p, end, 0);
    if (quantifier === '+') return this.#matchGreedy(s, p, end, 1);
    if (quantifier === '-') return this.#matchLazy(s, p, end);
    return this.#matchesChar(s, p, end) ? this.match(s + 1, end) : -1;
  }

  #matchGreedy(s: number, p: number, end: number, minCount: number): number {
    let count = 0;
    for (; this.#matchesChar(s + count, p, end); count++) this.#machine.step();
    for (; count >= minCount; count--) {
      const matchEnd = this.match(s + count, end + 1);
      if (matchEnd >= 0) return matchEnd;
    }
    return -1;
  }

  #matchLazy(s: number, p: number, end: number): number {
    for (let at = s; ; at++) {
      const matchEnd = this.match(at, end + 1);
      if (matchEnd >= 0) return matchEnd;
      if (!this.#matchesChar(at, p, end)) return -1;
    }
  }

  /** The end of the single character, class or set that begins at `p`. */
  #itemEnd(p: number): number {
    const pattern = this.#pattern;
    if (pattern[p] === '%') {
      if (p + 1 >= pattern.length) throw new LuaError("malformed pattern (ends with '%')");
      return p + 2;
    }
    if (pattern[p] !== '[') return p + 1;
    let end = pattern[p + 1] === '^' ? p + 2 : p + 1;
    do {
      if (end >= pattern.length) throw new LuaError("malformed pattern (missing ']')");
      end += pattern[end] === '%' ? 2 : 1;
    } while (pattern[end] !== ']');
    // Charge for scanning the set here, because `#inSet` does not run at the end of the text.
    this.#machine.step((end - p) >> 2);
    return end + 1;
  }

  #matchesChar(s: number, p: number, end: number): boolean {
    const char = this.#text[s];
    if (char === undefined) return false;
    const first = this.#pattern[p]!;
    if (first === '.') return true;
    if (first === '%') return inClass(char, this.#pattern[p + 1]!);
    return first === '[' ? this.#inSet(char, p, end - 1) : first === char;
  }

  #inSet(char: string, p: number, end: number): boolean {
    const pattern = this.#pattern;
    this.#machine.step(end - p);
    const isNegated = pattern[p + 1] === '^';
    for (let at = isNegated ? p + 2 : p + 1; at < end; at++) {
      if (pattern[at] === '%') {
        if (inClass(char, pattern[++at]!)) return !isNegated;
      } else if (pattern[at + 1] === '-' && at + 2 < end) {
        if (pattern[at]! <= char && char <= pattern[at + 2]!) return !isNegated;
        at += 2;
      } else if (pattern[at] === char) return !isNegated;
    }
    return isNegated;
  }

  #open(s: number, p: number, length: number): number {
    if (this.captures.length >= 32) throw new LuaError('too many captures');
    this.captures.push({ from: s, length });
    const matchEnd = this.match(s, p);
    if (matchEnd < 0) this.captures.pop();
    return matchEnd;
  }

  #close(s: number, p: number): number {
    const capture = this.captures.findLast(({ length }) => length === -1);
    if (!capture) throw new LuaError('invalid pattern capture');
    capture.length = s - capture.from;
    const matchEnd = this.match(s, p);
    if (matchEnd < 0) capture.length = -1;
    return matchEnd;
  }

  #balance(s: number, p: number): number {
    const [open, close] = [this.#pattern[p], this.#pattern[p + 1]];
    if (close === undefined) throw new LuaError('unbalanced pattern');
    if (this.#text[s] !== open) return -1;
    for (let at = s + 1, depth = 1; at < this.#text.length; at++) {
      this.#machine.step();
      if (this.#text[at] === close && --depth === 0) return this.match(at + 1, p + 2);
      if (this.#text[at] === open) depth++;
    }
    return -1;
  }

  #frontier(s: number, p: number): number {
    if (this.#pattern[p] !== '[') throw new LuaError("missing '[' after '%f' in pattern");
    const end = this.#itemEnd(p);
    const [before, after] = [this.#text[s - 1] ?? '\0', this.#text[s] ?? '\0'];
    return !this.#inSet(before, p, end - 1) && this.#inSet(after, p, end - 1) ? this.match(s, end) : -1;
  }

  /** `%1`: a back-reference. */
  #matchBackReference(s: number, p: number): number {
    const capture = this.captures[Number(this.#pattern[p + 1]) - 1];
    if (!capture || capture.length === -1) throw new LuaError('invalid capture index');
    const text = this.#text.slice(capture.from, capture.from + capture.length);
    this.#machine.step(text.length >> 4);
    return this.#text.startsWith(text, s) ? this.match(s + text.length, p + 2) : -1;
  }

  captured(from: number, to: number): Value[] {
    if (this.captures.length === 0) return [this.#text.slice(from, to)];
    return this.captures.map(({ from: start, length }) => {
      if (length === -1) throw new LuaError('unfinished capture');
      return length === -2 ? start + 1 : this.#text.slice(start, start + length);
    });
  }
}

/** The first match in a text from an offset on. */
export function findMatch(text: string, pattern: string, from: number, machine: Machine): Match | undefined {
  const isAnchored = pattern.startsWith('^');
  machine.step(8);
  const matcher = new Matcher(text, pattern, machine);
  for (let s = from; s <= text.length; s++) {
    matcher.captures = [];
    const to = matcher.match(s, isAnchored ? 1 : 0);
    if (to >= 0) return { from: s, to, captures: matcher.captured(s, to), hasCaptures: matcher.captures.length > 0 };
    if (isAnchored) return undefined;
  }
  return undefined;
}

export const hasSpecials = (pattern: string): boolean => /[\^$*+?.([%-]/.test(pattern);
