/** Splits a script of Lua 5.1 into tokens. Strings are bytes as Latin-1 text. */
import type { Machine } from './machine.js';
import { LuaError } from './values.js';

export interface Token {
  /** `name`, `string`, `number`, `eof`, or a keyword or symbol itself. */
  readonly kind: string;
  readonly text: string;
  readonly value: number;
  /** The token's location: its line number plus the base from `Machine.addChunk`. */
  readonly line: number;
  /** The token's text in an error message. */
  readonly shown: string;
}

/** Steps charged for lexing and compiling one token. */
const stepsPerToken = 60;
const keywords = new Set(
  'and break do else elseif end false for function if in local nil not or repeat return then true until while'.split(
    ' ',
  ),
);
const symbols = ['...', '..', '==', '~=', '<=', '>=', ...'+-*/%^#<>=(){}[];:,.'];
const escapes: Readonly<Record<string, string>> = { a: '\x07', b: '\b', f: '\f', n: '\n', r: '\r', t: '\t', v: '\v' };

export function tokensOf(source: string, chunk: string, lineBase: number, machine: Machine): readonly Token[] {
  return new Lexer(source, chunk, lineBase).run(machine);
}

class Lexer {
  readonly #source: string;
  readonly #chunk: string;
  readonly #lineBase: number;
  readonly #tokens: Token[] = [];
  #at = 0;
  #line = 1;

  constructor(source: string, chunk: string, lineBase: number) {
    this.#lineBase = lineBase;
    this.#source = source;
    this.#chunk = chunk;
  }

  run(machine: Machine): readonly Token[] {
    machine.step(this.#source.length);
    while (this.#skipBlanks()) {
      machine.step(stepsPerToken);
      this.#next();
    }
    this.#add('eof', '<eof>');
    return this.#tokens;
  }

  #fail(what: string, near: string): never {
    throw new LuaError(`${this.#chunk}:${this.#line}: ${what} near '${near}'`, true);
  }

  #add(kind: string, text: string, value = 0, shown = text): void {
    this.#tokens.push({ kind, text, value, line: this.#lineBase + this.#line, shown });
  }

  /** Consumes a match of the expression at this position, and returns its first group. */
  #match(expression: RegExp): string | undefined {
    expression.lastIndex = this.#at;
    const found = expression.exec(this.#source);
    if (!found) return undefined;
    this.#at += found[0].length;
    return found[1] ?? found[0];
  }

  /** Skips blanks and comments. False at the end. */
  #skipBlanks(): boolean {
    for (;;) {
      const blanks = this.#match(/[ \t\r\n\f\v]+/y);
      if (blanks !== undefined) this.#line += blanks.split('\n').length - 1;
      else if (this.#source.startsWith('--', this.#at)) {
        this.#at += 2;
        if (this.#longString('comment') === undefined) this.#match(/[^\r\n]*/y);
      } else return this.#at < this.#source.length;
    }
  }

  /** A string in long brackets, which may have any number of equals signs. */
  #longString(what = 'string'): string | undefined {
    const start = this.#at;
    const equalsSigns = this.#match(/\[(=*)\[/y);
    if (equalsSigns === undefined) return undefined;
    const end = this.#source.indexOf(`]${equalsSigns}]`, this.#at);
    this.#line += this.#source.slice(start, end < 0 ? undefined : end).split('\n').length - 1;
    if (end < 0) this.#fail(`unfinished long ${what}`, '<eof>');
    const text = this.#source.slice(this.#at, end);
    this.#at = end + equalsSigns.length + 2;
    return text.replace(/\r\n?|\n\r/g, '\n').replace(/^\n/, '');
  }

  #next(): void {
    const name = this.#match(/[A-Za-z_]\w*/y);
    const quote = this.#source[this.#at]!;
    if (name !== undefined) this.#add(keywords.has(name) ? name : 'name', name);
    else if (/^\.?\d/.test(this.#source.slice(this.#at, this.#at + 2))) this.#number();
    else if (quote === '"' || quote === "'") this.#string(quote);
    else {
      const longString = this.#longString();
      if (longString === undefined) this.#symbol(quote);
      else this.#add('string', longString, 0, `[[${longString}]]`);
    }
  }

  #symbol(first: string): void {
    const symbol = symbols.find((one) => this.#source.startsWith(one, this.#at)) ?? first;
    this.#at += symbol.length;
    this.#add(symbol, symbol);
  }

  #number(): void {
    const text = this.#match(/0[xX][\dA-Fa-f]+|(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?/y)!;
    const rest = this.#match(/[\w.]+/y);
    if (rest !== undefined) this.#fail('malformed number', text + rest);
    this.#add('number', text, Number(text));
  }

  #string(quote: string): void {
    let text = '';
    this.#at++;
    for (;;) {
      text += this.#match(quote === '"' ? /[^"\\\r\n]+/y : /[^'\\\r\n]+/y) ?? '';
      const char = this.#source[this.#at++];
      if (char === quote) break;
      if (char !== '\\') this.#fail('unfinished string', char === undefined ? '<eof>' : quote + text);
      text += this.#escape(quote + text);
    }
    this.#add('string', text, 0, quote + text + quote);
  }

  #escape(textSoFar: string): string {
    const digits = this.#match(/\d{1,3}/y);
    if (digits !== undefined) {
      if (Number(digits) > 255) this.#fail('escape sequence too large', textSoFar);
      return String.fromCharCode(Number(digits));
    }
    if (this.#match(/\r\n?|\n\r?/y) !== undefined) {
      this.#line++;
      return '\n';
    }
    const char = this.#source[this.#at++] ?? '';
    return escapes[char] ?? char;
  }
}
