/**
 * A lease is a key and an *owner key* that has the id. Invariant: the key belongs to the lease only while both have the
 * same revision and deadline, so any other write detaches it.
 */
import { isLockKey, lockSuffixLength, ownerKey, ownerPrefix } from '../../../shared/protocol/lock-keys.js';
import type { Item, Keyspace } from '../keyspace.js';

const areAttached = (owner: Item | undefined, item: Item | undefined): boolean =>
  owner !== undefined && item?.revision === owner.revision && item?.deadline === owner.deadline;

export function isLeased(keyspace: Keyspace, key: string, id: string): boolean {
  const owner = keyspace.get(ownerKey(key));
  return owner?.value === id && areAttached(owner, keyspace.get(key));
}

/** The key that is attached to an owner key, which has only the head of a very long one. */
export function leasedKeyOf(keyspace: Keyspace, owner: string): string | undefined {
  const head = owner.slice(ownerPrefix.length, -lockSuffixLength);
  const keys = ownerKey(head) === owner ? [head] : keyspace.range(head, head + '\xff'.repeat(lockSuffixLength * 2));
  for (const key of keys)
    if (ownerKey(key) === owner && areAttached(keyspace.get(owner), keyspace.get(key))) return key;
  return undefined;
}

/** Whether this is the owner key of a lease that another write has ended. It must not pass a fence. */
export const isDetachedOwner = (keyspace: Keyspace, key: string): boolean =>
  key.startsWith(ownerPrefix) && isLockKey(key) && leasedKeyOf(keyspace, key) === undefined;
