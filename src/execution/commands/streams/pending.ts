/** The commands on the pending entries of a consumer group. */

import { type Family, syntaxError } from '../arguments.js';
import { integer, type ReplyLimit } from '../elements.js';
import type { Keyspace } from '../keyspace.js';
import { Failure, nullArray, type Reply } from '../replies/reply.js';
import { Group, type Pending } from './group.js';
import { after, endOf, type Id, idOf, idText, minId, parseId, startOf } from './ids.js';
import { entryReply, exactInteger, replyLimit, Stream } from './stream.js';

function groupOf(keyspace: Keyspace, [, key, name]: readonly string[]): Group {
  const group = Group.find(new Stream(keyspace, key!), name!);
  if (!group) throw new Failure(`NOGROUP No such key '${key}' or consumer group '${name}'`);
  return group;
}

/** The ms since an entry's last delivery. Clamped to 0, because a new leader's clock may be behind. */
const idleTime = ({ wallTime }: Keyspace, { time }: Pending): number => Math.max(0, wallTime - time);

function xack(keyspace: Keyspace, [, key, name, ...texts]: readonly string[]): Reply {
  const group = Group.find(new Stream(keyspace, key!), name!);
  if (!group) return 0;
  const { length } = texts.map((text) => idOf(text)).filter((id) => group.acknowledge(id));
  group.stream.save();
  return length;
}

function summaryOf(group: Group): Reply {
  const count = group.pendingCount();
  if (count === 0) return [0, null, null, nullArray];
  const consumers = Array.from(group.consumers(), ({ name }) => [name, String(group.pendingCount(name))]);
  return [count, ...group.pendingBounds().map(idText), consumers.filter(([, pending]) => pending !== '0')];
}

/** XPENDING key group [[IDLE ms] start end count [consumer]]. */
function xpending(keyspace: Keyspace, args: readonly string[]): Reply {
  if (args.length === 3) return summaryOf(groupOf(keyspace, args));
  if (args.length < 6 || args.length > 9) return syntaxError;
  const hasIdle = args[3]!.toUpperCase() === 'IDLE';
  const minIdle = hasIdle ? integer(args[4]!) : 0;
  const [startText, endText, countText, consumer] = args.slice(hasIdle ? 5 : 3);
  if (countText === undefined) return syntaxError;
  const count = integer(countText);
  const [start, end] = [startOf(startText!), endOf(endText!)];
  const limit = replyLimit();
  const replies: Reply[] = [];
  for (const pending of groupOf(keyspace, args).pending(consumer, Infinity, start, end)) {
    if (replies.length >= count) break;
    const idle = idleTime(keyspace, pending);
    if (idle < minIdle) continue;
    replies.push([limit.add(idText(pending.id)), limit.add(pending.consumer), idle, pending.deliveries]);
  }
  return replies;
}

interface Claim {
  readonly consumer: string;
  readonly minIdle: number;
  time: number;
  /** The delivery count to set. If negative, a claim adds one delivery, unless `isIdOnly`. */
  deliveries: bigint;
  isIdOnly: boolean;
  readonly limit: ReplyLimit;
}

const invalidArgError = (what: string, command = 'XCLAIM'): Failure =>
  new Failure(`ERR Invalid ${what} argument for ${command}`);

function claimOf({ wallTime }: Keyspace, [name, , , consumer, idle]: readonly string[]): Claim {
  const minIdle = integer(idle!, invalidArgError('min-idle-time', name!.toUpperCase()));
  return { consumer: consumer!, minIdle, time: wallTime, deliveries: -1n, isIdOnly: false, limit: replyLimit() };
}

/** Parses the ids and options of XCLAIM. Options that apply to each claimed entry go into `claim`. */
function parseClaimOptions(args: readonly string[], claim: Claim, now: number) {
  const ids: Id[] = [];
  let [i, forces, lastId] = [5, false, minId];
  for (let id = parseId(args[i]!); id !== undefined; id = parseId(args[++i] ?? '')) ids.push(id);
  for (; i < args.length; i++) {
    const option = args[i]!.toUpperCase();
    const hasValue = i + 1 < args.length;
    const value = () => exactInteger(args[++i]!, invalidArgError(`${option} option`));
    if (option === 'FORCE') forces = true;
    else if (option === 'JUSTID') claim.isIdOnly = true;
    else if (option === 'IDLE' && hasValue) claim.time = now - Number(value());
    else if (option === 'TIME' && hasValue) claim.time = Number(value());
    else if (option === 'RETRYCOUNT' && hasValue) claim.deliveries = value();
    else if (option === 'LASTID' && hasValue) lastId = idOf(args[++i]!);
    else throw new Failure(`ERR Unrecognized XCLAIM option '${args[i]}'`);
  }
  if (claim.time < 0 || claim.time > now) claim.time = now;
  return { ids, forces, lastId };
}

/** Gives an entry to the claiming consumer. `oldDeliveries` is the count of its deliveries so far. */
function transfer(keyspace: Keyspace, group: Group, id: Id, value: string, oldDeliveries: bigint, claim: Claim): Reply {
  const { consumer, time, deliveries, isIdOnly, limit } = claim;
  group.touch(consumer, keyspace.wallTime, keyspace.wallTime);
  group.assign({
    id,
    consumer,
    time,
    deliveries: deliveries >= 0n ? deliveries : oldDeliveries + (isIdOnly ? 0n : 1n),
  });
  return isIdOnly ? limit.add(idText(id)) : entryReply({ key: id, value }, limit);
}

/** XCLAIM key group consumer ms id… [IDLE ms] [TIME date] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]. */
function xclaim(keyspace: Keyspace, args: readonly string[]): Reply {
  const group = groupOf(keyspace, args);
  const claim = claimOf(keyspace, args);
  const { ids, forces, lastId } = parseClaimOptions(args, claim, keyspace.wallTime);
  if (lastId > group.lastId) group.lastId = lastId;
  const replies: Reply[] = [];
  for (const id of ids) {
    const pending = group.findPending(id);
    const value = group.stream.entries.get(id);
    if (value === undefined) group.acknowledge(id);
    else if (pending ? idleTime(keyspace, pending) >= claim.minIdle : forces)
      replies.push(transfer(keyspace, group, id, value, pending?.deliveries ?? 1n, claim));
    else if (pending) group.correctFutureDelivery(pending);
  }
  if (replies.length === 0) group.notePoll(claim.consumer);
  group.save();
  return replies;
}

const badCount = new Failure('ERR COUNT must be > 0');
const maxCount = 2n ** 59n - 1n;
/** XAUTOCLAIM examines up to this many pending entries per entry that it may claim. */
const attemptsPerClaim = 10;

/** XAUTOCLAIM key group consumer ms start [COUNT count] [JUSTID]. */
function xautoclaim(keyspace: Keyspace, args: readonly string[]): Reply {
  const claim = claimOf(keyspace, args);
  const start = startOf(args[5]!);
  let count = 100;
  for (let i = 6; i < args.length; i++) {
    const option = args[i]!.toUpperCase();
    if (option === 'JUSTID') claim.isIdOnly = true;
    else if (option === 'COUNT' && i + 1 < args.length) {
      const value = exactInteger(args[++i]!, badCount);
      if (value < 1 || value > maxCount) return badCount;
      count = Number(value);
    } else return syntaxError;
  }
  const group = groupOf(keyspace, args);
  const [claimedEntries, deletedIds]: [Reply[], Reply[]] = [[], []];
  let [pending] = group.pending(undefined, 1, start);
  for (
    let remainingAttempts = count * attemptsPerClaim;
    pending && remainingAttempts > 0 && claimedEntries.length + deletedIds.length < count;
    remainingAttempts--
  ) {
    const { id, deliveries } = pending;
    const value = group.stream.entries.get(id);
    if (value === undefined) {
      group.acknowledge(id);
      deletedIds.push(claim.limit.add(idText(id)));
    } else if (idleTime(keyspace, pending) >= claim.minIdle)
      claimedEntries.push(transfer(keyspace, group, id, value, deliveries, claim));
    else group.correctFutureDelivery(pending);
    [pending] = group.pending(undefined, 1, after(id));
  }
  if (claimedEntries.length === 0) group.notePoll(claim.consumer);
  group.save();
  return [idText(pending?.id ?? minId), claimedEntries, deletedIds];
}

export const pendingCommands: Family = { xack, xpending, xclaim, xautoclaim };
