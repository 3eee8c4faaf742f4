/** XREAD and XREADGROUP. An empty read only updates its consumer's record, so a blocked call is safe to retry. */

import { type Command, type Family, syntaxError } from '../arguments.js';
import type { TreeItem } from '../collections/tree.js';
import { integer } from '../elements.js';
import type { Keyspace } from '../keyspace.js';
import { replyFits, replyTooLong, takesLongReplies } from '../replies/limit.js';
import { CodedFailure, Failure, NestedFields, nullArray, type Reply, sizeOf } from '../replies/reply.js';
import { Group } from './group.js';
import { after, type Id, idOf, idText, maxId, minId } from './ids.js';
import { entryReply, fewerEntries, Stream } from './stream.js';

/** The default COUNT for a call that has blocked, as in Redis. */
const countAfterWaiting = 1_000;
const badTimeout = new CodedFailure('not-an-integer', 'ERR timeout is not an integer or out of range');

interface Options {
  count: number;
  timeoutMs?: number;
  group?: string;
  consumer: string;
  needsAck: boolean;
  /** The index of the STREAMS argument. */
  end: number;
}

function optionsOf(args: readonly string[], hasGroup: boolean): Options {
  const options: Options = { count: Infinity, consumer: '', needsAck: true, end: 0 };
  for (let i = 1; options.end === 0; i++) {
    const option = args[i]?.toUpperCase();
    const remainingArgs = args.length - i - 1;
    if (option === 'BLOCK' && remainingArgs > 0) {
      options.timeoutMs = integer(args[++i]!, badTimeout);
      if (options.timeoutMs < 0) throw new Failure('ERR timeout is negative');
    } else if (option === 'COUNT' && remainingArgs > 0) options.count = Math.max(0, integer(args[++i]!)) || Infinity;
    else if (option === 'STREAMS' && remainingArgs > 0) {
      if (remainingArgs % 2 === 1)
        throw new Failure("ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.");
      options.end = i;
    } else if (option !== 'NOACK' && (option !== 'GROUP' || remainingArgs < 2)) throw syntaxError;
    else if (!hasGroup)
      throw new Failure(`ERR The ${option} option is only supported by XREADGROUP. You called XREAD instead.`);
    else if (option === 'NOACK') options.needsAck = false;
    else [options.group, options.consumer] = [args[++i]!, args[++i]!];
  }
  if (hasGroup && options.group === undefined) throw new Failure('ERR Missing GROUP option for XREADGROUP');
  return options;
}

const meaninglessIdError = (id: string) =>
  new Failure(
    `ERR The ${id} ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by ` +
      `specifying a proper ID, or use the > ID to get new messages. The ${id} ID would just return an empty result set.`,
  );
const newIdWithoutGroup = new Failure(
  'ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.',
);

/** The id after which to read. For a group, `maxId` means the entries that no consumer has got yet. */
function positionOf(keyspace: Keyspace, key: string, text: string, { group }: Options): Id {
  const stream = new Stream(keyspace, key);
  if (group === undefined) {
    if (text === '>') throw newIdWithoutGroup;
    if (text === '+') return stream.entries.size > 1 ? stream.entries.at(stream.entries.size - 2).key : minId;
    return text === '$' ? stream.lastId : idOf(text);
  }
  if (!Group.find(stream, group))
    throw new Failure(`NOGROUP No such key '${key}' or consumer group '${group}' in XREADGROUP with GROUP option`);
  if (text === '$' || text === '+') throw meaninglessIdError(text);
  return text === '>' ? maxId : idOf(text);
}

/** Tracks the space left in a reply, which ends before the first entry that does not fit. One entry always fits. */
class ReplySpace {
  isFull = false;
  #bytes: number;
  #isEmpty = true;

  constructor(keys: readonly string[]) {
    this.#bytes = sizeOf(keys) + 8 * keys.length;
  }

  /** Returns the reply for an entry (which may be deleted), or undefined if it does not fit. */
  take({ key, value }: { readonly key: Id; readonly value: TreeItem['value'] | undefined }): Reply | undefined {
    const reply = value === undefined ? [idText(key), nullArray] : entryReply({ key, value });
    this.#bytes += sizeOf(reply);
    const fits = replyFits(this.#bytes);
    if (!fits && !takesLongReplies()) throw replyTooLong(fewerEntries);
    this.isFull = !fits && !this.#isEmpty;
    this.#isEmpty = false;
    return this.isFull ? undefined : reply;
  }
}

/** Reads up to `count` entries after `id`, as far as they fit in the reply. */
function entriesAfter({ entries }: Stream, id: Id, count: number, space: ReplySpace) {
  const from = entries.rank(after(id));
  const ids: Id[] = [];
  const replies: Reply[] = [];
  if (from === entries.size) return undefined;
  for (const entry of entries.entries(from, Math.min(entries.size, from + count))) {
    const reply = space.take(entry);
    if (reply === undefined) break;
    ids.push(entry.key);
    replies.push(reply);
  }
  return ids.length > 0 ? { ids, replies } : undefined;
}

function deliverNew(group: Group, time: number, options: Options, space: ReplySpace): Reply | undefined {
  const { count, consumer, needsAck } = options;
  const found = entriesAfter(group.stream, group.lastId, count, space);
  if (!found) {
    if (group.notePoll(consumer)) group.save();
    return undefined;
  }
  group.touch(consumer, time, needsAck ? time : undefined);
  group.advance(found.ids);
  if (needsAck) for (const id of found.ids) group.assign({ id, consumer, time, deliveries: 1n });
  group.save();
  return found.replies;
}

/** Delivers the pending entries of a consumer again. */
function deliverPending(group: Group, id: Id, time: number, options: Options, space: ReplySpace): Reply | undefined {
  const { count, consumer } = options;
  group.touch(consumer, time);
  const replies: Reply[] = [];
  for (const pending of [...group.pending(consumer, count, after(id))]) {
    const value = group.stream.entries.get(pending.id);
    const reply = space.take({ key: pending.id, value });
    if (reply === undefined) break;
    if (value !== undefined) group.assign({ ...pending, time, deliveries: pending.deliveries + 1n });
    replies.push(reply);
  }
  group.save();
  // If no entry fits, omit the stream: an empty array would wrongly mean that nothing is pending.
  return space.isFull && replies.length === 0 ? undefined : replies;
}

/** Reads one stream. Returns undefined to omit it from the reply. */
function readStream(keyspace: Keyspace, key: string, id: Id, options: Options, space: ReplySpace): Reply | undefined {
  const stream = new Stream(keyspace, key);
  if (options.group === undefined)
    return id < stream.lastId ? entriesAfter(stream, id, options.count, space)?.replies : undefined;
  const group = Group.find(stream, options.group)!;
  const time = keyspace.wallTime;
  return id === maxId ? deliverNew(group, time, options, space) : deliverPending(group, id, time, options, space);
}

function read(hasGroup: boolean): Command {
  return (keyspace, args) => {
    const options = optionsOf(args, hasGroup);
    const { end, count, timeoutMs } = options;
    const firstIdAt = (end + 1 + args.length) / 2;
    const keys = args.slice(end + 1, firstIdAt);
    const ids = keys.map((key, i) => positionOf(keyspace, key, args[firstIdAt + i]!, options));
    const space = new ReplySpace(keys);
    // Atomic, so that a reply too long for the line protocol marks nothing as delivered.
    const found = keyspace.atomically(() =>
      keys.flatMap((key, i) => {
        const entries = space.isFull ? undefined : readStream(keyspace, key, ids[i]!, options, space);
        return entries === undefined ? [] : [[key, entries] as const];
      }),
    );
    if (found.length > 0) return new NestedFields(found);
    if (timeoutMs !== undefined) {
      const countArgs = count === Infinity ? ['COUNT', String(countAfterWaiting)] : [];
      const positions = hasGroup ? args.slice(firstIdAt) : ids.map(idText);
      keyspace.block({
        keys,
        timeoutMs,
        args: [...args.slice(0, end), ...countArgs, 'STREAMS', ...keys, ...positions],
      });
    }
    return nullArray;
  };
}

/** Returns a blocked call's group, and its normalized arguments up to STREAMS. */
export function describeBlockedRead(args: readonly string[]): { group: string | undefined; head: readonly string[] } {
  const { count, group, consumer, needsAck } = optionsOf(args, args[0]!.toLowerCase() === 'xreadgroup');
  const groupArgs = group === undefined ? [] : ['GROUP', group, consumer, ...(needsAck ? [] : ['NOACK'])];
  const countArgs = ['COUNT', String(Math.min(count, Number.MAX_SAFE_INTEGER))];
  return { group, head: [args[0]!, ...groupArgs, ...countArgs, 'BLOCK', '0', 'STREAMS'] };
}

/** Whether a blocked read can return: there is an entry after `id` (or the group's position), or the group is gone. */
export function isReadReady(stream: Stream, group: string | undefined, id: Id): boolean {
  const lastReadId = group === undefined ? id : Group.find(stream, group)?.lastId;
  if (lastReadId === undefined) return true;
  return lastReadId < stream.lastId && stream.entries.rank(after(lastReadId)) < stream.entries.size;
}

export const readingCommands: Family = { xread: read(false), xreadgroup: read(true) };
