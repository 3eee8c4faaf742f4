/**
 * Published messages that are not written yet. A write costs far more than a short message, so the messages of a
 * subscriber are joined into one write per loop iteration. The writes happen in slices, between which heartbeats run,
 * and publishers wait while the queue is full.
 *
 * Invariant: the owner calls `flush` before it writes anything else to a connection, so output keeps its order.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import type { Connection } from './connection.js';
import { Allocation, type Pool } from './memory/pool.js';

/** Work is counted in bytes. A message and a write each cost this much in addition to their length. */
const messageCost = 32;
const writeCost = 2_048;
/** The maximum cost of the writes in one slice, which takes a few milliseconds. */
const sliceCost = 512 * 1024;

export class MessageQueue {
  readonly #replica: ReplicaApi;
  readonly #write: (connection: Connection, block: string) => void;
  /** The queued messages by connection, longest waiting first. */
  readonly #messages = new Map<Connection, string[]>();
  /** The queue's memory, released when it is empty. It overestimates, since subscribers share message strings. */
  readonly #allocation: Allocation;
  #isScheduled = false;

  constructor(replica: ReplicaApi, pool: Pool, write: (connection: Connection, block: string) => void) {
    this.#replica = replica;
    this.#allocation = new Allocation(pool);
    this.#write = write;
  }

  add(connection: Connection, message: string): void {
    const messages = this.#messages.get(connection);
    if (messages) messages.push(message);
    else this.#messages.set(connection, [message]);
    this.#allocation.resize(this.#allocation.bytes + message.length + messageCost);
    this.#schedule();
  }

  /** If the queue is full, returns a promise that resolves when it is empty. */
  space(): Promise<void> | undefined {
    const { pool } = this.#allocation;
    return pool.hasSpace() ? undefined : pool.space();
  }

  /** Writes a connection's queued messages now. Returns the work done, in the units of `sliceCost`. */
  flush(connection: Connection): number {
    const messages = this.#allocation.bytes > 0 && this.#messages.get(connection);
    if (!messages) return 0;
    this.#messages.delete(connection);
    const block = messages.join('');
    const cost = block.length + messages.length * messageCost;
    this.#write(connection, block);
    return cost + writeCost;
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#replica.env.timers.defer(() => this.#replica.guard(() => this.#writeSlice()));
  }

  #writeSlice(): void {
    this.#isScheduled = false;
    let cost = 0;
    for (const connection of this.#messages.keys()) {
      if (cost >= sliceCost) return void this.#schedule();
      cost += this.flush(connection);
    }
    this.#allocation.release();
  }
}
