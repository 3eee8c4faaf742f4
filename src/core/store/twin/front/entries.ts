/**
 * Tracks the entries that this store proposes (the open entry and the undecided sealed entries), and the requests that
 * wait for them.
 *
 * Replies from an entry are held back until the entry is published, so that no client learns of a write that others
 * cannot read yet. Entries are decided in order. An entry that was given up is answered after all earlier entries,
 * which keeps the replies of each connection in order.
 */

import type { Origin } from '../../store.js';
import { type GiveUpReason, type SealedEntry, StoreEvent } from '../../store.js';
import type { Texts } from '../../texts.js';
import type { OwnEntries } from '../apply.js';
import { type CommandSink, ignoreReplies } from '../operations.js';
import type { Connection } from './connection.js';
import { OpenEntry } from './encode.js';
import { ItemKind, ItemList } from './items.js';
import type { Reads, View } from './reads.js';
import type { Replies } from './replies.js';

/** An undecided sealed entry; or the items of an open entry that was given up (sequence 0). */
interface UndecidedEntry {
  readonly sequence: number;
  items: ItemList;
  /** Set when the entry was given up: the replies to its reads and to its writes. */
  givenUp: { readonly forReads: string; readonly forWrites: string } | undefined;
}

interface DeferredOutput {
  readonly connection: Connection | undefined;
  /** A reply, or the number of the entry to which the event refers. */
  readonly line: string | number;
  readonly event: StoreEvent | 0;
}

export class Entries implements OwnEntries, CommandSink {
  readonly open: OpenEntry;
  private readonly texts: Texts;
  private readonly replies: Replies;
  private readonly reads: Reads;
  private readonly newest: View;
  /** Undecided entries in order, including those that were given up while still open (sequence 0). */
  private readonly sealed: UndecidedEntry[] = [];
  private lastSequence = 0;
  /** This store's last applied sequence. Tracked separately, as batches and node commands have no `UndecidedEntry`. */
  private lastDecided = 0;
  /** The requests waiting for the entry that is being applied, and the index of the next unanswered request. */
  private applying: ItemList | undefined;
  private at = 0;
  private deferred: DeferredOutput[] = [];

  /** `newest` is the state between two commands of an entry. */
  constructor(origin: Origin, texts: Texts, replies: Replies, reads: Reads, newestView: View) {
    this.open = new OpenEntry(origin);
    this.texts = texts;
    this.replies = replies;
    this.reads = reads;
    this.newest = newestView;
  }

  /** See `Store.seal`. */
  seal(): SealedEntry | undefined {
    if (this.open.commands === 0) return undefined;
    this.lastSequence++;
    this.sealed.push({ sequence: this.lastSequence, items: this.open.items, givenUp: undefined });
    return this.open.seal(this.lastSequence);
  }

  /** Allocates the next sequence number for a batch. */
  sealBatch(): number {
    return ++this.lastSequence;
  }

  /** See `Store.giveUp`. For an entry that was already given up or decided, only returns the empty entry again. */
  giveUp(sequence: number, why: GiveUpReason, mayHaveLeft: boolean): SealedEntry {
    const sealed = this.sealed.find((entry) => entry.sequence === sequence);
    if (sealed !== undefined && sealed.givenUp === undefined) {
      const { stoppingUnknown, writeTimeout } = this.texts.fixed;
      const unknownReply = why === 'stopping' ? stoppingUnknown : writeTimeout;
      const forReads = this.reads.failure(why);
      sealed.givenUp = { forReads, forWrites: mayHaveLeft ? unknownReply : forReads };
      this.answerGivenUp();
    }
    return this.open.empty(sequence);
  }

  /** See `Store.giveUpOpen`. */
  giveUpOpen(why: GiveUpReason): void {
    if (this.open.commands === 0) return;
    const givenUp = { forReads: this.reads.failure(why), forWrites: this.reads.failure(why) };
    this.sealed.push({ sequence: 0, items: this.open.items, givenUp });
    this.open.clear();
    this.answerGivenUp();
  }

  /** Answers the entries that were given up, as long as all earlier entries are decided and answered. */
  private answerGivenUp(): void {
    if (this.applying !== undefined || this.deferred.length > 0) return;
    for (const sealed of this.sealed) {
      if (sealed.givenUp === undefined) break;
      this.deferGivenUp(sealed, sealed.givenUp);
    }
    while (this.sealed[0]?.sequence === 0) this.sealed.shift();
    this.replies.failing = true;
    this.emitDeferred();
    this.replies.failing = false;
  }

  /** Queues the replies for an entry that was given up, and removes its items. */
  private deferGivenUp(sealed: UndecidedEntry, givenUp: NonNullable<UndecidedEntry['givenUp']>): void {
    const { items } = sealed;
    sealed.items = new ItemList();
    for (let at = 0; at < items.length; at++) {
      this.deferred.push({ connection: items.connections[at]!, line: this.givenUpLine(items, at, givenUp), event: 0 });
    }
  }

  /** The reply to a request whose entry was abandoned. Precomputed replies are sent unchanged. */
  private givenUpLine(
    items: ItemList,
    at: number,
    { forReads, forWrites }: NonNullable<UndecidedEntry['givenUp']>,
  ): string {
    const kind = items.kinds[at];
    if (kind === ItemKind.constant) return items.args[at] as string;
    return kind === ItemKind.command ? forWrites : forReads;
  }

  /**
   * Answers the own entries up to `sequence` after a load: the snapshot includes their effects, but their replies are
   * lost.
   */
  answerLost(sequence: number): void {
    this.decideUpTo(sequence);
    this.flush();
  }

  round(index: number, sequence: number): void {
    this.deferred.push({ connection: undefined, line: index, event: StoreEvent.round });
    this.decideUpTo(sequence);
  }

  private decideUpTo(sequence: number): void {
    const { readLost, writeLost } = this.texts.fixed;
    while (this.sealed[0] !== undefined && this.sealed[0].sequence <= sequence) {
      const sealed = this.sealed.shift()!;
      this.deferGivenUp(sealed, sealed.givenUp ?? { forReads: readLost, forWrites: writeLost });
    }
    while (this.lastDecided < Math.min(sequence, this.lastSequence)) {
      this.deferred.push({ connection: undefined, line: ++this.lastDecided, event: StoreEvent.applied });
    }
  }

  begin(sequence: number): CommandSink {
    let firstEntry = this.sealed[0];
    for (; firstEntry?.sequence === 0; firstEntry = this.sealed[0]) {
      if (firstEntry.givenUp !== undefined) this.deferGivenUp(firstEntry, firstEntry.givenUp);
      this.sealed.shift();
    }
    if (firstEntry?.sequence !== sequence) return ignoreReplies;
    if (firstEntry.givenUp !== undefined) this.deferGivenUp(firstEntry, firstEntry.givenUp);
    this.sealed.shift();
    this.applying = firstEntry.items;
    this.at = 0;
    return this;
  }

  /** Answers the reads and precomputed replies queued before the entry's next command. */
  before(): void {
    const { applying } = this;
    if (applying === undefined) return;
    for (; this.at < applying.length && applying.kinds[this.at] !== ItemKind.command; this.at++) {
      const connection = applying.connections[this.at]!;
      const line = connection.closed
        ? ''
        : this.reads.line(applying.kinds[this.at]!, applying.args[this.at], this.newest);
      this.deferred.push({ connection, line, event: 0 });
    }
  }

  session(number: number): void {
    const connection = this.applying?.connections[this.at];
    if (connection !== undefined) connection.session = number;
  }

  /**
   * Queues the reply to the next command. An entry that was given up may still take effect; its items are already
   * answered.
   */
  reply(line: string): void {
    const connection = this.applying?.connections[this.at++];
    if (connection !== undefined) this.deferred.push({ connection, line, event: 0 });
  }

  end(sequence: number): void {
    this.before();
    this.applying = undefined;
    if (sequence > this.lastSequence) return;
    this.lastDecided = sequence;
    this.deferred.push({ connection: undefined, line: sequence, event: StoreEvent.applied });
  }

  gap(sequence: number): void {
    const isUndecided = sequence > this.lastDecided && sequence <= this.lastSequence;
    if (isUndecided) this.deferred.push({ connection: undefined, line: sequence, event: StoreEvent.gap });
  }

  /** Hands out the replies of the entries that were just published. */
  flush(): void {
    if (this.deferred.length === 0) return;
    this.emitDeferred();
    this.answerGivenUp();
  }

  private emitDeferred(): void {
    const { deferred } = this;
    this.deferred = [];
    for (const { connection, line, event } of deferred) {
      if (connection !== undefined) this.replies.answer(connection, line as string);
      else this.replies.output.event(event as StoreEvent, undefined, line as number);
    }
  }
}
