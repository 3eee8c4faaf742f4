/**
 * Replies and events for the node, in order. Consecutive lines of one connection are joined, and encoded as bytes only
 * when they are handed out.
 */

import { allocate } from '../../../../shared/base/latin1.js';
import type { StoreEvent, StoreSink } from '../../store.js';
import type { Connection } from './connection.js';

/** A placeholder slot for events that concern an entry rather than a connection. */
const NO_SLOT = 0;
const FIRST_BYTES = 65_536;
const KEPT_BYTES = 1_048_576;
/** Replies of one connection are joined up to this size, because V8 limits the length of strings. */
const JOINED_BYTES = 1_048_576;
/**
 * Output limit: parsing stops at this many queued bytes, and a call that answers reads returns after producing as many.
 */
export const OUTPUT_LIMIT_BYTES = 4_194_304;

interface QueuedOutput {
  readonly connection: Connection | undefined;
  /** The event kind, or 0 for a reply. */
  readonly event: StoreEvent | 0;
  text: string;
  readonly arg: number;
}

export class Output {
  private queue: QueuedOutput[] = [];
  private bytes = allocate(FIRST_BYTES);
  /** Bytes of replies that wait for the node. */
  queuedBytes = 0;

  get full(): boolean {
    return this.queuedBytes >= OUTPUT_LIMIT_BYTES;
  }

  reply(connection: Connection, line: string): void {
    const lastOutput = this.queue[this.queue.length - 1];
    this.queuedBytes += line.length + 1;
    const joinsLastReply = lastOutput !== undefined && lastOutput.event === 0 && lastOutput.connection === connection;
    if (joinsLastReply && lastOutput.text.length < JOINED_BYTES) lastOutput.text += `${line}\n`;
    else this.queue.push({ connection, event: 0, text: `${line}\n`, arg: 0 });
  }

  event(event: StoreEvent, connection: Connection | undefined, arg = 0): void {
    this.queue.push({ connection, event, text: '', arg });
  }

  /**
   * Hands out everything that is queued now. Output that the sink's own calls add waits for the next `drain`. Closed
   * connections get nothing.
   */
  drain(sink: StoreSink): void {
    const queue = this.queue;
    if (queue.length === 0) return;
    this.queue = [];
    this.queuedBytes = 0;
    for (const { connection, event, text, arg } of queue) {
      if (connection?.closed) continue;
      const slot = connection?.slot ?? NO_SLOT;
      if (event !== 0) sink.event(event, slot, arg);
      else sink.output(slot, this.encode(text), 0, text.length);
    }
    if (this.bytes.length > KEPT_BYTES) this.bytes = allocate(FIRST_BYTES);
  }

  private encode(text: string): Uint8Array {
    if (text.length > this.bytes.length) this.bytes = allocate(2 * text.length);
    this.bytes.latin1Write(text, 0);
    return this.bytes;
  }
}
