/**
 * Serves the most common RESP reads of hashes, sets, lists and sorted sets in the kernel. The replies match those of
 * the executor (src/execution/commands/), which handles the remaining cases: a large field, a hash with a side tree,
 * listing a collection that extends beyond its head, a multi-page element, and a reply over the limit.
 *
 * The head is examined twice. The first check, at parse time, predicts whether the executor is needed, so that a
 * pipeline of such reads can go there as one run. The second check happens when the read is answered. If the state has
 * changed and the read now needs the executor, it is handed over alone (large.ts).
 */
import { countReply, sendLocalReply } from '../answer';
import { Cause, conn, Connection, Flag } from '../conn';
import { front } from '../front';
import { tooLong } from '../input/arguments';
import { keysBytes, putArg, argAt, argCount } from '../input/arg-list';
import { localOutcome } from '../local-reply';
import { replyBegin, replyBytes, replyDrop, replyEnd, replyTooLong } from '../output';
import { joinRequest, leaveToHost, readCause } from '../place';
import { RedisCommand } from '../redis/command';
import { RespCmd } from '../resp/messages';
import { COLON, putBulk, putHead, putNull, STAR } from '../resp/reply';
import {
  ABSENT,
  asTreeEntry,
  entryEnd,
  findEntry,
  keyEnd,
  openTree,
  referencedBytes,
  referencedPage,
  Tree,
  UNREADABLE,
} from './tree';
import { Err } from '../../apply/errors';
import { isInteger } from '../../apply/operations/integer';
import { putError } from '../../apply/outcomes';
import { lookUp } from '../../apply/reads';
import { asRequest, COLLECTION, COLLECTION_KEY, Request, requestBytes, requestSlot } from '../../apply/requests';
import { PageFormat, ValueType } from '../../format';
import { F_SCRATCH, OWN } from '../../layout';
import { published } from '../../table/version';
import { recordLookup } from '../../table/hits';
import { countLookups } from '../../table/key-counts';
import { RecordHeader } from '../../table/record';
import { wholeValue } from '../../table/value';
import { asPackedArg } from '../../apply/packed-arg';

/**
 * Scratch array that holds a collection's entries in reply order, located after the open `Tree`. No root page has more
 * than MAX_LISTED entries.
 */
const F_ORDER: usize = F_SCRATCH + 64;
const MAX_LISTED: u32 = 512;
const MAP_MARK: u32 = ascii('%');
const SET_MARK: u32 = ascii('~');
const MINUS: u32 = ascii('-');

/**
 * Whether a command is a collection read. These have the highest codes (`kernelReads` in
 * src/shared/protocol/redis-commands.ts).
 */
// @ts-ignore: decorator
@inline
export function isCollectionRead(code: u32): bool {
  return code >= RespCmd.HGET;
}

function typeReadBy(code: u32): u32 {
  switch (code) {
    case RespCmd.SISMEMBER:
    case RespCmd.SMEMBERS:
    case RespCmd.SCARD:
      return ValueType.SET;
    case RespCmd.LLEN:
      return ValueType.LIST;
    case RespCmd.ZCARD:
      return ValueType.ZSET;
    default:
      return ValueType.HASH;
  }
}

/** Opens a collection for a read; `head` is 0 for an absent key. Returns null if the executor must answer instead. */
function openFor(code: u32, head: RecordHeader): Tree | null {
  const tree = openTree(head, published());
  if (tree == null || (tree.hasSide && code != RespCmd.ZCARD)) return null;
  const listsAll = code == RespCmd.HGETALL || code == RespCmd.SMEMBERS;
  return listsAll && (tree.height != 0 || tree.size > MAX_LISTED) ? null : tree;
}

/** Queues the current collection read, or hands it to the host. The connection must have no pending writes. */
export function collectionRead(c: Connection, code: u32): u32 {
  const n = argCount();
  if (tooLong(argAt(1), front.maxKey)) return leaveToHost(c);
  for (let i: u32 = 2; i < n; i++) if (argAt(i).length > PageFormat.MAX_SHORT_BYTES) return leaveToHost(c);
  const head = lookUp(argAt(1).start, argAt(1).length, false);
  if (head && head.type == typeReadBy(code) && openFor(code, head) == null) return leaveToHost(c);
  const cause = readCause(c);
  if (cause != Cause.NONE) return cause;
  const bytes = COLLECTION_KEY + <u32>keysBytes(4);
  const request = joinRequest(c, COLLECTION, bytes);
  if (request == 0) return Cause.NO_MEMORY;
  asRequest(request).length = bytes - 8;
  asCollectionRequest(request).command = front.command;
  for (let i: u32 = 1, to = request + COLLECTION_KEY; i < n; i++, to = nextArg(to)) {
    asPackedArg(to).length = argAt(i).length;
    putArg(to + 4, argAt(i));
  }
  return Cause.NONE;
}

/** A COLLECTION request. Its key and fields follow. */
@unmanaged
export class CollectionRequest extends Request {
  command: RedisCommand;
}

// @ts-ignore: decorator
@inline
export function asCollectionRequest(at: usize): CollectionRequest {
  return changetype<CollectionRequest>(at);
}

function nextArg(at: usize): usize {
  return at + asPackedArg(at).size;
}

/** Answers a collection read. False if it must be deferred or handed to the host. The connection must be open. */
export function answerCollection(request: usize, maxBytes: u32): bool {
  const slot = requestSlot(request);
  const code: u32 = asCollectionRequest(request).command.code;
  const key = request + COLLECTION_KEY;
  const head = lookUp(asPackedArg(key).start, asPackedArg(key).length, false);
  if (head && head.type != typeReadBy(code)) {
    putError(localOutcome(), 0, Err.WRONG_TYPE);
    sendLocalReply(slot, true);
  } else {
    const tree = openFor(code, head);
    if (tree == null) return false;
    replyBegin(slot);
    if (!putReply(tree, code, request, min(maxBytes, front.maxReply)) || replyTooLong()) {
      replyDrop();
      return false;
    }
    replyEnd();
    countReply(conn(slot), true);
  }
  recordLookup(asPackedArg(key).start, asPackedArg(key).length, !!head);
  countLookups(1, u32(!!head));
  front.reads++;
  return true;
}

// ---- replies: these functions return false if the read must be deferred or handed to the executor

function putReply(tree: Tree, code: u32, request: usize, maxBytes: u32): bool {
  const isResp3 = (conn(requestSlot(request)).flags & Flag.RESP3) != 0;
  if (code == RespCmd.HGETALL || code == RespCmd.SMEMBERS)
    return putAll(tree, code == RespCmd.HGETALL, isResp3, maxBytes);
  const firstField = nextArg(request + COLLECTION_KEY);
  const end = request + requestBytes(request);
  // A command without field arguments (HLEN, SCARD, LLEN, ZCARD) returns the collection's size.
  if (firstField == end) putHead(COLON, tree.size);
  if (code == RespCmd.HMGET) {
    let fieldCount = 0;
    for (let field = firstField; field < end; field = nextArg(field)) fieldCount++;
    putHead(STAR, fieldCount);
  }
  for (let field = firstField; field < end; field = nextArg(field)) {
    const entry = findEntry(tree, <u32>asPackedArg(field).start, asPackedArg(field).length);
    if (entry == UNREADABLE) return false;
    if (code == RespCmd.HSTRLEN && entry != ABSENT) return putLength(entry);
    if (code != RespCmd.HGET && code != RespCmd.HMGET) putHead(COLON, i64(entry != ABSENT));
    else if (entry == ABSENT) putNull(isResp3);
    else if (!putElement(tree, asTreeEntry(entry).valueLength, entryEnd(entry), maxBytes)) return false;
  }
  return true;
}

function putLength(entry: u32): bool {
  const isLarge = <u32>asTreeEntry(entry).valueLength == PageFormat.LARGE_MARK;
  const length = isLarge ? referencedBytes(keyEnd(entry)) : <u32>asTreeEntry(entry).valueLength;
  putHead(COLON, length);
  return !isLarge || length != 0;
}

/** Writes a tree entry's key or value as a bulk string, given its length byte and end address. */
function putElement(tree: Tree, length: u32, end: u32, maxBytes: u32): bool {
  let start = end - length;
  if (length == PageFormat.LARGE_MARK) {
    const page = referencedPage(tree, end - PageFormat.REFERENCE_BYTES);
    if (!page) return false;
    start = wholeValue(page);
    length = page.valueLength;
  }
  if (replyBytes() + length > maxBytes) return false;
  putBulk(start, length);
  return true;
}

function putAll(tree: Tree, isHash: bool, isResp3: bool, maxBytes: u32): bool {
  if (!orderEntries(tree)) return false;
  if (!isHash) orderIntegers(tree.size);
  if (isResp3) putHead(isHash ? MAP_MARK : SET_MARK, tree.size);
  else putHead(STAR, isHash ? 2 * tree.size : tree.size);
  for (let i: u32 = 0; i < tree.size; i++) {
    const entry = listedEntry(i);
    if (!putElement(tree, asTreeEntry(entry).keyLength, keyEnd(entry), maxBytes)) return false;
    if (isHash && !putElement(tree, asTreeEntry(entry).valueLength, entryEnd(entry), maxBytes)) return false;
  }
  return true;
}

// ---- the order of a listing

function listedEntry(place: u32): u32 {
  return load<u32>(OWN + F_ORDER + (place << 2));
}

function setListed(place: u32, entry: u32): void {
  store<u32>(OWN + F_ORDER + (place << 2), entry);
}

/** Orders the entries by rank, or by the positions in a small hash's meta bytes. False if the positions are invalid. */
function orderEntries(tree: Tree): bool {
  const size = tree.size;
  if (tree.metaBytes != 0 && tree.metaBytes != size) return false;
  for (let i: u32 = 0; i < size; i++) setListed(i, 0);
  for (let rank: u32 = 0, entry = tree.root; rank < size; rank++, entry = entryEnd(entry)) {
    const place = tree.metaBytes == 0 ? rank : <u32>load<u8>(tree.meta + rank);
    if (place >= size || listedEntry(place) != 0) return false;
    setListed(place, entry);
  }
  return true;
}

/**
 * Sorts set members numerically if all are integers. Compares only sign and length, because members with the same sign
 * and length are already in order of magnitude.
 */
function orderIntegers(size: u32): void {
  for (let i: u32 = 0; i < size; i++) if (!isInteger(listedEntry(i) + 2, asTreeEntry(listedEntry(i)).keyLength)) return;
  for (let i: u32 = 1; i < size; i++) {
    const entry = listedEntry(i);
    const length = signedLength(entry);
    const firstGreater = length < 0 ? length : length + 1;
    let place = i;
    for (; place > 0 && signedLength(listedEntry(place - 1)) >= firstGreater; place--)
      setListed(place, listedEntry(place - 1));
    setListed(place, entry);
  }
}

function signedLength(entry: u32): i32 {
  const head = asTreeEntry(entry);
  return <u32>head.firstKeyByte == MINUS ? -(<i32>head.keyLength) : <i32>head.keyLength;
}
