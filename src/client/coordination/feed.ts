/**
 * Polls the cluster's changes for all watches, mirrors and waiting locks of one client, over one connection.
 * Subscriptions that need no values share a second one, because they would download those of all keys in their prefix.
 *
 * Concept: each `Subscription` has prefixes and a cursor. The feed polls in rounds. Subscriptions that are up to date
 * share one `CHANGES`, from the lowest of their cursors on, and each drops what it already has. A subscription that is
 * far behind is polled *apart*, by a command of its own in the same round, until it has caught up. So is each member of
 * a shared poll that failed: only then does the error tell whose prefix is denied, or whose history is gone.
 *
 * A node keeps the prefixes of a connection's last poll, so a poll that repeats many of them leaves them out.
 *
 * Invariants:
 * - A subscription has received exactly the changes of its prefixes up to its cursor, and only whole revisions.
 * - A subscription whose buffer is full is not polled. Meanwhile its changes stay in the nodes' change ring.
 */

import { onAbort } from '../core/abort.js';
import type { Channel, Core } from '../core/core.js';
import { hasCode } from '../core/errors.js';
import { perClient } from '../core/per-client.js';
import type { Answer } from '../core/reply.js';
import { type ChangePage, type ChangeRow, changePageOf } from '../core/reply-decoders.js';

/** A subscription's buffer counts as full at this size. One reply or transaction may take it beyond that. */
const maxBufferBytes = 1 << 20;
/** Estimated memory of a buffered change, excluding its key and value. */
const changeOverheadBytes = 256;
const longWaitMs = 30_000;
/** The poll's WAIT while a subscription is waiting for a target revision, which may change none of its keys. */
const shortWaitMs = 10;
/** So few prefixes are always sent. On a new connection, leaving them out costs a second request. */
const maxRepeatedPrefixes = 8;

export interface Change {
  /**
   * `flush` has no key, and concerns every prefix. `modify` is any write of a collection or of a large string: its
   * value is the type.
   */
  readonly type: 'set' | 'modify' | 'delete' | 'expire' | 'flush';
  readonly key: string;
  readonly value: Buffer | undefined;
  /** The string that the change replaced. Only changes from a history have it. */
  readonly previous?: Buffer | undefined;
  readonly revision: number;
}

export interface SubscriptionOptions {
  /** The key prefixes to follow. None may be a prefix of another. */
  readonly prefixes: readonly string[];
  readonly after: number;
  /** Aborting this signal ends the subscription, with the abort reason as its error. */
  readonly signal: AbortSignal;
  /** Whether to try the other nodes before failing with `compacted`. */
  readonly triesAllNodes?: boolean;
  /** Whether the subscription ends after delivering its first changes. */
  readonly isOnce?: boolean;
  readonly omitsValues?: boolean;
}

export class Subscription {
  readonly options: SubscriptionOptions;
  cursor: number;
  isPolledApart = false;
  /** How many consecutive nodes lacked the history that this subscription needs. */
  misses = 0;
  readonly #feed: Feed;
  #stopListening = (): void => {};
  #buffer: Change[] = [];
  #bytes = 0;
  /** The revision at which `take` returns even without a change. */
  #targetRevision = Number.POSITIVE_INFINITY;
  #failure: { readonly error: unknown } | undefined;
  #wake = (): void => {};

  constructor(core: Core, options: SubscriptionOptions) {
    const { signal, after } = options;
    signal.throwIfAborted();
    this.options = options;
    this.cursor = after;
    this.#feed = Feed.of(core, options.omitsValues === true);
    this.#stopListening = onAbort(signal, () => this.close(signal.reason));
    this.#feed.add(this);
  }

  get isFull(): boolean {
    return this.#bytes >= (this.options.isOnce ? 1 : maxBufferBytes);
  }

  get hasGoal(): boolean {
    return this.#targetRevision !== Number.POSITIVE_INFINITY && this.cursor < this.#targetRevision;
  }

  /**
   * Waits for a change, or until the cursor has reached revision `targetRevision`. Returns all changes that it has not
   * returned before, and the revision up to which they are complete. After a failure, it returns the buffered changes
   * first and then rejects.
   */
  async take(targetRevision = Number.POSITIVE_INFINITY): Promise<{ changes: readonly Change[]; revision: number }> {
    this.#targetRevision = targetRevision;
    if (this.hasGoal) this.#feed.interrupt();
    while (this.#buffer.length === 0 && this.cursor < targetRevision) {
      if (this.#failure) throw this.#failure.error;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    const result = { changes: this.#buffer, revision: this.cursor };
    const shouldResumePolling = this.isFull && !this.#failure && !this.options.isOnce;
    this.#buffer = [];
    this.#bytes = 0;
    if (shouldResumePolling) this.#feed.add(this);
    if (this.options.isOnce) this.close();
    return result;
  }

  push(change: Change): void {
    if (change.revision <= this.cursor) return;
    // Copy the value, because it is a slice of a reply that may be far larger.
    this.#buffer.push({ ...change, value: change.value && Buffer.from(change.value) });
    this.#bytes += changeOverheadBytes + change.key.length + (change.value?.length ?? 0);
  }

  advance(revision: number): void {
    this.cursor = Math.max(this.cursor, revision);
    this.misses = 0;
    if (this.#buffer.length > 0 || this.cursor >= this.#targetRevision) this.#wake();
  }

  /** Ends the subscription. Once the buffer is empty, `take` rejects with `error`. */
  close(error?: unknown): void {
    this.#failure ??= { error };
    this.#stopListening();
    this.#feed.remove(this);
    this.#wake();
  }
}

class Feed {
  static readonly #withValues = perClient((core) => new Feed(core, false));
  static readonly #withoutValues = perClient((core) => new Feed(core, true));
  readonly #channel: Channel;
  readonly #subscriptions = new Set<Subscription>();
  /** Start revision of the last shared poll. A subscription with a lower cursor is polled separately. */
  #sharedCursor = 0;
  #sharedIndex: SubscriptionIndex | undefined;
  /** The last poll that was sent. Once it has succeeded, the node is known to have its prefixes. */
  #lastPoll: { keptPrefixes?: readonly string[] } = {};
  readonly #omitsValues: boolean;
  #isRunning = false;
  #isWaiting = false;
  #mustSwitchNode = false;
  /** Aborts when the last subscription ends. Otherwise its poll would keep the process alive in an outage. */
  #pollController = new AbortController();

  private constructor(core: Core, omitsValues: boolean) {
    this.#omitsValues = omitsValues;
    this.#channel = core.channel();
  }

  static of(core: Core, omitsValues: boolean): Feed {
    return omitsValues ? Feed.#withoutValues(core) : Feed.#withValues(core);
  }

  /** Polls for a subscription that is new, or no longer full. */
  add(subscription: Subscription): void {
    this.#subscriptions.add(subscription);
    subscription.isPolledApart ||= subscription.cursor < this.#sharedCursor;
    if (this.#isRunning) this.interrupt();
    else void this.#run();
  }

  remove(subscription: Subscription): void {
    if (!this.#subscriptions.delete(subscription) || this.#subscriptions.size > 0) return;
    this.#pollController.abort('no subscription is left');
    this.#pollController = new AbortController();
  }

  /** Interrupts the current long poll with a PING. Any error is reported through the poll itself. */
  interrupt(): void {
    if (this.#isWaiting) this.#channel.poll(['PING'], { signal: this.#pollController.signal }).catch(() => {});
    this.#isWaiting = false;
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    for (;;) {
      const activeSubscriptions = [...this.#subscriptions].filter(({ isFull }) => !isFull);
      const separateSubscriptions = activeSubscriptions.filter(({ isPolledApart }) => isPolledApart);
      const sharedSubscriptions = activeSubscriptions.filter(({ isPolledApart }) => !isPolledApart);
      this.#sharedCursor = sharedSubscriptions.length > 0 ? lowestCursor(sharedSubscriptions) : 0;
      if (activeSubscriptions.length === 0) break;
      const waitMs =
        separateSubscriptions.length > 0
          ? 0
          : sharedSubscriptions.some(({ hasGoal }) => hasGoal)
            ? shortWaitMs
            : longWaitMs;
      const polls = separateSubscriptions.map((subscription) => this.#poll(new SubscriptionIndex([subscription]), 0));
      if (!this.#sharedIndex?.isOf(sharedSubscriptions)) this.#sharedIndex = new SubscriptionIndex(sharedSubscriptions);
      if (sharedSubscriptions.length > 0) polls.push(this.#poll(this.#sharedIndex, waitMs));
      this.#isWaiting = waitMs === longWaitMs;
      await Promise.all(polls);
      this.#isWaiting = false;
      if (this.#mustSwitchNode) this.#channel.move();
      this.#mustSwitchNode = false;
    }
    this.#isRunning = false;
    this.#sharedIndex = undefined;
  }

  async #poll(subscriptionIndex: SubscriptionIndex, waitMs: number): Promise<void> {
    const { group } = subscriptionIndex;
    try {
      const { revision, changes } = await this.#fetchChanges(lowestCursor(group), subscriptionIndex.prefixes, waitMs);
      for (const row of changes) subscriptionIndex.deliver(row);
      for (const subscription of group) {
        subscription.advance(revision);
        if (revision >= this.#sharedCursor || changes.length === 0) subscription.isPolledApart = false;
      }
    } catch (error) {
      // Splitting cannot fix too many prefixes: each poll would succeed alone, then the shared one would fail again.
      if (group.length === 1 || hasCode(error, 'too-large')) this.#fail(group.at(-1)!, error);
      else for (const subscription of group) subscription.isPolledApart = true;
    }
  }

  #fail(subscription: Subscription, error: unknown): void {
    subscription.isPolledApart = true;
    const mayBeElsewhere = hasCode(error, 'compacted') && subscription.options.triesAllNodes;
    if (mayBeElsewhere && ++subscription.misses < this.#channel.nodes) this.#mustSwitchNode = true;
    else subscription.close(error);
  }

  /** Fetches whole revisions only. A trailing partial revision is dropped and fetched again in the next poll. */
  async #fetchChanges(after: number, prefixes: readonly string[], waitMs: number): Promise<ChangePage> {
    const { signal } = this.#pollController;
    const command = ['CHANGES', ...(this.#omitsValues ? ['NOVALUES'] : []), 'AFTER', `${after}`];
    const poll = async (...options: readonly string[]): Promise<ChangePage> =>
      changePageOf(await this.#send([...command, ...options], prefixes, signal));
    // WAIT is always given, so that a prefix cannot be taken for an option.
    let reply = await poll('WAIT', `${waitMs}`);
    let rows = reply.changes;
    while (reply.skip !== undefined && reply.revision === after) {
      reply = await poll('SKIP', `${reply.skip}`, 'WAIT', '0');
      rows = rows.concat(reply.changes);
    }
    const { revision, skip } = reply;
    return { revision, changes: skip === undefined ? rows : rows.filter((row) => row[3] <= revision) };
  }

  async #send(command: readonly string[], prefixes: readonly string[], signal: AbortSignal): Promise<Answer> {
    const omitsPrefixes = this.#lastPoll.keptPrefixes === prefixes && prefixes.length > maxRepeatedPrefixes;
    const poll: { keptPrefixes?: readonly string[] } = {};
    this.#lastPoll = poll;
    try {
      const answer = await this.#channel.poll(omitsPrefixes ? command : [...command, ...prefixes], { signal });
      poll.keptPrefixes = prefixes;
      return answer;
    } catch (error) {
      if (!omitsPrefixes || !hasCode(error, 'syntax')) throw error;
      // The connection is new, or its node is of 0.13. That one would refuse again, so the next poll has prefixes too.
      this.#lastPoll = {};
      // This poll does not wait, because the interrupt that it may need has been used up.
      return this.#channel.poll([...command.slice(0, -1), '0', ...prefixes], { signal });
    }
  }
}

const lowestCursor = (group: readonly Subscription[]): number =>
  group.reduce((lowest, { cursor }) => Math.min(lowest, cursor), Number.POSITIVE_INFINITY);

/** Finds the subscriptions that match a change, with one lookup per distinct prefix length. */
class SubscriptionIndex {
  readonly group: readonly Subscription[];
  readonly prefixes: readonly string[];
  readonly #byPrefix = new Map<string, Subscription[]>();
  readonly #lengths = new Set<number>();

  constructor(group: readonly Subscription[]) {
    this.group = group;
    for (const subscription of group)
      for (const prefix of subscription.options.prefixes) {
        if (!this.#byPrefix.get(prefix)?.push(subscription)) this.#byPrefix.set(prefix, [subscription]);
        this.#lengths.add(prefix.length);
      }
    this.prefixes = [...this.#byPrefix.keys()];
  }

  isOf(group: readonly Subscription[]): boolean {
    return group.length === this.group.length && group.every((subscription, at) => subscription === this.group[at]);
  }

  deliver(row: ChangeRow): void {
    const type = row[0].toString() as Change['type'] | 'touch';
    if (type === 'touch') return;
    const key = row[1].toString();
    const change = { type, key, value: row[2] ?? undefined, revision: row[3] };
    if (type === 'flush') for (const subscription of this.group) subscription.push(change);
    else
      for (const length of this.#lengths)
        if (length <= key.length)
          for (const subscription of this.#byPrefix.get(key.slice(0, length)) ?? []) subscription.push(change);
  }
}
