/**
 * A GET or MGET with a long reply needs no thread, and no memory for that reply: the node writes it from a pinned
 * revision as the socket drains. Each piece waits for the budget of long output (src/server/clients/long-output.ts).
 *
 * Invariants: the values are those of one state behind the read barrier. Nothing else is written to the connection
 * meanwhile, so one that gets pushed messages takes a thread. If the store drops the pin, as under memory pressure, or
 * the client stops reading, the connection is closed, because a part of the reply has left. Between two pieces, a read
 * keeps no value in memory.
 */

import { lengthOf, sliceOf } from '../../commands/collections/large-strings.js';
import { type Item, Keyspace, type Surroundings } from '../../commands/keyspace.js';
import { asLongReply } from '../../commands/replies/chunks.js';
import { limitReply, replyFits, replyTooLong } from '../../commands/replies/limit.js';
import { encode, Failure } from '../../commands/replies/reply.js';
import { ScriptEnd } from '../../lua/values.js';
import { isString, ValueType } from '../../store/collections.js';
import type { Pin } from '../../store/pinned.js';
import type { WasmStore } from '../../store/wasm-store.js';
import type { Client } from '../client.js';
import type { Executor } from '../executor.js';
import { pause } from '../pause.js';
import type { Call } from '../request.js';
import { sleep } from './reservations.js';

const pieceBytes = 256 * 1024;
/** A read looks at a clogged connection at intervals that double up to this one. */
const maxCloggedMs = 64;

export const isStreamable = ({ program, bulk }: Call, client: Client): boolean =>
  client.protocol === 'resp' &&
  !bulk &&
  !client.isTracking &&
  !client.isRedirectTarget &&
  !client.isMonitor &&
  Array.isArray(program) &&
  /^m?get$/i.test(program[0]) &&
  Object.values(client.subscriptions).every(({ size }) => size === 0);

/** The reply in pieces. */
class Pieces {
  readonly #keys: readonly string[];
  readonly #isMany: boolean;
  readonly #pin: Pin;
  readonly #now: Surroundings;
  readonly #client: Client;
  /** The keys that are measured, and the bytes of their values. */
  #measured = 0;
  #bytes = 0;
  /** The next piece begins with this key, at this offset of its value. */
  #written = 0;
  #offset = 0;

  constructor([name, ...keys]: readonly string[], pin: Pin, now: Surroundings, client: Client) {
    this.#keys = keys;
    this.#isMany = name!.toLowerCase() === 'mget';
    this.#pin = pin;
    this.#now = now;
    this.#client = client;
  }

  get isDone(): boolean {
    return this.#written === this.#keys.length;
  }

  /** Empty while it measures the reply. Throws a Failure before the first byte. */
  next(): string {
    // A keyspace keeps what it has read, so it must not outlast the piece.
    const keyspace = new Keyspace({ ...this.#pin, keys: () => [], count: () => 0 }, this.#now);
    keyspace.begin('all', undefined, this.#client.database);
    return this.#measured < this.#keys.length ? this.#measure(keyspace) : this.#read(keyspace);
  }

  #measure(keyspace: Keyspace): string {
    const { length } = this.#keys;
    for (const end = this.#bytes + pieceBytes; this.#bytes < end && this.#measured < length; )
      this.#bytes += lengthOf(keyspace, this.#stringAt(keyspace, this.#measured++));
    limitReply(this.#now.limits, true);
    if (!replyFits(this.#bytes, true)) throw replyTooLong();
    return this.#isMany && this.#measured === length ? `*${length}\r\n` : '';
  }

  #read(keyspace: Keyspace): string {
    let text = '';
    while (text.length < pieceBytes && !this.isDone) {
      const item = this.#stringAt(keyspace, this.#written);
      const length = lengthOf(keyspace, item);
      if (this.#offset === 0) text += item ? `$${length}\r\n` : encode(null, this.#client.version === 3);
      // The store copies an inline string whole, so it is not divided.
      const end = item?.type === ValueType.largeString ? this.#offset + pieceBytes : length;
      text += sliceOf(keyspace, item, this.#offset, end);
      this.#offset = end < length ? end : 0;
      if (end < length) break;
      if (item) text += '\r\n';
      this.#written++;
    }
    return text;
  }

  #stringAt(keyspace: Keyspace, at: number): Item | undefined {
    const item = this.#isMany ? keyspace.get(this.#keys[at]!) : keyspace.string(this.#keys[at]!);
    return item && isString(item.type) ? item : undefined;
  }
}

/** Waits until the client has taken its output. False: it does not read. */
async function drained({ replica, server }: Executor, client: Client): Promise<boolean> {
  const until = replica.now() + replica.options.transactionIdleMs;
  await pause(replica);
  for (let ms = 1; !server.connections.writeAhead(client, ''); ms = Math.min(2 * ms, maxCloggedMs)) {
    if (replica.now() >= until) return false;
    await sleep(replica, ms);
  }
  return true;
}

/** Not part of `streamRead`, whose suspended frame would keep the piece alive. */
function writePiece({ server }: Executor, client: Client, pieces: Pieces): void {
  const text = pieces.next();
  if (text !== '') server.connections.writeAhead(client, asLongReply(text));
}

/** Writes the reply. False: the connection is closed. Rejects with a Failure if nothing was written. */
export async function streamRead(executor: Executor, client: Client, args: readonly string[]): Promise<boolean> {
  const { replica, reading, server } = executor;
  // Only the kernel hands requests to the executor.
  const { pin, now } = await reading.behindBarrier(
    (now) => ({
      pin: (replica.store as WasmStore).pin(now.logTime),
      now,
    }),
    false,
  );
  const pieces = new Pieces(args, pin, now, client);
  try {
    while (await drained(executor, client)) {
      await server.connections.spaceForLong();
      if (!pin.isHeld() || server.connections.isGone(client)) break;
      writePiece(executor, client, pieces);
      if (pieces.isDone) return true;
    }
    server.connections.disconnect(client);
    return false;
  } catch (error) {
    throw error instanceof ScriptEnd ? new Failure(`ERR ${error.message}`) : error;
  } finally {
    pin.release();
  }
}
