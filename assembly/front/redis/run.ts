/**
 * Carries out the commands of RESP connections, with the replies and errors of Redis 7. A command is checked in the
 * order in which Redis does: its name, the number of its words, whether it fits MULTI, its arguments.
 *
 * Functions that return a cause are as in commands.ts: CAUSE_NONE when the command is finished, and otherwise the cause
 * for which it must wait. In the second case nothing has changed, and the request will be split again later.
 *
 * What programs send all day is carried out here. The other commands have no code: the host answers them (src/server/),
 * in order, alone or in runs (runs.ts).
 */
import { isNumber, numberIn } from '../input/arguments';
import {
  CAUSE_IDLE,
  CAUSE_NONE,
  Connection,
  connIdle,
  connSlot,
  IS_CONTROL,
  IS_GUARDED,
  IS_MULTI,
  IS_OVER,
  IS_RESP3,
  IS_ABORTED,
  IS_SUBSCRIBER,
} from '../conn';
import { changesCommand } from '../changes/waits';
import { countCommand } from '../listing/ranges';
import { front } from '../front';
import { listBytes } from '../lists';
import { MSG_PONG } from '../messages';
import { emitWords, putText, replyBegin, replyEnd, reserve, wrote } from '../output';
import { constant, constantDone, constantWord } from '../place';
import {
  DO_APPEND,
  DO_CHANGES,
  DO_DBSIZE,
  DO_DECR,
  DO_DECRBY,
  DO_DEL,
  DO_DELEX,
  DO_DISCARD,
  DO_ECHO,
  DO_EXEC,
  DO_EXISTS,
  DO_EXPIRE,
  DO_EXPIREAT,
  DO_EXPIRETIME,
  DO_FLUSHALL,
  DO_FLUSHDB,
  DO_GET,
  DO_GETDEL,
  DO_GETEX,
  DO_GETRANGE,
  DO_GETSET,
  DO_INCR,
  DO_INCRBY,
  DO_MGET,
  DO_MSET,
  DO_MSETNX,
  DO_MULTI,
  DO_PERSIST,
  DO_PEXPIRE,
  DO_PEXPIREAT,
  DO_PEXPIRETIME,
  DO_PING,
  DO_PSETEX,
  DO_PTTL,
  DO_QUIT,
  DO_RESET,
  DO_SELECT,
  DO_SET,
  DO_SETEX,
  DO_SETNX,
  DO_SETRANGE,
  DO_STRLEN,
  DO_SUBSTR,
  DO_TOUCH,
  DO_TTL,
  DO_TYPE,
  DO_UNLINK,
  DO_UNWATCH,
  DO_WATCH,
  MSG_CHANGES_IN_MULTI,
  MSG_DATABASE_RANGE,
  MSG_EXEC_ARITY,
  MSG_INT_RANGE,
  MSG_UNKNOWN_COMMAND,
  MSG_WRONG_ARITY,
} from '../resp/messages';
import { respText, respTextLength } from '../resp/texts';
import { FIRST_PLACE, refusalOf, refuseFor } from '../permissions';
import { noteCommand, tallied } from '../tally';
import { refuseLate } from '../input/admission';
import { word, wordCount } from '../input/words';
import {
  dateCommand,
  expireCommand,
  flushCommand,
  keysCommand,
  persistCommand,
  timeCommand,
  typeCommand,
} from './keys';
import { queueHosted } from './hosted';
import {
  beginQueueing,
  discardCommand,
  endMulti,
  endQueueing,
  execCommand,
  multiCommand,
  unwatchCommand,
  watchCommand,
} from './multi';
import { arityFits, placeOf, redisCommand, shortWord } from './names';
import { clearTransform } from './transforms';
import {
  addCommand,
  appendCommand,
  delexCommand,
  getCommand,
  getexCommand,
  mgetCommand,
  msetCommand,
  rangeCommand,
  replaceCommand,
  replyWord,
  setCommand,
  setexCommand,
  setnxCommand,
  setrangeCommand,
  strlenCommand,
} from './strings';
import { ERROR_NOT_INTEGER } from '../../apply/errors';
import { failWatch } from './watch';
import { Word } from '../input/word';
import { RedisCommand } from './command';

const POST: u64 = ascii('post');
const HOST: u64 = ascii('host:');
/** An error names this many bytes of an unknown command, and of its arguments. */
const SHOWN: u32 = 128;

/** Carries out the command whose words are there, at least one. */
export function runRequest(c: Connection): u32 {
  const command = inline.always(redisCommand(word(0)));
  if (command == null) return unknownCommand(c);
  const place = FIRST_PLACE + placeOf(command);
  noteCommand(place);
  if (!arityFits(command)) return wrongArity(c, command);
  clearTransform();
  front.command = command;
  const refusal = refusalOf(c, place);
  if (refusal != 0) return markAborted(c, refuseFor(c, refusal, command.name, command.nameLength));
  const code: u32 = command.code;
  if ((c.flags & IS_SUBSCRIBER) != 0 && code != DO_QUIT) return hostCommand(c, code == DO_RESET);
  if ((c.flags & IS_MULTI) == 0 || runsInMulti(code)) return inline.always(dispatch(c, code));
  if (code == DO_CHANGES) return markAborted(c, constant(c, MSG_CHANGES_IN_MULTI));
  if (code == 0 || code == DO_DBSIZE || code == DO_TYPE) return queueHosted(c, command.hasSubcommands);
  const steps = listBytes(c.queuedHolder);
  const transforms = listBytes(c.queuedTransformsHolder);
  beginQueueing();
  return endQueueing(c, dispatch(c, code), steps, transforms);
}

/** Refuses the command whose words are there, because it has waited for too long. */
export function refuseRequest(c: Connection): u32 {
  const cause = refuseLate(c);
  if (cause == CAUSE_NONE && front.command.code == DO_WATCH) failWatch(c);
  return cause;
}

/** Whether a command is carried out between MULTI and EXEC, not queued. */
function runsInMulti(code: u32): bool {
  if (code == DO_EXEC || code == DO_DISCARD || code == DO_MULTI || code == DO_WATCH) return true;
  return code == DO_QUIT || code == DO_RESET;
}

function dispatch(c: Connection, code: u32): u32 {
  switch (code) {
    case DO_GET:
      return getCommand(c);
    case DO_SET:
      return setCommand(c);
    case DO_SETEX:
      return setexCommand(c, 1000);
    case DO_PSETEX:
      return setexCommand(c, 1);
    case DO_SETNX:
      return setnxCommand(c);
    case DO_GETSET:
      return replaceCommand(c, false);
    case DO_GETDEL:
      return replaceCommand(c, true);
    case DO_GETEX:
      return getexCommand(c);
    case DO_MGET:
      return mgetCommand(c);
    case DO_MSET:
      return msetCommand(c, false);
    case DO_MSETNX:
      return msetCommand(c, true);
    case DO_APPEND:
      return appendCommand(c);
    case DO_STRLEN:
      return strlenCommand(c);
    case DO_GETRANGE:
    case DO_SUBSTR:
      return rangeCommand(c);
    case DO_SETRANGE:
      return setrangeCommand(c);
    case DO_INCR:
      return addCommand(c, false, 1);
    case DO_DECR:
      return addCommand(c, false, -1);
    case DO_INCRBY:
      return addCommand(c, true, 1);
    case DO_DECRBY:
      return addCommand(c, true, -1);
    case DO_DELEX:
      return delexCommand(c);
    default:
      return dispatchKeys(c, code);
  }
}

function dispatchKeys(c: Connection, code: u32): u32 {
  switch (code) {
    case DO_DEL:
    case DO_UNLINK:
      return keysCommand(c, true);
    case DO_EXISTS:
    case DO_TOUCH:
      return keysCommand(c, false);
    case DO_TYPE:
      return typeCommand(c);
    case DO_TTL:
      return timeCommand(c, true);
    case DO_PTTL:
      return timeCommand(c, false);
    case DO_EXPIRETIME:
      return dateCommand(c, true);
    case DO_PEXPIRETIME:
      return dateCommand(c, false);
    case DO_PERSIST:
      return persistCommand(c);
    case DO_EXPIRE:
      return expireCommand(c, 1000, false);
    case DO_PEXPIRE:
      return expireCommand(c, 1, false);
    case DO_EXPIREAT:
      return expireCommand(c, 1000, true);
    case DO_PEXPIREAT:
      return expireCommand(c, 1, true);
    case DO_FLUSHDB:
    case DO_FLUSHALL:
      return flushCommand(c);
    case DO_CHANGES:
      return changesCommand(c);
    case DO_DBSIZE:
      return (c.flags & IS_GUARDED) != 0 ? hostCommand(c, false) : countCommand(c);
    default:
      return dispatchConnection(c, code);
  }
}

function dispatchConnection(c: Connection, code: u32): u32 {
  switch (code) {
    case DO_PING:
      if (wordCount() > 2) return constantWord(c, MSG_WRONG_ARITY, front.command.name, front.command.nameLength);
      return wordCount() == 1 ? constant(c, MSG_PONG) : replyWord(c, word(1));
    case DO_ECHO:
      return replyWord(c, word(1));
    case DO_MULTI:
      return multiCommand(c);
    case DO_EXEC:
      return execCommand(c);
    case DO_DISCARD:
      return discardCommand(c);
    case DO_WATCH:
      return watchCommand(c);
    case DO_UNWATCH:
      return unwatchCommand(c);
    case DO_SELECT:
      return selectCommand(c);
    case DO_QUIT:
      return quitCommand(c);
    default:
      return hostCommand(c, code == DO_RESET);
  }
}

// ---- errors

/** After a command that was refused, EXEC carries out nothing. */
export function markAborted(c: Connection, cause: u32): u32 {
  if (cause == CAUSE_NONE && (c.flags & IS_MULTI) != 0) c.flags |= IS_ABORTED;
  return cause;
}

function wrongArity(c: Connection, command: RedisCommand): u32 {
  if (command.code == DO_EXEC) {
    const cause = constant(c, MSG_EXEC_ARITY);
    if (cause == CAUSE_NONE) endMulti(c);
    return cause;
  }
  return markAborted(c, constantWord(c, MSG_WRONG_ARITY, command.name, command.nameLength));
}

/**
 * Names the command and the beginning of its arguments. A browser may send HTTP after bytes that a page has chosen, so
 * that ends the connection without a reply.
 */
function unknownCommand(c: Connection): u32 {
  const name = shortWord(word(0));
  if (name == POST || name == HOST) {
    endInput(c);
    return CAUSE_NONE;
  }
  if (!connIdle(c)) return CAUSE_IDLE;
  const text = respText(tallied(MSG_UNKNOWN_COMMAND));
  const length = respTextLength(MSG_UNKNOWN_COMMAND);
  let before: u32 = 0;
  while (load<u8>(text + before) != 1) before++;
  replyBegin(connSlot(c));
  putText(text, before);
  putShown(word(0), SHOWN);
  putText(text + before + 1, length - before - 1);
  let shown: u32 = 0;
  for (let i: u32 = 1, n = wordCount(); i < n && shown < SHOWN; i++) {
    putMark(ascii("'"), 1);
    shown += putShown(word(i), SHOWN - shown) + 3;
    putMark(ascii("' "), 2);
  }
  putMark(ascii('\r\n'), 2);
  replyEnd();
  return markAborted(c, CAUSE_NONE);
}

function putMark(mark: u32, bytes: u32): void {
  const at = reserve(4);
  store<u32>(at, mark);
  wrote(at + bytes);
}

/** Writes the first bytes of a word, up to a zero byte, with blanks for line ends. Returns their number. */
function putShown(w: Word, maxLength: u32): u32 {
  let length: u32 = 0;
  while (length < min(w.length, maxLength) && load<u8>(w.start + length) != 0) length++;
  const at = reserve(length);
  for (let i: u32 = 0; i < length; i++) {
    const byte: u32 = load<u8>(w.start + i);
    store<u8>(at + i, byte == 13 || byte == 10 ? 32 : byte);
  }
  wrote(at + length);
  return length;
}

// ---- the connection

/** Accepts no more input. The connection is closed when all its replies are there. */
function endInput(c: Connection): void {
  c.flags |= IS_OVER;
}

function quitCommand(c: Connection): u32 {
  const cause = constantDone(c);
  if (cause == CAUSE_NONE) endInput(c);
  return cause;
}

function selectCommand(c: Connection): u32 {
  const w = word(1);
  if (!isNumber(w)) return constant(c, ERROR_NOT_INTEGER);
  const n = numberIn(w);
  if (n < i32.MIN_VALUE || n > i32.MAX_VALUE) return constant(c, MSG_INT_RANGE);
  return n == 0 ? constantDone(c) : constant(c, MSG_DATABASE_RANGE);
}

/** Lets the host answer. The connection waits for `release`. RESET also forgets what the front knows of the client. */
function hostCommand(c: Connection, resets: bool): u32 {
  if (!connIdle(c)) return CAUSE_IDLE;
  if (resets) {
    endMulti(c);
    c.flags &= ~IS_RESP3;
  }
  c.flags |= IS_CONTROL;
  emitWords(connSlot(c));
  return CAUSE_NONE;
}
