/**
 * Sealing: joins the open entries of all fronts into one, numbers it, and completes its payload. The operations stay
 * where the fronts have written them. The host copies the parts, one after the other, before it calls a front again.
 *
 *     state, at SEAL_STATE
 *      0  u32    place of the front that comes first in the next entry
 *      8  104 B  an empty entry, which replaces one that was given up
 *
 *     ARGS after `seal` and `giveUp`
 *      0  f64    sequence       8  u32  CRC32C of the payload      12  u32  number of parts
 *     16         parts: u32 address, u32 bytes
 *
 *     the first part begins with
 *      0  space for the leader's header, zeros
 *     64  payload: origin (24 bytes), u64 sequence, u32 commands, u32 0
 */
import { asPayload, PAYLOAD_HEADER, versionInForce } from './apply';
import { asOperation } from './operations/step-format';
import { ownOrigin } from './origins';
import { Err } from './errors';
import { enqueue, giveUpSealed, giveUpUnsealed, lastSequence, nextSequence } from './undecided';
import { HEAD, MAX_CARRIED, MAX_PERSISTS, MAX_SESSIONS, operationBytes } from './validate';
import { HISTORY_VERSION, Op } from '../format';
import { ARGS_BASE, F_CHANNEL, F_ENTRY, SEAL_STATE, STAGE_SIZE } from '../layout';
import { crc32c } from '../memory/crc';
import { Channel, channelAt, fronts } from '../memory/fronts';
import { addressOf, check, FAIL_SEQUENCE } from '../memory/memory';
import { asList } from './requests';

const EMPTY_ENTRY: u32 = 8;

/** Bytes reserved before the operations, for the log record header (filled in by the leader) and the payload header. */
export const HEADROOM: u32 = 64;
export const OPERATIONS: u32 = HEADROOM + PAYLOAD_HEADER;
/** Limit in bytes for the operations of an entry, which must fit into the region STAGE. */
export const MAX_OPERATIONS: u32 = STAGE_SIZE - OPERATIONS - 4096;

/**
 * Limit for an open entry's carried bytes, as estimated from the current value lengths. Values may grow before the
 * entry is applied, so this is only half of MAX_CARRIED.
 */
export const MAX_EXPECTED: u32 = <u32>MAX_CARRIED / 2;


@unmanaged
class SealState {
  firstFront: u32;
}
const state = changetype<SealState>(SEAL_STATE);

/** What the host finds at ARGS. The parts follow. */
@unmanaged
class SealedEntry {
  sequence: f64;
  crc: u32;
  partCount: u32;
}
const sealedEntry = changetype<SealedEntry>(ARGS_BASE);


@unmanaged
class Part {
  address: u32;
  bytes: u32;
}
const PARTS: usize = ARGS_BASE + offsetof<SealedEntry>();

// @ts-ignore: decorator
@inline
function partAt(i: u32): Part {
  return changetype<Part>(PARTS + (i << 3));
}

/** Seals the fronts' open entries into one entry. Returns the number of parts, or 0 if there are no commands. */
export function seal(): u32 {
  const frontCount = fronts.listLength;
  let parts: u32 = 0;
  let bytes: u32 = 0;
  let commands: u32 = 0;
  let persists: u32 = 0;
  let sessions: u32 = 0;
  let carried: u32 = 0;
  let sequence: u64 = 0;
  const firstFront = state.firstFront;
  for (let i: u32 = 0; i < frontCount; i++) {
    const frontIndex = (firstFront + i) % frontCount;
    const channel = channelAt(frontIndex);
    if (!channel || channel.commands == 0) continue;
    if (channel.hasAuthor != 0 && versionInForce() < HISTORY_VERSION) dropAuthors(channel);
    bytes += channel.bytes;
    persists += channel.persists;
    sessions += channel.sessions;
    const frontCarried = channel.carried;
    carried += frontCarried;
    const isFull = bytes > MAX_OPERATIONS || persists > MAX_PERSISTS || sessions > MAX_SESSIONS;
    if (parts != 0 && (isFull || (frontCarried != 0 && carried > MAX_EXPECTED))) {
      // The remaining fronts wait for the next entry, and go first in it.
      state.firstFront = frontIndex;
      break;
    }
    if (parts == 0) sequence = nextSequence();
    commands += channel.commands;
    addPart(parts++, channel);
    enqueue(asList(channel.requests), channel, sequence);
    resetOpenEntry(channel);
  }
  if (parts != 0) describeEntry(sequence, commands, parts);
  return parts;
}

function entryOf(channel: Channel): u32 {
  return <u32>(<usize>addressOf(channel) - F_CHANNEL + F_ENTRY);
}

/** Removes the AUTHORs from a front's open entry, which they would make malformed. */
function dropAuthors(channel: Channel): void {
  const start = entryOf(channel) + OPERATIONS;
  let to = start;
  for (let at = start; at < start + channel.bytes;) {
    const code = <u32>asOperation(at).code;
    const bytes = code == Op.COMMIT ? HEAD + asOperation(at).valueLength : operationBytes(at);
    if (code != Op.AUTHOR) {
      memory.copy(to, at, bytes);
      to += bytes;
    }
    at += bytes;
  }
  channel.bytes = to - start;
  channel.hasAuthor = channel.isAuthorCurrent = 0;
}

/** Records the address and size of a front's operations as part `i`. Part 0 also includes the headers. */
function addPart(i: u32, channel: Channel): void {
  const entry = entryOf(channel);
  const bytes = channel.bytes;
  partAt(i).address = i == 0 ? entry : entry + OPERATIONS;
  partAt(i).bytes = i == 0 ? OPERATIONS + bytes : bytes;
}

/** Tells a front that its open entry is empty now. */
function resetOpenEntry(channel: Channel): void {
  channel.requests = 0;
  channel.bytes = 0;
  channel.commands = 0;
  channel.persists = 0;
  channel.sessions = 0;
  channel.carried = 0;
  channel.hasAuthor = channel.isAuthorCurrent = 0;
  channel.entryTaken = 1;
}

/** Fills in the payload header, and writes the entry's sequence, CRC and part count to ARGS for the host. */
function describeEntry(sequence: u64, commands: u32, parts: u32): void {
  const record: usize = partAt(0).address;
  memory.fill(record, 0, HEADROOM);
  memory.copy(record + HEADROOM, ownOrigin(), 24);
  const payload = asPayload(record + HEADROOM);
  payload.sequence = sequence;
  payload.commands = commands;
  payload.reserved = 0;
  let crc = crc32c(<u32>record + HEADROOM, partAt(0).bytes - HEADROOM, 0);
  for (let i: u32 = 1; i < parts; i++) crc = crc32c(partAt(i).address, partAt(i).bytes, crc);
  sealedEntry.sequence = <f64>sequence;
  sealedEntry.crc = crc;
  sealedEntry.partCount = parts;
}

// ---- giving up

/**
 * The error for requests that certainly had no effect. `reason`: 0 no-leader, 1 timeout, 2 stopping, 3 disk-full,
 * 4 overloaded.
 */
export function refusal(reason: u32): u32 {
  if (reason == 4) return Err.OVERLOADED;
  if (reason == 3) return Err.DISK_FULL;
  return reason == 0 ? Err.NO_LEADER : reason == 1 ? Err.READ_TIMEOUT : Err.STOPPING;
}

/**
 * Ends the requests of a sealed entry with an error, and makes an empty entry with the same sequence to replace it.
 * `mayHaveLeft`: the entry may have left the node, so the outcome of its writes is unknown.
 */
export function giveUp(sequence: f64, reason: u32, mayHaveLeft: u32): void {
  const entrySequence = <u64>sequence;
  check(entrySequence > 0 && entrySequence <= lastSequence(), FAIL_SEQUENCE);
  const unknownError = reason == 2 ? Err.STOPPING_UNKNOWN : Err.WRITE_TIMEOUT;
  giveUpSealed(entrySequence, refusal(reason), mayHaveLeft != 0 ? unknownError : refusal(reason));
  partAt(0).address = SEAL_STATE + EMPTY_ENTRY;
  partAt(0).bytes = OPERATIONS;
  describeEntry(entrySequence, 0, 1);
}

/** Ends the requests of all open entries with an error. */
export function giveUpOpen(reason: u32): void {
  for (let i: u32 = 0; i < fronts.listLength; i++) {
    const channel = channelAt(i);
    if (!channel) continue;
    const list: usize = channel.requests;
    resetOpenEntry(channel);
    if (list != 0) giveUpUnsealed(asList(list), channel, refusal(reason));
  }
}
