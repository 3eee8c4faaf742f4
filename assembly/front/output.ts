/**
 * The output: replies and events in order, in a chain of blocks (memory/chain.ts). The host walks the detached chain
 * and frees its blocks.
 *
 * ```
 * contents of a block: records, each beginning at a multiple of 4
 *    0  u32  slot | kind << 16 (kind 0: replies; else the event's number)
 *    4  u32  bytes that follow
 *    8  the replies; or the event's argument, u64; or with EVENT_REQUEST a command: u32 number of
 *       arguments and marks; with REQUEST_SEQUENCED f64 session, f64 sequence, f64 FROM, u32 not 0 for
 *       ORDERED; then for each argument u32 length, the argument, pad4
 * ```
 *
 * A reply is written piece by piece, in its connection's protocol. Consecutive replies to one connection
 * share a record. A *draft* is not for a connection: its bytes are copied elsewhere, or handed to the caller of `run`.
 *
 * Invariants:
 *
 * - A reply never extends over two blocks. When a block is full, the current reply moves to the next one.
 * - Encoders stop within OVERRUN bytes past the reply size limit, and an error then replaces the reply.
 * - Output can be written even when the heap is full, by falling back to the front's spare block. That block fits the
 *   largest request for the host, or three slices that each end with the longest reply.
 */
import { copyWithSlack, front } from './front';
import { formatInteger } from '../apply/operations/integer';
import {
  BLOCK_HEADER,
  chainAddFixed,
  chainAt,
  chainBytes,
  chainFirst,
  chainHasSpace,
  chainTryAdd,
  chainAdvance,
  detachBlocks,
  dropFirst,
  freeBlock,
} from '../memory/chain';
import { F_OUTPUT, F_OUTPUT_CHAIN, F_SPARE, F_SPARE_SIZE, OWN } from '../layout';
import { allArgsBytes, putAllArgs, argCount } from './input/arg-list';

export const EVENT_CONTROL: u32 = 1;
export const EVENT_CLOSE: u32 = 2;
export const EVENT_HOLD: u32 = 3;
export const EVENT_UNHOLD: u32 = 4;
export const EVENT_REQUEST: u32 = 7;
export const EVENT_LARGE: u32 = 10;
export const EVENT_ONE_SHOT: u32 = 11;

/** Flags of a line protocol request: it has a sequence, wants raw replies, or is in a transaction. */
export const REQUEST_SEQUENCED: u32 = 1 << 31;
export const REQUEST_RAW: u32 = 1 << 30;
export const REQUEST_IN_TRANSACTION: u32 = 1 << 29;
export const SEQUENCE_BYTES: u32 = 28;

/** The slot value for a draft, which belongs to no connection. */
export const NO_SLOT: u32 = 0xffff;
const RECORD_HEADER: u32 = 8;
/** Space for the header of a record and the shortest replies. */
const MIN_SPACE: u32 = 64;
export const OVERRUN: u32 = 65_536;
/**
 * Output limit for one slice. The slice then ends, so that the host can send the output. `ingest` also stops after
 * parsing this many input bytes, which bounds its duration when many clients send long lines.
 */
export const MAX_OUTPUT_BYTES: u32 = 4 << 20;

/** A record of the output, as drawn above. */
@unmanaged
class OutputRecord {
  tag: u32; // slot and kind
  length: u32;
  eventArg: u64;

  /** Overlays `eventArg` in an event whose payload begins with a u32. */
  set eventNumber(n: u32) {
    store<u32>(changetype<usize>(this), n, 8);
  }
}

// @ts-ignore: decorator
@inline
function asOutputRecord(at: usize): OutputRecord {
  return changetype<OutputRecord>(at);
}


@unmanaged @at(F_OUTPUT)
export class Output {
  /** The record to which the next reply to the same connection is added; 0: none. */
  record: u32;
  /** Start of the current reply. */
  reply: u32;
  /** Start of the bytes that must stay in one block; 0: none. */
  keepFrom: u32;
  /** The block that the host is currently reading. */
  hostBlock: u32;
  /** Size of the output when the slice began. */
  sliceStart: u32;
  /** The slot of the connection that will get the bytes of the current draft, or NO_SLOT. */
  draftFor: u32;
  /** 1: the spare block has output that the host has not taken. */
  usesSpare: u32;
}

const output = changetype<Output>(OWN);

function addBlock(n: u32): void {
  if (chainTryAdd(OWN + F_OUTPUT_CHAIN, n)) return;
  chainAddFixed(OWN + F_OUTPUT_CHAIN, n, OWN + F_SPARE, F_SPARE_SIZE, OWN + offsetof<Output>('usesSpare'));
}

/** Adds an output block with room for `n` more bytes, and moves the unfinished reply or draft into it. */
function grow(n: u32): void {
  const keepFrom = output.keepFrom;
  if (keepFrom == 0) {
    addBlock(n + RECORD_HEADER);
    output.record = 0;
    return;
  }
  const first = chainFirst(OWN + F_OUTPUT_CHAIN);
  const keptBytes = <u32>chainAt(OWN + F_OUTPUT_CHAIN) - keepFrom;
  const replyOffset = output.reply - keepFrom;
  const tag = asOutputRecord(output.record).tag;
  chainAdvance(OWN + F_OUTPUT_CHAIN, keepFrom);
  addBlock(RECORD_HEADER + max(keptBytes + n, min((keptBytes + n) * 2, 2 * replyOffset + front.maxReply + OVERRUN)));
  beginRecord(tag);
  const start = <u32>chainAt(OWN + F_OUTPUT_CHAIN);
  memory.copy(start, keepFrom, keptBytes);
  output.keepFrom = start;
  output.reply = start + replyOffset;
  chainAdvance(OWN + F_OUTPUT_CHAIN, start + keptBytes);
  // Free the first block if it held nothing but the start of the reply that was just moved.
  if (keepFrom == <u32>first + BLOCK_HEADER + RECORD_HEADER) dropFirst(OWN + F_OUTPUT_CHAIN);
}

function beginRecord(tag: u32): void {
  const at = (chainAt(OWN + F_OUTPUT_CHAIN) + 3) & ~3;
  asOutputRecord(at).tag = tag;
  asOutputRecord(at).length = 0;
  output.record = <u32>at;
  chainAdvance(OWN + F_OUTPUT_CHAIN, at + RECORD_HEADER);
}

/** Reserves space for `n` bytes, with slack after them. Returns the address of the next byte. */
export function reserve(n: u32): usize {
  if (!chainHasSpace(OWN + F_OUTPUT_CHAIN, n)) grow(n);
  return chainAt(OWN + F_OUTPUT_CHAIN);
}

/** The address of the next byte. */
export function outputAt(): usize {
  return chainAt(OWN + F_OUTPUT_CHAIN);
}

/** Moves the write position to `at`, after writing to the space from `reserve`. */
export function advanceOutput(at: usize): void {
  chainAdvance(OWN + F_OUTPUT_CHAIN, at);
}

export function putByte(byte: u32): void {
  const at = reserve(1);
  store<u8>(at, byte);
  advanceOutput(at + 1);
}

/** Copies bytes from a line or from the text blob. */
export function putText(p: usize, length: u32): void {
  const at = reserve(length);
  copyWithSlack(at, p, length);
  advanceOutput(at + length);
}

export function putInteger(n: i64): void {
  const at = reserve(20);
  advanceOutput(at + formatInteger(n, <u32>at));
}

// ---- replies

/** Begins a reply to this connection. */
export function replyBegin(slot: u32): void {
  if (!chainHasSpace(OWN + F_OUTPUT_CHAIN, MIN_SPACE)) grow(MIN_SPACE);
  const record: usize = output.record;
  if (record == 0 || asOutputRecord(record).tag != slot) beginRecord(slot);
  output.reply = <u32>chainAt(OWN + F_OUTPUT_CHAIN);
  output.keepFrom = <u32>chainAt(OWN + F_OUTPUT_CHAIN);
}

/** The slot of the connection that will get the current reply, or NO_SLOT. */
export function replySlot(): u32 {
  const slot = asOutputRecord(output.record).tag;
  return slot == NO_SLOT ? output.draftFor : slot;
}

/** Size in bytes of the current reply. */
export function replyBytes(): u32 {
  return <u32>chainAt(OWN + F_OUTPUT_CHAIN) - output.reply;
}

/** Whether the current reply exceeds the reply size limit. */
export function replyTooLong(): bool {
  return replyBytes() > front.maxReply;
}

/** The bytes that the current reply may still take. Requires that it is not over its limit. */
export function replySpace(): u32 {
  return front.maxReply - replyBytes();
}

/** Discards the bytes of the current reply, so that it can be written again. */
export function replyRestart(): void {
  chainAdvance(OWN + F_OUTPUT_CHAIN, output.reply);
}

/** Removes the current reply. */
export function replyDrop(): void {
  replyRestart();
  output.keepFrom = 0;
}

export function replyEnd(): void {
  const record: usize = output.record;
  asOutputRecord(record).length = <u32>(chainAt(OWN + F_OUTPUT_CHAIN) - record) - RECORD_HEADER;
  output.keepFrom = 0;
}

// ---- drafts

/** Begins a draft. All its bytes stay in one block. */
export function draftBegin(): void {
  output.draftFor = NO_SLOT;
  if (!chainHasSpace(OWN + F_OUTPUT_CHAIN, MIN_SPACE)) grow(MIN_SPACE);
  beginRecord(NO_SLOT);
  output.keepFrom = <u32>chainAt(OWN + F_OUTPUT_CHAIN);
  draftReply();
}

/** Begins a draft that will become part of a reply to this connection. */
export function draftBeginFor(slot: u32): void {
  draftBegin();
  output.draftFor = slot;
}

/** Begins the next reply in the draft. */
export function draftReply(): void {
  output.reply = <u32>chainAt(OWN + F_OUTPUT_CHAIN);
}

/** Start address of the draft. It ends at `outputAt`. */
export function draftStart(): usize {
  return output.keepFrom;
}

/** Removes the draft. Its bytes remain readable until the next write. */
export function draftDrop(): void {
  chainAdvance(OWN + F_OUTPUT_CHAIN, output.record);
  output.record = 0;
  output.keepFrom = 0;
}

// ---- events and slices

/** Queues an event for the host. */
export function emit(event: u32, slot: u32, arg: u64): void {
  if (!chainHasSpace(OWN + F_OUTPUT_CHAIN, 32)) grow(32);
  beginRecord(slot | (event << 16));
  const record: usize = output.record;
  asOutputRecord(record).length = 8;
  asOutputRecord(record).eventArg = arg;
  chainAdvance(OWN + F_OUTPUT_CHAIN, record + 16);
  output.record = 0;
}

/** Queues a command with `n` arguments for the host. Returns the address of `bytes` bytes for the packed arguments. */
export function requestSpace(slot: u32, n: u32, bytes: u32): usize {
  return inline.always(eventSpace(EVENT_REQUEST, slot, n, bytes));
}

/** Queues large input for the host (resp/large.ts). */
export function emitLarge(slot: u32, what: u32, p: usize, bytes: u32): void {
  memory.copy(eventSpace(EVENT_LARGE, slot, what, bytes), p, bytes);
}

/** Queues an event whose payload is the u32 `n` plus `bytes` bytes. Returns the address for those bytes. */
function eventSpace(event: u32, slot: u32, n: u32, bytes: u32): usize {
  if (!chainHasSpace(OWN + F_OUTPUT_CHAIN, bytes + 32)) grow(bytes + 32);
  beginRecord(slot | (event << 16));
  const record: usize = output.record;
  asOutputRecord(record).length = bytes + 4;
  asOutputRecord(record).eventNumber = n;
  chainAdvance(OWN + F_OUTPUT_CHAIN, record + 12 + bytes);
  output.record = 0;
  return record + 12;
}

/** Queues the current command for the host, with its arguments. */
export function emitArgs(slot: u32): void {
  putAllArgs(requestSpace(slot, argCount(), allArgsBytes()));
}

/** Size in bytes of the output that the host has not taken yet. */
export function outputBytes(): u32 {
  return chainBytes(OWN + F_OUTPUT_CHAIN);
}

/** Begins a slice, for `sliceFull`. */
export function sliceBegin(): void {
  output.sliceStart = outputBytes();
}

/** Whether the slice has reached its output limit. If so, the kernel must return to the host, which calls it again. */
export function sliceFull(): bool {
  return outputBytes() - output.sliceStart >= MAX_OUTPUT_BYTES;
}

/** Whether no output is pending and the host is not reading an output block. */
export function outputIdle(): bool {
  return chainFirst(OWN + F_OUTPUT_CHAIN) == 0 && output.hostBlock == 0;
}

/**
 * Frees the block that the host was reading and returns the next block, or 0. New output never goes to a returned
 * block.
 */
export function nextOutputBlock(): usize {
  const hostBlock: usize = output.hostBlock;
  let next: usize = hostBlock == 0 ? 0 : freeBlock(hostBlock);
  if (next == 0) {
    next = detachBlocks(OWN + F_OUTPUT_CHAIN);
    output.record = 0;
  }
  output.hostBlock = <u32>next;
  return next;
}
