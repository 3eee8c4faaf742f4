/**
 * A GET or MGET with a long reply needs no thread, and no memory for that reply: the node writes it from a pinned
 * revision as the socket drains.
 *
 * Invariants: the values are those of one state behind the read barrier. Nothing else is written to the connection
 * meanwhile, so one that gets pushed messages takes a thread. If the store drops the pin, as under memory pressure, or
 * the client stops reading, the connection is closed, because a part of the reply has left.
 */

import { lengthOf, sliceOf } from '../../commands/collections/large-strings.js';
import { Keyspace, type Surroundings } from '../../commands/keyspace.js';
import { limitReply, replyFits, replyTooLong } from '../../commands/replies/limit.js';
import { encode, Failure } from '../../commands/replies/reply.js';
import { ScriptEnd } from '../../lua/values.js';
import { isString } from '../../store/collections.js';
import type { Pin } from '../../store/pinned.js';
import type { WasmStore } from '../../store/wasm-store.js';
import type { Client } from '../client.js';
import type { Executor } from '../executor.js';
import { pause } from '../pause.js';
import type { Call } from '../request.js';
import { sleep } from './reservations.js';

const pieceBytes = 512 * 1024;
const cloggedMs = 2;

export const isStreamable = ({ program, bulk }: Call, client: Client): boolean =>
  client.protocol === 'resp' &&
  !bulk &&
  !client.isTracking &&
  !client.isMonitor &&
  Array.isArray(program) &&
  /^m?get$/i.test(program[0]) &&
  Object.values(client.subscriptions).every(({ size }) => size === 0);

/** The reply in pieces. Empty ones stand for the work of measuring it. Throws a Failure before its first byte. */
function* piecesOf([name, ...keys]: readonly string[], pin: Pin, now: Surroundings, { version, database }: Client) {
  const keyspace = new Keyspace({ ...pin, keys: () => [], count: () => 0 }, now);
  const isMany = name!.toLowerCase() === 'mget';
  const stringAt = (key: string) => {
    // The keyspace forgets what it has read.
    keyspace.begin('all', undefined, database);
    const item = isMany ? keyspace.get(key) : keyspace.string(key);
    return item && isString(item.type) ? item : undefined;
  };
  let bytes = 0;
  for (const key of keys) {
    const length = lengthOf(keyspace, stringAt(key));
    limitReply(now.limits, true);
    if (!replyFits(bytes + length, true)) throw replyTooLong();
    if ((bytes % pieceBytes) + length >= pieceBytes) yield '';
    bytes += length;
  }
  let text = isMany ? `*${keys.length}\r\n` : '';
  for (const key of keys) {
    const item = stringAt(key);
    const length = lengthOf(keyspace, item);
    text += item ? `$${length}\r\n` : encode(null, version === 3);
    for (let at = 0; at < length; at += pieceBytes) {
      text += sliceOf(keyspace, item, at, at + pieceBytes);
      if (text.length < pieceBytes) continue;
      yield text;
      text = '';
      keyspace.begin('all');
    }
    if (item) text += '\r\n';
  }
  yield text;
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
  const pieces = piecesOf(args, pin, now, client);
  try {
    for (let readAt = replica.now(); pin.isHeld() && replica.now() - readAt < replica.options.transactionIdleMs; ) {
      if (!server.connections.writeAhead(client, '')) {
        await sleep(replica, cloggedMs);
        continue;
      }
      const { done, value } = pieces.next();
      if (done) return true;
      server.connections.writeAhead(client, value);
      await pause(replica);
      readAt = replica.now();
    }
    server.connections.disconnect(client);
    return false;
  } catch (error) {
    throw error instanceof ScriptEnd ? new Failure(`ERR ${error.message}`) : error;
  } finally {
    pin.release();
  }
}
