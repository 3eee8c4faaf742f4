/**
 * Queues the requests of entries that this node proposed, until their outcomes are known. An entry has a request list
 * from each front that has a part in it. The lists form a queue in the order of their entries, and of the parts in an
 * entry. A node's own entries take effect in that order, so the entry that is being applied is the first in the queue.
 *
 * A list that is given up gets its outcomes only after the lists before it, which keeps the replies of each connection
 * in order. It stays in the queue, because its entry, or the empty entry that replaces it, can still take effect.
 *
 * A sequence that the host has taken for a batch has no list.
 *
 * A list is in the memory of its front, which gets it back when the entry is decided.
 */
import { Err } from './errors';
import * as outcomes from './outcomes';
import { maxUnreadBytes, readCurrent } from './reads';
import * as requests from './requests';
import { asRequest } from './requests';
import { F_CHANNEL, UNDECIDED_STATE } from '../layout';
import { Channel, endFront } from '../memory/fronts';
import { addressOf, check, FAIL_REQUESTS, none } from '../memory/memory';
import { leavesOwed, SPARE_PAGES } from '../memory/pages';
import { serveHolders } from '../table/holders';


@unmanaged
export class UndecidedState {
  first: requests.RequestList;
  last: requests.RequestList;
  applying: requests.RequestList; // list whose requests are being answered, 0: none
  request: u32; // next request in that list
  sequence: u64; // sequence of the last sealed entry
  decided: u64; // sequence of the last own entry or batch that has taken effect
}
const state = changetype<UndecidedState>(UNDECIDED_STATE);

/** Request list states: waiting for its entry; abandoned but not yet answered; answered. */
const UNDECIDED: u32 = 0;
const GIVEN_UP: u32 = 1;
const SETTLED: u32 = 2;

/** `nextCommandSlot` returns this when one slice has produced enough outcomes. End the slice and call again. */
export const YIELD: u32 = 0xfffffffb;

/** The sequence of the last sealed entry. */
export function lastSequence(): u64 {
  return state.sequence;
}

/** Allocates the sequence for the next sealed entry. */
export function nextSequence(): u64 {
  const sequence = lastSequence() + 1;
  state.sequence = sequence;
  return sequence;
}

/** Allocates the next sequence for a batch that the host has built. */
export function sealBatch(): f64 {
  return <f64>nextSequence();
}

/** Puts the list of a front's requests at the end of the queue. */
export function enqueue(list: requests.RequestList, channel: Channel, sequence: u64): void {
  check(!!list, FAIL_REQUESTS);
  list.sequence = sequence;
  list.channel = channel;
  channel.lists++;
  if (!state.first) state.first = list;
  else state.last.next = list;
  state.last = list;
}

/** Removes the first list from the queue and gives it back to its front. */
function releaseFirstList(): void {
  const list = state.first;
  const channel = list.channel;
  state.first = list.next;
  list.next = requests.asList(channel.returnedLists);
  channel.returnedLists = addressOf(list);
  channel.lists--;
  endFront(channel);
}

/** The stream for the outcomes of a list; 0 if its front has ended. */
function streamOf(list: requests.RequestList): usize {
  const channel = list.channel;
  return channel.ended != 0 ? 0 : addressOf(channel);
}

/**
 * Shuts down a front and discards its open entry. Its clients must hold no revision. The front's pages are freed once
 * all entries that contain its commands are decided.
 */
export function dismissFront(region: u32): void {
  const channel = changetype<Channel>(<usize>region + F_CHANNEL);
  serveHolders();
  outcomes.dropStream(addressOf(channel));
  channel.commands = 0;
  channel.ended = 1;
  endFront(channel);
}

// ---- failing requests that were not executed

/** Fails a request without executing it. A request that the front already answered keeps that answer. */
function refuse(stream: usize, request: usize, readError: u32, writeError: u32, flags: u32): void {
  const kind = requests.requestKind(request);
  const to = requests.requestSlot(request) | flags;
  if (kind == requests.ANSWERED) outcomes.putCopy(stream, to, asRequest(request).data, asRequest(request).length);
  else outcomes.putError(stream, to, kind == requests.COMMAND ? writeError : readError);
}

function refuseAll(list: requests.RequestList, readError: u32, writeError: u32, flags: u32): void {
  const stream = streamOf(list);
  if (stream == 0) return;
  const end = requests.listEnd(addressOf(list));
  const first: usize = addressOf(list) + requests.LIST_HEADER;
  for (let request = first; request < end; request += requests.requestBytes(request)) {
    refuse(stream, request, readError, writeError, flags);
  }
}

/** Fails the requests of the abandoned lists at the head of the queue, up to the first undecided list. */
function settle(): void {
  let list = state.first;
  for (; list && list.state != UNDECIDED; list = list.next) {
    if (list.state == SETTLED) continue;
    refuseAll(list, list.forReads, list.forWrites, outcomes.UNDONE);
    list.state = SETTLED;
  }
  while (state.first) {
    const first = state.first;
    if (first.sequence != 0 || first.state != SETTLED) return;
    releaseFirstList();
  }
}

function markGivenUp(list: requests.RequestList, readError: u32, writeError: u32): void {
  list.state = GIVEN_UP;
  list.forReads = readError;
  list.forWrites = writeError;
}

/**
 * Settles abandoned lists between slices. Releases their outcomes at once, unless earlier outcomes await publication.
 */
function settleNow(): void {
  const wasAllReleased = outcomes.allReleased();
  settle();
  if (wasAllReleased) outcomes.releaseOutcomes();
}

/** Gives up the sealed entry `sequence`: its requests end with an error, after the requests before them. */
export function giveUpSealed(sequence: u64, readError: u32, writeError: u32): void {
  const currentList = state.applying;
  if (currentList && currentList.sequence == sequence) return;
  for (let list = state.first; list; list = list.next) {
    if (list.sequence != sequence || list.state != UNDECIDED) continue;
    markGivenUp(list, readError, writeError);
  }
  settleNow();
}

/** Gives up the requests of an open entry, which has no sequence yet. */
export function giveUpUnsealed(list: requests.RequestList, channel: Channel, error: u32): void {
  enqueue(list, channel, 0);
  markGivenUp(list, error, error);
  settleNow();
}

/**
 * Settles this node's entries and batches up to `sequence`, once a loaded snapshot or a round has covered them. Their
 * requests fail with READ_LOST or WRITE_LOST, or with the original error if already abandoned. The host gets an APPLIED
 * note for each sequence.
 */
export function decideUpTo(sequence: u64): void {
  while (state.first && state.first.sequence <= sequence) {
    const list = state.first;
    if (list.state == UNDECIDED) refuseAll(list, Err.READ_LOST, Err.WRITE_LOST, 0);
    else if (list.state == GIVEN_UP) refuseAll(list, list.forReads, list.forWrites, 0);
    releaseFirstList();
  }
  while (state.decided < min(sequence, lastSequence()))
    outcomes.putNote(outcomes.FOR_HOST, outcomes.NO_SLOT, outcomes.APPLIED, ++state.decided);
  settle();
}

// ---- the entry that is being applied

/** Whether the entry being applied, which this node proposed, has client requests waiting for it. */
export function hasRequests(sequence: u64): bool {
  check(sequence == state.decided + 1 && sequence <= lastSequence(), FAIL_REQUESTS);
  return !!state.first && state.first.sequence == sequence;
}

/** Starts on the entry's requests. False if they were abandoned, and so already have outcomes. */
export function beginRequests(): bool {
  const list = state.first;
  state.applying = list;
  state.request = addressOf(list) + requests.LIST_HEADER;
  return list.state == UNDECIDED;
}

/** The stream for the outcomes of the current list; 0 if its front has ended. */
export function currentStream(): usize {
  return streamOf(state.applying);
}

/** Answers the requests before the next COMMAND in the current list. False if the slice hits its outcome limit. */
function answerUntilCommand(): bool {
  const list = state.applying;
  const end = requests.listEnd(addressOf(list));
  const stream = streamOf(list);
  let request: usize = state.request;
  while (request < end && requests.requestKind(request) != requests.COMMAND) {
    if (outcomes.outcomesFull()) return false;
    if (stream != 0) answerRequest(stream, request);
    request += requests.requestBytes(request);
    state.request = <u32>request;
  }
  return true;
}

/**
 * Answers a request between two commands. A read is refused if the unread outcomes and the first replies built from
 * them would use more than half of the spare pages. The estimate assumes half-empty reply blocks.
 */
function answerRequest(stream: usize, request: usize): void {
  const unreadBytes = outcomes.outcomesWaiting();
  const isMemoryShort =
    unreadBytes > maxUnreadBytes() || !leavesOwed(min(unreadBytes, outcomes.MAX_OUTCOME_BYTES) >> 15, SPARE_PAGES / 2);
  if (requests.requestKind(request) == requests.ANSWERED) refuse(stream, request, 0, 0, 0);
  else if (isMemoryShort) refuse(stream, request, Err.REQUESTS_FULL, 0, outcomes.IS_READ);
  else readCurrent(stream, requests.requestSlot(request) | outcomes.IS_READ, request);
}

/**
 * Answers the requests before the entry's next command, and returns the slot that sent this command. YIELD: end the
 * slice and call again.
 */
export function nextCommandSlot(): u32 {
  if (!answerUntilCommand()) return YIELD;
  while (state.request == <u32>requests.listEnd(addressOf(state.applying))) {
    endList();
    if (!answerUntilCommand()) return YIELD;
  }
  const request: usize = state.request;
  state.request = <u32>request + 4;
  return requests.requestSlot(request);
}

/** Releases the current list, which is fully answered, and moves to the entry's next list. */
function endList(): void {
  const sequence = state.applying.sequence;
  releaseFirstList();
  const next = state.first;
  check(!!next && next.sequence == sequence, FAIL_REQUESTS);
  state.applying = next;
  state.request = addressOf(next) + requests.LIST_HEADER;
}

/**
 * Ends an entry: answers the requests after its last command, and tells the host. False: end the slice and call again.
 */
export function endRequests(): bool {
  const list = state.applying;
  if (list && list.state == UNDECIDED) {
    if (!answerUntilCommand()) return false;
    check(state.request == <u32>requests.listEnd(addressOf(list)), FAIL_REQUESTS);
  }
  const sequence = ++state.decided;
  outcomes.putNote(outcomes.FOR_HOST, outcomes.NO_SLOT, outcomes.APPLIED, sequence);
  state.applying = none<requests.RequestList>();
  while (state.first && state.first.sequence == sequence) releaseFirstList();
  settle();
  return true;
}

/** Tells the host that an undecided entry from this node was skipped because of a sequence gap. */
export function noteGap(sequence: u64): void {
  if (sequence > state.decided && sequence <= lastSequence())
    outcomes.putNote(outcomes.FOR_HOST, outcomes.NO_SLOT, outcomes.GAP, sequence);
}
