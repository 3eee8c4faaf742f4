/**
 * etcd's leases. They are records beside those of history (docs/internals/formats.md, "etcd's records"), which no store
 * interprets. They cannot be TTLs, because a renewal must change no key's revision.
 *
 * Invariants:
 * - A key belongs to a lease while it has the revision of its attachment, or later writes have all kept its TTL
 *   (../history/leased.ts). Any other write detaches it, and leaves an attachment that is out of date.
 * - A lease lives until the leader ends it, whatever its deadline. So no client sees it expire and come back.
 * - All keys of a lease are deleted in one revision. A lease that has ended gets no further keys.
 */

import {
  attachedIn,
  attachmentMark,
  be64,
  be64At,
  ETCD_ID,
  LEASE_BYTES,
  refreshKey,
  spaceOf,
} from '../../../core/store/history.js';
import { endOf } from '../../../shared/base/prefix.js';
import type { Allowed } from '../context.js';
import type { StoredRange } from '../history/reader.js';
import { refusal } from './errors.js';
import { denialOfPut } from './permissions.js';
import type { Past } from './view.js';

/** The change of one record. `null` deletes it. */
export type Write = readonly [key: string, value: string | null, isLeased?: boolean];

const rangeOf = (prefix: string): StoredRange => [prefix, endOf(prefix)];

export const leaseKey = (lease: string): string => spaceOf(ETCD_ID, 'l') + lease;
export const attachmentKey = (lease: string, key: string): string => attachmentMark + lease + key;
const deadlineKey = (deadline: number, lease: string): string => spaceOf(ETCD_ID, 'd') + be64(deadline) + lease;
/** Marks a lease that has ended, and whose keys are still to be deleted. */
export const endedKey = (lease: string): string => spaceOf(ETCD_ID, 'e') + lease;

export const allLeases = rangeOf(leaseKey(''));
export const allEnded = rangeOf(endedKey(''));
export const attachmentsOf = (lease: string): StoredRange => rangeOf(attachmentKey(lease, ''));
export const dueAt = (logTime: number): StoredRange => [deadlineKey(0, ''), deadlineKey(logTime + 1, '')];
/** The lease of a key of `allLeases`, `allEnded` or `dueAt`. */
export const leaseIn = (key: string): string => key.slice(-LEASE_BYTES);

export const leaseNotFound = refusal('notFound', 'etcdserver: requested lease not found');
const leaseExists = refusal('failedPrecondition', 'etcdserver: lease already exists');

/** The keys of a lease are deleted in a round up to this size, which is about 2,000 short keys. */
export const maxRoundBytes = 512 * 1024;
const attachmentOverhead = 200;

export interface Lease {
  readonly id: string;
  readonly seconds: number;
  /** The log time at which it ends. */
  readonly deadline: number;
  /** Its place in the order of expiry, which a refresh does not move. */
  readonly listedAt: number;
}

export function refreshedAt(view: Past): number {
  const record = view.record(refreshKey);
  return record ? be64At(record.value, 0) : 0;
}

export function findLease(view: Past, id: string): Lease | undefined {
  const record = view.record(leaseKey(id));
  if (!record) return undefined;
  const seconds = be64At(record.value, 0);
  const listedAt = be64At(record.value, 8);
  return { id, seconds, listedAt, deadline: Math.max(listedAt, refreshedAt(view) + 1_000 * seconds) };
}

const listed = (id: string, seconds: number, deadline: number): Write[] => [
  [leaseKey(id), be64(seconds) + be64(deadline)],
  [deadlineKey(deadline, id), ''],
];

export function grant(view: Past, id: string, seconds: number): Write[] {
  if (view.record(leaseKey(id)) ?? view.record(endedKey(id))) throw leaseExists;
  const writes = listed(id, seconds, view.timeMs + 1_000 * seconds);
  return view.record(refreshKey) ? writes : [...writes, [refreshKey, be64(0)]];
}

export const extend = ({ id, seconds, listedAt }: Lease, deadline: number): Write[] => [
  [deadlineKey(listedAt, id), null],
  ...listed(id, seconds, deadline),
];

export function isAttached(view: Past, attachment: string): boolean {
  const key = attachedIn(attachment);
  if (view.record(key)?.revision === view.record(attachment)!.revision) return true;
  const reader = view.readerOf(key);
  const state = reader && view.state(key, reader);
  return !!state && attachmentKey(view.leaseOf(key, reader, state), key) === attachment;
}

/** Whether the user may write the first `maxKeys` keys of a lease. By default, these are enough to show its owner. */
export function mayWriteKeys(view: Past, id: string, permissions: Allowed, maxKeys = 100): boolean {
  if (permissions === 'all') return true;
  let count = 0;
  for (const attachment of view.records(attachmentsOf(id), 16)) {
    if (++count > maxKeys) break;
    if (denialOfPut(permissions, attachedIn(attachment)) && isAttached(view, attachment)) return false;
  }
  return true;
}

export function* deleteKeys(view: Past, id: string): Generator<Write> {
  for (const attachment of view.records(attachmentsOf(id), 16)) {
    if (isAttached(view, attachment)) yield [attachedIn(attachment), null];
    yield [attachment, null];
  }
}

function exceeds(view: Past, id: string, maxBytes: number): boolean {
  let bytes = 0;
  for (const { length } of view.records(attachmentsOf(id), 16)) {
    bytes += 2 * length + attachmentOverhead;
    if (bytes > maxBytes) return true;
  }
  return false;
}

/** Ends a lease. If its keys exceed `maxBytes`, they are left to a `release`. */
export function end(view: Past, { id, listedAt }: Lease, maxBytes: number): { writes: Write[]; hasKeysLeft: boolean } {
  const hasKeysLeft = exceeds(view, id, maxBytes);
  const rest: Iterable<Write> = hasKeysLeft ? [[endedKey(id), '']] : deleteKeys(view, id);
  return { writes: [[leaseKey(id), null], [deadlineKey(listedAt, id), null], ...rest], hasKeysLeft };
}
