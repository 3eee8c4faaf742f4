/**
 * Follows the changes under a prefix for one tab.
 *
 * Invariant: the page learns of every change after the first read of the revision, either in a list or by `hasGap`.
 * When more changes come than a person can follow, the feed jumps to the present. It reports the gap only after the
 * jump, so keys that the page reads then are no older than the feed.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Address } from '../../client/address.js';
import { isLockKey } from '../../client/coordination/keys.js';
import type { Bytes, Change, ServerEvent } from './api.js';
import { deniedPauseMs } from './key-search.js';
import { type ChangePage, Link } from './link.js';
import { hasReplyCode, messageOf } from './problem.js';

const pauseMs = 250;
const retryMs = 1_000;
const waitMs = 5_000;
const maxChanges = 100;
/** A CHANGES reply with more characters than this counts as a gap, since the node may have truncated it at 256 KiB. */
const largeLength = 64 * 1024;

export class Feed {
  /** Resolves when the feed has its first revision, or has reported why not. */
  readonly started: Promise<void>;
  readonly #prefix: Bytes;
  readonly #chooseLink: () => Link;
  readonly #emit: (event: ServerEvent) => void;
  /** A dedicated connection, because any other command would end the long poll. */
  #link: Link | undefined;
  #revision: number | undefined;
  #retryMs = retryMs;
  #isClosed = false;

  constructor(prefix: Bytes, chooseLink: () => Link, emit: (event: ServerEvent) => void) {
    this.#prefix = prefix;
    this.#chooseLink = chooseLink;
    this.#emit = emit;
    this.started = this.#skipToPresent().catch((error: unknown) => this.#fail(error));
    void this.started.then(() => this.#run());
  }

  close(): void {
    this.#isClosed = true;
    this.#link?.close();
  }

  async #run(): Promise<void> {
    while (!this.#isClosed) {
      await this.#step().catch((error: unknown) => this.#fail(error));
      await sleep(this.#revision === undefined ? this.#retryMs : pauseMs, undefined, { ref: false });
    }
  }

  async #step(): Promise<void> {
    const page = this.#revision === undefined ? undefined : await this.#readChanges(this.#revision, waitMs);
    const allChanges = page?.changes ?? [];
    const length = allChanges.reduce((sum, [, key, value]) => sum + key.length + (value?.length ?? 0), 0);
    const hasGap = !page || page.skip !== undefined || allChanges.length > maxChanges || length > largeLength;
    if (hasGap) await this.#skipToPresent();
    else this.#revision = page.revision;
    // Hide lock keys, whose frequent renewals would crowd out the data changes.
    const visibleChanges = allChanges.filter(([, key]) => !isLockKey(key));
    const changes = visibleChanges
      .slice(-maxChanges)
      .map(([type, key, , revision]) => ({ type, key, revision }) as Change);
    if (hasGap || allChanges.length > 0) this.#send(changes, hasGap || visibleChanges.length < allChanges.length);
  }

  async #skipToPresent(): Promise<void> {
    this.#revision = (await this.#readChanges('NOW', 0)).revision;
  }

  async #readChanges(after: number | 'NOW', waitMs: number): Promise<ChangePage> {
    if (this.#isClosed) throw new Error('the feed is closed');
    const { address } = this.#chooseLink();
    if (this.#link?.address !== address) {
      this.#link?.close();
      this.#link = new Link(address);
    }
    const link = this.#link;
    // End the poll if another node is chosen. A frozen node would otherwise block the feed until the link times out.
    const timer = setInterval(() => this.#chosenAddress() === address || link.close(), pauseMs);
    try {
      return await link.read<ChangePage>('CHANGES', 'AFTER', after, 'WAIT', waitMs, this.#prefix);
    } finally {
      clearInterval(timer);
    }
  }

  #chosenAddress(): Address | undefined {
    try {
      return this.#chooseLink().address;
    } catch {
      return undefined;
    }
  }

  #fail(error: unknown): void {
    this.#revision = undefined;
    this.#retryMs = hasReplyCode(error, 'denied') ? deniedPauseMs : retryMs;
    // Do not report compacted history or a change of node: the next step recovers from both.
    const hasSwitchedNode = this.#link && this.#chosenAddress() && this.#chosenAddress() !== this.#link.address;
    if (!hasReplyCode(error, 'compacted') && !hasSwitchedNode) this.#send([], false, messageOf(error));
  }

  #send(changes: readonly Change[], hasGap: boolean, problem?: string): void {
    if (!this.#isClosed) this.#emit({ type: 'changes', prefix: this.#prefix, changes, hasGap, problem });
  }
}
