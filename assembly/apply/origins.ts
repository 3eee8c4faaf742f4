/**
 * Origins: checks that each node's entries and batches apply in sequence (docs/internals/formats.md, "System records").
 * The functions take the address of an origin with a sequence behind it, as the payload of a data entry and a round's
 * batch have it.
 *
 *      0  16 B  directory identity        16  u32  start counter        20  u32  nonce        24  u64  sequence
 *
 *     state, at ORIGINS_STATE
 *      0  24 B  this node's own origin        24  the key of an origin's record: 'o', identity
 *
 * The last 16 of these 32 bytes are also the value of the origin's record.
 */
import { putValue } from './operations/records';
import { ORIGINS_STATE } from '../layout';
import { copy, equal } from '../memory/memory';
import { hashKey } from '../table/hash';
import { FLAG_SYSTEM } from '../table/record';
import { growSome, locate } from '../table/table';
import { findCurrent, newest, visible } from '../table/version';

/** An origin with a sequence, as drawn above. */
@unmanaged
export class Origin {
  identityLow: u64; // directory identity
  identityHigh: u64;
  starts: u32; // start counter
  nonce: u32;
  sequence: u64;

  /** Start counter and nonce as one number. */
  get incarnation(): u64 {
    return load<u64>(changetype<usize>(this), 16);
  }
}

// @ts-ignore: decorator
@inline
function asOrigin(at: usize): Origin {
  return changetype<Origin>(at);
}

/** The value of an origin's record. */
@unmanaged
class OriginValue {
  starts: u32;
  nonce: u32;
  sequence: u64;

  get incarnation(): u64 {
    return load<u64>(changetype<usize>(this));
  }
}

// @ts-ignore: decorator
@inline
function asOriginValue(at: usize): OriginValue {
  return changetype<OriginValue>(at);
}

export const ORIGIN_BYTES: u32 = 24;
const IDENTITY_BYTES: u32 = 16;
const KEY = ORIGINS_STATE + ORIGIN_BYTES;
const KEY_BYTES: u32 = 1 + IDENTITY_BYTES;
const PREFIX: u8 = ascii('o');
export const ORIGIN_VALUE_BYTES: u32 = 16;
export const ORIGIN_RECORD_BYTES: u32 = KEY_BYTES + ORIGIN_VALUE_BYTES;

/** Sets the origin of this node's own entries. `identity` is the address of 16 bytes. */
export function setOrigin(identity: u32, starts: u32, nonce: u32): void {
  copy(ORIGINS_STATE, identity, IDENTITY_BYTES);
  asOrigin(ORIGINS_STATE).starts = starts;
  asOrigin(ORIGINS_STATE).nonce = nonce;
}

/** Whether the node has restarted and loaded nothing yet, so that its disk may hold any key. */
export function isUnloaded(): bool {
  return asOrigin(ORIGINS_STATE).starts > 1 && visible.applied == 0;
}

/** The address of this node's own origin, without a sequence. */
export function ownOrigin(): u32 {
  return ORIGINS_STATE;
}

export function isOwn(origin: u32): bool {
  return equal(origin, ORIGINS_STATE, ORIGIN_BYTES);
}

export function sequenceOf(origin: u32): u64 {
  return asOrigin(origin).sequence;
}

/** Whether a system record's key is an origin key. */
export function isOriginKey(key: u32, keyLen: u32): bool {
  return keyLen == KEY_BYTES && load<u8>(key) == PREFIX;
}

function keyOf(origin: u32): u32 {
  store<u8>(KEY, PREFIX);
  copy(KEY + 1, origin, IDENTITY_BYTES);
  return KEY;
}

/** Address of the value of this origin's system record, or 0 if it has none. */
export function stateOfOrigin(origin: u32): u32 {
  const record = findCurrent(keyOf(origin), KEY_BYTES, 1);
  return !record ? 0 : record.value;
}

/** Whether `origin` has the next expected sequence. `last` is the value of its system record, or 0 if none. */
export function isNextInSequence(last: u32, origin: u32): bool {
  const sequence = sequenceOf(origin);
  if (last == 0) return sequence == 1;
  const incarnation = asOrigin(origin).incarnation;
  if (asOriginValue(last).incarnation == incarnation) return sequence == asOriginValue(last).sequence + 1;
  return <u32>incarnation > asOriginValue(last).starts && sequence == 1;
}

/** Writes the record of an origin, at the revision that the caller has taken. */
export function putOrigin(origin: u32): void {
  const hash = hashKey(keyOf(origin), KEY_BYTES);
  growSome();
  const slot = locate(hash, KEY, KEY_BYTES | FLAG_SYSTEM);
  putValue(hash, slot, KEY, KEY_BYTES, origin + IDENTITY_BYTES, ORIGIN_VALUE_BYTES, 1, newest.revision, 0);
}

/** This node's last applied sequence; 0 if its origin record is missing or belongs to another incarnation. */
export function ownSequence(): u64 {
  const last = stateOfOrigin(ORIGINS_STATE);
  return last != 0 && asOriginValue(last).incarnation == asOrigin(ORIGINS_STATE).incarnation
    ? asOriginValue(last).sequence
    : 0;
}
