/**
 * The splitter of RESP: splits an array of bulk strings, or an inline command, into the arguments of a command.
 *
 * ```
 * *2 \r\n  $3 \r\n GET \r\n  $1 \r\n k \r\n        array: the argument count, then each length and its bytes
 * GET k \r\n                                       inline: arguments with blanks between them, in quotes if need be
 * ```
 *
 * A request may arrive in pieces. Its bytes stay where they are until it is complete, and the parser's state is in
 * 16 bytes of its connection (request.ts), so that no byte is examined twice, however small the pieces are.
 *
 * The arguments are recorded only when the request is complete, because the buffer may move until then. A request that
 * arrives in one piece, as most do, is read only once.
 *
 * If an argument is too long for the front, the request is *skipped*: its bytes are not buffered, and either the host
 * takes the request (large.ts) or the client gets an error. The connection stays open. Malformed input is a protocol
 * error, after which the connection is closed, because the start of the next request is unknown. Limits, checks and
 * their order are those of Redis 7.0. As in Redis, the two bytes at the end of a line or an argument are skipped
 * without checking that they are CRLF.
 */
import { RespMsg } from './messages';
import { splitInline } from './inline';
import { front } from '../front';
import { Msg } from '../messages';
import { Arg } from '../input/arg';
import { addArg, clearArgs } from '../input/arg-list';
import { isInteger, parseInteger } from '../../apply/operations/integer';
import { Err } from '../../apply/errors';
import { MORE, LAST_MESSAGE, LONGEST_LINE, PartialRequest, skip } from './request';

const MAX_ARGS: i64 = i32.MAX_VALUE;
const LONGEST_ARG: i64 = 512 << 20;
const NO_NUMBER: i64 = i64.MAX_VALUE;

const CR: u32 = 13;
const DOLLAR: u32 = 36;
const STAR: u32 = 42;

/**
 * Splits the request that begins at `p`. Returns the address after it, MORE if it is incomplete, or a protocol error
 * number. For RespMsg.BAD_MARK, `r.rest` is the offending byte's offset. `r` is the parser's state.
 *
 * A request without arguments is valid, and gets no reply. If `r.skipped` is set on return, the request was
 * skipped.
 */
export function splitRequest(r: PartialRequest, p: usize, end: usize): usize {
  clearArgs();
  if (p == end) return MORE;
  const resumeOffset = r.rest;
  const isSkipped = r.skipped != 0;
  if (!isSkipped && load<u8>(p) != STAR) return splitInline(r, p, end);
  if (resumeOffset == 0 && !isSkipped) return inline.always(splitArray(r, p, end));
  if (resumeOffset > <u32>(end - p)) return MORE;
  const requestEnd = splitArgs(r, p, p + resumeOffset, end, r.args);
  return requestEnd <= LAST_MESSAGE || r.skipped != 0 ? requestEnd : splitAgain(r, p, requestEnd);
}

/**
 * Reads the command name of the RESP array at `p` without changing the current arguments. Returns the array's end
 * address; 0 if it is incomplete, empty or malformed.
 */
export function peekRequest(p: usize, end: usize, name: Arg): usize {
  let crAt = lineEnd(p, end);
  const count = crAt == 0 ? 0 : numberIn(p + 1, crAt);
  let at = crAt + 2;
  for (let i: i64 = 0; i < count; i++) {
    crAt = lineEnd(at, end);
    const length = crAt <= at ? -1 : numberIn(at + 1, crAt);
    if (length < 0 || length > <i64>(end - crAt) - 4) return 0;
    if (i == 0) {
      name.start = crAt + 2;
      name.length = <u32>length;
    }
    at = crAt + <usize>length + 4;
  }
  return count > 0 ? at : 0;
}

/** Parses a request again from its start, once all its pieces have arrived. */
function splitAgain(r: PartialRequest, p: usize, end: usize): usize {
  clearArgs();
  return splitArray(r, p, end);
}

function splitArray(r: PartialRequest, p: usize, end: usize): usize {
  const smallCount = end - p >= 4 && load<u8>(p, 2) == CR ? <u32>load<u8>(p, 1) - ascii('0') : 0;
  if (smallCount >= 1 && smallCount <= 9) return splitArgs(r, p, p + 4, end, smallCount);
  const crAt = lineEnd(p, end);
  if (crAt == 0) return end - p > LONGEST_LINE ? RespMsg.BAD_COUNT_LENGTH : <u32>MORE;
  const count = numberIn(p + 1, crAt);
  if (count > MAX_ARGS) return RespMsg.BAD_COUNT;
  return count <= 0 ? crAt + 2 : splitArgs(r, p, crAt + 2, end, <u32>count);
}

/** Adds the last `argsLeft` arguments of the request at `p`. They begin at `at`. */
function splitArgs(r: PartialRequest, p: usize, at: usize, end: usize, argsLeft: u32): usize {
  for (; argsLeft > 0; argsLeft--) {
    const shortLine = end - at >= 6 ? shortLengthLine(at) : 0;
    let bytes = shortLine >> 8;
    if (shortLine != 0) at += shortLine & 0xff;
    else {
      const crAt = lineEnd(at, end);
      if (crAt == 0 || load<u8>(at) != DOLLAR) {
        pause(r, at - p, argsLeft);
        if (crAt != 0) return RespMsg.BAD_MARK;
        return end - at > LONGEST_LINE ? RespMsg.BAD_LENGTH_LENGTH : <u32>MORE;
      }
      const length = numberIn(at + 1, crAt);
      if (length < 0 || length > LONGEST_ARG) return RespMsg.BAD_LENGTH;
      at = crAt + 2;
      bytes = <u32>length;
    }
    if (r.skipped == 0) inline.always(keepArg(r, at, bytes, <u32>(at - p) + bytes));
    // Compare offsets, because adding to the address could overflow 32 bits.
    if (bytes + 2 > <u32>(end - at)) return pause(r, at - p + bytes + 2, argsLeft - 1);
    at += bytes + 2;
  }
  r.rest = r.args = 0;
  return at;
}

/**
 * Fast path for the length lines `$0` to `$999`; six bytes must be readable. Returns `length << 8 | lineBytes`, or 0
 * for any other line.
 */
// @ts-ignore: decorator
@inline
function shortLengthLine(at: usize): u32 {
  const digit1 = <u32>load<u8>(at, 1) - ascii('0');
  if (load<u8>(at) != DOLLAR || digit1 > 9) return 0;
  if (load<u8>(at, 2) == CR) return (digit1 << 8) | 4;
  const digit2 = <u32>load<u8>(at, 2) - ascii('0');
  if (digit1 == 0 || digit2 > 9) return 0;
  if (load<u8>(at, 3) == CR) return ((10 * digit1 + digit2) << 8) | 5;
  const digit3 = <u32>load<u8>(at, 3) - ascii('0');
  return digit3 <= 9 && load<u8>(at, 4) == CR ? ((100 * digit1 + 10 * digit2 + digit3) << 8) | 6 : 0;
}

/** Saves the position at which to resume an incomplete request. Returns MORE. */
function pause(r: PartialRequest, resumeOffset: usize, args: u32): usize {
  r.rest = <u32>resumeOffset;
  r.args = args;
  return MORE;
}

/** Adds an argument, or starts skipping the request if it is too large. `requestBytes` is the request's size so far. */
function keepArg(r: PartialRequest, at: usize, bytes: u32, requestBytes: u32): void {
  if (bytes > front.maxValue) skip(r, Msg.VALUE_TOO_LONG, bytes);
  else if (requestBytes > front.maxLine) skip(r, RespMsg.REQUEST_TOO_LONG, 0);
  else if (!inline.always(addArg(at, bytes))) skip(r, Err.REQUESTS_FULL, 0);
}

/** The address of the CR that ends the line at `p`; 0 until both the CR and the byte after it have arrived. */
function lineEnd(p: usize, end: usize): usize {
  const searchEnd = min(end, p + LONGEST_LINE + 1);
  while (p + 1 < searchEnd) {
    if (load<u8>(p) == CR) return p;
    p++;
  }
  return 0;
}

/** The number in the text from `p` to `end`, or NO_NUMBER. */
function numberIn(p: usize, end: usize): i64 {
  const digit = <u32>load<u8>(p) - ascii('0');
  if (end - p == 1 && digit < 10) return digit;
  return isInteger(<u32>p, <u32>(end - p)) ? parseInteger(<u32>p, <u32>(end - p)) : NO_NUMBER;
}
