/**
 * Starts the long polls of the CHANGES command, and wakes them. To *resume* a parked poll is to put it among the
 * deferred reads, where poll.ts evaluates it again. A spurious resume is therefore harmless.
 */
import { Cause, conn, Connection, connJoined, Flag } from '../conn';
import { front } from '../front';
import { errorArg, isNumber, isOption, keyError, numberIn, tooLong } from '../input/arguments';
import { Arg } from '../input/arg';
import { argAt, argCount } from '../input/arg-list';
import { barrierCause } from '../listing/ranges';
import { Msg } from '../messages';
import { replyWith } from '../place';
import { deferRead } from '../reads/deferred';
import { refuseRead } from '../reads/published';
import { allPrefixes, firstPrefixOf, nextPrefixOf, prefixes, prefixesInit } from './prefixes';
import { clientKey, clientKeyLength } from './scan';
import { advance, freeWatcher, NOW, POLL_BYTES, PollRequest, polls, Watcher, watcherFor, watcherOf } from './watcher';
import { Err } from '../../apply/errors';
import { CHANGES } from '../../apply/requests';
import { F_SCRATCH, OWN } from '../../layout';
import { Change, CHANGE_FLUSH, CHANGE_TOUCH, changeAfter, nextChange, ring } from '../../table/ring';
import { published } from '../../table/version';

const MAX_WAIT: i64 = 60_000;
const MAX_PREFIXES: u32 = 100_000;
/** Rate limit for listener deadline checks, per ms. With many listeners, polls therefore time out a little late. */
const CHECKS_PER_MS: f64 = 128;

export function pollsInit(): void {
  prefixesInit();
  polls.nextDeadline = Infinity;
}

/** CHANGES [NOVALUES] AFTER revision [SKIP n] [WAIT ms] [prefix ...]. */
export function changesCommand(c: Connection): u32 {
  const hasValues = !isOption(argAt(1), ascii('NOVALUES'));
  let first: u32 = hasValues ? 3 : 4;
  if (!isOption(argAt(first - 2), ascii('AFTER'))) return errorArg(c, Msg.CHANGES_OPTION, argAt(first - 2));
  const after = argAt(first - 1);
  const isNow = isOption(after, ascii('NOW'));
  if (!isNow && !isUpTo(after, i64.MAX_VALUE)) return errorArg(c, Msg.CHANGES_OPTION, after);
  let skip: u32 = 0;
  let waitMs: f64 = 0;
  if (hasOption(first, ascii('SKIP'))) {
    if (!isUpTo(argAt(first + 1), isNow ? 0 : u32.MAX_VALUE)) return errorArg(c, Msg.CHANGES_OPTION, argAt(first + 1));
    skip = <u32>numberIn(argAt(first + 1));
    first += 2;
  }
  const hasWait = hasOption(first, ascii('WAIT'));
  if (hasWait) {
    if (!isUpTo(argAt(first + 1), MAX_WAIT)) return errorArg(c, Msg.CHANGES_OPTION, argAt(first + 1));
    waitMs = <f64>numberIn(argAt(first + 1));
    first += 2;
  }
  if (first == argCount() && !(hasWait && !!watcherOf(c))) return errorArg(c, Msg.CHANGES_OPTION, argAt(first - 1));
  if (argCount() - first > MAX_PREFIXES) return replyWith(c, Msg.TOO_MANY_PREFIXES);
  for (let i = first; i < argCount(); i++) if (tooLong(argAt(i), front.maxKey)) return keyError(c, argAt(i));
  return beginPoll(c, first, isNow ? NOW : <u64>numberIn(after), skip, waitMs, hasValues);
}

function hasOption(i: u32, name: u64): bool {
  return i + 1 < argCount() && isOption(argAt(i), name);
}

function isUpTo(w: Arg, maximum: i64): bool {
  return isNumber(w) && numberIn(w) >= 0 && numberIn(w) <= maximum;
}

/** Starts a poll for the prefixes in the arguments from `first` on. If there are none, the last ones stay. */
function beginPoll(c: Connection, first: u32, after: u64, skip: u32, waitMs: f64, hasValues: bool): u32 {
  const cause = barrierCause(c);
  if (cause != Cause.NONE) return cause;
  const hasPrefixes = first < argCount();
  const w = hasPrefixes ? watcherFor(c, first) : watcherOf(c);
  if (!w) return replyWith(c, Err.REQUESTS_FULL);
  w.after = after;
  w.skip = skip;
  w.hasValues = hasValues;
  w.deadline = waitMs == 0 ? 0 : front.now + waitMs;
  if (hasPrefixes) w.isAuthorized = false;
  connJoined(c, Flag.READING | Flag.BARRIER);
  deferRead(requestOf(w));
  return Cause.NONE;
}

/** Writes the request of a watcher's poll to the scratch area. */
function requestOf(w: Watcher): usize {
  const request = changetype<PollRequest>(OWN + F_SCRATCH);
  request.head = w.slot | (CHANGES << 16);
  request.bytes = POLL_BYTES - 8;
  request.isConfirmed = 0;
  return OWN + F_SCRATCH;
}

/**
 * Resumes a parked poll. If memory is exhausted, the poll fails and the watcher is unlinked, but `w.next` stays valid.
 */
function resume(w: Watcher): void {
  if (!w.isParked) return;
  w.isParked = false;
  deferRead(requestOf(w));
}

// ---- new changes

/** Notifies the listeners of the changes that were published since the last call. */
export function notifyWatchers(): void {
  const last = published();
  if (!polls.listeners || last == polls.notifiedUpTo) return;
  if (max(ring.floor, ring.omitted) > polls.notifiedUpTo) notifyAll(polls.notifiedUpTo + 1);
  else notifyUpTo(last);
  polls.notifiedUpTo = last;
  if (polls.checkedAged == ring.agedUpTo) return;
  polls.checkedAged = ring.agedUpTo;
  for (let w = polls.listeners; w; w = w.next) if (w.hasChange && w.after < ring.agedUpTo) resume(w);
}

function notifyUpTo(last: u64): void {
  polls.pass += 2;
  for (let change = changeAfter(polls.notifiedUpTo); change && change.revision <= last; change = nextChange(change)) {
    // A flush wakes every listener. Each then scans the ring from this revision, so later changes can be skipped here.
    if (change.type == CHANGE_FLUSH) return notifyAll(change.revision);
    notifyMatching(change);
  }
}

function notifyAll(revision: u64): void {
  for (let w = polls.listeners; w; w = w.next) notify(w, revision, true);
}

/**
 * Notifies the listeners whose prefixes match a change. This work is not sliced, so each pass notifies a prefix's
 * listeners at most twice: for its first change, and for the first change that ends a wait. This limit also applies to
 * listeners whose position is ahead of this node.
 */
function notifyMatching(change: Change): void {
  const endsWait = change.type != CHANGE_TOUCH;
  const notifiedPass = polls.pass + (endsWait ? 1 : 0);
  const set = allPrefixes();
  // Listeners in other databases are notified too, and their scans find nothing.
  const key = clientKey(change);
  const length = clientKeyLength(change);
  for (let found = firstPrefixOf(set, key, length); found; found = nextPrefixOf(set, key, length)) {
    if (found.notified >= notifiedPass) continue;
    found.notified = notifiedPass;
    let duplicate = found;
    do {
      const w = changetype<Watcher>(duplicate.owner);
      if (w.isListening) notify(w, change.revision, endsWait);
      duplicate = duplicate.duplicate;
    } while (duplicate != found);
  }
}

/** Tells a listener that a change at `revision` may match. Its position stops just before that revision. */
function notify(w: Watcher, revision: u64, endsWait: bool): void {
  prefixes.work++;
  advance(w, revision - 1);
  w.hasChange = true;
  if (endsWait) resume(w);
}

// ---- timeouts, cancellation and errors

/** Resumes the polls that have timed out. */
export function expireWaits(): void {
  if (front.now < polls.nextDeadline) return;
  let earliestDeadline: f64 = Infinity;
  let checkedCount: f64 = 0;
  for (let w = polls.listeners; w; w = w.next, checkedCount++) {
    if (w.deadline <= front.now) resume(w);
    else earliestDeadline = min(earliestDeadline, w.deadline);
  }
  polls.nextDeadline = max(earliestDeadline, front.now + checkedCount / CHECKS_PER_MS);
}

/** The earliest time (ms) at which a poll may time out, or Infinity if no poll is waiting. */
export function waitsDue(): f64 {
  return polls.nextDeadline;
}

/** Ends the wait of the connection's poll, if any. Called when another command or the end of input arrives. */
export function endWait(c: Connection): void {
  const w = watcherOf(c);
  if (!w) return;
  w.deadline = 0;
  resume(w);
}

/** Ends all waits, because a snapshot replaces the ring. */
export function endAllWaits(): void {
  for (let w = polls.listeners; w; w = w.next) {
    w.deadline = 0;
    notify(w, polls.notifiedUpTo + 1, true);
  }
}

/** Answers all parked polls with an error. */
export function failParked(error: u32): void {
  for (let w = polls.listeners; w; w = w.next) {
    if (!w.isParked) continue;
    w.isParked = false;
    refuseRead(requestOf(w), error, false);
  }
}

/** Called when a connection's permissions change. Its poll is authorized again before it reports anything. */
export function reauthorizePoll(slot: u32): void {
  const w = watcherOf(conn(slot));
  if (!w) return;
  w.isAuthorized = false;
  resume(w);
}

/** Frees the watcher of a connection whose client has disconnected. True when its poll was parked. */
export function dropWatcher(c: Connection): bool {
  const w = watcherOf(c);
  const wasParked = !!w && w.isParked;
  freeWatcher(c);
  return wasParked;
}

/** Statistics: how often a prefix was indexed or found for a key, or a listener was notified of a change. */
export function watchWork(): f64 {
  return <f64>prefixes.work;
}
