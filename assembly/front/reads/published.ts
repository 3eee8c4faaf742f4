/** Answers reads from the published state. */
import {
  addElement, beginList, beginPage, countReply, dropList, endEntries, endList, replyNow, sendLocalReply, replyTo,
} from '../answer';
import { abandonPoll } from '../changes/watcher';
import { conn, Connection, Flag } from '../conn';
import { front } from '../front';
import { replyBytes, replyOver } from '../output';
import { txnBegin } from '../txn/txn';
import { Err } from '../../apply/errors';
import {
  putBytesAt, putDone, putElements, putError, putInteger, putNil, putNote, REVISION, VALUES,
} from '../../apply/outcomes';
import { isCollection, lookUp, putRevisionAndTtl, readInteger, wallKnown } from '../../apply/reads';
import {
  ANSWERED, BEGIN, CHANGES, ENTRY, EXPIRES, GET, KEYS, MGET, requestKind, requestSlot, WATCH,
} from '../../apply/requests';
import { none, pad4 } from '../../memory/memory';
import { RecordHeader } from '../../table/record';
import { published, publishedTime } from '../../table/version';
import { ownOutcome } from '../local-reply';
import { answerLong, isLong } from '../redis/long-values';
import { failWatch, noteWatched } from '../redis/watch';

/** Writes the value of a record as an outcome, nil for 0, or the error for a collection. */
function putValueOutcome(o: usize, record: RecordHeader): void {
  if (!record) putNil(o, 0);
  else if (record.type != 0) putError(o, 0, Err.WRONG_TYPE);
  else putBytesAt(o, 0, record.value, record.valueLength);
}

/**
 * Answers a request of a batch. False when the reply has more than about `maxBytes` bytes, or when the request is a
 * listing or a poll; then it is not answered.
 */
export function answerRead(request: usize, maxBytes: u32): bool {
  const kind = requestKind(request);
  const slot = requestSlot(request);
  if (kind == GET) {
    const record = lookUp(request + 8, load<u32>(request, 4), false);
    if (record && record.valueLength > maxBytes) return false;
    putValueOutcome(ownOutcome(), record);
  } else if (kind == KEYS || kind == CHANGES) return false;
  else if (kind == MGET || kind == ENTRY) return answerMany(slot, request, maxBytes, kind == ENTRY);
  else if (kind == ANSWERED) {
    replyTo(slot, request + 8, true);
    return true;
  } else if (kind == WATCH) {
    const problem = noteWatched(request);
    if (problem == 0) {
      putDone(ownOutcome(), 0);
      sendLocalReply(slot, true);
    } else refuseRead(request, problem, true);
    return true;
  } else if (kind == BEGIN) {
    replyBegun(slot);
    sendLocalReply(slot, true);
    return true;
  } else if (kind == EXPIRES && !wallKnown()) putError(ownOutcome(), 0, Err.READ_LOST);
  else putInteger(ownOutcome(), 0, readInteger(request, false));
  front.reads++;
  sendLocalReply(slot, true);
  return true;
}

function replyBegun(slot: u32): void {
  if (txnBegin(conn(slot))) putDone(ownOutcome(), 0);
  else putError(ownOutcome(), 0, Err.REQUESTS_FULL);
}

/** MGET and ENTRY. The connection must not be closed. */
function answerMany(slot: u32, request: usize, maxBytes: u32, asEntries: bool): bool {
  const end = request + 8 + load<u32>(request, 4);
  const c = conn(slot);
  let i: u32 = 0;
  if (asEntries) beginPage(c, true, published());
  else beginList(c);
  for (let key = request + 8; key < end && !replyOver(); key += 4 + pad4(load<u32>(key))) {
    let record = lookUp(key + 4, load<u32>(key), false);
    if (isCollection(record)) {
      // To ENTRY, nil would mean that the key is absent, and that a write with IFREV 0 can succeed.
      if (asEntries) {
        dropList();
        refuseRead(request, Err.WRONG_TYPE, true);
        return true;
      }
      record = none<RecordHeader>();
    }
    if (replyBytes() + (!record ? 0 : record.valueLength) > maxBytes) {
      dropList();
      return false;
    }
    const element = ownOutcome();
    if (asEntries && record) putElements(element, 0, VALUES, 3, 0);
    putValueOutcome(element, record);
    if (asEntries && record) putRevisionAndTtl(element, record, publishedTime());
    addElement(c, i++);
  }
  if (isLong(c, replyBytes())) {
    dropList();
    if (!answerLong(c, request + 8, end)) refuseRead(request, Err.REPLY_TOO_LONG, true);
  } else {
    if (asEntries) endEntries();
    else endList(c, i);
    countReply(c, true);
  }
  front.reads++;
  return true;
}

/** Answers a read with an error. A request that the front has answered already keeps that answer. */
export function refuseRead(request: usize, error: u32, done: bool): void {
  if (requestKind(request) == ANSWERED) {
    replyTo(requestSlot(request), request + 8, done);
    return;
  }
  if (requestKind(request) == WATCH) failWatch(conn(requestSlot(request)));
  if (requestKind(request) == CHANGES) abandonPoll(conn(requestSlot(request)));
  putError(ownOutcome(), 0, error);
  sendLocalReply(requestSlot(request), done);
}

/** GET key STALE: replies at once with the published value and the published revision. */
export function answerStale(c: Connection, key: usize, length: u32): u32 {
  const reply = ownOutcome();
  const record = lookUp(key, length, false);
  if (!isCollection(record)) putNote(reply, 0, REVISION, published());
  putValueOutcome(reply, record);
  front.reads++;
  return replyNow(c);
}

/** The expected bytes of a value, if its read will join the open entry because the connection is writing; else 0. */
export function expectedBytes(c: Connection, key: usize, length: u32): u32 {
  if ((c.flags & Flag.WRITING) == 0) return 0;
  // The connection may have just written the value itself.
  return max(c.longestWrite, publishedLength(key, length));
}

/** Adds to the expected size of the open entry's replies. */
export function expectReply(bytes: u32): void {
  front.openReplies += bytes;
}

/** The length of the published value of a key; 0 when there is none. */
export function publishedLength(key: usize, length: u32): u32 {
  const record = lookUp(key, length, false);
  return !record ? 0 : record.valueLength;
}
