/** The library `cjson`, as scripts of Redis have it. */
import { integerAt, textAt } from './arguments.js';
import { JsonReader } from './json-reader.js';
import type { Machine } from './machine.js';
import { BadArgument, isText, LuaError, type LuaFunction, LuaTable, showNumber, typeOf, type Value } from './values.js';

/** The settings, by the name of their accessor. A change lasts until the script ends. */
const newSettings = () => ({
  /** Whether sparse arrays become objects; then the length/element ratio and the length that make one sparse. */
  encode_sparse_array: [false, 2, 10] as [boolean, number, number],
  encode_max_depth: [1_000] as [number],
  decode_max_depth: [1_000] as [number],
  encode_number_precision: [14] as [number],
  encode_keep_buffer: [true],
  encode_invalid_numbers: [false] as [boolean | 'null'],
  decode_invalid_numbers: [true],
});
type Settings = ReturnType<typeof newSettings>;

const escapes: Readonly<Record<string, string>> = {
  '"': '\\"',
  '\\': '\\\\',
  '/': '\\/',
  '\b': '\\b',
  '\f': '\\f',
  '\n': '\\n',
  '\r': '\\r',
  '\t': '\\t',
};
const needsEscape = /["\\/\x00-\x1f\x7f]/g;

function quoted(text: string, machine: Machine): string {
  let [escapedText, at] = ['', 0];
  // Escape one at a time, because `replace` would find all matches before any step is charged.
  needsEscape.lastIndex = 0;
  while (needsEscape.test(text)) {
    machine.step(8);
    const char = text[needsEscape.lastIndex - 1]!;
    escapedText = machine.joined(escapedText, text.slice(at, needsEscape.lastIndex - 1));
    escapedText += escapes[char] ?? `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`;
    at = needsEscape.lastIndex;
  }
  return `"${machine.joined(escapedText, text.slice(at))}"`;
}

function numberText(n: number, settings: Settings): string {
  const [invalidNumberMode] = settings.encode_invalid_numbers;
  if (Number.isFinite(n)) return showNumber(n, settings.encode_number_precision[0]);
  if (!invalidNumberMode) throw new LuaError('Cannot serialise number: must not be NaN or Inf');
  return invalidNumberMode === 'null' ? invalidNumberMode : Number.isNaN(n) ? 'nan' : showNumber(n);
}

/** The array length of a table with these keys, or 0 if it encodes as an object. */
function arrayLength(keys: readonly Value[], settings: Settings): number {
  if (!keys.every((key): key is number => typeof key === 'number' && Number.isInteger(key) && key > 0)) return 0;
  const length = keys.reduce((a, b) => Math.max(a, b), 0);
  // Redis counts the length in 32 bits. So a table with a larger key, such as a date in ms, is an object there.
  if (length >= 2 ** 31) return 0;
  const [convertsSparse, ratio, safeLength] = settings.encode_sparse_array;
  if (ratio === 0 || length <= safeLength || length <= ratio * keys.length) return length;
  if (convertsSparse) return 0;
  throw new LuaError('Cannot serialise table: excessively sparse array');
}

/** Encodes a value as JSON. Non-ASCII bytes pass through, because strings are already UTF-8. */
function encode(value: Value, machine: Machine, settings: Settings, depth: number): string {
  machine.step(typeof value === 'string' ? 6 + (value.length >> 3) : 6);
  if (value === undefined || value === null) return 'null';
  if (typeof value === 'string') return quoted(value, machine);
  if (typeof value === 'boolean') return String(value);
  if (typeof value === 'number') return numberText(value, settings);
  if (typeof value === 'function') throw new LuaError('Cannot serialise function: type not supported');
  if (depth > settings.encode_max_depth[0]) throw new LuaError(`Cannot serialise, excessive nesting (${depth})`);
  const keys = value.keys();
  const length = arrayLength(keys, settings);
  let text = '';
  for (let i = 0; i < (length || keys.length); i++) {
    if (i > 0) text += ',';
    if (length === 0) text = machine.joined(text, `${encode(nameOf(keys[i], settings), machine, settings, depth)}:`);
    text = machine.joined(text, encode(value.get(length > 0 ? i + 1 : keys[i]), machine, settings, depth + 1));
  }
  return length > 0 ? `[${text}]` : `{${text}}`;
}

function nameOf(key: Value, settings: Settings): string {
  if (!isText(key)) throw new LuaError(`Cannot serialise ${typeOf(key)}: table key must be a number or string`);
  return typeof key === 'number' ? numberText(key, settings) : key;
}

function numberSetting(name: string, args: readonly Value[], at: number): number {
  const [min, max] = [at > 1 ? 0 : 1, name === 'encode_number_precision' ? 14 : 2 ** 31 - 1];
  const n = integerAt(args, at);
  if (n < min || n > max) throw new BadArgument(1, `expected integer between ${min} and ${max}`);
  return n;
}

function switchSetting(name: string, args: readonly Value[], at: number): Value {
  if (typeof args[at - 1] === 'boolean') return args[at - 1];
  const word = textAt(args, at);
  if (word === 'null' && name === 'encode_invalid_numbers') return word;
  if (word !== 'on' && word !== 'off') throw new BadArgument(at, `invalid option '${word}'`);
  return word === 'on';
}

function setter(name: keyof Settings, settings: () => Settings): LuaFunction {
  return (args) => {
    const values: Value[] = settings()[name];
    if (args.length > values.length) throw new BadArgument(values.length + 1, 'found too many arguments');
    for (const [i, oldValue] of values.entries())
      if (args[i] !== undefined)
        values[i] = (typeof oldValue === 'number' ? numberSetting : switchSetting)(name, args, i + 1);
    return [...values];
  };
}

function expectOneArg(args: readonly Value[]): readonly Value[] {
  if (args.length !== 1) throw new BadArgument(1, 'expected 1 argument');
  return args;
}

export function jsonLibrary(machine: Machine, settings = machine.perRun(newSettings)): LuaTable {
  const names = Object.keys(newSettings()) as (keyof Settings)[];
  return LuaTable.from({
    ...Object.fromEntries(names.map((name) => [name, setter(name, settings)])),
    encode: (args) => [encode(expectOneArg(args)[0], machine, settings(), 1)],
    decode: (args) => {
      const { decode_max_depth: depth, decode_invalid_numbers: isLax } = settings();
      return [new JsonReader(textAt(expectOneArg(args), 1), machine, depth[0], !isLax[0]).read()];
    },
    new: () => {
      machine.step(400);
      const ownSettings = newSettings();
      return [jsonLibrary(machine, () => ownSettings)];
    },
    null: null,
    _NAME: 'cjson',
    _VERSION: '2.1.0',
  });
}
