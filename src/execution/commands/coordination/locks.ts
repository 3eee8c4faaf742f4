/**
 * Locks (queue.ts) and leases (leases.ts). The caller chooses an id for each, so every command may be sent twice. A
 * waiting ACQUIRE only queues its caller here; the node that was asked waits
 * (src/execution/executor/waiting/lock-waiters.ts).
 */
import { holderMark, isLockKey, lockNameOf, ownerKey, stampDigits } from '../../../shared/protocol/lock-keys.js';
import type { Family } from '../arguments.js';
import { invalid, optionsOf } from '../arguments.js';
import type { Keyspace } from '../keyspace.js';
import { Failure, Fields, ok, type Reply } from '../replies/reply.js';
import { checkedValue, idOf, nameOf, numberOf, parseAcquire, ttlOf } from './arguments.js';
import { ifheld } from './fenced.js';
import { isLeased } from './leases.js';
import { LockQueue, type Place } from './queue.js';

export const placeReply = ({ token, key, value }: Place): Reply => [token, key, value];

/** The VALUE of a place, unless it only describes a holder. */
const textOf = ({ value }: Place): string =>
  value.startsWith(holderMark, stampDigits) ? '' : value.slice(stampDigits);

/** A command that arrives after its own RELEASE has no owner who would use or release what it takes. */
function refuseIfReleased(keyspace: Keyspace, id: string, name: string, kind: 'lock' | 'lease'): void {
  if (keyspace.locks?.releases.has(keyspace.database, id, name))
    throw new Failure(`ERR this id has released that ${kind} already; choose a new id for each acquisition`);
}

/** Calls `change` for the keys of the id's places and leases. Returns the number of names that have either. */
function changeOwned(keyspace: Keyspace, id: string, names: readonly string[], change: (key: string) => void): number {
  let count = 0;
  for (const name of new Set(names)) {
    const queue = new LockQueue(keyspace, name);
    const place = name.includes('\0') ? undefined : queue.placeOf(id);
    const keys = place ? queue.keysOf(id, place) : [];
    if (isLeased(keyspace, name, id)) keys.push(name, ownerKey(name));
    // The owner key of a detached lease would still pass a fence.
    else if (keyspace.get(ownerKey(name))?.value === id) keyspace.delete(ownerKey(name));
    for (const key of keys) change(key);
    if (keys.length > 0) count++;
  }
  return count;
}

export const lockCommands: Family = {
  ifheld,

  acquire(keyspace, args) {
    const acquisition = parseAcquire(args);
    const { name, id, ttlMs, permits, waitMs, wantsToken } = acquisition;
    const token = keyspace.revision;
    const deadline = keyspace.deadlineIn(ttlMs);
    const queue = new LockQueue(keyspace, name);
    const known = queue.placeOf(id);
    if (!known) refuseIfReleased(keyspace, id, name, 'lock');
    const waits = known ? !queue.holds(known, permits) : !queue.admits(permits);
    if (waits && !known && waitMs === undefined) return null;
    if (known) for (const key of queue.keysOf(id, known)) keyspace.expire(key, deadline);
    const place = known ?? queue.add(acquisition, token, deadline, waits);
    if (!known) keyspace.notify('$', 'set', place.key);
    return !waits ? placeReply(place) : wantsToken ? place.token : null;
  },

  lease(keyspace, args) {
    const [key, value, id, ttlMs] = [args[1]!, checkedValue(args[2]!), idOf(args[3]!), ttlOf(args[4]!)];
    const { NX, XX } = optionsOf(args, 5, 'NX', 'XX');
    if (NX !== undefined && XX !== undefined) throw invalid('LEASE takes NX or XX, not both');
    const isOwn = isLeased(keyspace, key, id);
    if (!isOwn && (XX !== undefined || (NX !== undefined && keyspace.has(key)))) return null;
    if (!isOwn) refuseIfReleased(keyspace, id, key, 'lease');
    if (!isOwn || keyspace.get(key)!.value !== value) keyspace.notify('$', 'set', key);
    keyspace.put(key, value, keyspace.deadlineIn(ttlMs));
    keyspace.put(ownerKey(key), id, keyspace.deadlineIn(ttlMs));
    return ok;
  },

  renew(keyspace, args) {
    const [id, deadline] = [idOf(args[1]!), keyspace.deadlineIn(ttlOf(args[2]!))];
    return changeOwned(keyspace, id, args.slice(3), (key) => keyspace.expire(key, deadline));
  },

  release(keyspace, args) {
    const id = idOf(args[1]!);
    // Outside a round, this is a try that may never take effect.
    if (keyspace.isRound) for (const name of args.slice(2)) keyspace.locks?.releases.add(keyspace.database, id, name);
    return changeOwned(keyspace, id, args.slice(2), (key) => {
      keyspace.delete(key);
      // The other keys of locks and leases are written without events too.
      if (!isLockKey(key) || lockNameOf(key) !== undefined) keyspace.notify('g', 'del', key);
    });
  },

  lockinfo(keyspace, args) {
    const queue = new LockQueue(keyspace, nameOf(args[1]!));
    const { COUNT = '1', BEFORE, DETAILS } = optionsOf(args, 2, 'COUNT n', 'BEFORE id', 'DETAILS', 'STALE');
    const count = numberOf('COUNT', COUNT, 1);
    const revision = ['revision', keyspace.revision - 1] as const;
    const own = BEFORE === undefined ? undefined : queue.placeOf(idOf(BEFORE));
    const places = BEFORE === undefined ? queue.first(count) : own ? [...queue.before(own, count), own] : [];
    if (DETAILS === undefined) return new Fields([revision, ['entries', places.map(placeReply)]]);
    const numbered = own ?? places[0];
    return new Fields([
      revision,
      ['entries', places.map((place) => [place.token, place.key, place.value, textOf(place)])],
      ['lastHolder', numbered ? queue.lastHolder(queue.permitsOf(numbered)) : 0],
      ['permits', numbered ? queue.capacity(queue.permitsOf(numbered)) : 0],
    ]);
  },
};
