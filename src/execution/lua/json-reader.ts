/** `cjson.decode`. Unlike JSON.parse, it preserves non-UTF-8 bytes and accepts C's number syntax. */
import type { Machine } from './machine.js';
import { LuaError, LuaTable, toNumber, type Value } from './values.js';

/** Token names for error messages. */
const punctuationTokens: Readonly<Record<string, string>> = {
  '{': 'T_OBJ_BEGIN',
  '}': 'T_OBJ_END',
  '[': 'T_ARR_BEGIN',
  ']': 'T_ARR_END',
  ':': 'T_COLON',
  ',': 'T_COMMA',
  '\0': 'T_END',
};
const escapes: Readonly<Record<string, string>> = {
  '"': '"',
  '\\': '\\',
  '/': '/',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
};
const scalars: ReadonlySet<string> = new Set(['T_STRING', 'T_NUMBER', 'T_BOOLEAN', 'T_NULL']);
const anyNumber = /[+-]?(?:0x[\da-f]+|inf(?:inity)?|nan|(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?)/iy;
const codePoint = /\\u[dD][89abAB][\da-fA-F]{2}\\u[dD][c-fC-F][\da-fA-F]{2}|\\u(?![dD][89a-fA-F])[\da-fA-F]{4}/y;

export class JsonReader {
  readonly #text: string;
  readonly #machine: Machine;
  readonly #maxDepth: number;
  /** Whether only JSON's number syntax is accepted. */
  readonly #isStrict: boolean;
  #at = 0;
  /** The last token's name (or error text), start offset and value. */
  #token = '';
  #tokenStart = 0;
  #value: Value;

  constructor(text: string, machine: Machine, maxDepth: number, isStrict: boolean) {
    this.#text = text;
    this.#machine = machine;
    this.#maxDepth = maxDepth;
    this.#isStrict = isStrict;
  }

  read(): Value {
    if (/^(\0.|.\0)/s.test(this.#text)) throw new LuaError('JSON parser does not support UTF-16 or UTF-32');
    this.#machine.step(this.#text.length >> 4);
    this.#next();
    const value = this.#readValue(1);
    if (this.#next() !== 'T_END') this.#fail('the end');
    return value;
  }

  #fail(expected: string): never {
    throw new LuaError(`Expected ${expected} but found ${this.#token} at character ${this.#tokenStart + 1}`);
  }

  /** The value that begins with the last token. */
  #readValue(depth: number): Value {
    if (scalars.has(this.#token)) return this.#value;
    const isArray = this.#token === 'T_ARR_BEGIN';
    if (!isArray && this.#token !== 'T_OBJ_BEGIN') this.#fail('value');
    if (depth > this.#maxDepth)
      throw new LuaError(`Found too many nested data structures (${depth}) at character ${this.#at}`);
    const [table, end] = [new LuaTable(), isArray ? 'T_ARR_END' : 'T_OBJ_END'];
    if (this.#next() === end) return table;
    for (let index = 1; ; index++, this.#next()) {
      table.set(isArray ? index : this.#key(), this.#readValue(depth + 1));
      this.#machine.chargeDeferredCost();
      if (this.#next() === end) return table;
      if (this.#token !== punctuationTokens[',']) this.#fail(`comma or ${isArray ? 'array' : 'object'} end`);
    }
  }

  #key(): Value {
    if (this.#token !== 'T_STRING') this.#fail('object key string');
    const key = this.#value;
    if (this.#next() !== 'T_COLON') this.#fail('colon');
    this.#next();
    return key;
  }

  #take(expression: RegExp): string {
    const from = this.#at;
    expression.lastIndex = from;
    if (expression.test(this.#text)) this.#at = expression.lastIndex;
    return this.#text.slice(from, this.#at);
  }

  #next(): string {
    this.#machine.step(2);
    if (this.#text.charCodeAt(this.#at) <= 32) this.#take(/[ \t\r\n]+/y);
    this.#tokenStart = this.#at;
    const first = this.#text[this.#at] ?? '\0';
    const punctuation = punctuationTokens[first];
    if (punctuation || first === '"') this.#at++;
    this.#token = punctuation ?? (first === '"' ? this.#string() : this.#word(first));
    return this.#token;
  }

  #word(first: string): string {
    const word = this.#take(/true|false|null/y);
    this.#value = word === 'null' ? null : word === 'true';
    if (word !== '') return word === 'null' ? 'T_NULL' : 'T_BOOLEAN';
    const number = first === '.' ? '' : this.#take(anyNumber);
    if (number === '' || (this.#isStrict && /^(\+|-?(0[\dx]|[in]))/i.test(number)))
      return /[-\d]/.test(first) || (first === '+' && !this.#isStrict) ? 'invalid number' : 'invalid token';
    this.#value = toNumber(number);
    return 'T_NUMBER';
  }

  #string(): string {
    for (let text = ''; ; this.#machine.step(4)) {
      text += this.#take(/[^"\\\0]+/y);
      const char = this.#text[this.#at];
      if (char === '"') {
        this.#at++;
        this.#value = text;
        return 'T_STRING';
      }
      const escaped = char === '\\' ? this.#escaped() : undefined;
      if (escaped === undefined) return this.#stringError();
      text += escaped;
    }
  }

  #escaped(): string | undefined {
    const simpleEscape = escapes[this.#text[this.#at + 1] ?? ''];
    if (simpleEscape) {
      this.#at += 2;
      return simpleEscape;
    }
    this.#machine.step(16);
    const code = this.#take(codePoint);
    return code === '' ? undefined : Buffer.from(JSON.parse(`"${code}"`) as string).toString('latin1');
  }

  #stringError(): string {
    this.#tokenStart = this.#at;
    if (this.#text[this.#at] !== '\\') return 'unexpected end of string';
    return this.#text[this.#at + 1] === 'u' ? 'invalid unicode escape code' : 'invalid escape code';
  }
}
