/**
 * Whether a key belongs to a lease of etcd's API (../etcd/leases.ts). Such a lease stands for a TTL, so from data
 * version 15 on, a write that keeps the key's TTL keeps the lease, and no command takes the value elsewhere without it.
 */
import { isString } from '../../../core/store/collections.js';
import { countersKey, declarationOf, marksLease } from '../../../core/store/history.js';
import type { Item } from '../layer.js';
import type { Limits } from '../limits.js';

interface Records {
  readonly limits: Limits;
  getStored(storedKey: string): Item | undefined;
}

export function hasEtcdLease(records: Records, storedKey: string): boolean {
  const declaration = records.limits.hasRetention && declarationOf(records.limits.history, storedKey);
  if (!declaration) return false;
  const item = records.getStored(storedKey);
  if (item?.deadline !== 0 || !isString(item.type)) return false;
  // The stores count a write only when they apply it.
  if (item.revision! < 0) return item.isLeased === true;
  return marksLease(records.getStored(countersKey(declaration.id, storedKey))?.value);
}
