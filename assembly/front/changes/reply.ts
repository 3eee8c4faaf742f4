/**
 * Writes the reply to CHANGES from the last scan: a JSON object in the line protocol, a map in RESP3, and a list of
 * names and values in RESP2 (docs/reference/changes.md).
 */
import { Connection, connSlot, Flag } from '../conn';
import { putJsonString } from '../line/json';
import { putByte, putInteger, replyBegin, replyDrop, replyEnd, replyTooLong, reserve, advanceOutput } from '../output';
import { COLON, putBulk, putField, putHead, putMapHead, putName, putNull, STAR } from '../resp/reply';
import { RespMsg } from '../resp/messages';
import { respText, respTextLength } from '../resp/texts';
import { clientKey, clientKeyLength, matchesWatcher, scan } from './scan';
import { Watcher } from './watcher';
import * as ring from '../../table/ring';

const COMMA: u32 = ascii(',');

/** Writes the reply to CHANGES. Returns false, writing nothing, if it would be too long. */
export function putChanges(c: Connection, w: Watcher): bool {
  replyBegin(connSlot(c));
  const isResp = (c.flags & Flag.RESP) != 0;
  const isResp3 = (c.flags & Flag.RESP3) != 0;
  if (isResp) beginResp(isResp3);
  else beginLine();
  for (let change = scan.first, i: u32 = 0; i < scan.count; change = ring.nextChange(change)) {
    if (!matchesWatcher(w, change)) continue;
    if (isResp) putRespChange(change, isResp3, w.hasValues);
    else putLineChange(change, i, w.hasValues);
    i++;
  }
  if (!isResp) endLine();
  else if (scan.skip != 0) putField(ascii('skip'), scan.skip);
  const fits = !replyTooLong();
  if (fits) replyEnd();
  else replyDrop();
  return fits;
}

/** The TYPE reply message (a marker byte and the type name) for a changed head; 0 for other changes. */
function typeMessage(change: ring.Change): u32 {
  return change.type >= ring.CHANGE_HEAD_BASE ? RespMsg.TYPE_STRING + change.type - ring.CHANGE_HEAD_BASE : 0;
}

function nameOf(type: u32): u64 {
  if (type >= ring.CHANGE_HEAD_BASE) return ascii('modify');
  if (type == ring.CHANGE_SET || type == ring.CHANGE_ERASED) return ascii('set');
  // CHANGES has no kind of its own for an eviction.
  if (type == ring.CHANGE_DELETE || type == ring.CHANGE_EVICT) return ascii('delete');
  if (type == ring.CHANGE_EXPIRE) return ascii('expire');
  return type == ring.CHANGE_TOUCH ? ascii('touch') : ascii('flush');
}

/** The length of a text of up to 8 characters. */
function lengthOf(text: u64): u32 {
  return 8 - ((<u32>clz(text)) >> 3);
}

// ---- the line protocol

function put(text: u64): void {
  const at = reserve(8);
  store<u64>(at, text);
  advanceOutput(at + lengthOf(text));
}

/** Writes the name of a field, after the character `separator`. */
function putLineName(separator: u32, name: u64): void {
  putByte(separator);
  put(ascii('"'));
  put(name);
  put(ascii('":'));
}

function beginLine(): void {
  putLineName(ascii('{'), ascii('revision'));
  putInteger(scan.after);
  putLineName(COMMA, ascii('changes'));
  put(ascii('['));
}

function putLineChange(change: ring.Change, i: u32, hasValue: bool): void {
  if (i != 0) putByte(COMMA);
  put(ascii('["'));
  put(nameOf(change.type));
  put(ascii('",'));
  putJsonString(clientKey(change), clientKeyLength(change));
  putByte(COMMA);
  const message = typeMessage(change);
  if (change.type == ring.CHANGE_SET && hasValue) putJsonString(change.key + change.keyLength, change.valueLength);
  else if (message != 0) putJsonString(respText(message) + 1, respTextLength(message) - 1);
  else put(ascii('null'));
  putByte(COMMA);
  putInteger(change.revision);
  put(ascii(']'));
}

function endLine(): void {
  put(ascii(']'));
  if (scan.skip != 0) {
    putLineName(COMMA, ascii('skip'));
    putInteger(scan.skip);
  }
  put(ascii('}\n'));
}

// ---- RESP

function beginResp(isResp3: bool): void {
  putMapHead(scan.skip == 0 ? 2 : 3, isResp3);
  putField(ascii('revision'), scan.after);
  putName(ascii('changes'));
  putHead(STAR, scan.count);
}

function putRespChange(change: ring.Change, isResp3: bool, hasValue: bool): void {
  putHead(STAR, 4);
  putName(nameOf(change.type));
  putBulk(clientKey(change), clientKeyLength(change));
  const message = typeMessage(change);
  if (change.type == ring.CHANGE_SET && hasValue) putBulk(change.key + change.keyLength, change.valueLength);
  else if (message != 0) putBulk(respText(message) + 1, respTextLength(message) - 1);
  else putNull(isResp3);
  putHead(COLON, change.revision);
}
