/** The commands that set and show the TTLs of a hash's fields. */
import { Quarters } from '../../../core/store/reserve.js';
import { type Command, type Family, type TimeUnit, timeUnits } from '../arguments.js';
import type { Collection } from '../collections/collection.js';
import { expireConditions } from '../keys.js';
import type { Keyspace } from '../keyspace.js';
import type { Reply } from '../replies/reply.js';
import { countedFields, grammars, optionsOf, parseFieldDeadline } from './arguments.js';
import { dateOfDeadline, deadlineOfField, maxFieldDateMs, setDeadline } from './deadlines.js';
import { openFields, openHash, put, remove, valuesOf } from './hash.js';

/** The per-field result codes that these commands return. */
const Result = { noField: -2, noDeadline: -1, unmet: 0, done: 1, deleted: 2 } as const;

const hasField = ({ main }: Collection, field: string): boolean => main.lengthOf(field) !== undefined;

/** Sets an existing field's deadline. 0 removes the deadline, and a negative value deletes the field. */
function applyDeadline(hash: Collection, field: string, deadline: number): number {
  // Allow use of the memory reserve: renewing a TTL can split a page, and rejecting it would let the field expire.
  if (deadline > 0) hash.keyspace.grant(Quarters.fieldTtls);
  if (deadline >= 0) return setDeadline(hash, field, deadline) + deadline === 0 ? Result.noDeadline : Result.done;
  remove(hash, field);
  return Result.deleted;
}

const eventOf = (deadline: number): string => (deadline < 0 ? 'hdel' : deadline === 0 ? 'hpersist' : 'hexpire');

function hexpire(unit: TimeUnit): Command {
  return (keyspace, args) => {
    const openedHash = openHash(keyspace, args[1]!);
    const deadline = parseFieldDeadline(keyspace, args, args[2]!, unit);
    const { fieldArgs, condition = '' } = optionsOf(keyspace, args, grammars.hexpire);
    const hash = openFields(keyspace, args[1]!, fieldArgs, openedHash);
    const conditionHolds = expireConditions.get(condition);
    const reply = fieldArgs.map((field) => {
      if (!hasField(hash, field)) return Result.noField;
      return conditionHolds?.(deadlineOfField(hash, field), deadline) === false
        ? Result.unmet
        : applyDeadline(hash, field, deadline);
    });
    hash.save(eventOf(deadline));
    return reply;
  };
}

/** Builds a command without options that replies with the result of `visit` for each field. */
function perField(visit: (hash: Collection, field: string, keyspace: Keyspace) => number, event?: string): Command {
  return (keyspace, args) => {
    const openedHash = openHash(keyspace, args[1]!);
    const fields = countedFields(args);
    const hash = openFields(keyspace, args[1]!, fields, openedHash);
    const reply = fields.map((field) => (hasField(hash, field) ? visit(hash, field, keyspace) : Result.noField));
    hash.save(event);
    return reply;
  };
}

const showDeadline = (unit: TimeUnit): Command =>
  perField((hash, field, keyspace) => {
    const deadline = deadlineOfField(hash, field);
    if (deadline === 0) return Result.noDeadline;
    return Math.ceil((unit.isDate ? dateOfDeadline(keyspace, deadline) : deadline - keyspace.logTime) / unit.ms);
  });

function hgetex(keyspace: Keyspace, args: readonly string[]): Reply {
  const openedHash = openHash(keyspace, args[1]!);
  const { fieldArgs, deadline } = optionsOf(keyspace, args, grammars.hgetex);
  const hash = openFields(keyspace, args[1]!, fieldArgs, openedHash);
  const values = valuesOf(hash, fieldArgs);
  if (deadline === undefined) return values;
  for (const [i, field] of fieldArgs.entries()) {
    if (hasField(hash, field)) applyDeadline(hash, field, deadline);
    else values[i] = null;
  }
  hash.save(eventOf(deadline));
  return values;
}

function hsetex(keyspace: Keyspace, args: readonly string[]): Reply {
  const { fieldArgs, condition, deadline } = optionsOf(keyspace, args, grammars.hsetex);
  const fields = fieldArgs.filter((_, i) => i % 2 === 0);
  const hash = openFields(keyspace, args[1]!, fields);
  if (condition && fields.some((field) => hasField(hash, field) !== (condition === 'FXX'))) return 0;
  const keepsDeadlines = deadline === 0;
  for (const [i, field] of fields.entries()) {
    const value = fieldArgs[2 * i + 1]!;
    if (deadline && value.length > (hash.main.lengthOf(field) ?? 0)) keyspace.noteFieldData();
    put(hash, field, value);
    if (!keepsDeadlines) applyDeadline(hash, field, deadline ?? 0);
  }
  hash.notify('hset');
  if (deadline) hash.notify(eventOf(deadline));
  // Subscribers have seen `hset` for a key that was never stored, so emit `del` too.
  if (!hash.exists && hash.main.size === 0) keyspace.notify('g', 'del', args[1]!);
  hash.save();
  return 1;
}

/** Applies a payload's expiry dates to existing fields. As in Redis, a past date leaves the field expired. */
export function restoreDates(keyspace: Keyspace, key: string, dates: Iterable<readonly [string, number]>): void {
  const hash = openHash(keyspace, key);
  for (const [field, date] of dates)
    setDeadline(hash, field, Math.max(1, keyspace.deadlineAt(Math.min(Math.floor(date), maxFieldDateMs))));
  hash.save();
}

export const ttlCommands: Family = {
  hexpire: hexpire(timeUnits.EX),
  hpexpire: hexpire(timeUnits.PX),
  hexpireat: hexpire(timeUnits.EXAT),
  hpexpireat: hexpire(timeUnits.PXAT),
  httl: showDeadline(timeUnits.EX),
  hpttl: showDeadline(timeUnits.PX),
  hexpiretime: showDeadline(timeUnits.EXAT),
  hpexpiretime: showDeadline(timeUnits.PXAT),
  hpersist: perField((hash, field) => applyDeadline(hash, field, 0), 'hpersist'),
  hgetex,
  hsetex,
};
