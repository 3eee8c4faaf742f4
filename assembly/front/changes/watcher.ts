/**
 * Watchers: the front's state for a connection that has sent CHANGES. A watcher outlasts its poll, until the
 * connection ends or asks for other prefixes. So a client that polls again may leave them out, and otherwise only has
 * them compared, not indexed again.
 *
 * ```
 * block:  Watcher, its PrefixSet, a Word for each prefix after an unused one, two Prefix each, buckets, the bytes
 * ```
 *
 * A poll is one unanswered request of its connection. At any time it is in one place:
 *
 * - among the deferred reads, where it scans the ring and gets its reply (poll.ts);
 * - *parked*, in no request list, so that no timeout applies (waits.ts);
 * - in a read batch, when it has nothing to report and its wait is over.
 *
 * A watcher *listens* from when its scan has reached the published revision until its next scan. Meanwhile the front
 * examines each new change once for all listeners. So the position of a listener whose keys do not change advances at
 * no cost.
 */
import { Connection, connSlot } from '../conn';
import { heapAllocate, heapFree } from '../heap';
import { Arg } from '../input/arg';
import { argAt, argCount } from '../input/arg-list';
import { addOwn, addShared, bucketsFor, Prefix, PrefixSet, removeShared, reserveShared } from './prefixes';
import { F_POLLS, F_WATCHERS, OWN } from '../../layout';
import { addressOf, equal, none } from '../../memory/memory';
import { published } from '../../table/version';


@unmanaged
export class Watcher {
  /**
   * The watcher's position: it has seen all changes up to revision `after`, plus `skip` changes of the next revision.
   */
  after: u64;
  /** When the poll times out, in ms; 0 if the wait has already ended. */
  deadline: f64;
  skip: u32;
  slot: u32;
  /** The list of listeners. */
  next: Watcher;
  prev: Watcher;
  /** The number of prefixes that the client sent, and how many of them are distinct. */
  count: u32;
  distinct: u32;
  isListening: bool;
  isParked: bool;
  /** Whether a matching change is waiting to be reported. If so, the watcher's position must not advance. */
  hasChange: bool;
  /** The host has checked the prefixes against the present permissions. */
  isAuthorized: bool;
  hasValues: bool;

  get set(): PrefixSet {
    return changetype<PrefixSet>(addressOf(this) + WATCHER_BYTES);
  }
  /** The prefixes as an argument list. Index 0, where a command name would be, is unused. */
  argAt(i: u32): Arg {
    return changetype<Arg>(addressOf(this) + ARGS_AT + (i << 3));
  }
  /** Prefix 2i belongs to the watcher's own set, and 2i + 1 to the front's shared set. */
  prefix(i: u32): Prefix {
    return changetype<Prefix>(addressOf(this.argAt(this.count + 1)) + i * PREFIX_BYTES);
  }
}
const WATCHER_BYTES = (<u32>offsetof<Watcher>() + 7) & ~7;
const ARGS_AT = WATCHER_BYTES + <u32>offsetof<PrefixSet>();
const PREFIX_BYTES = <u32>offsetof<Prefix>();

/** Placeholder position for AFTER NOW, used until a read barrier determines the current revision. */
export const NOW: u64 = u64.MAX_VALUE;


@unmanaged @at(F_POLLS)
export class Polls {
  /** Listeners know of all changes up to this revision. */
  notifiedUpTo: u64;
  /** The value of `ring.agedUpTo` when all listeners were last checked. */
  checkedAged: u64;
  /**
   * Number of the current notification pass. It advances by two, because a pass may notify a prefix twice (waits.ts).
   */
  pass: u64;
  /** No wait ends before this time, in ms. */
  nextDeadline: f64;
  listeners: Watcher;
}
export const polls = changetype<Polls>(OWN);

/** The request of a poll (apply/requests.ts). */
@unmanaged
export class PollRequest {
  head: u32;
  bytes: u32;
  /** 1: the poll has passed a read barrier, so the published state includes every earlier acknowledged write. */
  isConfirmed: u32;
}
export const POLL_BYTES = <u32>offsetof<PollRequest>();

function watcherAddress(c: Connection): usize {
  return OWN + F_WATCHERS + (connSlot(c) << 2);
}

/** The watcher of a connection; 0: it has none. */
export function watcherOf(c: Connection): Watcher {
  return load<Watcher>(watcherAddress(c));
}

/** The connection's watcher for the prefixes in the command's arguments from `first` on; 0 when memory is exhausted. */
export function watcherFor(c: Connection, first: u32): Watcher {
  const oldWatcher = watcherOf(c);
  if (oldWatcher && hasPrefixes(oldWatcher, first)) return oldWatcher;
  freeWatcher(c);
  const count = argCount() - first;
  const bucketCount = bucketsFor(count);
  const headBytes = ARGS_AT + ((count + 1) << 3) + 2 * count * PREFIX_BYTES + (bucketCount << 2);
  let bytes = headBytes;
  for (let i: u32 = 0; i < count; i++) bytes += argAt(first + i).length;
  const block = heapAllocate(bytes);
  if (block == 0) return none<Watcher>();
  if (!reserveShared(count)) {
    heapFree(block);
    return none<Watcher>();
  }
  memory.fill(block, 0, headBytes);
  const w = changetype<Watcher>(block);
  w.slot = connSlot(c);
  w.count = count;
  w.set.buckets = addressOf(w.prefix(2 * count));
  w.set.mask = bucketCount - 1;
  addPrefixes(w, first, block + headBytes);
  store<Watcher>(watcherAddress(c), w);
  return w;
}

function hasPrefixes(w: Watcher, first: u32): bool {
  if (w.count != argCount() - first) return false;
  for (let i: u32 = 0; i < w.count; i++) {
    const own = w.argAt(i + 1);
    const givenPrefix = argAt(first + i);
    if (own.length != givenPrefix.length || !equal(<u32>own.start, <u32>givenPrefix.start, own.length)) return false;
  }
  return true;
}

/** Copies the prefixes to `at`, and adds them to the watcher's own set and the front's shared set. */
function addPrefixes(w: Watcher, first: u32, at: u32): void {
  for (let i: u32 = 0; i < w.count; i++) {
    const length = argAt(first + i).length;
    memory.copy(at, argAt(first + i).start, length);
    w.argAt(i + 1).start = at;
    w.argAt(i + 1).length = length;
    const own = w.prefix(2 * w.distinct);
    if (addOwn(w.set, own, at, length)) addShared(w.prefix(2 * w.distinct++ + 1), own, addressOf(w));
    at += length;
  }
}

export function freeWatcher(c: Connection): void {
  const w = watcherOf(c);
  if (!w) return;
  stopListening(w);
  for (let i: u32 = 0; i < w.distinct; i++) removeShared(w.prefix(2 * i + 1));
  heapFree(addressOf(w));
  store<u32>(watcherAddress(c), 0);
}

// ---- listening

/** Adds a watcher to the listeners. It must have scanned the ring up to the published revision. */
export function listen(w: Watcher): void {
  const first = polls.listeners;
  if (first) first.prev = w;
  else polls.notifiedUpTo = published();
  w.next = first;
  w.prev = none<Watcher>();
  w.isListening = true;
  polls.listeners = w;
}

export function stopListening(w: Watcher): void {
  if (!w.isListening) return;
  w.isListening = false;
  advance(w, polls.notifiedUpTo);
  if (w.next) w.next.prev = w.prev;
  if (w.prev) w.prev.next = w.next;
  else polls.listeners = w.next;
}

/** Advances a listener's position to `revision`, unless a matching change is waiting to be reported. */
export function advance(w: Watcher, revision: u64): void {
  if (w.hasChange || revision <= w.after) return;
  w.after = revision;
  w.skip = 0;
}

/** Removes the connection's watcher from the listeners. Called when its poll fails. */
export function abandonPoll(c: Connection): void {
  const w = watcherOf(c);
  if (w) stopListening(w);
}
