/**
 * The WAIT of ACQUIRE. The command has already put its caller into the lock's queue, so the wait only reads, and a
 * failover loses nothing. It needs no read barrier: this node has applied the caller's place, and the places ahead of
 * that only become fewer.
 *
 * All of this node's callers of one lock share a *watch* on its holders. So a release costs one look at the queue,
 * however many callers wait. waiters.ts ends a wait for all other reasons, such as its timeout.
 *
 * Invariant: a watch looks again after each new caller, and after the end of each holder. A round that deletes a
 * holder reports that at once. `check` finds the other ends, such as an expiry, in the ring of changes.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { ValueType } from '../../../core/store/collections.js';
import { ChangeType, type RingReader } from '../../../core/store/ring-reader.js';
import { clientKey, databaseOf } from '../../../shared/protocol/databases.js';
import { lockNameOf } from '../../../shared/protocol/lock-keys.js';
import { type Acquisition, parseAcquire } from '../../commands/coordination/arguments.js';
import { placeReply } from '../../commands/coordination/locks.js';
import { LockQueue } from '../../commands/coordination/queue.js';
import { type ExecutionContext, Keyspace } from '../../commands/keyspace.js';
import { nameOf } from '../../commands/long-names.js';
import { Failure, type Reply } from '../../commands/replies/reply.js';
import type { Client } from '../client.js';
import type { InternalErrors } from '../internal-errors.js';
import type { Reading } from '../reading.js';
import type { Slice } from '../slice.js';
import { clientLeft, type Waiters } from './waiters.js';

interface Dependencies {
  readonly dispatcher: { idleDuring<T>(sleep: T | Promise<T>): Promise<T> };
  readonly internalErrors: InternalErrors;
  readonly reading: Reading;
  readonly replica: ReplicaApi;
  readonly waiters: Waiters;
}

const endings = (1 << ChangeType.delete) | (1 << ChangeType.expire) | (1 << ChangeType.flush);
/** A wait for no key. */
const plainWait = { type: ValueType.string, group: undefined, head: [], tail: [], hasCount: false, sources: [] };

interface Watch extends Pick<Acquisition, 'name' | 'permits'> {
  readonly database: number;
  /** Clients and their ids, by the token of their place. One that has sent its command again may be there twice. */
  readonly clients: Map<number, Map<Client, string>>;
  willLook: boolean;
}

/** The arguments of an ACQUIRE that blocks while the lock is taken. Undefined for all others, valid or not. */
export function blockingAcquisition(args: readonly string[]): Acquisition | undefined {
  // This test is for speed: most requests of `connect` do not block.
  if (!args.some((arg, at) => /^wait$/i.test(arg) && args[at + 1] !== '0')) return undefined;
  try {
    const acquisition = parseAcquire(args);
    return acquisition.waitMs ? acquisition : undefined;
  } catch (error) {
    if (error instanceof Failure) return undefined;
    throw error;
  }
}

const labelOf = (database: number, name: string): string => nameOf(`${database} ${name}`);

export class LockWaiters {
  readonly #executor: Dependencies;
  /** By the label of their lock, then by their permits. */
  readonly #watches = new Map<string, Map<number, Watch>>();
  /** Set while there are watches. */
  #ring: RingReader | undefined;

  constructor(executor: Dependencies) {
    this.#executor = executor;
  }

  /** Resolves with the grant, or with undefined if the caller should repeat its command. */
  async wait(client: Client, { name, id, permits, waitMs }: Acquisition): Promise<Reply | undefined> {
    const { dispatcher, reading, waiters } = this.#executor;
    const { database } = client;
    const place = await reading.again((context) => this.#queueOf(database, name, context).placeOf(id));
    if (!place) return undefined;
    this.#ring ??= this.#executor.replica.store.ringReader!();
    const label = labelOf(database, name);
    const watches = this.#watches.get(label) ?? new Map<number, Watch>();
    const watch = watches.get(permits) ?? {
      database,
      name,
      permits,
      clients: new Map(),
      willLook: false,
    };
    const clients = watch.clients.get(place.token) ?? new Map<Client, string>();
    this.#watches.set(label, watches.set(permits, watch));
    watch.clients.set(place.token, clients.set(client, id));
    const waiter = waiters.add(client, { ...plainWait, timeoutMs: waitMs! });
    this.#lookSoon(watch);
    const reply = await dispatcher.idleDuring(waiters.sleep(waiter));
    waiters.remove(waiter);
    clients.delete(client);
    if (clients.size === 0) watch.clients.delete(place.token);
    if (watch.clients.size === 0) watches.delete(permits);
    if (watches.size === 0) this.#watches.delete(label);
    if (this.#watches.size === 0) this.#ring = undefined;
    // The errors of a stopping or isolated node say that nothing was done, but the place is in the queue.
    const isUnblocked = reply instanceof Failure && reply.code === 'UNBLOCKED' && reply !== clientLeft;
    return Array.isArray(reply) || isUnblocked ? reply : undefined;
  }

  /** Called for each stored key that is deleted. */
  onDeleted(key: string): void {
    const name = this.#watches.size > 0 ? lockNameOf(clientKey(key)) : undefined;
    if (name === undefined) return;
    for (const watch of this.#watches.get(labelOf(databaseOf(key), name))?.values() ?? []) this.#lookSoon(watch);
  }

  /** To be called periodically. */
  check(): void {
    let isFlushed = false;
    const omitted = this.#ring?.read(endings, (type, key) => {
      if (type === ChangeType.flush) isFlushed = true;
      else this.onDeleted(key);
    });
    if (!omitted && !isFlushed) return;
    for (const watches of this.#watches.values()) for (const watch of watches.values()) this.#lookSoon(watch);
  }

  #lookSoon(watch: Watch): void {
    if (watch.willLook || watch.clients.size === 0) return;
    const { reading, internalErrors } = this.#executor;
    watch.willLook = true;
    reading.again((context, slice) => this.#look(watch, context, slice)).catch(internalErrors.ignoreFailure);
  }

  #look(watch: Watch, context: ExecutionContext, slice: Slice): void {
    watch.willLook = false;
    const queue = this.#queueOf(watch.database, watch.name, context);
    const lastHolder = queue.lastHolder(watch.permits);
    for (const [token, clients] of watch.clients) {
      if (token > lastHolder) continue;
      for (const [client, id] of clients) {
        const place = queue.placeOf(id);
        slice.spend(100);
        if (place?.token === token) this.#executor.waiters.unblock(client, placeReply(place));
      }
    }
  }

  #queueOf(database: number, name: string, context: ExecutionContext): LockQueue {
    const keyspace = new Keyspace(this.#executor.replica.store, context);
    keyspace.select(database);
    return new LockQueue(keyspace, name);
  }
}
