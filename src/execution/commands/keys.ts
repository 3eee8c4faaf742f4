/** The commands on single keys, whatever their values: existence, deadlines and names. */
import { typeName, ValueType } from '../../core/store/collections.js';
import {
  type Command,
  deadlineOf,
  type Family,
  parseDatabase,
  syntaxError,
  type TimeUnit,
  timeUnits,
} from './arguments.js';
import { copyOf } from './collections/collection.js';
import { hasEtcdLease } from './history/leased.js';
import { shownKey } from './history/scope.js';
import type { Keyspace } from './keyspace.js';
import { Failure, ok, type Reply, Status } from './replies/reply.js';

/** Counts the keys of a command for which `predicate` is true. */
function countKeysWhere(predicate: (keyspace: Keyspace, key: string) => boolean): Command {
  return (keyspace, args) => {
    let count = 0;
    for (let i = 1; i < args.length; i++) if (predicate(keyspace, args[i]!)) count++;
    return count;
  };
}

/** Deletes a key and emits `del`. Returns whether the key existed. */
export function deleteKey(keyspace: Keyspace, key: string): boolean {
  const hasDeleted = keyspace.delete(key);
  if (hasDeleted) keyspace.notify('g', 'del', key);
  return hasDeleted;
}

const del = countKeysWhere(deleteKey);
const exists = countKeysWhere((keyspace, key) => keyspace.get(key) !== undefined);

// Deadlines

/** Changes an existing key's deadline and emits the matching event. */
export function setDeadline(keyspace: Keyspace, key: string, deadline: number): void {
  keyspace.expire(key, deadline);
  keyspace.notify('g', deadline === 0 ? 'persist' : deadline < 0 ? 'del' : 'expire', key);
}

/** EXPIRE's conditions, as predicates on the old and the new deadline. */
export const expireConditions = new Map<string, (oldDeadline: number, newDeadline: number) => boolean>([
  ['NX', (oldDeadline) => oldDeadline === 0],
  ['XX', (oldDeadline) => oldDeadline !== 0],
  ['GT', (oldDeadline, newDeadline) => oldDeadline !== 0 && newDeadline > oldDeadline],
  ['LT', (oldDeadline, newDeadline) => oldDeadline === 0 || newDeadline < oldDeadline],
]);

function expire(unit: TimeUnit): Command {
  return (keyspace, args) => {
    const [name, key, time] = args;
    const options = args.slice(3).map((option) => option.toUpperCase());
    const invalidAt = options.findIndex((option) => !expireConditions.has(option));
    if (invalidAt >= 0) return new Failure(`ERR Unsupported option ${args[3 + invalidAt]}`);
    if (options.includes('NX') && options.some((option) => option !== 'NX'))
      return new Failure('ERR NX and XX, GT or LT options at the same time are not compatible');
    if (options.includes('GT') && options.includes('LT'))
      return new Failure('ERR GT and LT options at the same time are not compatible');
    const deadline = deadlineOf(keyspace, time!, unit, name!, false);
    if (deadline instanceof Failure) return deadline;
    const item = keyspace.get(key!);
    if (!item || !options.every((option) => expireConditions.get(option)!(item.deadline, deadline))) return 0;
    setDeadline(keyspace, key!, deadline);
    return 1;
  };
}

/** Implements TTL, PTTL, EXPIRETIME and PEXPIRETIME. */
function showDeadline(unit: TimeUnit): Command {
  return (keyspace, [, key]) => {
    const item = keyspace.get(key!);
    if (!item) return -2;
    if (item.deadline === 0) return -1;
    const remainingMs = item.deadline - keyspace.logTime;
    const offsetMs = (unit.isDate ? keyspace.wallTime : 0) + (unit.ms >> 1);
    // Very distant deadlines exceed the safe integer range, so use BigInt for them.
    return remainingMs < 2 ** 50
      ? Math.floor((remainingMs + offsetMs) / unit.ms)
      : (BigInt(remainingMs) + BigInt(offsetMs)) / BigInt(unit.ms);
  };
}

function persist(keyspace: Keyspace, [, key]: readonly string[]): Reply {
  const item = keyspace.get(key!);
  if (!item || item.deadline === 0) return 0;
  setDeadline(keyspace, key!, 0);
  return 1;
}

// Names

/** Throws for a key whose new name or copy would never expire. */
export function checkMovable(keyspace: Keyspace, storedKey: string): void {
  if (!hasEtcdLease(keyspace, storedKey)) return;
  const cause = `${shownKey(storedKey)} belongs to a lease of etcd's API, which cannot follow it to another key`;
  throw new Failure(`ERR ${cause}; put the new key with that lease, or detach this one with SET`);
}

function rename(onlyIfAbsent: boolean): Command {
  return (keyspace, [, from, to]) => {
    const item = keyspace.get(from!);
    if (!item) return new Failure('ERR no such key');
    if (onlyIfAbsent && keyspace.get(to!)) return 0;
    if (from !== to) {
      checkMovable(keyspace, keyspace.storedKey(from!));
      keyspace.put(to!, item.value, item.deadline, item.type);
      keyspace.delete(from!);
      keyspace.notify('g', 'rename_from', from!);
      keyspace.notify('g', 'rename_to', to!);
    }
    return onlyIfAbsent ? 1 : ok;
  };
}

const sameObjectError = new Failure('ERR source and destination objects are the same');

function move(keyspace: Keyspace, [, key, index]: readonly string[]): Reply {
  const targetDatabase = parseDatabase(index!, keyspace.limits.databases);
  if (targetDatabase instanceof Failure) return targetDatabase;
  if (targetDatabase === keyspace.database) return sameObjectError;
  const item = keyspace.get(key!);
  if (!item || keyspace.within(targetDatabase, () => keyspace.get(key!))) return 0;
  checkMovable(keyspace, keyspace.storedKey(key!));
  keyspace.within(targetDatabase, () => keyspace.put(key!, item.value, item.deadline, item.type));
  keyspace.delete(key!);
  keyspace.notify('g', 'move_from', key!);
  keyspace.within(targetDatabase, () => keyspace.notify('g', 'move_to', key!));
  return 1;
}

/** COPY source destination [DB n] [REPLACE]. */
function copy(keyspace: Keyspace, [, from, to, ...options]: readonly string[]): Reply {
  let [replaces, targetDatabase] = [false, keyspace.database];
  for (let i = 0; i < options.length; i++) {
    const option = options[i]!.toUpperCase();
    if (option === 'REPLACE') replaces = true;
    else if (option === 'DB' && i + 1 < options.length) {
      const database = parseDatabase(options[++i]!, keyspace.limits.databases);
      if (database instanceof Failure) return database;
      targetDatabase = database;
    } else return syntaxError;
  }
  if (from === to && targetDatabase === keyspace.database) return sameObjectError;
  const item = keyspace.get(from!);
  if (!item || (!replaces && keyspace.within(targetDatabase, () => keyspace.get(to!)))) return 0;
  checkMovable(keyspace, keyspace.storedKey(from!));
  const value = item.type === ValueType.string ? item.value : copyOf(keyspace, item.value);
  keyspace.within(targetDatabase, () => keyspace.put(to!, value, item.deadline, item.type));
  keyspace.within(targetDatabase, () => keyspace.notify('g', 'copy_to', to!));
  return 1;
}

export const keyCommands: Family = {
  del,
  unlink: del,
  exists,
  touch: exists,
  type: (keyspace, [, key]) => new Status(typeName(keyspace.get(key!)?.type)),
  expire: expire(timeUnits.EX),
  pexpire: expire(timeUnits.PX),
  expireat: expire(timeUnits.EXAT),
  pexpireat: expire(timeUnits.PXAT),
  ttl: showDeadline(timeUnits.EX),
  pttl: showDeadline(timeUnits.PX),
  expiretime: showDeadline(timeUnits.EXAT),
  pexpiretime: showDeadline(timeUnits.PXAT),
  persist,
  rename: rename(false),
  renamenx: rename(true),
  copy,
  move,
};
