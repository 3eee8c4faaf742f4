/** The commands that add, list and trim the entries of a stream. */

import { type Command, type Family, syntaxError } from '../arguments.js';
import { integer } from '../elements.js';
import type { Keyspace } from '../keyspace.js';
import { CodedFailure, Failure, nullArray, ok, type Reply } from '../replies/reply.js';
import { wrongArgCount } from '../table/lookup.js';
import { endOf, type Id, idOf, idText, increment, maxId, minId, nextId, startOf } from './ids.js';
import { exactInteger, packFields, replyLimit, runEntries, Stream } from './stream.js';

/** The default LIMIT for approximate (`~`) trimming. */
const defaultLimit = 100 * runEntries;

/** The options of XADD and XTRIM. */
interface Options {
  /** The trimming threshold: a length for MAXLEN, or an id for MINID. */
  threshold: number | Id | undefined;
  isApproximate: boolean;
  /** The LIMIT option; 0 means unlimited. */
  limit: number | undefined;
  creates: boolean;
  /** The index of the first argument after the options. */
  end: number;
}

function parseNonNegative(option: string, text: string): number {
  const value = integer(text);
  if (value < 0) throw new Failure(`ERR The ${option} argument must be >= 0.`);
  return value;
}

const badSyntax = (reason: string): Failure => new CodedFailure('syntax', `ERR syntax error, ${reason}`);

function optionsOf(args: readonly string[], isAdd: boolean): Options {
  const options: Options = { threshold: undefined, isApproximate: false, limit: undefined, creates: true, end: 2 };
  let i = 2;
  for (; i < args.length; i++) {
    const option = args[i]!.toUpperCase();
    const hasValue = i + 1 < args.length;
    if ((option === 'MAXLEN' || option === 'MINID') && hasValue) {
      if (options.threshold !== undefined)
        throw badSyntax('MAXLEN and MINID options at the same time are not compatible');
      if (i + 2 < args.length && (args[i + 1] === '~' || args[i + 1] === '='))
        options.isApproximate = args[++i] === '~';
      options.threshold = option === 'MINID' ? idOf(args[++i]!) : parseNonNegative(option, args[++i]!);
    } else if (option === 'LIMIT' && hasValue) options.limit = parseNonNegative(option, args[++i]!);
    else if (!isAdd) throw syntaxError;
    else if (option === 'NOMKSTREAM') options.creates = false;
    else break;
  }
  options.end = i;
  return options;
}

function checkTrimming({ threshold, isApproximate, limit }: Options, isRequired: boolean): void {
  if (limit && threshold === undefined) throw badSyntax('LIMIT cannot be used without specifying a trimming strategy');
  if (isRequired && threshold === undefined) throw badSyntax('XTRIM must be called with a trimming strategy');
  if (limit !== undefined && !isApproximate) throw badSyntax('LIMIT cannot be used without the special ~ option');
}

/** Trims a stream, and returns the number of removed entries. */
function trim(
  { limits }: Keyspace,
  stream: Stream,
  { threshold, isApproximate, limit = defaultLimit }: Options,
): number {
  if (threshold === undefined) return 0;
  const { entries } = stream;
  let count = typeof threshold === 'number' ? Math.max(0, entries.size - threshold) : entries.rank(threshold);
  if (isApproximate) {
    if (limit > 0) count = Math.min(count, limit);
    if (count < entries.size) count = Math.max(0, count - ((stream.removed + count) % runEntries));
  }
  entries.trim(0, count, limits.trimEntries);
  return count;
}

/** Whether a valid XADD takes its id from the clock. */
export const generatesId = (args: readonly string[]): boolean => args[optionsOf(args, true).end] === '*';

function xadd(keyspace: Keyspace, args: readonly string[], isReplyUsed: boolean): Reply {
  const options = optionsOf(args, true);
  const text = args[options.end] ?? '*';
  const lacksSequence = text.endsWith('-*');
  const explicitId = text === '*' ? undefined : idOf(lacksSequence ? `${text.slice(0, -1)}0` : text);
  checkTrimming(options, false);
  const fieldArgCount = args.length - options.end - 1;
  if (fieldArgCount < 2 || fieldArgCount % 2 === 1) return wrongArgCount('xadd');
  if (explicitId === minId && !lacksSequence)
    return new Failure('ERR The ID specified in XADD must be greater than 0-0');
  const stream = new Stream(keyspace, args[1]!);
  if (!stream.exists && !options.creates) return null;
  const { lastId } = stream;
  if (lastId === maxId)
    return new Failure('ERR The stream has exhausted the last possible ID, unable to add more items');
  let id = explicitId ?? nextId(lastId, keyspace.streamTime);
  if (lacksSequence && id <= lastId && increment(lastId).startsWith(id.slice(0, 8))) id = increment(lastId);
  if (id <= lastId)
    return new Failure('ERR The ID specified in XADD is equal or smaller than the target stream top item');
  stream.append(id, packFields(args, options.end + 1, keyspace.limits));
  const trimmedCount = trim(keyspace, stream, options);
  stream.save('xadd');
  if (trimmedCount > 0) keyspace.notify('t', 'xtrim', args[1]!);
  return isReplyUsed ? idText(id) : null;
}

function xtrim(keyspace: Keyspace, args: readonly string[]): Reply {
  const options = optionsOf(args, false);
  checkTrimming(options, true);
  const stream = new Stream(keyspace, args[1]!);
  const count = trim(keyspace, stream, options);
  if (count > 0) stream.save('xtrim');
  return count;
}

function range(isReverse: boolean): Command {
  return (keyspace, args) => {
    const start = startOf(args[isReverse ? 3 : 2]!);
    const end = endOf(args[isReverse ? 2 : 3]!);
    let count = Infinity;
    for (let i = 4; i < args.length; i += 2) {
      if (args[i]!.toUpperCase() !== 'COUNT' || i + 1 === args.length) return syntaxError;
      count = integer(args[i + 1]!);
    }
    const stream = new Stream(keyspace, args[1]!);
    if (!stream.exists) return [];
    if (count <= 0) return nullArray;
    const span = { from: stream.entries.rank(start), to: stream.entries.rank(end) };
    return stream.read(span, count, replyLimit(), isReverse);
  };
}

const tooSmallError = (what: string, boundName: string): Failure =>
  new Failure(`ERR The ${what} specified in XSETID is smaller than the ${boundName}`);

/** XSETID key id [ENTRIESADDED count] [MAXDELETEDID id]. */
function xsetid(keyspace: Keyspace, args: readonly string[]): Reply {
  const id = idOf(args[2]!);
  let entriesAdded: bigint | undefined;
  let maxDeletedId = minId;
  for (let i = 3; i < args.length; i += 2) {
    const [option, value] = [args[i]!.toUpperCase(), args[i + 1]];
    if (option === 'ENTRIESADDED' && value !== undefined) {
      entriesAdded = exactInteger(value);
      if (entriesAdded < 0n) return new Failure('ERR entries_added must be positive');
    } else if (option === 'MAXDELETEDID' && value !== undefined) {
      maxDeletedId = idOf(value);
      if (id < maxDeletedId) return tooSmallError('ID', 'provided max_deleted_entry_id');
    } else return syntaxError;
  }
  const stream = new Stream(keyspace, args[1]!);
  if (!stream.exists) return new Failure('ERR no such key');
  const { size } = stream.entries;
  if (size > 0 && id < stream.entries.at(size - 1).key) return tooSmallError('ID', 'target stream top item');
  if (entriesAdded !== undefined && entriesAdded < size) return tooSmallError('entries_added', 'target stream length');
  stream.lastId = id;
  if (entriesAdded !== undefined) stream.added = entriesAdded;
  if (maxDeletedId !== minId) stream.maxDeletedId = maxDeletedId;
  stream.save('xsetid');
  return ok;
}

export const entryCommands: Family = {
  xadd,
  xtrim,
  xrange: range(false),
  xrevrange: range(true),
  xlen: (keyspace, [, key]) => new Stream(keyspace, key!).entries.size,
  xsetid,
};
