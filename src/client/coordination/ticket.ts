/**
 * Writes the key of one attempt at a lock, and moves it to a sorted key (keys.ts).
 *
 * Invariant: `close` deletes every key that may exist, unless `keep` was called. Writes are ordered, so an unresolved
 * one cannot take effect after that deletion.
 */
import { onAbort } from '../core/abort.js';
import type { Core } from '../core/core.js';
import { DistributedError, hasCode } from '../core/errors.js';
import type { Word } from '../line-codec.js';
import { newKey, sortedKey, stampedValue } from './keys.js';
import { discard, type Grant, hasWritten } from './lease.js';
import type { Wait } from './wait.js';

/** A key that was written. `revision` is that of the write, and differs from `token` after a move. */
export interface Ticket extends Grant {
  readonly token: number;
  readonly revision: number;
}

export class TicketWriter {
  readonly #core: Core;
  readonly #queue: string;
  readonly #wait: Wait;
  readonly #stopListening: () => void;
  /** The keys that may exist. */
  #keys: string[] = [];

  constructor(core: Core, queue: string, wait: Wait) {
    this.#core = core;
    this.#queue = queue;
    this.#wait = wait;
    // An abort listener is the last place where a closing client still accepts writes.
    this.#stopListening = onAbort(core.signal, () => this.close());
  }

  /** Resolves with undefined if the attempt must begin again, as does `move`. */
  async write(suffix: string, ttlMs: number, title: string): Promise<Ticket | undefined> {
    const [key, sentMs] = [newKey(this.#core, this.#queue), this.#core.leaseNow()];
    const token = await this.#send(key, ['IFREV', key, '0', 'STAMP', key, suffix, `${ttlMs}`]);
    if (token === undefined) return undefined;
    return { key, value: stampedValue(token, suffix), ttlMs, sentMs, title, token, revision: token };
  }

  /** The ticket stays as it is if its sorted key does not fit: that is longer, and may not use the memory reserve. */
  async move(ticket: Ticket): Promise<Ticket | undefined> {
    const { key: from, value, ttlMs } = ticket;
    const [key, sentMs] = [sortedKey(this.#queue, ticket.token), this.#core.leaseNow()];
    try {
      const revision = await this.#send(key, ['IFVALUE', from, value, 'DEL', from, 'SETPX', key, value, `${ttlMs}`]);
      return revision === undefined ? undefined : { ...ticket, key, sentMs, revision };
    } catch (error) {
      if (hasCode(error, 'out-of-memory', 'too-large')) return ticket;
      throw error;
    }
  }

  keep(): void {
    this.#keys = [];
  }

  close(): void {
    this.#stopListening();
    for (const key of this.#keys.splice(0)) discard(this.#core, key);
  }

  /** Resolves with the revision; with undefined if a condition has failed, or the reply is lost. */
  async #send(key: string, clauses: readonly Word[]): Promise<number | undefined> {
    this.#wait.signal.throwIfAborted();
    this.#keys.push(key);
    try {
      const answer = await this.#core.write(['ATOMIC', ...clauses], this.#wait.options);
      this.#keys = hasWritten(answer) ? [key] : [];
      return hasWritten(answer) ? answer.revision : undefined;
    } catch (error) {
      if (error instanceof DistributedError && !error.definite) return void this.#wait.signal.throwIfAborted();
      this.#keys.pop();
      throw error;
    }
  }
}
