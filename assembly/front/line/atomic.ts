/**
 * ATOMIC: conditions, then effects. Each clause becomes a STEP, and together they are the one step of a COMMIT with the
 * flag ATOMIC (docs/formats.md, "Steps").
 *
 * The first pass over the words checks and measures them, and the second encodes them. src/protocol/permissions.ts
 * splits the words into clauses too, and must agree with `clauseOf`.
 */
import { CAUSE_ENTRY, CAUSE_NONE, Connection } from '../conn';
import { commandDone, entryFits, operationsAt, sequenceBytes } from '../encode';
import { front } from '../front';
import { errorWord, isNumber, isOption, keyError, numberIn, tooLong } from '../input/arguments';
import { Word } from '../input/word';
import { putWord, word, wordCount } from '../input/words';
import {
  MSG_ATOMIC_CLAUSE, MSG_ATOMIC_ORDER, MSG_ATOMIC_REVISION, MSG_ATOMIC_TIME, MSG_ATOMIC_TOO_LARGE, MSG_VALUE_TOO_LONG,
} from '../messages';
import { OP_COMMIT, putOperation, putPadding } from '../operation';
import { atomicInForce, constant, constantNumber, deletionsOnly, refuseOldVersion, writeCause } from '../place';
import { publishedLength } from '../reads/published';
import { reserveCarried } from '../steps';
import { ERROR_DISK_FULL } from '../../apply/errors';
import {
  CLEAR, DELETE, IF_EQUAL, IF_PRESENT, IF_REVISION, KEEP_VALUE, LIFETIME, PUT, STAMP, STAMP_DIGITS, STEP_MORE,
  STEP_TIME,
} from '../../apply/operations/step-format';
import {
  CODE_STEP, HEAD, LARGEST_TTL, LAST_DEADLINE, MAX_CARRIED, OP_ATOMIC, TTL_BYTES,
} from '../../apply/validate';
import { pad4 } from '../../memory/memory';

/** A clause is the first word of its STEP, with these flags in place of the code: the words that follow its key. */
const HAS_VALUE: u32 = 1;
const HAS_REVISION: u32 = 2;
const HAS_TIME: u32 = 4;
const CONDITION: u32 = 16;
const EFFECT: u32 = 24;
const DEADLINE: u32 = 28;

/** The clause that a word names, or 0. */
function clauseOf(w: Word): u32 {
  if (isOption(w, ascii('IFVALUE'))) return (IF_EQUAL << CONDITION) | HAS_VALUE;
  if (isOption(w, ascii('IFREV'))) return (IF_REVISION << CONDITION) | HAS_REVISION;
  if (isOption(w, ascii('IFEXISTS'))) return IF_PRESENT << CONDITION;
  if (isOption(w, ascii('SET'))) return (PUT << EFFECT) | (CLEAR << DEADLINE) | HAS_VALUE;
  if (isOption(w, ascii('SETPX'))) return (PUT << EFFECT) | (LIFETIME << DEADLINE) | HAS_VALUE | HAS_TIME;
  if (isOption(w, ascii('SETKEEP'))) return (PUT << EFFECT) | HAS_VALUE;
  if (isOption(w, ascii('DEL'))) return DELETE << EFFECT;
  if (isOption(w, ascii('PEXPIRE'))) return (LIFETIME << DEADLINE) | HAS_TIME;
  if (isOption(w, ascii('PERSIST'))) return CLEAR << DEADLINE;
  return isOption(w, ascii('STAMP')) ? (STAMP << EFFECT) | (LIFETIME << DEADLINE) | HAS_VALUE | HAS_TIME : 0;
}

/** The number of words of a clause, with its name. */
function wordsOf(clause: u32): u32 {
  return 2 + popcnt(clause & (HAS_VALUE | HAS_REVISION | HAS_TIME));
}

function isCondition(clause: u32): bool {
  return clause >> EFFECT == 0;
}

function effectOf(clause: u32): u32 {
  return (clause >> EFFECT) & 15;
}

function isBetween(w: Word, lowest: i64, highest: u64): bool {
  return isNumber(w) && numberIn(w) >= lowest && <u64>numberIn(w) <= highest;
}

/** The time to live of the valid clause at word `i`, in ms; 0: it has none. */
function timeIn(clause: u32, i: u32): i64 {
  return (clause & HAS_TIME) == 0 ? 0 : numberIn(word(i + wordsOf(clause) - 1));
}

/** The value length of the STEP for the clause at word `i`. */
function dataBytes(clause: u32, i: u32): u32 {
  if ((clause & HAS_VALUE) != 0) return word(i + 2).length + (isCondition(clause) ? 4 : 0);
  return (clause & HAS_REVISION) != 0 ? 8 : 0;
}

export function atomicCommand(c: Connection): u32 {
  let bytes: u64 = 0;
  let carried: u64 = 0;
  let hasEffect = false;
  let writes = false;
  for (let i: u32 = 1, n = wordCount(); i < n; ) {
    const clause = clauseOf(word(i));
    const next = i + wordsOf(clause);
    if (clause == 0 || next > n) return errorWord(c, MSG_ATOMIC_CLAUSE, word(i));
    if (hasEffect && isCondition(clause)) return errorWord(c, MSG_ATOMIC_ORDER, word(i));
    const key = word(i + 1);
    const last = word(next - 1);
    const stamps = effectOf(clause) == STAMP;
    if ((clause & HAS_REVISION) != 0 && !isBetween(last, 0, LAST_DEADLINE)) {
      return errorWord(c, MSG_ATOMIC_REVISION, last);
    }
    if ((clause & HAS_TIME) != 0 && !isBetween(last, stamps ? 0 : 1, LARGEST_TTL)) {
      return errorWord(c, MSG_ATOMIC_TIME, last);
    }
    if (tooLong(key, front.maxKey)) return keyError(c, key);
    const length: u32 = (clause & HAS_VALUE) == 0 ? 0 : word(i + 2).length + (stamps ? STAMP_DIGITS : 0);
    if (length > front.maxValue) return constantNumber(c, MSG_VALUE_TOO_LONG, length);
    bytes += HEAD + pad4(key.length + dataBytes(clause, i)) + (timeIn(clause, i) == 0 ? 0 : TTL_BYTES);
    hasEffect = !isCondition(clause);
    if (hasEffect && effectOf(clause) != DELETE) writes = true;
    if (hasEffect && effectOf(clause) == KEEP_VALUE) carried += 1 + publishedLength(key.start, key.length);
    i = next;
  }
  if (bytes > front.maxTransaction) return constant(c, MSG_ATOMIC_TOO_LARGE);
  if (!atomicInForce()) return refuseOldVersion(c);
  if (writes && deletionsOnly()) return constant(c, ERROR_DISK_FULL);
  return joinEntry(c, <u32>bytes, <u32>min(carried, MAX_CARRIED));
}

/** Adds a valid ATOMIC to the open entry. Its STEPs have `bytes` bytes, and keep values of about `carried` bytes. */
function joinEntry(c: Connection, bytes: u32, carried: u32): u32 {
  const cause = writeCause(c);
  if (cause != CAUSE_NONE) return cause;
  if (!entryFits(sequenceBytes() + HEAD + bytes) || (carried != 0 && !reserveCarried(c, carried))) return CAUSE_ENTRY;
  let at = putOperation(operationsAt(c), OP_COMMIT, OP_ATOMIC, 0, bytes);
  for (let i: u32 = 1, n = wordCount(); i < n; ) {
    const clause = clauseOf(word(i));
    const next = i + wordsOf(clause);
    at = putClause(at, clause, i, next < n);
    i = next;
  }
  commandDone(c, at);
  return CAUSE_NONE;
}

/** Writes the STEP for the clause at word `i`. Returns the address after it. */
function putClause(start: usize, clause: u32, i: u32, more: bool): usize {
  const ms = timeIn(clause, i);
  let codes = clause & 0xffff0000;
  // A STAMP without a lifetime.
  if ((clause & HAS_TIME) != 0 && ms == 0) codes = (STAMP << EFFECT) | (CLEAR << DEADLINE);
  const flags = (more ? STEP_MORE : 0) | (ms == 0 ? 0 : STEP_TIME);
  const key = word(i + 1);
  let at = putWord(putOperation(start, CODE_STEP | codes, flags, key.length, dataBytes(clause, i)), key);
  if ((clause & HAS_REVISION) != 0) {
    store<i64>(at, numberIn(word(i + 2)));
    at += 8;
  } else if ((clause & HAS_VALUE) != 0) {
    if (isCondition(clause)) store<u32>(at, word(i + 2).length);
    at = putWord(isCondition(clause) ? at + 4 : at, word(i + 2));
  }
  at = putPadding(at);
  if (ms == 0) return at;
  store<i64>(at, ms);
  return at + TTL_BYTES;
}
