/**
 * Shapes: what a reply makes of an outcome, where it is not simply the outcome. So STRLEN is a read of the value, of
 * which the reply shows the length.
 *
 * ```
 * shape, at a multiple of 4
 *    0  u32  number of the request among all of its connection, modulo 2^32
 *    4  u32  kind
 *    8  u32  bytes of data
 *   12  u32  number of elements
 *   16  data
 *
 * shape of the current command, at F_SHAPE
 *    0  u32  kind      4  u32  number of elements      8  16 B  data of a RANGE or a REFUSAL
 * ```
 *
 * A connection's shapes are a list in the order of its requests (C_SHAPES), from the first one that is left
 * (C_SHAPES_AT). Most requests have none. A connection with shapes has IS_SHAPED.
 *
 * The outcome of a COMMIT with steps is a list. The reply to EXEC has a shape for each queued command, which takes as
 * many elements of that list as the command has steps.
 */
import {
  C_ANSWERED,
  C_SHAPES,
  C_SHAPES_AT,
  C_UNANSWERED,
  connClear,
  connFlags,
  connSet,
  IS_RESP3,
  IS_SHAPED,
} from '../conn';
import { F_LOCAL_REPLY_BYTES, F_SHAPE, FAIL_TEXTS } from '../front';
import { heapFree } from '../heap';
import { listReserve, listTook } from '../lists';
import { MSG_BAD_CONDITION, MSG_EXEC_REPLY_TOO_LONG, MSG_TYPE_NONE, MSG_TYPE_STRING } from '../resp/messages';
import { COLON, putBulk, putHead, putMessage, putNoList, respElement, respEnd, respReply, STAR } from '../resp/reply';
import { ERROR_CONFLICT, ERROR_REPLY_TOO_LONG } from '../../apply/errors';
import {
  afterOutcome,
  BYTES,
  DONE,
  ERROR,
  ERROR_NUMBER,
  ERROR_WORD,
  LIST,
  NIL,
  outcomeError,
  outcomeKind,
  putError,
  putErrorWord,
} from '../../apply/outcomes';
import { L_END, L_CAPACITY, LIST_HEADER, listEnd } from '../../apply/requests';
import { OWN } from '../../layout';
import { check } from '../../memory/memory';
import { ownOutcome, localReplyBytes } from '../local-reply';

export const SHAPE_HEAD: u32 = 16;
const S_KIND: usize = 4;
const S_BYTES: usize = 8;
const S_ELEMENTS: usize = 12;

export const PLAIN: u32 = 0;
/** The reply is known: data holds an outcome. */
export const SAID: u32 = 1;
/** Data holds a shape for each element. */
export const EXEC: u32 = 2;
/** The length of a value. */
export const LENGTH: u32 = 3;
/** A part of a value: data holds its first and last byte. */
export const RANGE: u32 = 4;
/** The type of a key, from a count or from a time to live. */
export const TYPE: u32 = 5;
/** A time to live in ms, shown in seconds. */
export const SECONDS: u32 = 6;
/** 1 for any count above 0. */
export const ANY: u32 = 7;
/** An array of the next elements. */
export const ARRAY: u32 = 8;
/** How many of the next elements, times to live, are those of present keys. */
export const PRESENT: u32 = 9;
/** An error, unless the key is absent: data holds the outcome of the error. */
export const REFUSAL: u32 = 10;
/** The error of DELEX for an unknown condition, or 0 if the key is absent. */
export const BAD_CONDITION: u32 = 11;
/** Added to a kind: the outcome is a list of one element. */
export const IN_LIST: u32 = 256;

/** The time left that stands for an absent key. */
const ABSENT: i64 = -2;
/** Bytes of data that the current command's shape can have. */
const DATA: u32 = 16;
/** A buffer of this size is kept for the next shapes. */
const KEPT: u32 = 4096;

// ---- the shape of the current command

// @ts-ignore: decorator
@inline
export function shapePlain(): void {
  store<u32>(OWN, PLAIN, F_SHAPE);
}

export function shapeAs(kind: u32, elements: u32 = 0): void {
  store<u32>(OWN, kind, F_SHAPE);
  store<u32>(OWN, elements, F_SHAPE + 4);
}

export function shapeRange(first: i64, last: i64): void {
  shapeAs(RANGE);
  store<i64>(OWN, first, F_SHAPE + 8);
  store<i64>(OWN, last, F_SHAPE + 16);
}

/** The error of `message`, with a short word if it has one, if the key is there. */
export function shapeRefusal(message: u32, word: usize, length: u32): void {
  shapeAs(REFUSAL);
  if (length == 0) putError(ownOutcome(), 0, message);
  else putErrorWord(ownOutcome(), 0, message, word, length);
  check(localReplyBytes() <= DATA, FAIL_TEXTS);
  memory.copy(OWN + F_SHAPE + 8, OWN + F_LOCAL_REPLY_BYTES, DATA);
}

// @ts-ignore: decorator
@inline
function isPlain(): bool {
  return load<u32>(OWN, F_SHAPE) == PLAIN;
}

/** Adds a shape with room for `bytes` bytes of data to a list. Returns the address of the data; 0: no memory. */
export function addShape(holder: usize, kind: u32, elements: u32, bytes: u32): usize {
  const at = listReserve(holder, SHAPE_HEAD + bytes);
  if (at == 0) return 0;
  listTook(holder, SHAPE_HEAD + bytes);
  store<u32>(at, kind, S_KIND);
  store<u32>(at, bytes, S_BYTES);
  store<u32>(at, elements, S_ELEMENTS);
  return at + SHAPE_HEAD;
}

/** Adds the shape of the current command to a list. False when memory is exhausted. */
export function addCurrent(holder: usize): bool {
  const kind = load<u32>(OWN, F_SHAPE);
  const bytes: u32 = kind == RANGE || kind == REFUSAL ? DATA : 0;
  const data = addShape(holder, kind, load<u32>(OWN, F_SHAPE + 4), bytes);
  if (data == 0) return false;
  memory.copy(data, OWN + F_SHAPE + 8, bytes);
  return true;
}

// ---- the shapes of a connection

/** Makes sure that the next request of the connection can have a shape of `bytes` bytes of data. */
export function reserveShape(c: usize, bytes: u32): bool {
  return listReserve(c + C_SHAPES, SHAPE_HEAD + bytes) != 0;
}

/** Whether there is memory for the shape of the current command. */
// @ts-ignore: decorator
@inline
export function shapeFits(c: usize): bool {
  return isPlain() || reserveShape(c, DATA);
}

/** Gives the shape of the current command to the next request of the connection. `shapeFits` must have been true. */
// @ts-ignore: decorator
@inline
export function shapeNext(c: usize): void {
  if (!isPlain()) giveCurrent(c);
}

function giveCurrent(c: usize): void {
  const before = listEndOf(c);
  addCurrent(c + C_SHAPES);
  numberShape(c, before);
}

/**
 * Gives the next request of the connection a shape. Returns the address of its data. `reserveShape` must have been
 * true.
 */
export function giveShape(c: usize, kind: u32, elements: u32, bytes: u32): usize {
  const before = listEndOf(c);
  addShape(c + C_SHAPES, kind, elements, bytes);
  numberShape(c, before);
  // The list may have been packed, but the shape is still the last one.
  return listEnd(load<u32>(c, C_SHAPES)) - bytes;
}

function listEndOf(c: usize): u32 {
  const list: usize = load<u32>(c, C_SHAPES);
  return list == 0 ? LIST_HEADER : load<u32>(list, L_END);
}

function numberShape(c: usize, offset: u32): void {
  store<u32>(load<u32>(c, C_SHAPES) + offset, load<u32>(c, C_ANSWERED) + load<u32>(c, C_UNANSWERED));
  if ((connFlags(c) & IS_SHAPED) == 0) store<u32>(c, offset, C_SHAPES_AT);
  connSet(c, IS_SHAPED);
  packShapes(c);
}

/** Removes the shapes that are used when they are more than half of the list, so that it does not grow for ever. */
function packShapes(c: usize): void {
  const list: usize = load<u32>(c, C_SHAPES);
  const at = load<u32>(c, C_SHAPES_AT);
  const left = load<u32>(list, L_END) - at;
  if (at - LIST_HEADER <= left) return;
  memory.copy(list + LIST_HEADER, list + at, left);
  store<u32>(list, LIST_HEADER + left, L_END);
  store<u32>(c, LIST_HEADER, C_SHAPES_AT);
}

/** Removes the first shape that is left. */
function dropFirst(c: usize, shape: usize): void {
  const list: usize = load<u32>(c, C_SHAPES);
  const next = shape + SHAPE_HEAD + load<u32>(shape, S_BYTES);
  store<u32>(c, <u32>(next - list), C_SHAPES_AT);
  if (next < listEnd(list)) return;
  connClear(c, IS_SHAPED);
  if (load<u32>(list, L_CAPACITY) > KEPT) dropShapes(c);
  else store<u32>(list, LIST_HEADER, L_END);
}

export function dropShapes(c: usize): void {
  if (load<u32>(c, C_SHAPES) != 0) heapFree(load<u32>(c, C_SHAPES));
  store<u32>(c, 0, C_SHAPES);
  connClear(c, IS_SHAPED);
}

// ---- replies

/** Writes the connection's next reply, which is made of the outcome at `at`. Returns the address after the outcome. */
export function redisReply(c: usize, at: usize): usize {
  const flags = connFlags(c);
  const isThree = (flags & IS_RESP3) != 0;
  if ((flags & IS_SHAPED) == 0) return respReply(at, isThree);
  const shape: usize = load<u32>(c, C_SHAPES) + load<u32>(c, C_SHAPES_AT);
  if (load<u32>(shape) != load<u32>(c, C_ANSWERED)) return respReply(at, isThree);
  const next = afterOutcome(at);
  putShaped(shape, at, isThree);
  respEnd(load<u32>(shape, S_KIND) == EXEC ? MSG_EXEC_REPLY_TOO_LONG : ERROR_REPLY_TOO_LONG);
  dropFirst(c, shape);
  return next;
}

function isError(at: usize): bool {
  const kind = outcomeKind(at);
  return kind == ERROR || kind == ERROR_WORD || kind == ERROR_NUMBER;
}

/** Writes what the shape makes of the outcome at `at`, or of some from there on. Returns the address after them. */
function putShaped(shape: usize, at: usize, isThree: bool): usize {
  let kind = load<u32>(shape, S_KIND);
  if (kind == SAID) {
    respElement(shape + SHAPE_HEAD, isThree);
    return at;
  }
  if (kind == EXEC) return putExec(shape, at, isThree);
  if (kind == ARRAY) return putArray(load<u32>(shape, S_ELEMENTS), at, isThree);
  if (kind == PRESENT) return putPresent(load<u32>(shape, S_ELEMENTS), at);
  if (kind >= IN_LIST && outcomeKind(at) == LIST) at += 8;
  kind &= ~IN_LIST;
  if (kind == PLAIN || isError(at)) return respElement(at, isThree);
  if (kind == REFUSAL) respElement(outcomeKind(at) == NIL ? at : shape + SHAPE_HEAD, isThree);
  else if (kind == BAD_CONDITION) putBadCondition(at);
  else if (kind == LENGTH) putHead(COLON, valueLength(at));
  else if (kind == RANGE) putRange(at, load<i64>(shape, SHAPE_HEAD), load<i64>(shape, SHAPE_HEAD + 8));
  else putNumber(kind, load<i64>(at, 4));
  return afterOutcome(at);
}

function putBadCondition(at: usize): void {
  if (outcomeKind(at) == NIL) putHead(COLON, 0);
  else putMessage(MSG_BAD_CONDITION);
}

/** Writes what a shape makes of a number. */
function putNumber(kind: u32, n: i64): void {
  if (kind == TYPE) putMessage(n == 0 || n == ABSENT ? MSG_TYPE_NONE : MSG_TYPE_STRING);
  else if (kind == SECONDS) putHead(COLON, n < 0 ? n : (n + 500) / 1000);
  else putHead(COLON, n > 0 ? 1 : n);
}

function putArray(elements: u32, at: usize, isThree: bool): usize {
  putHead(STAR, elements);
  for (let left = elements; left > 0; left--) at = respElement(at, isThree);
  return at;
}

function putPresent(elements: u32, at: usize): usize {
  let present = 0;
  for (let left = elements; left > 0; left--) {
    if (load<i64>(at, 4) != ABSENT) present++;
    at = afterOutcome(at);
  }
  putHead(COLON, present);
  return at;
}

/** The reply to EXEC. A conflict with WATCH gives no list, any other error stands for itself. */
function putExec(shape: usize, at: usize, isThree: bool): usize {
  if (isError(at)) {
    if (outcomeError(at) != ERROR_CONFLICT) return respElement(at, isThree);
    putNoList(isThree);
    return afterOutcome(at);
  }
  putHead(STAR, load<u32>(shape, S_ELEMENTS));
  const end = shape + SHAPE_HEAD + load<u32>(shape, S_BYTES);
  let next = outcomeKind(at) == DONE ? at : at + 8;
  for (let one = shape + SHAPE_HEAD; one < end; one += SHAPE_HEAD + load<u32>(one, S_BYTES)) {
    next = putShaped(one, next, isThree);
  }
  return next;
}

// ---- values

function valueLength(at: usize): u32 {
  return outcomeKind(at) == NIL ? 0 : load<u32>(at, 4);
}

/** Writes the bytes from `first` to `last` of a value. Negative numbers count from its end. */
function putRange(at: usize, first: i64, last: i64): void {
  const length = <i64>valueLength(at);
  const isEmpty = first < 0 && last < 0 && first > last;
  const from = max(first < 0 ? first + length : first, 0);
  const to = min(max(last < 0 ? last + length : last, 0), length - 1);
  if (isEmpty || from > to || length == 0) return putBulk(at, 0);
  const value: usize = outcomeKind(at) == BYTES ? at + 8 : load<u32>(at, 8);
  putBulk(value + <usize>from, <u32>(to - from + 1));
}
