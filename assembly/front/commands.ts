/**
 * Carries out commands. A command is a row of words (words.ts), in whatever protocol it came. It is checked for errors
 * in the order that docs/protocol.md defines. Then it gets its reply, joins the gathering reads or the open entry, or
 * waits.
 *
 * Functions that return a cause return CAUSE_NONE when the command is finished, and otherwise the cause for which it
 * must wait. In the second case nothing has changed, and the input will be split again later.
 */
import {
  beginsWith,
  EX,
  errorWord,
  isIfeq,
  isNumber,
  isOption,
  keyError,
  numberIn,
  PX,
  timeToLive,
  tooLong,
  twoLetters,
  valueError,
} from './input/arguments';
import {
  CAUSE_AGAIN,
  CAUSE_ENTRY,
  CAUSE_GATE,
  CAUSE_IDLE,
  CAUSE_NONE,
  Connection,
  connIdle,
  connOwner,
  connSlot,
  IS_BARRIER,
  IS_CONTROL,
  IS_EXPIRED,
  IS_RAW,
  openTxn,
} from './conn';
import {
  commandDone,
  encodeCas,
  encodeClose,
  encodeDelKey,
  encodeFence,
  encodeIncr,
  encodePersist,
  encodeSession,
  encodeSet,
  entryCanHold,
  entryFits,
  operationsAt,
  persistsFull,
  sequenceBytes,
  sessionsFull,
} from './encode';
import { FLAG_KEEP, FLAG_NX, FLAG_TTL, FLAG_XX } from './operation';
import { changesCommand } from './changes/waits';
import { front } from './front';
import { leaveGate, mustWait } from './txn/gates';
import { pad4 } from '../memory/memory';
import { isUnloaded } from '../apply/origins';
import { ERROR_DISK_FULL } from '../apply/errors';
import { BEGIN, ENTRY, EXISTS, GET, MGET, PTTL, TTL } from '../apply/requests';
import {
  CMD_ATOMIC,
  CMD_AUTH,
  CMD_BEGIN,
  CMD_CAS,
  CMD_CHANGES,
  CMD_COMMIT,
  CMD_COUNT,
  CMD_DEL,
  CMD_DELEX,
  CMD_ENTRY,
  CMD_EXISTS,
  CMD_EXPIRE,
  CMD_GET,
  CMD_HELP,
  CMD_INCR,
  CMD_KEYS,
  CMD_MEMBERS,
  CMD_MGET,
  CMD_PERSIST,
  CMD_PEXPIRE,
  CMD_PING,
  CMD_PTTL,
  CMD_QUIT,
  CMD_RANGE,
  CMD_REPLIES,
  CMD_ROLLBACK,
  CMD_SEQ,
  CMD_SESSION,
  CMD_SET,
  CMD_STATUS,
  CMD_TTL,
  MSG_BY_NOT_INTEGER,
  MSG_GET_OPTION,
  MSG_INCR_OPTION,
  MSG_IN_TRANSACTION,
  MSG_KEY_TOO_LONG,
  MSG_NO_LEADER,
  MSG_NO_SESSION,
  MSG_NO_TRANSACTION,
  MSG_NOT_IN_TRANSACTION,
  MSG_NOT_LOADED,
  MSG_NOTHING_TO_CLOSE,
  MSG_PONG,
  MSG_REPLIES_OPTION,
  MSG_SEQ_COMMAND,
  MSG_SEQ_IN_TRANSACTION,
  MSG_SEQ_NUMBER,
  MSG_SESSION_NUMBER,
  MSG_SET_OPTION,
  MSG_SET_TIME,
  MSG_TRANSACTION_TOO_LARGE,
} from './messages';
import { EVENT_CONTROL, emit, emitWords } from './output';
import {
  atomicInForce,
  constant,
  constantDone,
  constantNumber,
  constantText,
  constantWord,
  deletionsOnly,
  joinRequest,
  readCause,
  refuseOldVersion,
  versionCause,
  writeCause,
} from './place';
import { noteCommand } from './tally';
import { Command, findCommand, helpLength, helpText } from './text';
import { goneMessage } from './listing/listing';
import { answerStale, expectedBytes, expectReply } from './reads/published';
import { FRAME, isLong } from './redis/long-values';
import { barrierCause, countCommand, keysCommand, rangeCommand } from './listing/ranges';
import { refusalOf, refuseFor } from './permissions';
import { atomicCommand } from './line/atomic';
import { redisHelp, redisLine } from './line/redis';
import { NO_COMMAND, numberAt, takeSequence } from './line/sequence';
import { delexCommand, encodeStep, expireCommand, stepsInForce } from './steps';
import {
  commitRefused, inTransaction, txnCas, txnCommit, txnGet, txnIncr, txnKeys, txnPersist, txnSet, txnTtl,
} from './txn/transact';
import { txnDrop } from './txn/txn';
import {
  ADD, CLEAR, FIRST_LIFETIME, GIVE_INTEGER, GIVE_STATUS, IF_ABSENT, IF_PRESENT, KEEP_DEADLINE, LIFETIME, PUT,
} from '../apply/operations/step-format';
import { versionInForce } from '../apply/apply';
import { OWNER_VERSION } from '../apply/validate';
import { putWord, word, wordCount } from './input/words';
import { F_SCRATCH, OWN } from '../layout';
import { Word } from './input/word';

const ANY: u32 = 0xffff;
const NX: u32 = ascii('NX');
const XX: u32 = ascii('XX');
/** The flag for SET with IFEQ. Its STEP has no such flag. */
const FLAG_IFEQ: u32 = 32;
/** SET takes at most one of each of these. */
const CONDITIONS: u32 = FLAG_NX | FLAG_XX | FLAG_IFEQ;
const DEADLINES: u32 = FLAG_TTL | FLAG_KEEP;

/** Carries out the command whose words are there, at least one. */
export function runCommand(c: Connection): u32 {
  const command = commandAt(word(0));
  if (command == null) return redisLine(c);
  noteCommand(command.code);
  if (!argumentsFit(command)) return constantText(c, command.usage, command.usageLength);
  const code = command.code;
  const refusal = refusalOf(c, code);
  if (refusal != 0) return refuseCommand(c, refusal, command);
  if (code == CMD_SEQ) return sequencedCommand(c, command);
  if (c.txn != null || (c.flags & IS_EXPIRED) != 0) return inTransactionCommand(c, command);
  if (code == CMD_COMMIT || code == CMD_ROLLBACK) {
    return constantWord(c, MSG_NO_TRANSACTION, command.name, command.nameLength);
  }
  // The most frequent write saves a call.
  return code == CMD_SET ? setCommand(c) : dispatch(c, code);
}

function argumentsFit(command: Command): bool {
  const given = wordCount() - 1;
  const maximum = command.maxArguments;
  if (given != 0 && command.code == CMD_COMMIT) return given == maximum && isOption(word(1), ascii('IFVALUE'));
  return given >= command.minArguments && (given <= maximum || maximum == ANY);
}

/** Replies that the user may not do this. A client takes any well-formed COMMIT for the end of its transaction. */
function refuseCommand(c: Connection, refusal: u32, command: Command): u32 {
  const cause = refuseFor(c, refusal, command.name, command.nameLength);
  return command.code == CMD_COMMIT ? commitRefused(c, cause) : cause;
}

/** The command that a word names, or 0. */
function commandAt(w: Word): Command | null {
  return findCommand(w.start, w.length);
}

/** Carries out a command of a connection whose transaction is open, or was rolled back by the node. */
function inTransactionCommand(c: Connection, command: Command): u32 {
  const code = command.code;
  if ((c.flags & IS_EXPIRED) != 0) {
    if (code == CMD_ROLLBACK) {
      c.flags &= ~IS_EXPIRED;
      return constantDone(c);
    }
    if (answersWhenExpired(code)) return dispatch(c, code);
    if (code == CMD_COMMIT) c.flags &= ~IS_EXPIRED;
    return constant(c, goneMessage(c));
  }
  if (code == CMD_BEGIN) return constant(c, MSG_IN_TRANSACTION);
  if (!command.inTransaction) {
    return constantWord(c, MSG_NOT_IN_TRANSACTION, command.name, command.nameLength);
  }
  if (code == CMD_COMMIT) return txnCommit(c);
  const bar = openTxn(c).readOnly;
  if (bar != 0 && command.writes) return constant(c, bar);
  if (code != CMD_ROLLBACK) return dispatch(c, code);
  txnDrop(c);
  leaveGate(c);
  return constantDone(c);
}

function answersWhenExpired(code: u32): bool {
  return code == CMD_PING || code == CMD_HELP || code == CMD_STATUS || code == CMD_MEMBERS || code == CMD_QUIT;
}

function dispatch(c: Connection, code: u32): u32 {
  switch (code) {
    case CMD_SET:
      return setCommand(c);
    case CMD_GET:
      return wordCount() == 3 ? staleRead(c) : keyRead(c, GET);
    case CMD_PING:
      return constant(c, MSG_PONG);
    case CMD_DEL:
      return delCommand(c);
    case CMD_EXISTS:
      return keysRead(c, CMD_EXISTS, EXISTS);
    case CMD_MGET:
      return keysRead(c, CMD_MGET, MGET);
    case CMD_ENTRY:
      return keysRead(c, CMD_ENTRY, ENTRY);
    case CMD_ATOMIC:
      return atomicCommand(c);
    case CMD_REPLIES:
      return repliesCommand(c);
    case CMD_TTL:
      return keyRead(c, TTL);
    case CMD_PTTL:
      return keyRead(c, PTTL);
    case CMD_PERSIST:
      return persistCommand(c);
    case CMD_EXPIRE:
      return expireCommand(c, 1000);
    case CMD_PEXPIRE:
      return expireCommand(c, 1);
    case CMD_DELEX:
      return delexCommand(c);
    case CMD_INCR:
      return incrCommand(c);
    case CMD_CAS:
      return casCommand(c);
    case CMD_KEYS:
      return keysCommand(c);
    case CMD_COUNT:
      return countCommand(c);
    case CMD_RANGE:
      return rangeCommand(c);
    case CMD_CHANGES:
      return changesCommand(c);
    case CMD_BEGIN:
      return beginCommand(c);
    case CMD_HELP:
      return helpCommand(c);
    case CMD_SESSION:
      return sessionCommand(c);
    case CMD_AUTH:
      return authCommand(c);
    default:
      return controlCommand(c, code);
  }
}

// ---- constants and control

function helpCommand(c: Connection): u32 {
  if (wordCount() == 1) return constantText(c, helpText(), helpLength());
  const command = commandAt(word(1));
  if (command == null) return redisHelp(c);
  return constantText(c, command.help, command.helpLength);
}

/** REPLIES RAW|JSON. It waits for all earlier replies, which keep the mode in which they were asked for. */
function repliesCommand(c: Connection): u32 {
  const isRaw = isOption(word(1), ascii('RAW'));
  if (!isRaw && !isOption(word(1), ascii('JSON'))) return errorWord(c, MSG_REPLIES_OPTION, word(1));
  if (!connIdle(c)) return CAUSE_IDLE;
  c.flags = isRaw ? c.flags | IS_RAW : c.flags & ~IS_RAW;
  return constantDone(c);
}

/** STATUS, MEMBERS, METRICS, QUIT: the host replies to them. */
function controlCommand(c: Connection, code: u32): u32 {
  if (!connIdle(c)) return CAUSE_IDLE;
  c.flags |= IS_CONTROL;
  emit(EVENT_CONTROL, connSlot(c), code);
  return CAUSE_NONE;
}

/** AUTH: the host checks the password, and replies. */
function authCommand(c: Connection): u32 {
  if (!connIdle(c)) return CAUSE_IDLE;
  c.flags |= IS_CONTROL;
  emitWords(connSlot(c));
  return CAUSE_NONE;
}

// ---- lengths

/** The length of the command's first key that is too long, or 0. */
function longKey(): u32 {
  for (let i: u32 = 1, n = wordCount(); i < n; i++) if (tooLong(word(i), front.maxKey)) return word(i).length;
  return 0;
}

/** The size in bytes of all keys of the command, each padded and with `head` bytes more. */
function keysBytes(head: u32): u64 {
  let bytes: u64 = 0;
  for (let i: u32 = 1, n = wordCount(); i < n; i++) bytes += head + pad4(word(i).length);
  return bytes;
}

// ---- writes

function setCommand(c: Connection): u32 {
  const key = word(1);
  const value = word(2);
  const bad = setOptions();
  if (bad != null) return errorWord(c, front.setFlags, bad);
  if (tooLong(key, front.maxKey)) return keyError(c, key);
  if (tooLong(value, front.maxValue)) return valueError(c, value);
  const flags = front.setFlags;
  const ttl = front.setTtl;
  const old: Word | null = front.setOld;
  if (old != null && tooLong(old, front.maxValue)) return valueError(c, old);
  if (inTransaction(c)) return txnSet(c, flags, ttl, key, value, old);
  const isStep = (flags & (FLAG_IFEQ | FLAG_KEEP)) != 0;
  if (isStep && !stepsInForce()) return refuseOldVersion(c);
  if (deletionsOnly()) return constant(c, ERROR_DISK_FULL);
  const cause = inline.always(writeCause(c));
  if (cause != CAUSE_NONE) return cause;
  if (!isStep) inline.always(encodeSet(c, flags, key, value, ttl));
  else {
    const deadline = (flags & FLAG_KEEP) != 0 ? KEEP_DEADLINE : ttl == 0 ? CLEAR : LIFETIME;
    const condition = (flags & FLAG_NX) != 0 ? IF_ABSENT : (flags & FLAG_XX) != 0 ? IF_PRESENT : 0;
    encodeStep(c, GIVE_STATUS, PUT | (deadline << 4), key, old, value.start, value.length, ttl, condition);
  }
  return CAUSE_NONE;
}

/**
 * Parses the options of a SET, in any order and at most one of each kind. Returns null, with them in `setFlags`,
 * `setTtl` and `setOld` of the front. After an error it returns the word at fault, with the message in `setFlags`.
 */
// @ts-ignore: decorator
@inline
function setOptions(): Word | null {
  let flags: u32 = 0;
  let ttl: u64 = 0;
  let old: Word | null = null;
  const n = wordCount();
  for (let i: u32 = 3; i < n; i++) {
    const flag = setFlag(word(i));
    const kind = (flag & DEADLINES) != 0 ? DEADLINES : CONDITIONS;
    const hasWord = flag == FLAG_TTL || flag == FLAG_IFEQ;
    if (flag == 0 || (flags & kind) != 0 || (hasWord && i + 1 == n)) return setFault(MSG_SET_OPTION, word(i));
    flags |= flag;
    if (!hasWord) continue;
    i++;
    if (flag == FLAG_IFEQ) old = word(i);
    else {
      ttl = timeToLive(word(i), twoLetters(word(i - 1)) == EX ? 1000 : 1);
      if (ttl == 0) return setFault(MSG_SET_TIME, word(i));
    }
  }
  front.setFlags = flags;
  front.setTtl = ttl;
  front.setOld = old;
  return null;
}

/** The flag for an option of SET; 0 when the word is none. */
function setFlag(w: Word): u32 {
  if (isIfeq(w)) return FLAG_IFEQ;
  if (isOption(w, ascii('KEEPTTL'))) return FLAG_KEEP;
  const option = twoLetters(w);
  if (option == EX || option == PX) return FLAG_TTL;
  return option == NX ? FLAG_NX : option == XX ? FLAG_XX : 0;
}

function setFault(message: u32, w: Word): Word {
  front.setFlags = message;
  return w;
}

function persistCommand(c: Connection): u32 {
  const key = word(1);
  if (tooLong(key, front.maxKey)) return keyError(c, key);
  if (inTransaction(c)) return txnPersist(c, key);
  if (deletionsOnly()) return constant(c, ERROR_DISK_FULL);
  const cause = writeCause(c);
  if (cause != CAUSE_NONE) return cause;
  if (persistsFull()) return CAUSE_ENTRY;
  encodePersist(c, key);
  return CAUSE_NONE;
}

/** INCR key [by] [PX ms]. */
function incrCommand(c: Connection): u32 {
  const key = word(1);
  const n = wordCount();
  const hasBy = n == 3 || n == 5;
  let by: i64 = 1;
  let ttl: u64 = 0;
  if (hasBy) {
    if (!isNumber(word(2))) return errorWord(c, MSG_BY_NOT_INTEGER, word(2));
    by = numberIn(word(2));
  }
  if (n > 3) {
    ttl = twoLetters(word(n - 2)) == PX ? timeToLive(word(n - 1), 1) : 0;
    if (ttl == 0) return errorWord(c, MSG_INCR_OPTION, twoLetters(word(n - 2)) == PX ? word(n - 1) : word(n - 2));
  }
  if (tooLong(key, front.maxKey)) return keyError(c, key);
  if (inTransaction(c)) return txnIncr(c, key, by, ttl);
  if (ttl != 0 && !stepsInForce()) return refuseOldVersion(c);
  if (deletionsOnly()) return constant(c, ERROR_DISK_FULL);
  const cause = writeCause(c);
  if (cause != CAUSE_NONE) return cause;
  if (ttl == 0) encodeIncr(c, key, by);
  else {
    store<i64>(OWN, by, F_SCRATCH);
    encodeStep(c, GIVE_INTEGER, ADD | (FIRST_LIFETIME << 4), key, null, OWN + F_SCRATCH, 8, ttl);
  }
  return CAUSE_NONE;
}

function casCommand(c: Connection): u32 {
  const key = word(1);
  const expected = word(2);
  const value = word(3);
  if (tooLong(key, front.maxKey)) return keyError(c, key);
  if (tooLong(expected, front.maxValue)) return valueError(c, expected);
  if (tooLong(value, front.maxValue)) return valueError(c, value);
  if (inTransaction(c)) return txnCas(c, key, expected, value);
  if (deletionsOnly()) return constant(c, ERROR_DISK_FULL);
  const cause = writeCause(c);
  if (cause == CAUSE_NONE) encodeCas(c, key, expected, value);
  return cause;
}

export function delCommand(c: Connection): u32 {
  const long = longKey();
  if (long != 0) return constantNumber(c, MSG_KEY_TOO_LONG, long);
  if (inTransaction(c)) return txnKeys(c, CMD_DEL);
  const bytes = keysBytes(12);
  if (!entryCanHold(bytes + sequenceBytes())) return constant(c, MSG_TRANSACTION_TOO_LARGE);
  const cause = writeCause(c);
  if (cause != CAUSE_NONE) return cause;
  if (!entryFits(bytes + sequenceBytes())) return CAUSE_ENTRY;
  let to = operationsAt(c);
  for (let i: u32 = 1, n = wordCount(); i < n; i++) to = encodeDelKey(to, word(i), i + 1 < n);
  commandDone(c, to);
  return CAUSE_NONE;
}

// ---- sessions

/**
 * SESSION. It waits until its connection is idle, and holds back the connection's next line, because later commands
 * depend on its result.
 */
function sessionCommand(c: Connection): u32 {
  if (wordCount() == 2 && isOption(word(1), ascii('CLOSE'))) return closeCommand(c);
  const number = wordCount() == 2 ? numberAt(word(1)) : 0;
  if (wordCount() == 2 && number == 0) return errorWord(c, MSG_SESSION_NUMBER, word(1));
  if (!connIdle(c)) return CAUSE_IDLE;
  const owner = number == 0 ? connOwner(c) : 0;
  const hasOwners = versionInForce() >= OWNER_VERSION;
  if (owner != 0 && !hasOwners && versionCause(c) != CAUSE_NONE) return versionCause(c);
  const cause = writeCause(c);
  if (cause != CAUSE_NONE) return cause;
  if (sessionsFull()) return CAUSE_ENTRY;
  c.session = 0;
  encodeSession(c, number, hasOwners ? owner : 0);
  c.flags |= IS_BARRIER;
  return CAUSE_NONE;
}

/** SESSION CLOSE. */
function closeCommand(c: Connection): u32 {
  if (c.session == 0) return constant(c, MSG_NOTHING_TO_CLOSE);
  if (!atomicInForce()) return refuseOldVersion(c);
  const cause = writeCause(c);
  if (cause != CAUSE_NONE) return cause;
  if (sessionsFull()) return CAUSE_ENTRY;
  encodeClose(c, c.session);
  c.session = 0;
  return CAUSE_NONE;
}

/** SEQ n [FROM m] [ORDERED] and a command, which is carried out while `front.seq` holds the sequence. */
function sequencedCommand(c: Connection, seq: Command): u32 {
  const fault = takeSequence();
  if (fault == NO_COMMAND) return constantText(c, seq.usage, seq.usageLength);
  if (fault != 0) return errorWord(c, MSG_SEQ_NUMBER, word(fault));
  const cause = afterSequence(c);
  front.seq = 0;
  return cause;
}

/** Carries out the command after SEQ and its arguments. */
function afterSequence(c: Connection): u32 {
  const command = commandAt(word(0));
  if (command == null) return redisLine(c);
  noteCommand(command.code);
  if (!argumentsFit(command)) return constantText(c, command.usage, command.usageLength);
  const code = command.code;
  const refusal = refusalOf(c, code);
  if (refusal != 0) return refuseCommand(c, refusal, command);
  if (!command.takesSequence) {
    return constantWord(c, MSG_SEQ_COMMAND, command.name, command.nameLength);
  }
  if (code != CMD_COMMIT) {
    if ((c.flags & IS_EXPIRED) != 0) return constant(c, goneMessage(c));
    if (c.txn != null) return constant(c, MSG_SEQ_IN_TRANSACTION);
  }
  if (c.session == 0) return constant(c, MSG_NO_SESSION);
  if (front.seqFlags != 0 && !atomicInForce()) return commitRefused(c, refuseOldVersion(c));
  if (code != CMD_COMMIT) return dispatch(c, code);
  return c.txn != null ? txnCommit(c) : fenceCommand(c);
}

/** A COMMIT without an open transaction here: either the COMMIT has happened already, or it never will. */
function fenceCommand(c: Connection): u32 {
  const cause = writeCause(c);
  if (cause != CAUSE_NONE) return cause;
  c.flags &= ~IS_EXPIRED;
  encodeFence(c);
  return CAUSE_NONE;
}

// ---- reads

/** GET, TTL, PTTL, EXPIRES and TYPE. */
export function keyRead(c: Connection, kind: u32): u32 {
  const key = word(1);
  if (tooLong(key, front.maxKey)) return keyError(c, key);
  if (inTransaction(c)) return kind == GET ? txnGet(c, key) : txnTtl(c, key, kind == PTTL);
  const cause = readCause(c);
  if (cause != CAUSE_NONE) return cause;
  const request = joinRequest(c, kind, 8 + pad4(key.length));
  if (request == 0) return CAUSE_AGAIN;
  store<u32>(request, key.length, 4);
  putWord(request + 8, key);
  if (kind == GET) expectReply(expectedBytes(c, request + 8, key.length));
  return CAUSE_NONE;
}

/**
 * GET key STALE: reads the published state of this node. It waits for all earlier replies, so that a connection never
 * sees a state older than its own writes. It is not allowed in a transaction, where it would have no meaning.
 */
function staleRead(c: Connection): u32 {
  const option = word(2);
  const key = word(1);
  if (!isStale(option)) return errorWord(c, MSG_GET_OPTION, option);
  if (tooLong(key, front.maxKey)) return keyError(c, key);
  if (inTransaction(c)) return errorWord(c, MSG_NOT_IN_TRANSACTION, option);
  if (!connIdle(c)) return CAUSE_IDLE;
  if (front.refusesStale != 0) return constant(c, MSG_NO_LEADER);
  if (isUnloaded()) return constant(c, MSG_NOT_LOADED);
  return answerStale(c, key.start, key.length);
}

function isStale(w: Word): bool {
  return w.length == 5 && beginsWith(w, ascii('STAL')) && (load<u8>(w.start, 4) & 0xdf) == ascii('E');
}

/** EXISTS, MGET and ENTRY. */
export function keysRead(c: Connection, code: u32, kind: u32): u32 {
  const long = longKey();
  if (long != 0) return constantNumber(c, MSG_KEY_TOO_LONG, long);
  if (inTransaction(c)) return txnKeys(c, code);
  const cause = readCause(c);
  if (cause != CAUSE_NONE) return cause;
  const expected = kind == EXISTS ? 0 : expectedOfKeys(c);
  // An entry has no space for a long reply, so the read waits for the writes before it.
  if (expected != 0 && isLong(c, expected + FRAME * wordCount())) return CAUSE_IDLE;
  const bytes = <u32>keysBytes(4);
  const request = joinRequest(c, kind, 8 + bytes);
  if (request == 0) return CAUSE_AGAIN;
  store<u32>(request, bytes, 4);
  let to = request + 8;
  for (let i: u32 = 1, n = wordCount(); i < n; i++) {
    const key = word(i);
    store<u32>(to, key.length);
    putWord(to + 4, key);
    to += 4 + pad4(key.length);
  }
  expectReply(<u32>expected);
  return CAUSE_NONE;
}

/** `expectedBytes` of all keys of the command. */
function expectedOfKeys(c: Connection): u64 {
  let bytes: u64 = 0;
  for (let i: u32 = 1, n = wordCount(); i < n; i++) bytes += expectedBytes(c, word(i).start, word(i).length);
  return bytes;
}

function beginCommand(c: Connection): u32 {
  const cause = barrierCause(c);
  if (cause != CAUSE_NONE) return cause;
  if (mustWait(c)) return CAUSE_GATE;
  if (joinRequest(c, BEGIN, 4) == 0) return CAUSE_AGAIN;
  c.flags |= IS_BARRIER;
  return CAUSE_NONE;
}
