/**
 * The requests of this node's own entries until they have their outcomes. An entry has a list of requests from each
 * front that has a part in it. The lists form a queue in the order of their entries, and of the parts in an entry. A
 * node's own entries take effect in that order, so the entry that is being applied is the first in the queue.
 *
 *     state, at UNDECIDED_STATE
 *      0  u32  first list
 *      4  u32  last list
 *      8  u32  list whose requests are being answered, 0: none
 *     12  u32  next request in that list
 *     16  u64  sequence of the last sealed entry
 *
 * A list that is given up gets its outcomes only after the lists before it, which keeps the replies of each connection
 * in order. It stays in the queue, because its entry, or the empty one in its place, can still take effect.
 *
 * A list is in the memory of its front, which gets it back when the entry is decided.
 */
import { ERROR_READ_LOST, ERROR_REQUESTS_FULL, ERROR_WRITE_LOST } from './errors';
import {
  allReleased,
  APPLIED,
  dropStream,
  MAX_OUTCOME_BYTES,
  FOR_HOST,
  GAP,
  IS_READ,
  NO_SLOT,
  outcomesFull,
  outcomesWaiting,
  putCopy,
  putError,
  putNote,
  releaseOutcomes,
  UNDONE,
} from './outcomes';
import { readCurrent } from './reads';
import {
  ANSWERED,
  COMMAND,
  L_CHANNEL,
  L_FOR_READS,
  L_FOR_WRITES,
  L_NEXT,
  L_SEQUENCE,
  L_STATE,
  LIST_HEADER,
  listEnd,
  requestBytes,
  requestKind,
  requestSlot,
} from './requests';
import { F_CHANNEL, UNDECIDED_STATE } from '../layout';
import { CH_COMMANDS, CH_ENDED, CH_LISTS, CH_OUTCOMES, CH_RETURNED, endFront } from '../memory/fronts';
import { check, FAIL_REQUESTS } from '../memory/memory';
import { leavesOwed, SPARE_PAGES } from '../memory/pages';
import { serveHolders } from '../table/holders';

export const UN_FIRST: u32 = 0;
export const UN_LAST: u32 = 4;
export const UN_APPLYING: u32 = 8;
export const UN_NEXT: u32 = 12;
export const UN_SEQUENCE: u32 = 16;

/** States of a list: nothing is known yet; given up but without outcomes yet; it has its outcomes. */
const UNDECIDED: u32 = 0;
const GIVEN_UP: u32 = 1;
const SETTLED: u32 = 2;

/** `nextCommandSlot` returns this when one slice has produced enough outcomes. End the slice and call again. */
export const YIELD: u32 = 0xfffffffb;

/**
 * When outcomes of this many bytes wait for the end of an entry, the reads in the entry are refused, because no client
 * can take them before. They are also refused when outcomes, and the first replies that fronts will make of them, would
 * use more than half of the spare pages.
 */
const MAX_WAITING: u32 = 256 << 20;

function get(offset: u32): u32 {
  return load<u32>(UNDECIDED_STATE + offset);
}
function set(offset: u32, value: u32): void {
  store<u32>(UNDECIDED_STATE + offset, value);
}

/** The sequence of the last sealed entry. */
export function lastSequence(): u64 {
  return load<u64>(UNDECIDED_STATE, UN_SEQUENCE);
}

/** Numbers the next sealed entry. */
export function nextSequence(): u64 {
  const sequence = lastSequence() + 1;
  store<u64>(UNDECIDED_STATE, sequence, UN_SEQUENCE);
  return sequence;
}

/** Puts the list of a front's requests at the end of the queue. */
export function enqueue(list: usize, channel: usize, sequence: u64): void {
  check(list != 0, FAIL_REQUESTS);
  store<u64>(list, sequence, L_SEQUENCE);
  store<u32>(list, <u32>channel, L_CHANNEL);
  store<u32>(channel, load<u32>(channel, CH_LISTS) + 1, CH_LISTS);
  if (get(UN_FIRST) == 0) set(UN_FIRST, <u32>list);
  else store<u32>(get(UN_LAST), <u32>list, L_NEXT);
  set(UN_LAST, <u32>list);
}

/** Removes the first list from the queue and gives it back to its front. */
function returnFirst(): void {
  const list: usize = get(UN_FIRST);
  const channel: usize = load<u32>(list, L_CHANNEL);
  set(UN_FIRST, load<u32>(list, L_NEXT));
  store<u32>(list, load<u32>(channel, CH_RETURNED), L_NEXT);
  store<u32>(channel, <u32>list, CH_RETURNED);
  store<u32>(channel, load<u32>(channel, CH_LISTS) - 1, CH_LISTS);
  endFront(channel);
}

/** The stream for the outcomes of a list; 0 if its front has ended. */
function streamOf(list: usize): usize {
  const channel: usize = load<u32>(list, L_CHANNEL);
  return load<u32>(channel, CH_ENDED) != 0 ? 0 : channel + CH_OUTCOMES;
}

/**
 * Ends a front, whose clients hold no revision any more. Its open entry is discarded. Its pages are taken back when all
 * entries that it has a part in are decided.
 */
export function dismissFront(region: u32): void {
  const channel = <usize>region + F_CHANNEL;
  serveHolders();
  dropStream(channel + CH_OUTCOMES);
  store<u32>(channel, 0, CH_COMMANDS);
  store<u32>(channel, 1, CH_ENDED);
  endFront(channel);
}

// ---- without an outcome

/** Ends a request with an error instead of carrying it out. One that the front has answered keeps that answer. */
function refuse(o: usize, request: usize, forReads: u32, forWrites: u32, flags: u32): void {
  const kind = requestKind(request);
  const to = requestSlot(request) | flags;
  if (kind == ANSWERED) putCopy(o, to, request + 8, load<u32>(request, 4));
  else putError(o, to, kind == COMMAND ? forWrites : forReads);
}

function refuseAll(list: usize, forReads: u32, forWrites: u32, flags: u32): void {
  const o = streamOf(list);
  const end = o == 0 ? list : listEnd(list);
  for (let request = list + LIST_HEADER; request < end; request += requestBytes(request)) {
    refuse(o, request, forReads, forWrites, flags);
  }
}

/** Settles the lists that were given up, up to the first undecided one. */
function settle(): void {
  let list: usize = get(UN_FIRST);
  for (; list != 0 && load<u32>(list, L_STATE) != UNDECIDED; list = load<u32>(list, L_NEXT)) {
    if (load<u32>(list, L_STATE) == SETTLED) continue;
    refuseAll(list, load<u32>(list, L_FOR_READS), load<u32>(list, L_FOR_WRITES), UNDONE);
    store<u32>(list, SETTLED, L_STATE);
  }
  while (get(UN_FIRST) != 0) {
    const first: usize = get(UN_FIRST);
    if (load<u64>(first, L_SEQUENCE) != 0 || load<u32>(first, L_STATE) != SETTLED) return;
    returnFirst();
  }
}

function markGivenUp(list: usize, forReads: u32, forWrites: u32): void {
  store<u32>(list, GIVEN_UP, L_STATE);
  store<u32>(list, forReads, L_FOR_READS);
  store<u32>(list, forWrites, L_FOR_WRITES);
}

/** Settles what was given up between two slices. If no outcome waits for publication, the new ones need not either. */
function settleNow(): void {
  const released = allReleased();
  settle();
  if (released) releaseOutcomes();
}

/** Gives up the sealed entry `sequence`: its requests end with an error, after the requests before them. */
export function giveUpSealed(sequence: u64, forReads: u32, forWrites: u32): void {
  const applying: usize = get(UN_APPLYING);
  if (applying != 0 && load<u64>(applying, L_SEQUENCE) == sequence) return;
  for (let list: usize = get(UN_FIRST); list != 0; list = load<u32>(list, L_NEXT)) {
    if (load<u64>(list, L_SEQUENCE) != sequence || load<u32>(list, L_STATE) != UNDECIDED) continue;
    markGivenUp(list, forReads, forWrites);
  }
  settleNow();
}

/** Gives up the requests of an open entry, which has no sequence yet. */
export function giveUpUnsealed(list: usize, channel: usize, error: u32): void {
  enqueue(list, channel, 0);
  markGivenUp(list, error, error);
  settleNow();
}

/**
 * Settles the own entries up to `sequence`, which a loaded snapshot includes, so that their outcomes are lost. Entries
 * that were given up before keep their error. The host gets the same note for each entry as if it had been applied.
 */
export function loseRequests(sequence: u64): void {
  let noted: u64 = 0;
  while (get(UN_FIRST) != 0) {
    const list: usize = get(UN_FIRST);
    const number = load<u64>(list, L_SEQUENCE);
    if (number > sequence) break;
    const state = load<u32>(list, L_STATE);
    if (state == UNDECIDED) refuseAll(list, ERROR_READ_LOST, ERROR_WRITE_LOST, 0);
    else if (state == GIVEN_UP) refuseAll(list, load<u32>(list, L_FOR_READS), load<u32>(list, L_FOR_WRITES), 0);
    if (number > noted) {
      putNote(FOR_HOST, NO_SLOT, APPLIED, number);
      noted = number;
    }
    returnFirst();
  }
  settle();
  releaseOutcomes();
}

// ---- the entry that is being applied

/**
 * Begins with the requests of an own entry that takes effect now. False when they were given up, and so have their
 * outcomes already.
 */
export function beginRequests(sequence: u64): bool {
  const list: usize = get(UN_FIRST);
  check(list != 0 && load<u64>(list, L_SEQUENCE) == sequence, FAIL_REQUESTS);
  set(UN_APPLYING, <u32>list);
  set(UN_NEXT, <u32>list + LIST_HEADER);
  return load<u32>(list, L_STATE) == UNDECIDED;
}

/** The stream for the outcomes of the current list; 0 if its front has ended. */
export function currentStream(): usize {
  return streamOf(get(UN_APPLYING));
}

/** Answers the requests before the next COMMAND in the current list. False when the slice has enough outcomes. */
function answerBetween(): bool {
  const list: usize = get(UN_APPLYING);
  const end = listEnd(list);
  const o = streamOf(list);
  let request: usize = get(UN_NEXT);
  while (request < end && requestKind(request) != COMMAND) {
    if (outcomesFull()) return false;
    if (o != 0) answerHere(o, request);
    request += requestBytes(request);
    set(UN_NEXT, <u32>request);
  }
  return true;
}

/** Answers a request between two commands. The blocks of the replies may be half empty. */
function answerHere(o: usize, request: usize): void {
  const waiting = outcomesWaiting();
  const full = waiting > MAX_WAITING || !leavesOwed(min(waiting, MAX_OUTCOME_BYTES) >> 15, SPARE_PAGES / 2);
  if (requestKind(request) == ANSWERED) refuse(o, request, 0, 0, 0);
  else if (full) refuse(o, request, ERROR_REQUESTS_FULL, 0, IS_READ);
  else readCurrent(o, requestSlot(request) | IS_READ, request);
}

/**
 * Answers the requests before the entry's next command, and returns the slot that sent this command. YIELD: end the
 * slice and call again.
 */
export function nextCommandSlot(): u32 {
  if (!answerBetween()) return YIELD;
  while (get(UN_NEXT) == <u32>listEnd(get(UN_APPLYING))) {
    endList();
    if (!answerBetween()) return YIELD;
  }
  const request: usize = get(UN_NEXT);
  set(UN_NEXT, <u32>request + 4);
  return requestSlot(request);
}

/** Goes on from the current list, whose requests all have their outcomes, to the next one of the same entry. */
function endList(): void {
  const sequence = load<u64>(get(UN_APPLYING), L_SEQUENCE);
  returnFirst();
  const next: usize = get(UN_FIRST);
  check(next != 0 && load<u64>(next, L_SEQUENCE) == sequence, FAIL_REQUESTS);
  set(UN_APPLYING, <u32>next);
  set(UN_NEXT, <u32>next + LIST_HEADER);
}

/**
 * Ends an entry: answers the requests after its last command, and tells the host. False: end the slice and call again.
 */
export function endRequests(): bool {
  const list: usize = get(UN_APPLYING);
  const sequence = load<u64>(list, L_SEQUENCE);
  if (load<u32>(list, L_STATE) == UNDECIDED) {
    if (!answerBetween()) return false;
    check(get(UN_NEXT) == <u32>listEnd(list), FAIL_REQUESTS);
  }
  putNote(FOR_HOST, NO_SLOT, APPLIED, sequence);
  set(UN_APPLYING, 0);
  while (get(UN_FIRST) != 0 && load<u64>(get(UN_FIRST), L_SEQUENCE) == sequence) returnFirst();
  settle();
  return true;
}

/** Tells the host that an own entry became a no-op over a gap, if the entry is still undecided. */
export function noteGap(sequence: u64): void {
  let list: usize = get(UN_FIRST);
  if (list == 0 || sequence > lastSequence()) return;
  while (list != 0 && load<u64>(list, L_SEQUENCE) == 0) list = load<u32>(list, L_NEXT);
  if (list != 0 && load<u64>(list, L_SEQUENCE) <= sequence) putNote(FOR_HOST, NO_SLOT, GAP, sequence);
}
