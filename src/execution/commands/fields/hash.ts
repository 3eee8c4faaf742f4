/**
 * How a hash is stored. The main tree maps each field to its value, and the side tree has deadlines (deadlines.ts).
 *
 * Programs rely on Redis listing a small hash in the order of insertion. So `meta` has a byte for each field, by rank:
 * the field's place in that order. A hash that outgrows `maxOrderedFields` drops `meta` for good, and is listed by
 * field. Invariant: `meta` is empty or a permutation of the ranks.
 *
 * Invariant: a field disappears only through a write; otherwise WATCH, optimistic commits, tracking and watches would
 * miss it. So a command, even a read, first deletes the expired fields that it would touch. The leader deletes the
 * remaining expired fields (src/execution/executor/fields/).
 */

import { ValueType } from '../../../core/store/collections.js';
import { addCost } from '../../budget/deferred-cost.js';
import { type Collection, open } from '../collections/collection.js';
import { ReplyLimit } from '../elements.js';
import type { Keyspace } from '../keyspace.js';
import type { Reply } from '../replies/reply.js';
import { expiredCount, hasDeadlines, isExpired, setDeadline, takeEarliest } from './deadlines.js';

export const maxOrderedFields = 128;
/** Expired fields are deleted in groups of about this many fields or bytes, so that they share leaf edits. */
const [maxFieldsPerDeletion, maxBytesPerDeletion] = [64, 16 * 1024];

/** Opens a hash without removing its expired fields. */
export const openHash = (keyspace: Keyspace, key: string): Collection => open(keyspace, key, ValueType.hash);

/** Opens a hash, first deleting any of `fields` that have expired. */
export function openFields(
  keyspace: Keyspace,
  key: string,
  fields: readonly string[],
  hash = openHash(keyspace, key),
): Collection {
  // Reopen the hash: if expiry deleted the key, a new hash must not inherit the old key's deadline.
  return expireAmong(keyspace, hash, fields) > 0 ? openHash(keyspace, key) : hash;
}

/** Opens a hash, first deleting all its expired fields. */
export function openWhole(keyspace: Keyspace, key: string): Collection {
  const hash = openHash(keyspace, key);
  return expireEarliest(keyspace, hash) > 0 ? openHash(keyspace, key) : hash;
}

/** Deletes any of `fields` that have expired, and returns the count. */
export function expireAmong(keyspace: Keyspace, hash: Collection, fields: readonly string[]): number {
  if (!hasDeadlines(hash)) return 0;
  keyspace.observer?.onFields(keyspace.storedKey(hash.key), fields);
  // Fast path: a single search shows that no field has expired.
  if (fields.length > 1 && expiredCount(hash, keyspace.logTime) === 0) return 0;
  let count = 0;
  for (const field of fields) if (isExpired(hash, field, keyspace.logTime) && remove(hash, field)) count++;
  if (count > 0) keyspace.noteExpiredFields(hash.key);
  hash.save('hexpired');
  return count;
}

/** Deletes expired fields until about `maxPages` pages have changed, and returns the count. Closes the hash. */
export function expireEarliest(keyspace: Keyspace, hash: Collection, maxPages = Number.POSITIVE_INFINITY): number {
  const expiredTotal = expiredCount(hash, keyspace.logTime);
  if (expiredTotal === 0) return 0;
  keyspace.noteExpiredFields(hash.key);
  if (expiredTotal === hash.main.size) {
    hash.drop('hexpired');
    return expiredTotal;
  }
  let count = 0;
  // Each group of fields also counts towards `maxPages`, which bounds the work on dense or long fields.
  for (let work = 0; count < expiredTotal && work + hash.pages.changedCount < maxPages; ) {
    const fields = takeEarliest(
      hash,
      Math.min(expiredTotal - count, maxFieldsPerDeletion, Math.ceil(maxPages / 4)),
      maxBytesPerDeletion,
    );
    if (hash.meta === '') hash.main.deleteAll(fields, false);
    else for (const field of fields) remove(hash, field);
    count += fields.length;
    work += 4 + fields.reduce((sum, { length }) => sum + (length >> 10), 0);
  }
  hash.save('hexpired');
  return count;
}

/** Sets a field and returns whether it is new. An existing field keeps its deadline. */
export function put(hash: Collection, field: string, value: string): boolean {
  const { main, meta } = hash;
  const needsOrderByte =
    main.size === meta.length && main.size < maxOrderedFields && main.lengthOf(field) === undefined;
  const rank = needsOrderByte ? main.rank(field) : undefined;
  if (!main.set(field, value)) return false;
  hash.keyspace.noteFieldData();
  hash.meta = rank === undefined ? '' : meta.slice(0, rank) + String.fromCharCode(meta.length) + meta.slice(rank);
  return true;
}

/** Removes a field and its deadline. Returns whether the field existed. */
export function remove(hash: Collection, field: string): boolean {
  const { main, meta } = hash;
  if (!main.delete(field)) return false;
  setDeadline(hash, field, 0);
  if (meta === '') return true;
  const removedPlace = meta.charCodeAt(main.rank(field));
  let newOrder = '';
  for (let rank = 0; rank < meta.length; rank++) {
    const place = meta.charCodeAt(rank);
    if (place !== removedPlace) newOrder += String.fromCharCode(place > removedPlace ? place - 1 : place);
  }
  addCost(meta.length >> 2);
  hash.meta = newOrder;
  return true;
}

export function valuesOf({ main }: Collection, fields: readonly string[]): Reply[] {
  const limit = new ReplyLimit('ask for fewer fields, or use HSCAN');
  return fields.map((field) => {
    const value = main.get(field);
    return value === undefined ? null : limit.add(value);
  });
}
