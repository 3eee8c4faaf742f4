/**
 * Outcomes: the typed, protocol-independent results of requests. The state half writes them, and the front turns them
 * into replies in the protocol of each connection (front/answer.ts).
 *
 *     outcome, at a multiple of 4
 *      0  u16  slot of the connection that sent the request
 *      2  u8   kind, and flags: 64 UNDONE, 128 IS_READ
 *      3  u8   number of an error (errors.ts) or another message
 *      4       depends on the kind:
 *              DONE, NIL, ERROR     nothing more
 *              INTEGER, REVISION    u64
 *              BYTES, LINE          u32 length, the bytes, pad4
 *              BYTES_AT             u32 length, u32 address of the bytes, for an outcome that is read at once
 *              VALUES, LIST         u32 number of elements; an outcome for each of them follows
 *              ERROR_WORD           u32 length of the argument, its first 64 bytes or all of it, pad4
 *              ERROR_NUMBER         u64
 *              TEXT_AT              u32 length, u32 address of a whole reply
 *              SESSION              u64 number, u64 owner (0: none); DONE or INTEGER follows, in the same block
 *              MET                  u64 revision of an ATOMIC, u32 keys that it deleted
 *              UNMET                u64 position of the condition of an ATOMIC that did not hold
 *              APPLIED, GAP         u64 sequence of an own entry
 *              LONG                 u64 bytes of the outcome that follows, in the same block
 *              ROUND                u64 index of a round that decides own batches
 *
 * VALUES are the values of several keys, LIST the outcomes of several steps. REVISION says at which revision the
 * outcome after it was read. SESSION gives the connection a session; it produces no reply. LINE is a whole reply of the
 * line protocol. LONG announces large strings that exceed the usual limit of a reply. APPLIED, GAP and ROUND are for
 * the host, not for a client.
 *
 * Outcomes go to *streams*: one for each front (memory/fronts.ts), one for the host, and one for the caller of `run()`
 * (apply.ts). The state half writes a stream and frees what has been read. No client may learn of a write before other
 * clients can read it, so outcomes are released only when the state is published.
 *
 * Invariant: an outcome never extends over two blocks, a list with its elements included.
 */
import { ARGS_BASE, OUTCOMES_STATE } from '../layout';
import {
  asStream,
  BLOCK_HEADER,
  blockEnd,
  chainAt,
  chainBytes,
  chainFirst,
  chainReserve,
  chainAdvance,
  clearLast,
  dropFirst,
  nextBlock,
  Stream,
} from '../memory/chain';
import { channelAt, fronts } from '../memory/fronts';
import { addressOf, copy, pad4 } from '../memory/memory';
import { asPackedArg } from './packed-arg';

export const DONE: u32 = 0;
export const NIL: u32 = 1;
export const INTEGER: u32 = 2;
export const BYTES: u32 = 3;
export const BYTES_AT: u32 = 4;
export const VALUES: u32 = 5;
export const LIST: u32 = 6;
export const ERROR: u32 = 7;
export const ERROR_WORD: u32 = 8;
export const ERROR_NUMBER: u32 = 9;
export const TEXT_AT: u32 = 10;
export const REVISION: u32 = 11;
export const SESSION: u32 = 12;
export const APPLIED: u32 = 13;
export const GAP: u32 = 14;
export const MET: u32 = 15;
export const UNMET: u32 = 16;
export const LINE: u32 = 17;
export const ROUND: u32 = 18;
export const LONG: u32 = 19;

/** Flags stored with the slot. UNDONE: the request was not executed. IS_READ: it was a read. */
export const UNDONE: u32 = 64 << 16;
export const IS_READ: u32 = 128 << 16;
/** The slot in the outcomes of `run()` (apply.ts), which belong to no connection. */
export const NO_SLOT: u32 = 0xffff;
/** Maximum bytes of an argument that an error message quotes. */
export const SHOWN: u32 = 64;

export const SESSION_NOTE_BYTES: u32 = 20;

/** The streams for the host (notes, and the outcomes of its own commands), and for the caller of `run()` (apply.ts). */
export const FOR_HOST: usize = OUTCOMES_STATE;
export const FOR_CALLER: usize = OUTCOMES_STATE + offsetof<Stream>();

/** Limit for the outcome bytes of one slice. The slice ends at this limit, so that clients get their replies. */
export const MAX_OUTCOME_BYTES: u32 = 4 << 20;

// ---- writing to the stream or buffer chain `stream`: `to` is the connection slot and its flags

/** The payload of BYTES_AT and TEXT_AT. */
@unmanaged
class Reference {
  length: u32;
  address: u32;
}

/** The payload of SESSION. */
@unmanaged
class SessionNote {
  number: u64;
  owner: u64;
}

/** The payload of MET, which a session also keeps as an answer. */
@unmanaged
export class Written {
  revision: u64;
  deletedKeys: u32;
}

// @ts-ignore: decorator
@inline
export function asWritten(at: usize): Written {
  return changetype<Written>(at);
}

/** Writes the head of an outcome with space for `bytes` more. Returns the address for them. */
function put(stream: usize, to: u32, kind: u32, bytes: u32): usize {
  const at = chainReserve(stream, 4 + bytes);
  store<u32>(at, to | (kind << 16));
  chainAdvance(stream, at + 4 + bytes);
  return at + 4;
}

export function putDone(stream: usize, to: u32): void {
  put(stream, to, DONE, 0);
}

export function putNil(stream: usize, to: u32): void {
  put(stream, to, NIL, 0);
}

export function putInteger(stream: usize, to: u32, n: i64): void {
  store<i64>(put(stream, to, INTEGER, 8), n);
}

export function putBytes(stream: usize, to: u32, p: usize, length: u32): void {
  putWithLength(stream, to, BYTES, p, length);
}

export function putLine(stream: usize, to: u32, p: usize, length: u32): void {
  putWithLength(stream, to, LINE, p, length);
}

function putWithLength(stream: usize, to: u32, kind: u32, p: usize, length: u32): void {
  copy(<u32>inline.always(putBlank(stream, to, kind, length)), <u32>p, length);
}

/** Writes the header of a BYTES or LINE outcome. Returns the address at which the caller writes the content. */
export function putBlank(stream: usize, to: u32, kind: u32, length: u32): usize {
  const at = put(stream, to, kind, 4 + pad4(length));
  asPackedArg(at).length = length;
  return at + 4;
}

/** Writes a reference to bytes, which must stay in place until the outcome is read. */
export function putBytesAt(stream: usize, to: u32, p: usize, length: u32): void {
  const reference = changetype<Reference>(put(stream, to, BYTES_AT, 8));
  reference.length = length;
  reference.address = <u32>p;
}

/** Begins VALUES or a LIST. The caller adds `elements` outcomes, which take at most `bytes` bytes together. */
export function putElements(stream: usize, to: u32, kind: u32, elements: u32, bytes: u32): void {
  chainReserve(stream, 8 + bytes);
  store<u32>(put(stream, to, kind, 4), elements);
}

export function putError(stream: usize, to: u32, error: u32): void {
  put(stream, to | (error << 24), ERROR, 0);
}

/** Writes an error that quotes an argument. Only its first SHOWN bytes need to be readable. */
export function putErrorArg(stream: usize, to: u32, error: u32, arg: usize, length: u32): void {
  const quotedBytes = min(length, SHOWN);
  const at = put(stream, to | (error << 24), ERROR_WORD, 4 + pad4(quotedBytes));
  asPackedArg(at).length = length;
  copy(<u32>at + 4, <u32>arg, quotedBytes);
}

export function putErrorNumber(stream: usize, to: u32, error: u32, n: u64): void {
  store<u64>(put(stream, to | (error << 24), ERROR_NUMBER, 8), n);
}

export function putTextAt(stream: usize, to: u32, text: usize, length: u32): void {
  const reference = changetype<Reference>(put(stream, to, TEXT_AT, 8));
  reference.length = length;
  reference.address = <u32>text;
}

export function putSessionNote(stream: usize, to: u32, number: u64, owner: u64): void {
  chainReserve(stream, SESSION_NOTE_BYTES + 12);
  const note = changetype<SessionNote>(put(stream, to, SESSION, 16));
  note.number = number;
  note.owner = owner;
}

export function putWritten(stream: usize, to: u32, revision: u64, deletedCount: u32): void {
  const written = asWritten(put(stream, to, MET, 12));
  written.revision = revision;
  written.deletedKeys = deletedCount;
}

/** Begins the outcome of a read at a revision. The caller adds one outcome of at most `bytes` bytes. */
export function putRevision(stream: usize, to: u32, revision: u64, bytes: u32): void {
  chainReserve(stream, 12 + bytes);
  putNote(stream, to, REVISION, revision);
}

/** Writes an outcome that holds one u64: REVISION, LONG, UNMET, APPLIED, GAP or ROUND. */
export function putNote(stream: usize, to: u32, kind: u32, n: u64): void {
  store<u64>(put(stream, to, kind, 8), n);
}

/** Writes a copy of the outcome of `bytes` bytes at `from`, for the slot and with the flags in `to`. */
export function putCopy(stream: usize, to: u32, from: usize, bytes: u32): void {
  const at = chainReserve(stream, bytes);
  copy(<u32>at, <u32>from, bytes);
  store<u32>(at, (load<u32>(from) & 0xff3f0000) | to);
  chainAdvance(stream, at + bytes);
}

// ---- reading

/** A view of an outcome. Its kind determines which of the fields after `error` exist, as drawn above. */
@unmanaged
export class Outcome {
  slot: u16;
  kindAndFlags: u8;
  error: u8;
  length: u32; // in bytes, or the number of elements of a list
  address: u32;
  deletedKeys: u32;

  // The 64-bit values overlay the fields above. They are getters because their offsets are not 8-byte aligned.
  get integer(): i64 {
    return load<i64>(changetype<usize>(this), 4);
  }
  get number(): u64 {
    return load<u64>(changetype<usize>(this), 4);
  }
  get owner(): u64 {
    return load<u64>(changetype<usize>(this), 12);
  }
  /** The address of the bytes that follow `length`. */
  get data(): usize {
    return changetype<usize>(this) + 8;
  }
}

// @ts-ignore: decorator
@inline
export function asOutcome(at: usize): Outcome {
  return changetype<Outcome>(at);
}

export function outcomeSlot(at: usize): u32 {
  return asOutcome(at).slot;
}

export function outcomeKind(at: usize): u32 {
  return (<u32>asOutcome(at).kindAndFlags) & 63;
}

export function outcomeError(at: usize): u32 {
  return asOutcome(at).error;
}

/** The address after an outcome, with the elements of a list and the outcome that follows a REVISION or LONG. */
export function afterOutcome(at: usize): usize {
  switch (outcomeKind(at)) {
    case DONE:
    case NIL:
    case ERROR:
      return at + 4;
    case BYTES:
    case LINE:
      return asOutcome(at).data + pad4(asOutcome(at).length);
    case ERROR_WORD:
      return asOutcome(at).data + pad4(min(asOutcome(at).length, SHOWN));
    case VALUES:
    case LIST: {
      let next = at + 8;
      for (let left = asOutcome(at).length; left > 0; left--) next = afterOutcome(next);
      return next;
    }
    case REVISION:
    case LONG:
      return afterOutcome(at + 12);
    case MET:
      return at + 16;
    case SESSION:
      return at + SESSION_NOTE_BYTES;
    default:
      return at + 12;
  }
}

/** The next released outcome of a stream, or 0. More follow it, up to `outcomesEnd`. */
export function nextOutcome(stream: usize): usize {
  const readAt: usize = asStream(stream).read;
  if (readAt == asStream(stream).released) return 0;
  let block: usize = asStream(stream).block;
  if (block != 0 && readAt != blockEnd(stream, block)) return readAt;
  block = block == 0 ? chainFirst(stream) : nextBlock(block);
  asStream(stream).block = <u32>block;
  asStream(stream).read = <u32>block + BLOCK_HEADER;
  return block + BLOCK_HEADER;
}

/** The end address of the released outcomes in the block that is being read. */
export function outcomesEnd(stream: usize): usize {
  const block: usize = asStream(stream).block;
  const releasedEnd: usize = asStream(stream).released;
  const end = blockEnd(stream, block);
  return releasedEnd > block && releasedEnd < end ? releasedEnd : end;
}

/** Notes that outcomes up to `at` are read. */
export function outcomesRead(stream: usize, at: usize): void {
  asStream(stream).read = <u32>at;
}

/** Event codes that `nextNote` returns to the host (src/core/store/store.ts). */
const EVENT_APPLIED: u32 = 5;
const EVENT_GAP: u32 = 6;
const EVENT_ROUND: u32 = 8;

/**
 * Returns the next event for the host, with its argument at ARGS as f64, or 0 if none is left. In that case it also
 * frees the outcomes that fronts have read.
 */
export function nextNote(): u32 {
  const at = nextOutcome(FOR_HOST);
  if (at == 0) {
    tidyFronts();
    return 0;
  }
  outcomesRead(FOR_HOST, afterOutcome(at));
  const kind = outcomeKind(at);
  store<f64>(ARGS_BASE, <f64>asOutcome(at).number);
  return kind == APPLIED ? EVENT_APPLIED : kind == GAP ? EVENT_GAP : EVENT_ROUND;
}

// ---- streams, for the state half

/** Makes all outcomes written to stream `stream` readable. */
export function release(stream: usize): void {
  asStream(stream).released = <u32>chainAt(stream);
}

/** Makes the outcomes for the host and all fronts readable. Called when the state is published. */
export function releaseOutcomes(): void {
  release(FOR_HOST);
  for (let i: u32 = 0; i < fronts.listLength; i++) if (channelAt(i)) release(addressOf(channelAt(i)));
}

/** Whether all outcomes have been released, so that none is waiting for publication. */
export function allReleased(): bool {
  for (let i: u32 = 0; i < fronts.listLength; i++) {
    const stream = channelAt(i);
    if (channelAt(i) && chainAt(addressOf(stream)) != stream.released) return false;
  }
  return chainAt(FOR_HOST) == asStream(FOR_HOST).released;
}

/** Frees the outcomes of stream `stream` that have been read. */
export function tidyStream(stream: usize): void {
  if (asStream(stream).block == 0) return;
  while (chainFirst(stream) != asStream(stream).block) dropFirst(stream);
  if (asStream(stream).read != <u32>chainAt(stream)) return;
  clearLast(stream);
  asStream(stream).block = <u32>chainFirst(stream);
  asStream(stream).read = <u32>chainAt(stream);
  release(stream);
}

/** Frees a whole stream. */
export function dropStream(stream: usize): void {
  while (chainFirst(stream) != 0) dropFirst(stream);
  asStream(stream).block = 0;
  asStream(stream).read = 0;
  release(stream);
}

/** Frees what fronts have read. */
function tidyFronts(): void {
  for (let i: u32 = 0; i < fronts.listLength; i++) if (channelAt(i)) tidyStream(addressOf(channelAt(i)));
}

/** Frees the consumed outcomes of all streams, and resets the baseline for `outcomesFull`. */
export function beginSlice(): void {
  tidyStream(FOR_HOST);
  tidyFronts();
  asStream(FOR_HOST).mark = outcomesWaiting();
}

/** Whether fronts have read everything that is released. */
export function allRead(): bool {
  for (let i: u32 = 0; i < fronts.listLength; i++) {
    const stream = channelAt(i);
    if (channelAt(i) && stream.read != stream.released) return false;
  }
  return true;
}

/** Size in bytes of the outcomes that fronts have not read. */
export function outcomesWaiting(): u32 {
  let bytes: u32 = 0;
  for (let i: u32 = 0; i < fronts.listLength; i++) if (channelAt(i)) bytes += chainBytes(addressOf(channelAt(i)));
  return bytes;
}

/** Whether the slice has reached its limit for outcome bytes. */
export function outcomesFull(): bool {
  return outcomesWaiting() - asStream(FOR_HOST).mark >= MAX_OUTCOME_BYTES;
}
