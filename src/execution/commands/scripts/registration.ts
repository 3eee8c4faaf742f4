/** Parses a function library's declarations: its name in the shebang line, and its `redis.register_function` calls. */

import { addCost } from '../../budget/deferred-cost.js';
import { isText, type LuaFunction, LuaTable, toText, type Value } from '../../lua/values.js';
import { Failure } from '../replies/reply.js';
import { scriptFlags } from './head.js';
import { refuse } from './library.js';
import type { FunctionInfo, Library } from './library-records.js';

export interface Registration extends FunctionInfo {
  readonly callback: LuaFunction;
}

const badName =
  'Library names can only contain letters, numbers, or underscores(_) and must be at least one character long';
const isName = (text: string): boolean => /^\w+$/.test(text);

/** Parses a library's `#!lua name=…` line, and separates it from the code. */
export function splitLibrary(source: string): Omit<Library, 'functions'> | Failure {
  if (!source.startsWith('#!')) return new Failure('ERR Missing library metadata');
  const end = source.indexOf('\n');
  if (end < 0) return new Failure('ERR Invalid library metadata');
  const head = source.slice(0, end);
  const [engine, ...options] = head.slice(2).trimEnd().split(/\s+/);
  const unknownOption = options.find((option) => !/^name=/i.test(option));
  if (unknownOption !== undefined) return new Failure(`ERR Invalid metadata value given: ${unknownOption}`);
  if (options.length > 1) return new Failure('ERR Invalid metadata value, name argument was given multiple times');
  if (options.length === 0) return new Failure('ERR Library name was not given');
  const name = options[0]!.slice('name='.length).replace(/^(["'])(.*)\1$/, '$2');
  if (!isName(name)) return new Failure(`ERR ${badName}`);
  if (engine!.toLowerCase() !== 'lua') return new Failure(`ERR Engine '${engine}' not found`);
  return { name, head, code: source.slice(end) };
}

const registerApiName = 'redis.register_function';

const textOf = (value: Value, argument: string): string =>
  isText(value) ? toText(value) : refuse(`${argument} to ${registerApiName} must be a string`);

const callbackOf = (value: Value, argument: string): LuaFunction =>
  typeof value === 'function' ? value : refuse(`${argument} to ${registerApiName} must be a function`);

function flagsOf(list: Value): readonly string[] {
  if (!(list instanceof LuaTable))
    refuse(`flags argument to ${registerApiName} must be a table representing function flags`);
  addCost(10 * list.length);
  const givenFlags = new Set<string>();
  for (let at = 1; at <= list.length; at++) {
    const flag = toText(list.get(at)).toLowerCase();
    givenFlags.add(scriptFlags.includes(flag) ? flag : refuse('unknown flag given'));
  }
  return scriptFlags.filter((flag) => givenFlags.has(flag));
}

function byNamedArguments(table: Value): Registration {
  if (!(table instanceof LuaTable))
    refuse(
      `calling ${registerApiName} with a single argument is only applicable to Lua table (representing named arguments).`,
    );
  let name: string | undefined;
  let callback: LuaFunction | undefined;
  let description: string | null = null;
  let flags: readonly string[] = [];
  for (let entry = table.next(undefined); entry; entry = table.next(entry[0])) {
    addCost(10);
    const [key, value] = [toText(entry[0]).toLowerCase(), entry[1]];
    if (key === 'function_name') name = textOf(value, 'function_name argument given');
    else if (key === 'description') description = textOf(value, 'description argument given');
    else if (key === 'callback') callback = callbackOf(value, 'callback argument given');
    else if (key === 'flags') flags = flagsOf(value);
    else refuse(`unknown argument given to ${registerApiName}`);
  }
  if (name === undefined) refuse(`${registerApiName} must get a function name argument`);
  return { name, description, flags, callback: callback ?? refuse(`${registerApiName} must get a callback argument`) };
}

/** Implements `redis.register_function`. `registeredFunctions` is keyed by lower-case name. */
export function registerFunction(
  registeredFunctions: Map<string, Registration> | undefined,
  args: readonly Value[],
): void {
  if (!registeredFunctions) refuse(`${registerApiName} can only be called on FUNCTION LOAD command`);
  if (args.length < 1 || args.length > 2) refuse(`wrong number of arguments to ${registerApiName}`);
  const registration =
    args.length === 1
      ? byNamedArguments(args[0])
      : {
          name: textOf(args[0], 'first argument'),
          description: null,
          flags: [],
          callback: callbackOf(args[1], 'second argument'),
        };
  addCost(20 + registration.name.length + (registration.description?.length ?? 0));
  if (!isName(registration.name)) refuse(badName);
  const key = registration.name.toLowerCase();
  if (registeredFunctions.has(key)) refuse('Function already exists in the library');
  registeredFunctions.set(key, registration);
}
