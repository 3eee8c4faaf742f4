/**
 * Repeats the writes of the line protocol's own commands in a replay.
 *
 * Invariant: they emit the keyspace events of a commit in the kernel, which come from the change ring. So each key gets
 * one `set` or `del` for its net change, and a change of only its TTL emits nothing.
 */

import { ValueType } from '../../../core/store/collections.js';
import { Op, OpFlag } from '../../../shared/base/format.js';
import { clientKey, databaseOf } from '../../../shared/protocol/databases.js';
import type { Item, Keyspace } from '../../commands/keyspace.js';
import type { Reply } from '../../commands/replies/reply.js';
import type { DecodedOperation } from './operations.js';

/** Selects a stored key's database, and calls `work` with the key as clients see it. */
export function inDatabaseOfKey<T>(keyspace: Keyspace, storedKey: string, work: (key: string) => T): T {
  if (keyspace.limits.databases !== 'on') return work(storedKey);
  return keyspace.within(databaseOf(storedKey), () => work(clientKey(storedKey)));
}

/** Must agree with `isTtlOnly` in assembly/table/version.ts. */
const changesOnlyTtl = (old: Item, item: Item): boolean =>
  item.type !== ValueType.string ||
  (old.deadline + item.deadline !== 0 && old.type === item.type && old.value === item.value);

export class KernelWrites {
  readonly #keyspace: Keyspace;
  /** The stored keys whose events are pending, with what they held before. */
  readonly #oldItems = new Map<string, Item | undefined>();

  constructor(keyspace: Keyspace) {
    this.#keyspace = keyspace;
  }

  /** Applies a SET or DEL operation directly, not as a command: a user may be allowed INCR but not SET. */
  repeat({ code, flags, key: storedKey, data, ttlMs }: DecodedOperation): void {
    const keyspace = this.#keyspace;
    inDatabaseOfKey(keyspace, storedKey, (key) => {
      this.#willWrite(key);
      const deadline = flags & OpFlag.ttl ? keyspace.deadlineIn(ttlMs) : flags & OpFlag.keep ? undefined : 0;
      if (code === Op.del) keyspace.delete(key);
      else if (flags & OpFlag.keepType) keyspace.expire(key, deadline ?? keyspace.get(key)?.deadline ?? 0);
      else keyspace.put(key, data, deadline);
    });
  }

  /** Runs the Redis form of such a command, which names `keys` in the selected database. */
  run(keys: readonly string[], command: () => Reply): Reply {
    const addedKeys = keys.filter((key) => this.#willWrite(key));
    const reply = this.#keyspace.withoutEvents(command);
    // Nil means that the condition of a SET did not hold.
    if (reply === null) for (const key of addedKeys) this.#oldItems.delete(this.#keyspace.storedKey(key));
    return reply;
  }

  /** Returns whether this is the first write of the key whose event is pending. */
  #willWrite(key: string): boolean {
    const storedKey = this.#keyspace.storedKey(key);
    if (this.#keyspace.limits.eventClasses === '' || this.#oldItems.has(storedKey)) return false;
    this.#oldItems.set(storedKey, this.#keyspace.get(key));
    return true;
  }

  /** Emits the pending events of these stored keys. Call this before another kind of command uses them. */
  emitEvents(storedKeys: Iterable<string> = this.#oldItems.keys()): void {
    const keyspace = this.#keyspace;
    for (const storedKey of storedKeys) {
      const old = this.#oldItems.get(storedKey);
      if (!this.#oldItems.delete(storedKey)) continue;
      inDatabaseOfKey(keyspace, storedKey, (key) => {
        const item = keyspace.get(key);
        if (item === old) return;
        if (!item) keyspace.notify('g', 'del', key);
        else if (!old || !changesOnlyTtl(old, item)) keyspace.notify('$', 'set', key);
      });
    }
  }
}
