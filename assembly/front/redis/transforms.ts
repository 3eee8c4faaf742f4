/**
 * Reply transforms: a transform derives a reply from an outcome. For example, STRLEN reads the value, and its transform
 * replies with the length.
 *
 * A connection lists its transforms in the order of its requests (`transforms`), from the first unused one
 * (`transformsAt`). Most requests have none. A connection with transforms has Flag.HAS_TRANSFORMS.
 *
 * The outcome of a COMMIT with steps is a list. The reply to EXEC has a transform for each queued command, which
 * consumes as many elements of that list as the command has steps.
 */
import { Connection, Flag } from '../conn';
import { FAIL_TEXTS } from '../front';
import { heapFree } from '../heap';
import { listReserve, listAdvance } from '../lists';
import { replyTooLong } from '../output';
import { RespMsg } from '../resp/messages';
import * as resp from '../resp/reply';
import { Err } from '../../apply/errors';
import * as outcomes from '../../apply/outcomes';
import { asOutcome } from '../../apply/outcomes';
import { asList, LIST_HEADER, listEnd } from '../../apply/requests';
import { F_LOCAL_REPLY_BYTES, F_TRANSFORM, OWN } from '../../layout';
import { check } from '../../memory/memory';
import { localOutcome, localReplyBytes } from '../local-reply';

/** Header of a transform. It is aligned to 4 bytes and followed by its data. */
@unmanaged
class Transform {
  /** The request's sequence number on its connection, modulo 2^32. */
  request: u32;
  kind: u32;
  bytes: u32;
  elements: u32;

  get data(): usize {
    return changetype<usize>(this) + TRANSFORM_HEAD;
  }
  get end(): usize {
    return this.data + this.bytes;
  }
}

/** The transform of the current command. */
@unmanaged @at(F_TRANSFORM)
export class CurrentTransform {
  kind: u32;
  elements: u32;
  /** The bounds of a RANGE transform. A REFUSAL transform stores its error in the same bytes. */
  first: i64;
  last: i64;

  get data(): usize {
    return OWN + offsetof<CurrentTransform>('first');
  }
}

const current = changetype<CurrentTransform>(OWN);
const TRANSFORM_HEAD = <u32>offsetof<Transform>();

export const PLAIN: u32 = 0;
/** Replies with a precomputed outcome, stored in the transform's data. */
export const LOCAL_REPLY: u32 = 1;
/** The reply to EXEC: the data holds one transform per queued command. */
export const EXEC: u32 = 2;
/** Replies with the value's length. */
export const LENGTH: u32 = 3;
/** Replies with a substring of the value. The transform's data holds the first and last offset. */
export const RANGE: u32 = 4;
/** Replies with the type name for a type number, or `none` for -1. */
export const TYPE_NAME: u32 = 5;
/** Converts a TTL from ms to seconds. */
export const SECONDS: u32 = 6;
/** Replies with 1 for any count above 0. */
export const AS_BOOLEAN: u32 = 7;
/** For MGET: replies with an array of the next outcomes. Wrong-type errors become nil. */
export const ARRAY: u32 = 8;
/** EXISTS: counts how many of the next elements (TTLs) belong to existing keys. */
export const COUNT_PRESENT: u32 = 9;
/** Replies with the error stored in the transform's data, or with nil if the key is absent. */
const REFUSAL: u32 = 10;
/** For DELEX with an unknown condition: replies with an error, or with 0 if the key is absent. */
export const BAD_CONDITION: u32 = 11;
/** Flag on a transform kind: unwrap the outcome from a one-element list first. */
export const IN_LIST: u32 = 256;

/** The TTL reported for an absent key. */
const ABSENT: i64 = -2;
/** Bytes of data that the current command's transform can have. */
const DATA_BYTES: u32 = 16;
/** An empty transform buffer up to this size is kept for reuse. */
const REUSED_BYTES: u32 = 4096;

// ---- the transform of the current command

// @ts-ignore: decorator
@inline
export function clearTransform(): void {
  current.kind = PLAIN;
}

export function setTransform(kind: u32, elements: u32 = 0): void {
  current.kind = kind;
  current.elements = elements;
}

export function setRangeTransform(first: i64, last: i64): void {
  setTransform(RANGE);
  current.first = first;
  current.last = last;
}

/** Makes the reply the error `message`, with an optional short argument, if the key exists. */
export function setRefusalTransform(message: u32, arg: usize, length: u32): void {
  setTransform(REFUSAL);
  if (length == 0) outcomes.putError(localOutcome(), 0, message);
  else outcomes.putErrorArg(localOutcome(), 0, message, arg, length);
  check(localReplyBytes() <= DATA_BYTES, FAIL_TEXTS);
  memory.copy(current.data, OWN + F_LOCAL_REPLY_BYTES, DATA_BYTES);
}

// @ts-ignore: decorator
@inline
function isPlain(): bool {
  return current.kind == PLAIN;
}

/** Adds a transform with `bytes` bytes for data to a list. Returns the address of the data; 0: no memory. */
export function addTransform(holder: usize, kind: u32, elements: u32, bytes: u32): usize {
  const at = listReserve(holder, TRANSFORM_HEAD + bytes);
  if (at == 0) return 0;
  listAdvance(holder, TRANSFORM_HEAD + bytes);
  const transform = changetype<Transform>(at);
  transform.kind = kind;
  transform.bytes = bytes;
  transform.elements = elements;
  return transform.data;
}

/** Adds the transform of the current command to a list. False when memory is exhausted. */
export function appendTransform(holder: usize): bool {
  const kind = current.kind;
  const bytes: u32 = kind == RANGE || kind == REFUSAL ? DATA_BYTES : 0;
  const data = addTransform(holder, kind, current.elements, bytes);
  if (data == 0) return false;
  memory.copy(data, current.data, bytes);
  return true;
}

// ---- the transforms of a connection

/** Makes sure that the next request of the connection can have a transform of `bytes` bytes of data. */
export function reserveTransform(c: Connection, bytes: u32): bool {
  return listReserve(c.transformsHolder, TRANSFORM_HEAD + bytes) != 0;
}

/** Whether there is memory for the transform of the current command. */
// @ts-ignore: decorator
@inline
export function transformFits(c: Connection): bool {
  return isPlain() || reserveTransform(c, DATA_BYTES);
}

/** Assigns the current command's transform to the connection's next request. Requires `transformFits`. */
// @ts-ignore: decorator
@inline
export function assignCurrentTransform(c: Connection): void {
  if (!isPlain()) assignCurrent(c);
}

function assignCurrent(c: Connection): void {
  const oldEnd = listEndOf(c);
  appendTransform(c.transformsHolder);
  numberTransform(c, oldEnd);
}

/** Assigns a transform to the connection's next request. Returns its data's address. Requires `reserveTransform`. */
export function assignTransform(c: Connection, kind: u32, elements: u32, bytes: u32): usize {
  const oldEnd = listEndOf(c);
  addTransform(c.transformsHolder, kind, elements, bytes);
  numberTransform(c, oldEnd);
  // `numberTransform` may have compacted the list, so locate the new transform's data from the list's end.
  return listEnd(c.transforms) - bytes;
}

function listEndOf(c: Connection): u32 {
  const list: usize = c.transforms;
  return list == 0 ? LIST_HEADER : asList(list).end;
}

function numberTransform(c: Connection, offset: u32): void {
  changetype<Transform>(c.transforms + offset).request = c.answered + c.unanswered;
  if ((c.flags & Flag.HAS_TRANSFORMS) == 0) c.transformsAt = offset;
  c.flags |= Flag.HAS_TRANSFORMS;
  packTransforms(c);
}

/** Removes the used transforms once they fill half of the list, which would otherwise grow without bound. */
function packTransforms(c: Connection): void {
  const list: usize = c.transforms;
  const at = c.transformsAt;
  const left = asList(list).end - at;
  if (at - LIST_HEADER <= left) return;
  memory.copy(list + LIST_HEADER, list + at, left);
  asList(list).end = LIST_HEADER + left;
  c.transformsAt = LIST_HEADER;
}

function firstTransform(c: Connection): Transform {
  return changetype<Transform>(c.transforms + c.transformsAt);
}

/** The kind of transform of the connection's next reply. */
export function nextTransform(c: Connection): u32 {
  const hasTransform = (c.flags & Flag.HAS_TRANSFORMS) != 0 && firstTransform(c).request == c.answered;
  return hasTransform ? firstTransform(c).kind : PLAIN;
}

/** The data of a RANGE. */
@unmanaged
class Bounds {
  start: i64;
  end: i64;
}

// @ts-ignore: decorator
@inline
function asBounds(at: usize): Bounds {
  return changetype<Bounds>(at);
}

/**
 * The start (`boundIndex` 0) or end (`boundIndex` 1) offset of the connection's next transform, which must be a RANGE.
 */
export function rangeBound(c: Connection, boundIndex: u32): i64 {
  return load<i64>(firstTransform(c).data + 8 * boundIndex);
}

export function dropFirstTransform(c: Connection): void {
  const list: usize = c.transforms;
  const next = firstTransform(c).end;
  c.transformsAt = <u32>(next - list);
  if (next < listEnd(list)) return;
  c.flags &= ~Flag.HAS_TRANSFORMS;
  if (asList(list).capacity > REUSED_BYTES) dropTransforms(c);
  else asList(list).end = LIST_HEADER;
}

export function dropTransforms(c: Connection): void {
  if (c.transforms != 0) heapFree(c.transforms);
  c.transforms = 0;
  c.flags &= ~Flag.HAS_TRANSFORMS;
}

// ---- replies

/** Writes the connection's next reply, which is made of the outcome at `at`. Returns the address after the outcome. */
export function redisReply(c: Connection, at: usize): usize {
  const flags = c.flags;
  const isResp3 = (flags & Flag.RESP3) != 0;
  if ((flags & Flag.HAS_TRANSFORMS) == 0) return resp.respReply(at, isResp3);
  const transform = firstTransform(c);
  if (transform.request != c.answered) return resp.respReply(at, isResp3);
  const next = outcomes.afterOutcome(at);
  putTransformed(transform, at, isResp3);
  resp.respEnd(transform.kind == EXEC ? RespMsg.EXEC_REPLY_TOO_LONG : Err.REPLY_TOO_LONG);
  dropFirstTransform(c);
  return next;
}

function isError(at: usize): bool {
  const kind = outcomes.outcomeKind(at);
  return kind == outcomes.ERROR || kind == outcomes.ERROR_WORD || kind == outcomes.ERROR_NUMBER;
}

/** Applies a transform to the outcome at `at`, or to several consecutive outcomes. Returns the address after them. */
function putTransformed(transform: Transform, at: usize, isResp3: bool): usize {
  let kind = transform.kind;
  if (kind == LOCAL_REPLY) {
    resp.respElement(transform.data, isResp3);
    return at;
  }
  if (kind == EXEC) return putExec(transform, at, isResp3);
  if (kind == ARRAY) return putArray(transform.elements, at, isResp3);
  if (kind == COUNT_PRESENT) return putPresentCount(transform.elements, at);
  if (kind >= IN_LIST && outcomes.outcomeKind(at) == outcomes.LIST) at += 8;
  kind &= ~IN_LIST;
  if (kind == PLAIN || isError(at)) return resp.respElement(at, isResp3);
  if (kind == REFUSAL) resp.respElement(outcomes.outcomeKind(at) == outcomes.NIL ? at : transform.data, isResp3);
  else if (kind == BAD_CONDITION) putBadCondition(at);
  else if (kind == LENGTH) resp.putHead(resp.COLON, valueLength(at));
  else if (kind == RANGE) putRange(at, asBounds(transform.data).start, asBounds(transform.data).end);
  else putNumber(kind, asOutcome(at).integer);
  return outcomes.afterOutcome(at);
}

function putBadCondition(at: usize): void {
  if (outcomes.outcomeKind(at) == outcomes.NIL) resp.putHead(resp.COLON, 0);
  else resp.putMessage(RespMsg.BAD_CONDITION);
}

/** Applies a transform to a number. */
function putNumber(kind: u32, n: i64): void {
  if (kind == TYPE_NAME) resp.putMessage(RespMsg.TYPE_STRING + <u32>n);
  else if (kind == SECONDS) resp.putHead(resp.COLON, n < 0 ? n : (n + 500) / 1000);
  else resp.putHead(resp.COLON, n > 0 ? 1 : n);
}

function putArray(elements: u32, at: usize, isResp3: bool): usize {
  resp.putHead(resp.STAR, elements);
  for (let left = elements; left > 0; left--, at = outcomes.afterOutcome(at)) {
    if (replyTooLong()) continue;
    if (isError(at)) resp.putNull(isResp3);
    else resp.respElement(at, isResp3);
  }
  return at;
}

function putPresentCount(elements: u32, at: usize): usize {
  let presentCount = 0;
  for (let left = elements; left > 0; left--) {
    if (asOutcome(at).integer != ABSENT) presentCount++;
    at = outcomes.afterOutcome(at);
  }
  resp.putHead(resp.COLON, presentCount);
  return at;
}

/** Writes the reply to EXEC. A WATCH conflict gives a null array; any other error becomes the whole reply. */
function putExec(transform: Transform, at: usize, isResp3: bool): usize {
  if (isError(at)) {
    if (outcomes.outcomeError(at) != Err.CONFLICT) return resp.respElement(at, isResp3);
    resp.putNullArray(isResp3);
    return outcomes.afterOutcome(at);
  }
  resp.putHead(resp.STAR, transform.elements);
  let next = outcomes.outcomeKind(at) == outcomes.DONE ? at : at + 8;
  for (let one = transform.data, end = transform.end; one < end; one = changetype<Transform>(one).end) {
    if (replyTooLong()) return outcomes.afterOutcome(at);
    next = putTransformed(changetype<Transform>(one), next, isResp3);
  }
  return next;
}

// ---- values

function valueLength(at: usize): u32 {
  return outcomes.outcomeKind(at) == outcomes.NIL ? 0 : asOutcome(at).length;
}

/** Writes the bytes from `first` to `last` of a value. Negative numbers count from its end. */
function putRange(at: usize, first: i64, last: i64): void {
  const length = <i64>valueLength(at);
  const isEmpty = first < 0 && last < 0 && first > last;
  const from = max(first < 0 ? first + length : first, 0);
  const to = min(max(last < 0 ? last + length : last, 0), length - 1);
  if (isEmpty || from > to || length == 0) return resp.putBulk(at, 0);
  const value: usize = outcomes.outcomeKind(at) == outcomes.BYTES ? asOutcome(at).data : asOutcome(at).address;
  resp.putBulk(value + <usize>from, <u32>(to - from + 1));
}
