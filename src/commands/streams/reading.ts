/** XREAD and XREADGROUP. A call that finds nothing writes nothing, so a blocked one may be repeated at will. */

import { type Command, type Family, syntaxError } from '../arguments.js';
import { integer, type ReplyLimit } from '../elements.js';
import type { Keyspace } from '../keyspace.js';
import { Failure, NestedFields, nullArray, type Reply } from '../replies/reply.js';
import { Group } from './group.js';
import { after, type Id, idOf, idText, maxId } from './ids.js';
import { entryReply, replyLimit, Stream } from './stream.js';

/** The COUNT of a call that has waited and names none, as in Redis. */
const countAfterWaiting = 1_000;
const badTimeout = new Failure('ERR timeout is not an integer or out of range');

interface Options {
  count: number;
  timeoutMs?: number;
  group?: string;
  consumer: string;
  needsAck: boolean;
  /** The index of the word STREAMS. */
  end: number;
}

function optionsOf(args: readonly string[], hasGroup: boolean, isInScript: boolean): Options {
  const options: Options = { count: Infinity, consumer: '', needsAck: true, end: 0 };
  for (let i = 1; options.end === 0; i++) {
    const option = args[i]?.toUpperCase();
    const left = args.length - i - 1;
    if (option === 'BLOCK' && left > 0) {
      if (isInScript) throw new Failure(`ERR ${args[0]} command is not allowed with BLOCK option from scripts`);
      options.timeoutMs = integer(args[++i]!, badTimeout);
      if (options.timeoutMs < 0) throw new Failure('ERR timeout is negative');
    } else if (option === 'COUNT' && left > 0) options.count = Math.max(0, integer(args[++i]!)) || Infinity;
    else if (option === 'STREAMS' && left > 0) {
      if (left % 2 === 1)
        throw new Failure("ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.");
      options.end = i;
    } else if (option !== 'NOACK' && (option !== 'GROUP' || left < 2)) throw syntaxError;
    else if (!hasGroup)
      throw new Failure(`ERR The ${option} option is only supported by XREADGROUP. You called XREAD instead.`);
    else if (option === 'NOACK') options.needsAck = false;
    else [options.group, options.consumer] = [args[++i]!, args[++i]!];
  }
  if (hasGroup && options.group === undefined) throw new Failure('ERR Missing GROUP option for XREADGROUP');
  return options;
}

const lastIdInGroup = new Failure(
  'ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by ' +
    'specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.',
);
const newIdWithoutGroup = new Failure(
  'ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.',
);

/** The id after which to read. For a group, `maxId` means the entries that no consumer has got yet. */
function positionOf(keyspace: Keyspace, key: string, text: string, { group }: Options): Id {
  const stream = new Stream(keyspace, key);
  if (group === undefined) {
    if (text === '>') throw newIdWithoutGroup;
    return text === '$' ? stream.lastId : idOf(text);
  }
  if (!Group.find(stream, group))
    throw new Failure(`NOGROUP No such key '${key}' or consumer group '${group}' in XREADGROUP with GROUP option`);
  if (text === '$') throw lastIdInGroup;
  return text === '>' ? maxId : idOf(text);
}

/** undefined: the stream is left out of the reply. */
function readAfter(stream: Stream, id: Id, { count }: Options, limit: ReplyLimit): Reply | undefined {
  if (id >= stream.lastId) return undefined;
  const replies = stream.read({ from: stream.entries.rank(after(id)), to: stream.entries.size }, count, limit);
  return replies.length > 0 ? replies : undefined;
}

function deliverNew(group: Group, time: number, options: Options, limit: ReplyLimit): Reply | undefined {
  const { count, consumer, needsAck } = options;
  const { entries } = group.stream;
  const from = entries.rank(after(group.lastId));
  if (from === entries.size) return undefined;
  const ids: Id[] = [];
  const replies: Reply[] = [];
  for (const entry of entries.entries(from, Math.min(entries.size, from + count))) {
    ids.push(entry.key);
    replies.push(entryReply(entry, limit));
  }
  group.touch(consumer, time);
  group.advance(ids);
  if (needsAck) for (const id of ids) group.assign({ id, consumer, time, deliveries: 1n });
  group.save();
  return replies;
}

/** Delivers the pending entries of a consumer again. */
function deliverPending(group: Group, id: Id, time: number, { count, consumer }: Options, limit: ReplyLimit): Reply {
  group.touch(consumer, time);
  const replies = [...group.pending(consumer, count, after(id))].map((pending) => {
    const value = group.stream.entries.get(pending.id);
    if (value === undefined) return [idText(pending.id), nullArray];
    group.assign({ ...pending, time, deliveries: pending.deliveries + 1n });
    return entryReply({ key: pending.id, value }, limit);
  });
  group.save();
  return replies;
}

function readStream(keyspace: Keyspace, key: string, id: Id, options: Options, limit: ReplyLimit): Reply | undefined {
  const stream = new Stream(keyspace, key);
  if (options.group === undefined) return readAfter(stream, id, options, limit);
  const group = Group.find(stream, options.group)!;
  const time = keyspace.wallTime;
  return id === maxId ? deliverNew(group, time, options, limit) : deliverPending(group, id, time, options, limit);
}

function read(hasGroup: boolean): Command {
  return (keyspace, args) => {
    const options = optionsOf(args, hasGroup, keyspace.isInScript);
    const { end, count, timeoutMs } = options;
    const firstId = (end + 1 + args.length) / 2;
    const keys = args.slice(end + 1, firstId);
    const ids = keys.map((key, i) => positionOf(keyspace, key, args[firstId + i]!, options));
    const limit = replyLimit();
    // A reply that turns out too long delivers nothing.
    const found = keyspace.atomically(() =>
      keys.flatMap((key, i) => {
        const entries = readStream(keyspace, key, ids[i]!, options, limit);
        return entries === undefined ? [] : [[key, entries] as const];
      }),
    );
    if (found.length > 0) return new NestedFields(found);
    if (timeoutMs !== undefined) {
      const counting = count === Infinity ? ['COUNT', String(countAfterWaiting)] : [];
      const positions = hasGroup ? args.slice(firstId) : ids.map(idText);
      keyspace.block({
        keys,
        timeoutMs,
        args: [...args.slice(0, end), ...counting, 'STREAMS', ...keys, ...positions],
      });
    }
    return nullArray;
  };
}

/** Of a call that has blocked: its group, and its words up to STREAMS with each option once. */
export function waitingRead(args: readonly string[]): { group: string | undefined; head: readonly string[] } {
  const { count, group, consumer, needsAck } = optionsOf(args, args[0]!.toLowerCase() === 'xreadgroup', false);
  const grouping = group === undefined ? [] : ['GROUP', group, consumer, ...(needsAck ? [] : ['NOACK'])];
  const counting = ['COUNT', String(Math.min(count, Number.MAX_SAFE_INTEGER))];
  return { group, head: [args[0]!, ...grouping, ...counting, 'BLOCK', '0', 'STREAMS'] };
}

/** Whether a call would not block: the stream has an entry after `id` or for the group, or has lost that group. */
export function answersRead(stream: Stream, group: string | undefined, id: Id): boolean {
  const last = group === undefined ? id : Group.find(stream, group)?.lastId;
  if (last === undefined) return true;
  return last < stream.lastId && stream.entries.rank(after(last)) < stream.entries.size;
}

export const readingCommands: Family = { xread: read(false), xreadgroup: read(true) };
