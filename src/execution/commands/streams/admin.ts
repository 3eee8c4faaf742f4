/** XGROUP and XINFO. */

import type { Command, Family } from '../arguments.js';
import { integer, type ReplyLimit } from '../elements.js';
import type { Keyspace } from '../keyspace.js';
import { Failure, Fields, ok, type Reply } from '../replies/reply.js';
import { helpOf } from '../table/docs.js';
import { subcommandOf, subcommandSyntaxError } from '../table/lookup.js';
import { Group, neverActive, unknownCount } from './group.js';
import { boundOf, idOf, idText } from './ids.js';
import { exactInteger, replyLimit, runEntries, Stream } from './stream.js';

function groupOf(stream: Stream, [, , key, name]: readonly string[]): Group {
  const group = Group.find(stream, name!);
  if (!group) throw new Failure(`NOGROUP No such consumer group '${name}' for key name '${key}'`);
  return group;
}

function requireStream(keyspace: Keyspace, [, , key]: readonly string[], absentError: Failure): Stream {
  const stream = new Stream(keyspace, key!);
  if (!stream.exists) throw absentError;
  return stream;
}

// XGROUP

const noStream = new Failure(
  'ERR The XGROUP subcommand requires the key to exist. ' +
    'Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.',
);

function optionsOf(args: readonly string[], mayCreate: boolean) {
  const options = { creates: false, entriesRead: unknownCount };
  for (let i = 5; i < args.length; i++) {
    const option = args[i]!.toUpperCase();
    if (option === 'MKSTREAM' && mayCreate) options.creates = true;
    else if (option === 'ENTRIESREAD' && i + 1 < args.length) {
      options.entriesRead = exactInteger(args[++i]!);
      if (options.entriesRead < unknownCount) throw new Failure('ERR value for ENTRIESREAD must be positive or -1');
    } else throw subcommandSyntaxError(args);
  }
  return options;
}

const groupSubcommands: Family = {
  create(keyspace, args) {
    const [, , key, name, id] = args;
    const { creates, entriesRead } = optionsOf(args, true);
    const stream = creates ? new Stream(keyspace, key!) : requireStream(keyspace, args, noStream);
    if (args.length > 8) return subcommandSyntaxError(args);
    const group = new Group(stream, name!);
    group.lastId = id === '$' ? stream.lastId : idOf(id!);
    group.entriesRead = entriesRead;
    if (Group.find(stream, name!)) return new Failure('BUSYGROUP Consumer Group name already exists');
    group.save('xgroup-create');
    return ok;
  },
  setid(keyspace, args) {
    const { entriesRead } = optionsOf(args, false);
    const group = groupOf(requireStream(keyspace, args, noStream), args);
    if (args.length > 7) return subcommandSyntaxError(args);
    group.lastId = args[4] === '$' ? group.stream.lastId : boundOf(args[4]!);
    group.entriesRead = entriesRead;
    group.save('xgroup-setid');
    return ok;
  },
  destroy(keyspace, args) {
    const group = Group.find(requireStream(keyspace, args, noStream), args[3]!);
    group?.destroy();
    return group ? 1 : 0;
  },
  createconsumer(keyspace, args) {
    const group = groupOf(requireStream(keyspace, args, noStream), args);
    if (group.findConsumer(args[4]!)) return 0;
    group.touch(args[4]!, keyspace.wallTime);
    group.save();
    return 1;
  },
  delconsumer(keyspace, args) {
    const group = groupOf(requireStream(keyspace, args, noStream), args);
    if (!group.findConsumer(args[4]!)) return 0;
    const count = group.deleteConsumer(args[4]!);
    group.save('xgroup-delconsumer');
    return count;
  },
  help: () => helpOf('xgroup'),
};

// XINFO

const noKey = new Failure('ERR no such key');
const defaultCount = 10;

const fields = (record: Readonly<Record<string, Reply>>): Reply => new Fields(Object.entries(record));

const progressOf = ({ lastId, entriesRead, lag }: Group) => ({
  'last-delivered-id': idText(lastId),
  'entries-read': entriesRead === unknownCount ? null : entriesRead,
  lag,
});

/** A group for XINFO STREAM FULL, with up to `count` pending entries in each list. */
function detailsOf(group: Group, count: number, limit: ReplyLimit): Reply {
  const list = (consumer: string | undefined) =>
    Array.from(group.pending(consumer, count), ({ id, consumer: owner, time, deliveries }) => {
      const texts = consumer === undefined ? [idText(id), owner] : [idText(id)];
      return [...texts.map((text) => limit.add(text)), time, deliveries];
    });
  return fields({
    name: group.name,
    ...progressOf(group),
    'pel-count': group.pendingCount(),
    pending: list(undefined),
    consumers: Array.from(group.consumers(), ({ name, seenTime, activeTime }) =>
      fields({
        name,
        'seen-time': seenTime,
        'active-time': activeTime,
        'pel-count': group.pendingCount(name),
        pending: list(name),
      }),
    ),
  });
}

/** XINFO STREAM key [FULL [COUNT count]]. */
function streamInfo(keyspace: Keyspace, args: readonly string[]): Reply {
  const stream = requireStream(keyspace, args, noKey);
  const { size } = stream.entries;
  const [wholeSpan, limit] = [{ from: 0, to: size }, replyLimit()];
  // Tools expect Redis' radix tree fields, so report the number of blocks that approximate (`~`) trimming uses.
  const blockCount = Math.ceil(size / runEntries);
  const commonFields = {
    length: size,
    'radix-tree-keys': blockCount,
    'radix-tree-nodes': blockCount + 1,
    'last-generated-id': idText(stream.lastId),
    'max-deleted-entry-id': idText(stream.maxDeletedId),
    'entries-added': stream.added,
    'recorded-first-entry-id': idText(stream.firstId),
  };
  if (args.length === 3) {
    const [first, last] = [false, true].map((isReverse) => stream.read(wholeSpan, 1, limit, isReverse)[0]);
    return fields({
      ...commonFields,
      groups: Group.count(stream),
      'first-entry': first ?? null,
      'last-entry': last ?? null,
    });
  }
  const hasCount = args.length === 6 && args[4]!.toUpperCase() === 'COUNT';
  if (args[3]!.toUpperCase() !== 'FULL' || (args.length > 4 && !hasCount)) return subcommandSyntaxError(args);
  const requestedCount = hasCount ? integer(args[5]!) : defaultCount;
  const count = requestedCount < 0 ? defaultCount : requestedCount || Infinity;
  const groups = Array.from(Group.all(stream), (group) => detailsOf(group, count, limit));
  return fields({ ...commonFields, entries: stream.read(wholeSpan, count, limit), groups });
}

const infoSubcommands: Family = {
  stream: streamInfo,
  groups: (keyspace, args) =>
    Array.from(Group.all(requireStream(keyspace, args, noKey)), (group) =>
      fields({ name: group.name, consumers: group.consumerCount, pending: group.pendingCount(), ...progressOf(group) }),
    ),
  consumers(keyspace, args) {
    const group = groupOf(requireStream(keyspace, args, noKey), args);
    const msSince = (time: number) => Math.max(0, keyspace.wallTime - time);
    return Array.from(group.consumers(), ({ name, seenTime, activeTime }) =>
      fields({
        name,
        pending: group.pendingCount(name),
        idle: msSince(seenTime),
        inactive: activeTime === neverActive ? -1 : msSince(activeTime),
      }),
    );
  },
  help: () => helpOf('xinfo'),
};

function dispatch(table: Family): Command {
  return (keyspace, args, isReplyUsed) => {
    const handlerOrError = subcommandOf(table, args);
    return handlerOrError instanceof Failure ? handlerOrError : handlerOrError(keyspace, args, isReplyUsed);
  };
}

export const adminCommands: Family = { xgroup: dispatch(groupSubcommands), xinfo: dispatch(infoSubcommands) };
