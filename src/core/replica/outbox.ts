/**
 * The entries that this node has sealed from its clients' commands, and whose outcome is open ("Forwarding with exact
 * outcomes").
 *
 * The store numbers its own entries 1, 2, 3 … within an incarnation. When a node applies an entry, it turns every entry
 * that is not the next one of its origin into a no-op. So this node may send undecided entries again as often as it
 * likes, in order from the first, and each takes effect once. It does so whenever the leader, the term or the link to
 * the leader changes, and when an entry became a no-op because one before it was missing.
 *
 * A batch of the executor, or an entry that the node has encoded itself, takes its number from the same sequence, and
 * waits here in the same way. Its `Owner` sends the replies, which for other entries the store does.
 *
 * ## Timeouts
 *
 * The store answers all commands of an entry at once. So when the oldest command of an entry times out, the whole entry
 * times out, younger commands included. Therefore the node seals an entry soon after its first command has arrived,
 * even while earlier entries wait for the disk. The log writes all waiting entries together, so small ones cost little.
 *
 * Large entries are different. The disks may be slow because of their bytes, and the less is in flight, the more can
 * still be refused with a definite error. So only two of them are undecided, and the next one grows meanwhile.
 *
 * ## Invariants
 *
 * Entries are decided in order. If this node led and filled in a record's header, the record is in its log, and it must
 * not fill in that header again: it proposes a copy. An entry that is given up keeps its number, without commands;
 * otherwise all later ones would stay no-ops.
 */

import { assert, InvariantError } from '../../shared/base/assert.js';
import { HEADER_BYTES } from '../../shared/base/format.js';
import type { GiveUpReason, SealedEntry, Store } from '../store/store.js';
import type { Meters } from './metrics/meters.js';

/** This many entries may always be in flight, whatever their size. */
const maxInFlight = 2;
/**
 * Beyond `maxInFlight`, an entry is sealed only once its first command has waited this long, and only if it and the
 * entries in flight total less than `maxSmallInFlightBytes`.
 */
const sealAfterMs = 20;
const maxSmallInFlightBytes = 262_144;
/** The hard limit on entries in flight, so that resending all of them stays cheap. */
const maxSmallInFlight = 128;
/** After this time without progress the node sends all undecided entries again; then after twice as long, and so on. */
const firstResendMs = 1_000;

export interface Owner {
  /** Extra time before the entry times out. */
  readonly extraTimeoutMs?: number;
  /**
   * Called before each sending. Returns an entry with the same number to send instead, which lacks requests that nobody
   * waits for any more. Whichever comes first in the log counts.
   */
  revised?(): SealedEntry | undefined;
  /** Called when the entry's sequence number is decided, even if the entry was given up. */
  decided(): void;
  givenUp(why: GiveUpReason, mayHaveLeft: boolean): void;
}

interface UndecidedEntry {
  readonly owner: Owner | undefined;
  sequence: number;
  record: Uint8Array;
  payloadCrc: number;
  /** When the entry's first command arrived, ms of the monotonic clock. */
  readonly since: number;
  /** True once the entry was proposed or sent to a leader. From then on it may take effect, even after a timeout. */
  mayHaveLeft: boolean;
  /** The header in `record` belongs to an entry in this node's log. */
  headerUsed: boolean;
  givenUp: boolean;
}

/** Why a lack of disk space refuses a write (free-space.ts). */
export type SpaceRefusal = Extract<GiveUpReason, 'disk-full' | 'no-leader'>;

/** Proposes an entry, or sends it to the leader. Returns `waits` if none is reachable, or the reason for a refusal. */
export type Dispatch = (entry: SealedEntry) => 'proposed' | 'sent' | 'waits' | SpaceRefusal;

export class Outbox {
  readonly #store: Store;
  readonly #dispatch: Dispatch;
  readonly #maySeal: () => boolean;
  readonly #meters: Pick<Meters, 'committed'>;
  readonly #undecidedEntries: UndecidedEntry[] = [];
  /** Position of the first undecided entry that was not yet sent to the present leader. */
  #firstUnsentIndex = 0;
  /**
   * The number of undecided entries with an `Owner`. Owners limit their own entries, so these are counted separately.
   */
  #ownedCount = 0;
  #resendAt: number | undefined;
  #resendDelayMs = firstResendMs;
  /** The sequence number for which `fillGap` has already resent. Reset by `sendAgain`. */
  #gapResentSequence: number | undefined;
  /** Whether an entry was decided since the last `giveUp`, and the `placeBy` of the last call that saw progress. */
  #hasProgressed = false;
  #lastProgressAt = Number.NEGATIVE_INFINITY;

  constructor(store: Store, dispatch: Dispatch, meters: Pick<Meters, 'committed'>, maySeal = () => true) {
    this.#maySeal = maySeal;
    this.#meters = meters;
    this.#store = store;
    this.#dispatch = dispatch;
  }

  get undecided(): number {
    return this.#undecidedEntries.length;
  }

  /** When the first command of the oldest undecided entry arrived; undefined: no entry is undecided. */
  get since(): number | undefined {
    return this.#undecidedEntries[0]?.since;
  }

  /** Whether a write that arrived at or before `time` is still undecided, or not yet sealed. */
  hasWritesSince(time: number): boolean {
    const { openCommands, openSince } = this.#store;
    return (openCommands > 0 && openSince <= time) || this.#undecidedEntries.some(({ since }) => since <= time);
  }

  /** Whether the open entry can be sealed now. */
  canSeal(now: number): boolean {
    const { openCommands, openSince, openBytes } = this.#store;
    if (openCommands === 0 || !this.#maySeal()) return false;
    if (this.#undecidedEntries.length - this.#ownedCount < maxInFlight) return true;
    if (this.#undecidedEntries.length >= maxSmallInFlight) return false;
    if (now - openSince < sealAfterMs) return false;
    return (
      this.#undecidedEntries.reduce((bytes, { record }) => bytes + record.length, openBytes) < maxSmallInFlightBytes
    );
  }

  /** Seals entries, and sends those that were not sent yet. */
  send(now: number): void {
    while (this.canSeal(now)) {
      const since = this.#store.openSince;
      const entry = this.#store.seal();
      if (!entry) break;
      this.add(entry, since);
    }
    this.#sendUnsent();
  }

  /** Queues the entry with the next sequence number for `send`. `since` is when its first command arrived. */
  add({ sequence, record, payloadCrc }: SealedEntry, since: number, owner?: Owner): void {
    const last = this.#undecidedEntries.at(-1);
    assert(last === undefined || sequence === last.sequence + 1, 'outbox: own entries are numbered with a gap');
    if (owner) this.#ownedCount++;
    this.#undecidedEntries.push({
      owner,
      sequence,
      record,
      payloadCrc,
      since,
      mayHaveLeft: false,
      headerUsed: false,
      givenUp: false,
    });
  }

  #sendUnsent(): void {
    for (; this.#firstUnsentIndex < this.#undecidedEntries.length; this.#firstUnsentIndex++) {
      const entry = this.#undecidedEntries[this.#firstUnsentIndex]!;
      const revised = entry.givenUp ? undefined : entry.owner?.revised?.();
      if (revised) Object.assign(entry, revised, { headerUsed: false });
      if (entry.headerUsed) {
        entry.record = withFreshHeader(entry.record);
        entry.headerUsed = false;
      }
      let outcome = this.#dispatch(entry);
      if ((outcome === 'disk-full' || outcome === 'no-leader') && !entry.mayHaveLeft) {
        // Reject the entry outright, which is safe because no other node has seen it. An entry that was already sent
        // must instead wait for space or time out.
        this.#giveUp(entry, outcome);
        outcome = this.#dispatch(entry);
      }
      if (outcome !== 'proposed' && outcome !== 'sent') return;
      entry.mayHaveLeft = true;
      entry.headerUsed = outcome === 'proposed';
    }
  }

  /** Sends all undecided entries again, from the first: the leader, the term or the link has changed. */
  sendAgain(): void {
    this.#gapResentSequence = undefined;
    this.#firstUnsentIndex = 0;
    this.#sendUnsent();
  }

  /**
   * Resends all undecided entries after a sequence gap turned an entry into a no-op. Every entry after the gap reports
   * it, so only the first report is acted on. If the resend is lost too, `resendIfStalled` retries.
   */
  fillGap(): void {
    const first = this.#undecidedEntries[0]?.sequence;
    if (first === undefined || first === this.#gapResentSequence) return;
    this.sendAgain();
    this.#gapResentSequence = first;
  }

  /** Sends entries without progress again, with growing pauses, because a full queue drops messages silently. */
  resendIfStalled(now: number): void {
    // Entries in this node's own log need no resending while it leads. They are resent when it loses leadership.
    const first = this.#undecidedEntries[0];
    if (first === undefined || first.headerUsed) this.#resendAt = undefined;
    else if (this.#resendAt === undefined) this.#resendAt = now + this.#resendDelayMs;
    else if (now >= this.#resendAt) {
      this.#resendDelayMs *= 2;
      this.#resendAt = now + this.#resendDelayMs;
      this.sendAgain();
    }
  }

  /** Called when this node's entry `sequence` has been applied. */
  decided(sequence: number): void {
    const first = this.#undecidedEntries.shift();
    if (first?.sequence !== sequence)
      throw new InvariantError(`own entries are decided in order: ${sequence} came before ${first?.sequence}`);
    if (!first.givenUp) this.#meters.committed(first.since);
    if (this.#firstUnsentIndex > 0) this.#firstUnsentIndex--;
    if (first.owner) this.#ownedCount--;
    assert(
      this.#firstUnsentIndex <= this.#undecidedEntries.length,
      'outbox: more entries count as sent than are undecided',
    );
    assert(
      this.#ownedCount >= 0 && this.#ownedCount <= this.#undecidedEntries.length,
      'outbox: the entries with owners are miscounted',
    );
    first.owner?.decided();
    this.#hasProgressed = true;
    this.#resendAt = undefined;
    this.#resendDelayMs = firstResendMs;
  }

  /**
   * Answers commands that have waited since before `deadline` without an outcome, and sends empty entries in place of
   * those that it gives up.
   *
   * Commands that are in no entry yet are refused if they have waited since before `placeBy`, which is later than
   * `deadline`. In an overload the queue for an entry is as long as this wait allows. If commands could wait there for
   * the whole timeout, each entry would contain one whose time is nearly over. The node would give up the whole entry,
   * although it is committed a moment later. If entries were decided meanwhile, these commands wait because there are
   * too many of them, and their clients learn that. Returns the reason that such commands get.
   */
  giveUp(deadline: number, placeBy: number, hasLeader: boolean): GiveUpReason {
    this.#undecidedEntries.forEach((entry, position) => {
      if (entry.givenUp || entry.since + (entry.owner?.extraTimeoutMs ?? 0) > deadline) return;
      this.#giveUp(entry, hasLeader ? 'timeout' : 'no-leader');
      // The original may be lost or still on its way. So the empty entry is sent too, and the one that comes first in
      // the log counts.
      this.#firstUnsentIndex = Math.min(this.#firstUnsentIndex, position);
    });
    this.#sendUnsent();
    if (this.#hasProgressed) this.#lastProgressAt = placeBy;
    this.#hasProgressed = false;
    const why = !hasLeader ? 'no-leader' : this.#lastProgressAt > deadline ? 'overloaded' : 'timeout';
    if (this.#store.openCommands > 0 && this.#store.openSince <= deadline) this.#store.giveUpOpen(why);
    this.#store.refuseHeld(placeBy, why);
    return why;
  }

  /** Fails all pending commands, because the node is stopping. */
  stop(): void {
    for (const entry of this.#undecidedEntries) if (!entry.givenUp) this.#giveUp(entry, 'stopping');
    this.#store.giveUpOpen('stopping');
  }

  /** Rejects the commands that are not sealed yet. Called when the disks are full. */
  refuseOpen(why: SpaceRefusal): void {
    if (this.#store.openCommands > 0) this.#store.giveUpOpen(why);
  }

  #giveUp(entry: UndecidedEntry, why: GiveUpReason): void {
    const { sequence, record, payloadCrc } = this.#store.giveUp(entry.sequence, why, entry.mayHaveLeft);
    assert(sequence === entry.sequence, 'outbox: an entry that is given up has lost its number');
    entry.record = record;
    entry.payloadCrc = payloadCrc;
    entry.headerUsed = false;
    entry.givenUp = true;
    entry.owner?.givenUp(why, entry.mayHaveLeft);
  }
}

export function withFreshHeader(record: Uint8Array): Uint8Array {
  const copy = new Uint8Array(record.length);
  copy.set(record.subarray(HEADER_BYTES), HEADER_BYTES);
  return copy;
}
