/**
 * ATOMIC with the first clause IFHELD. The kernel runs every other ATOMIC (assembly/front/line/atomic.ts), but it can
 * neither find the place of an id nor compare the revisions of two keys. Replies and effects are the same.
 */
import { atomicClauses } from '../../../shared/protocol/commands.js';
import { stampDigits, stampedValue } from '../../../shared/protocol/lock-keys.js';
import { type Command, invalid, maxKeyBytes } from '../arguments.js';
import { deleteKey } from '../keys.js';
import type { Keyspace } from '../keyspace.js';
import { Fields } from '../replies/reply.js';
import { hasValue } from '../strings.js';
import { checkedValue, idOf, limited, numberOf } from './arguments.js';
import { isLeased } from './leases.js';
import { LockQueue } from './queue.js';

/** Checks the arguments after a clause's key, and returns the clause's work. */
type Clause<T> = (keyspace: Keyspace, key: string, first: string, second: string) => () => T;

const usages = [...atomicClauses.conditions, ...atomicClauses.effects].map((usage) => usage.split(' '));
const deadlineIn = (keyspace: Keyspace, text: string, minMs = 1): number =>
  numberOf('a TTL in milliseconds', text, minMs, 1e13) && keyspace.deadlineIn(Number(text));

function isHeld(keyspace: Keyspace, name: string, id: string): boolean {
  if (isLeased(keyspace, name, id)) return true;
  const queue = new LockQueue(keyspace, name);
  const place = name.includes('\0') ? undefined : queue.placeOf(id);
  return place !== undefined && queue.holds(place);
}

const conditions: Record<string, Clause<boolean>> = {
  IFHELD: (keyspace, name, id) => isHeld.bind(null, keyspace, name, idOf(id)),
  IFVALUE: (keyspace, key, value) => () => hasValue(keyspace, key, value),
  IFEXISTS: (keyspace, key) => () => keyspace.has(key),
  IFREV(keyspace, key, text) {
    const revision = numberOf('the revision of IFREV', text, 0);
    // No client can know the revision of a write that is still in this round.
    return () => (keyspace.has(key) ? keyspace.revisionBefore(keyspace.storedKey(key)) : 0) === revision;
  },
};

/** Without a deadline, the key keeps its own. */
const setting = (keyspace: Keyspace, key: string, value: string, deadline?: number) => () => {
  keyspace.put(key, value, deadline);
  keyspace.notify('$', 'set', key);
};

/** A clause returns true if it has deleted its key. */
const effects: Record<string, Clause<unknown>> = {
  SET: (keyspace, key, value) => setting(keyspace, key, checkedValue(value), 0),
  SETPX: (keyspace, key, value, ms) => setting(keyspace, key, checkedValue(value), deadlineIn(keyspace, ms)),
  SETKEEP: (keyspace, key, value) => setting(keyspace, key, checkedValue(value)),
  STAMP(keyspace, key, suffix, ms) {
    const value = stampedValue(keyspace.revision, checkedValue(suffix, stampDigits));
    return setting(keyspace, key, value, deadlineIn(keyspace, ms, 0));
  },
  DEL: (keyspace, key) => () => deleteKey(keyspace, key),
  PEXPIRE: (keyspace, key, ms) => keyspace.expire.bind(keyspace, key, deadlineIn(keyspace, ms)),
  PERSIST: (keyspace, key) => () => keyspace.get(key)?.deadline && keyspace.expire(key, 0),
};

export const ifheld: Command = (keyspace, args) => {
  const tests: (() => boolean)[] = [];
  const writes: (() => unknown)[] = [];
  for (let at = 0; at < args.length; ) {
    const name = args[at]!.slice(0, 16).toUpperCase();
    const end = at + (usages.find(([each]) => each === name)?.length ?? Number.POSITIVE_INFINITY);
    if (end > args.length) throw invalid(`argument ${at + 1} is no clause of ATOMIC, or lacks arguments`);
    const operands = [keyspace, limited('key', args[at + 1]!, maxKeyBytes), args[at + 2]!, args[at + 3]!] as const;
    if (effects[name]) writes.push(effects[name](...operands));
    else if (writes.length === 0) tests.push(conditions[name]!(...operands));
    else throw invalid(`ATOMIC takes its conditions before its effects, but ${name} follows an effect`);
    at = end;
  }
  const failed = tests.findIndex((test) => !test());
  if (failed >= 0) return new Fields([['failed', failed]]);
  const deleted = writes.filter((write) => write() === true).length;
  return new Fields([
    ['revision', keyspace.revision - (keyspace.hasEffects ? 0 : 1)],
    ['deleted', deleted],
  ]);
};
