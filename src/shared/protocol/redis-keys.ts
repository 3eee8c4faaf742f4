/**
 * Key specifications: which arguments of a Redis command are keys. Permission checks, the executor and COMMAND find
 * keys with the functions here, which allocate nothing.
 *
 * Invariant: a command that accepts its arguments uses only the keys that its specifications find. The patterns of
 * SORT are the exception, and SORT checks them itself.
 */

/** The options of a command, each with the number of its arguments. An argument may look like a keyword. */
type Options = readonly (readonly [name: string, length: number])[];

export type KeyPlace =
  /** Keys run from argument `first` to argument `last`, which counts from the end if it is negative. */
  | { readonly kind: 'range'; readonly first: number; readonly last: number; readonly step: number }
  /** Argument `first` is the number of keys, which follow it. */
  | { readonly kind: 'counted'; readonly first: number; readonly last: 0; readonly step: number }
  /** Keys are the first half of the arguments after STREAMS, which is at index `first` or later. */
  | { readonly kind: 'streams'; readonly first: number; readonly last: 0; readonly step: 1 }
  /** GEORADIUS: the key follows the last STORE or STOREDIST option. The options begin at argument `first`. */
  | { readonly kind: 'STORE' | 'STOREDIST'; readonly first: number; readonly last: 0; readonly step: 1 }
  /** SORT: the argument after the last STORE, and the keys that BY and GET make of the elements. */
  | { readonly kind: 'store' | 'patterns'; readonly first: 0; readonly last: 0; readonly step: 1 };

export interface KeySpec {
  readonly place: KeyPlace;
  /** Redis' key-spec flags, such as `RW access delete`. */
  readonly flags: string;
  readonly note: string | undefined;
}

export const keyRange = (first: number, last: number, step = 1): KeyPlace => ({ kind: 'range', first, last, step });
export const oneKey = keyRange(1, 1);
export const secondKey = keyRange(2, 2);
export const allKeys = keyRange(1, -1);
export const countedKeys = (first: number, step = 1): KeyPlace => ({ kind: 'counted', first, last: 0, step });
export const streamKeys = (first: number): KeyPlace => ({ kind: 'streams', first, last: 0, step: 1 });
export const keyAfter = (kind: 'STORE' | 'STOREDIST', first: number): KeyPlace => ({ kind, first, last: 0, step: 1 });
export const sortStore: KeyPlace = { kind: 'store', first: 0, last: 0, step: 1 };
export const sortPatterns: KeyPlace = { kind: 'patterns', first: 0, last: 0, step: 1 };

/** Accessors for an argument list of type `W`. */
export interface ArgReader<W> {
  count(args: W): number;
  length(args: W, i: number): number;
  byte(args: W, i: number, at: number): number;
}

/** Whether argument `i` equals the upper-case `name`, ignoring case. */
export function isName<W>(reader: ArgReader<W>, args: W, i: number, name: string): boolean {
  if (reader.length(args, i) !== name.length) return false;
  for (let at = 0; at < name.length; at++) if ((reader.byte(args, i, at) & 0xdf) !== name.charCodeAt(at)) return false;
  return true;
}

const readOptions: Options = Object.entries({ COUNT: 1, BLOCK: 1, GROUP: 2 });
const radiusOptions: Options = Object.entries({ COUNT: 1, STORE: 1, STOREDIST: 1 });
const sortOptions: Options = Object.entries({ BY: 1, GET: 1, LIMIT: 2, STORE: 1 });

/** The position after the option that begins at argument `i`. */
function afterOption<W>(reader: ArgReader<W>, args: W, i: number, options: Options): number {
  for (const option of options) if (isName(reader, args, i, option[0])) return i + 1 + option[1];
  return i + 1;
}

/** The position of the first key. If there is none, it is greater than `lastKey`. */
export function firstKey<W>({ kind, first }: KeyPlace, reader: ArgReader<W>, args: W): number {
  if (kind === 'range') return first;
  if (kind === 'counted') return first + 1;
  const count = reader.count(args);
  let found = count;
  if (kind === 'streams') {
    for (let i = 1; i < count; i = afterOption(reader, args, i, readOptions))
      if (isName(reader, args, i, 'STREAMS')) return i + 1;
  } else if (kind === 'store') {
    for (let i = 2; i + 1 < count; i = afterOption(reader, args, i, sortOptions))
      if (isName(reader, args, i, 'STORE')) found = i + 1;
  } else if (kind !== 'patterns') {
    for (let i = first; i + 1 < count; i = afterOption(reader, args, i, radiusOptions))
      if (isName(reader, args, i, kind)) found = i + 1;
  }
  return found;
}

/** The position of the last key. `first`: the result of `firstKey`. */
export function lastKey<W>({ kind, last, step }: KeyPlace, reader: ArgReader<W>, args: W, first: number): number {
  const count = reader.count(args);
  if (kind === 'range') return last < 0 ? count + last : Math.min(last, count - 1);
  if (first >= count) return 0;
  if (kind === 'streams') return first + ((count - first) >> 1) - 1;
  if (kind !== 'counted') return first;
  // The command itself refuses a wrong number of keys.
  let keys = 0;
  for (let at = 0; at < reader.length(args, first - 1); at++) {
    const digit = reader.byte(args, first - 1, at) - 0x30;
    keys = keys * 10 + digit;
    if (digit < 0 || digit > 9 || first + keys * step > count) return 0;
  }
  return first + (keys - 1) * step;
}

const stringArgReader: ArgReader<readonly string[]> = {
  count: (args) => args.length,
  length: (args, i) => args[i]!.length,
  byte: (args, i, at) => args[i]!.charCodeAt(at),
};

/** Extracts the keys from a command's string arguments. */
export function keysIn(specs: readonly KeySpec[], args: readonly string[]): string[] {
  const keys: string[] = [];
  for (const { place } of specs) {
    const first = firstKey(place, stringArgReader, args);
    const last = lastKey(place, stringArgReader, args, first);
    for (let i = first; i <= last; i += place.step) keys.push(args[i]!);
  }
  return keys;
}
