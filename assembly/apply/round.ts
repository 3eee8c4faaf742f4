/**
 * Rounds: entries that hold what the leader has executed (docs/formats.md, "Payload of a round"). Their effects have no
 * conditions and no outcomes, so a round is valid only on the state that the leader saw: directly after its base.
 *
 * Effects have the layout of operations, and a deadline where a SET has its time to live. An effect that keeps a value
 * states its length, so the entry alone bounds the memory that it needs.
 */
import { goodSession, isSessionKey, sessionDeadline } from './operations/answers';
import { liveIn, putValue, recordIn } from './operations/records';
import { asOperation } from './operations/step-format';
import { follows, isOwn, ORIGIN_BYTES, ORIGIN_RECORD_BYTES, putOrigin, sequenceOf, stateOfOrigin } from './origins';
import { FOR_HOST, NO_SLOT, putNote, ROUND } from './outcomes';
import { decideUpTo, noteGap } from './undecided';
import {
  addRecord, HEAD, HEAD_RESERVED, inRange, MALFORMED, OP_TTL, operationBytes, padded, TTL_BYTES, UNFINISHED, VALID,
  validateStart, validation, ROUND_VERSION,
} from './validate';
import { ROUND_STATE, STAGE_SIZE } from '../layout';
import { addressOf, equal } from '../memory/memory';
import { expiryWork } from '../table/expiry';
import { hashKey } from '../table/hash';
import { growSome, locate } from '../table/table';
import { newest, nextRevision, removeRecord, wipe } from '../table/version';

/** The head of a round's payload. Batches, effects and results follow. */
@unmanaged
class RoundHead {
  base: u64;
  batches: u32;
  effectBytes: u32;
  resultBytes: u32;
  reserved: u32;

  get firstBatch(): u32 { return addressOf(this) + <u32>offsetof<RoundHead>(); }
  get effects(): u32 { return this.firstBatch + this.batches * BATCH_BYTES; }
}

@unmanaged
class RoundState {
  head: RoundHead;
  place: u32; // address of the next effect
  bytes: u64; // of the payload, and of the values that the effects validated so far keep
  own: u64; // the last own sequence in the round; 0: none
}
const state = changetype<RoundState>(ROUND_STATE);

/** An origin and a sequence. */
const BATCH_BYTES: u32 = ORIGIN_BYTES + 8;
const MAX_BATCHES: u32 = 1024;
/** Limit for `RoundState.bytes`: the payload of the largest record. */
const MAX_BYTES: u64 = STAGE_SIZE - 4096 - 64;

const EFFECT_PUT: u32 = 1;
const EFFECT_DELETE: u32 = 2;
const EFFECT_WIPE: u32 = 3;
const EFFECT_DEADLINE: u32 = 4;
const EFFECT_SESSION: u32 = 5;
/** Flag of an effect: it begins a request. */
const FIRST: u32 = 1;
/** Work units for an effect, and for a change to the index of deadlines. */
const EFFECT_UNITS: i32 = 2;
const DEADLINE_UNITS: i32 = 4;

// ---- validation

/** Begins to validate the round with this payload. False if its head is malformed. */
export function validateRoundStart(payload: u32, bytes: u32): bool {
  const head = changetype<RoundHead>(payload);
  if (bytes < <u32>offsetof<RoundHead>() || head.reserved != 0 || head.batches > MAX_BATCHES) return false;
  if (<u64>(head.effects - payload) + <u64>head.effectBytes + <u64>head.resultBytes != <u64>bytes) return false;
  state.head = head;
  state.bytes = bytes;
  validateStart(head.effects, head.effectBytes, ROUND_VERSION, false);
  for (let i: u32 = 0; i < head.batches; i++) addRecord(ORIGIN_RECORD_BYTES);
  return true;
}

/** Validates up to `maximum` effects, and adds up their memory. VALID, MALFORMED or UNFINISHED. */
export function validateEffects(maximum: u32): u32 {
  for (let left = maximum; validation.place != validation.end; left--) {
    if (left == 0) return UNFINISHED;
    const at = validation.place;
    if (validation.end - at < HEAD || load<u16>(at, HEAD_RESERVED) != 0) return MALFORMED;
    const effect = asOperation(at);
    const bytes = HEAD + padded(<u64>effect.keyLength + <u64>effect.valueLength) + (isTimed(at) ? TTL_BYTES : 0);
    if (bytes > validation.end - at || !goodEffect(at)) return MALFORMED;
    let length = effect.valueLength;
    if (<u32>effect.code == EFFECT_DEADLINE) {
      length = keptLength(at);
      state.bytes += length;
      if (state.bytes > MAX_BYTES) return MALFORMED;
    }
    addRecord(effect.keyLength + length);
    validation.place = at + <u32>bytes;
  }
  return state.bytes > MAX_BYTES ? MALFORMED : VALID;
}

/** All bytes of the effect must be within the round. */
function goodEffect(at: u32): bool {
  const code = <u32>asOperation(at).code;
  const flags = <u32>asOperation(at).flags;
  const key = asOperation(at).keyLength;
  const value = asOperation(at).valueLength;
  if (code == EFFECT_WIPE) return flags == FIRST && key + value == 0;
  if (code == EFFECT_SESSION) {
    return flags == 0 && isSessionKey(at + HEAD, key) && goodSession(at + HEAD, at + HEAD + key, value);
  }
  const rest = flags & ~FIRST;
  if (code == EFFECT_DELETE) return rest == 0 && value == 0;
  if (rest != 0 && (rest != OP_TTL || !inRange(deadlineAfter(at)))) return false;
  return code == EFFECT_PUT || (code == EFFECT_DEADLINE && value == 4);
}

function isTimed(at: u32): bool {
  return (<u32>asOperation(at).flags & OP_TTL) != 0;
}

function deadlineAfter(at: u32): u64 {
  return isTimed(at) ? load<u64>(at + operationBytes(at) - TTL_BYTES) : 0;
}

function keptLength(at: u32): u32 {
  return load<u32>(at + HEAD + asOperation(at).keyLength);
}

// ---- applying

/**
 * Whether the validated round takes effect as entry `index`. If so, writes the records of its origins. Otherwise tells
 * the host of the own batches that it leaves undecided.
 */
export function admitRound(index: u64): bool {
  const head = state.head;
  const end = head.effects;
  let isNext: bool = head.base == index - 1;
  for (let batch = head.firstBatch; isNext && batch < end; batch += BATCH_BYTES) {
    isNext = follows(stateBefore(batch), batch);
  }
  if (isNext) nextRevision();
  state.own = 0;
  for (let batch = head.firstBatch; batch < end; batch += BATCH_BYTES) {
    if (isNext) putOrigin(batch);
    if (!isOwn(batch)) continue;
    state.own = sequenceOf(batch);
    if (!isNext) noteGap(state.own);
  }
  state.place = end;
  expiryWork();
  return isNext;
}

/** The value that the record of a batch's folder has after the batches before it; 0: there is none. */
function stateBefore(batch: u32): u32 {
  for (let other = batch - BATCH_BYTES; other >= state.head.firstBatch; other -= BATCH_BYTES) {
    if (equal(other, batch, 16)) return other + 16;
  }
  return stateOfOrigin(batch);
}

/** Applies effects for about `budget` work units. Returns the remaining budget, which is negative if any are left. */
export function applyEffects(budget: i32): i32 {
  const end = state.head.effects + state.head.effectBytes;
  let left = budget;
  while (state.place != end) {
    if (left <= 0) return -1;
    const at = state.place;
    state.place = at + operationBytes(at);
    left -= EFFECT_UNITS + <i32>(applyEffect(at) >> 10) + DEADLINE_UNITS * <i32>expiryWork();
  }
  return max(left, 0);
}

/** Returns the bytes that it has written. */
function applyEffect(at: u32): u32 {
  const code = <u32>asOperation(at).code;
  const revision = (<u32>asOperation(at).flags & FIRST) != 0 ? nextRevision() : newest.revision;
  if (code == EFFECT_WIPE) {
    if (newest.keys != 0) wipe(revision);
    return 0;
  }
  const key = at + HEAD;
  const keyLen = asOperation(at).keyLength;
  const system: u32 = code == EFFECT_SESSION ? 1 : 0;
  const hash = hashKey(key, keyLen);
  growSome();
  const slot = locate(hash, key, keyLen | (system << 31));
  if (code == EFFECT_DELETE) {
    if (liveIn(slot)) removeRecord(hash, slot, revision);
    return keyLen;
  }
  let value = key + keyLen;
  let length = asOperation(at).valueLength;
  if (code == EFFECT_DEADLINE) {
    length = keptLength(at);
    if (!liveIn(slot) || recordIn(slot).valueLength != length) return keyLen;
    value = recordIn(slot).value;
  }
  const deadline = system != 0 ? sessionDeadline() : deadlineAfter(at);
  putValue(hash, slot, key, keyLen, value, length, system, revision, deadline);
  return keyLen + length;
}

/** Tells the host of the own batches that round `index` has decided. */
export function endRound(index: u64): void {
  if (state.own == 0) return;
  putNote(FOR_HOST, NO_SLOT, ROUND, index);
  decideUpTo(state.own);
}
