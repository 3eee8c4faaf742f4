/** SORT and SORT_RO. ALPHA compares bytes, as Redis does in the C locale. */

import { isString, ValueType } from '../../core/store/collections.js';
import { listingDenial } from '../../shared/protocol/permissions.js';
import { addCost, read } from '../budget/deferred-cost.js';
import { type Command, type Family, maxKeyBytes, syntaxError } from './arguments.js';
import { open, replace } from './collections/collection.js';
import { textOf } from './collections/large-strings.js';
import { integer, ReplyLimit } from './elements.js';
import { openFields } from './fields/hash.js';
import { type Keyspace, wrongType } from './keyspace.js';
import { commitRemedy } from './limits.js';
import { scopeOf } from './listing/scan.js';
import { SCORE_BYTES, scoreOf } from './numbers/scores.js';
import { Failure, type Reply } from './replies/reply.js';

/** Resolves a BY or GET pattern for one element. */
type Lookup = (element: string) => string | null;

/** `prefix*suffix` names a string, and `prefix*suffix->field` a field of a hash. `option` is BY or GET. */
function lookupOf(keyspace: Keyspace, option: string, pattern: string): Lookup {
  const starAt = read(pattern).indexOf('*');
  if (starAt < 0) return (element) => (pattern === '#' ? element : null);
  const prefix = pattern.slice(0, starAt);
  // No key specification covers these keys, so require read permission for every key that the pattern could match.
  if (!scopeOf(keyspace.permissions).prefixes.some((one) => prefix.startsWith(one))) {
    keyspace.denial ??= listingDenial('sort', prefix);
    throw new Failure(`ERR ${option} option of SORT denied due to insufficient ACL permissions.`);
  }
  const arrowAt = pattern.indexOf('->', starAt);
  const field = arrowAt < 0 ? '' : pattern.slice(arrowAt + 2);
  const suffix = pattern.slice(starAt + 1, field === '' ? undefined : arrowAt);
  return (element) => {
    const key = prefix + element + suffix;
    addCost(key.length >> 4);
    const item = key.length > maxKeyBytes ? undefined : keyspace.get(key);
    if (field === '') return item && isString(item.type) ? textOf(keyspace, item) : null;
    return (item?.type === ValueType.hash ? openFields(keyspace, key, [field]).main.get(field) : null) ?? null;
  };
}

interface Options {
  isDescending: boolean;
  isAlpha: boolean;
  /** False if BY has no `*`, which keeps the collection's order. */
  sorts: boolean;
  by: Lookup;
  readonly gets: Lookup[];
  offset: number;
  /** A negative count selects all elements. */
  count: number;
  destination: string | undefined;
}

const identityLookup: Lookup = (element) => element;

/** Parses SORT's options. Keep it in sync with the key specification for STORE (src/shared/protocol/redis-keys.ts). */
function optionsOf(keyspace: Keyspace, args: readonly string[], mayStore: boolean): Options {
  const options: Options = {
    isDescending: false,
    isAlpha: false,
    sorts: true,
    by: identityLookup,
    gets: [],
    offset: 0,
    count: -1,
    destination: undefined,
  };
  for (let i = 2; i < args.length; i++) {
    const [name, remainingArgs] = [args[i]!.toUpperCase(), args.length - i - 1];
    if (name === 'ASC' || name === 'DESC') options.isDescending = name === 'DESC';
    else if (name === 'ALPHA') options.isAlpha = true;
    else if (name === 'LIMIT' && remainingArgs >= 2)
      [options.offset, options.count] = [integer(args[++i]!), integer(args[++i]!)];
    else if (name === 'STORE' && remainingArgs >= 1 && mayStore) options.destination = args[++i];
    else if (name === 'GET' && remainingArgs >= 1) options.gets.push(lookupOf(keyspace, name, args[++i]!));
    else if (name === 'BY' && remainingArgs >= 1) {
      options.by = lookupOf(keyspace, name, args[++i]!);
      options.sorts &&= args[i]!.includes('*');
    } else throw syntaxError;
  }
  return options;
}

/** Parses a number as C does: skips leading spaces, stops at a zero byte, and reads an empty string as 0. */
function numberOf(text: string | null): number {
  const fullText = read(text ?? '');
  const strictScore = scoreOf(fullText);
  if (!Number.isNaN(strictScore)) return strictScore;
  const digits = fullText.split('\0', 1)[0]!;
  const number = digits === '' ? 0 : scoreOf(digits.replace(/^[ \t-\r]+/, ''));
  if (Number.isNaN(number)) throw new Failure("ERR One or more scores can't be converted into double");
  return number;
}

function sorted(elements: Iterable<string>, { by, isAlpha, isDescending }: Options): readonly string[] {
  const rows = Array.from(elements, (element) => {
    const value = by(element);
    // All rows stay in memory, so charge steps that move a large sort to a memory-limited worker thread.
    addCost(2 + ((element.length + (value?.length ?? 0)) >> 5));
    // With ALPHA an absent value comes first. Equal numbers are ordered by their elements.
    return isAlpha
      ? { element, number: value === null ? 0 : 1, text: value ?? '' }
      : { element, number: numberOf(value), text: element };
  });
  const sign = isDescending ? -1 : 1;
  rows.sort((a, b) => {
    addCost(2 + (a.text.length >> 6));
    if (a.number !== b.number) return a.number < b.number ? -sign : sign;
    return a.text === b.text ? 0 : a.text < b.text ? -sign : sign;
  });
  return rows.map(({ element }) => element);
}

/** The elements that LIMIT selects, in their order. */
function selectElements(keyspace: Keyspace, key: string, options: Options): Iterable<string> {
  const type = keyspace.get(key)?.type ?? ValueType.list;
  if (type !== ValueType.list && type !== ValueType.set && type !== ValueType.zset) throw wrongType;
  const { main } = open(keyspace, key, type);
  function* elements(from: number, to: number, isReverse: boolean): Generator<string> {
    for (const entry of main.entries(from, to, isReverse))
      yield type === ValueType.list ? entry.value : entry.key.slice(type === ValueType.zset ? SCORE_BYTES : 0);
  }
  const { size } = main;
  const from = Math.min(Math.max(options.offset, 0), size);
  const to = options.count < 0 ? size : Math.min(from + options.count, size);
  if (!options.sorts) return options.isDescending ? elements(size - to, size - from, true) : elements(from, to, false);
  return sorted(elements(0, size, false), options).slice(from, to);
}

/** Yields the values of SORT's GET patterns for each selected element, or the element itself if there is no GET. */
function* valuesOf(keyspace: Keyspace, key: string, options: Options): Generator<string | null> {
  const getLookups = options.gets.length > 0 ? options.gets : [identityLookup];
  for (const element of selectElements(keyspace, key, options)) {
    addCost(2 * getLookups.length);
    for (const get of getLookups) yield get(element);
  }
}

/** Stores the result as a list. GET can repeat long values, so this stops at the request's write size limit. */
function store(keyspace: Keyspace, key: string, values: Iterable<string | null>): Reply {
  const { limits } = keyspace;
  const list = replace(keyspace, key, ValueType.list);
  let bytes = 0;
  for (const value of values) {
    const text = value ?? '';
    bytes += 1 + text.length;
    if (bytes > 2 * limits.commitBytes)
      throw new Failure(
        `ERR too-large list of more than ${limits.commitBytes} bytes${commitRemedy(limits)}; use LIMIT`,
      );
    addCost(text.length >> 4);
    list.main.insertAt(list.main.size, text);
  }
  list.save('sortstore');
  return list.main.size;
}

function sort(mayStore: boolean): Command {
  return (keyspace, args): Reply => {
    const options = optionsOf(keyspace, args, mayStore);
    const values = valuesOf(keyspace, args[1]!, options);
    if (options.destination !== undefined) return store(keyspace, options.destination, values);
    const limit = new ReplyLimit('use LIMIT');
    return Array.from(values, (value) => {
      limit.add(value ?? '');
      return value;
    });
  };
}

export const sortCommands: Family = { sort: sort(true), sort_ro: sort(false) };
