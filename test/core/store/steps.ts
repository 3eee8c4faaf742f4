/**
 * STEPs as any peer could send them (docs/internals/formats.md, "Steps"). Like payloads.ts, this shares nothing with
 * the stores.
 */
import { bytesOf } from './harness.js';
import { join, joinAll, operation, u32, u64 } from './payloads.js';

/** What a STEP compares the value of its key with. */
export type Condition =
  | 'absent'
  | 'present'
  | { readonly equal: string }
  | { readonly different: string }
  | { readonly revision: number };

export const deadlineConditions = ['none', 'unset', 'set', 'later', 'earlier', 'set, earlier'] as const;
export const outcomes = ['status', 'count', 'integer', 'length', 'value', 'time left', 'date'] as const;

export type StepOutcome = (typeof outcomes)[number];

/** What a STEP makes of the value; undefined: it keeps it. */
export type Effect =
  | 'delete'
  | 'wipe'
  | { readonly put: string }
  | { readonly stamp: string }
  | { readonly add: bigint }
  | { readonly splice: string; readonly at?: number; readonly longest?: number };

/** What a STEP makes of the deadline; undefined: it keeps it. Times are in ms. */
export type DeadlineEffect =
  | 'clear'
  | { readonly ttl: number }
  | { readonly moment: number }
  | { readonly logTime: number }
  | { readonly firstTtl: number };

export interface StepFields {
  readonly if?: Condition;
  readonly ifDeadline?: (typeof deadlineConditions)[number];
  readonly does?: Effect;
  readonly deadline?: DeadlineEffect;
  readonly gives?: StepOutcome;
  /** Another part of the same step follows. */
  readonly more?: boolean;
}

const conditions = ['absent', 'present', 'equal', 'different', 'revision'];
const effects = ['put', 'delete', 'add', 'splice', 'wipe', 'stamp'];
const deadlineEffects = ['clear', 'ttl', 'moment', 'logTime', 'firstTtl'];

/** The number of a code in its table, from 1; 0 for undefined. */
function code(names: readonly string[], chosen: string | object | undefined): number {
  return chosen === undefined ? 0 : names.indexOf(typeof chosen === 'string' ? chosen : Object.keys(chosen)[0]!) + 1;
}

function operand(condition: Condition | undefined): Uint8Array {
  if (typeof condition !== 'object') return new Uint8Array(0);
  if ('revision' in condition) return u64(BigInt(condition.revision));
  const value = 'equal' in condition ? condition.equal : condition.different;
  return join(u32(value.length), bytesOf(value));
}

function data(effect: Effect | undefined): Uint8Array {
  if (typeof effect !== 'object') return new Uint8Array(0);
  if ('put' in effect) return bytesOf(effect.put);
  if ('stamp' in effect) return bytesOf(effect.stamp);
  if ('add' in effect) return u64(BigInt.asUintN(64, effect.add));
  return join(u32(effect.at ?? 0xffff_ffff, effect.longest ?? 1_048_576), bytesOf(effect.splice));
}

export function step(key: string, fields: StepFields): Uint8Array {
  const { deadline } = fields;
  const time = typeof deadline === 'object' ? (Object.values(deadline)[0] as number) : undefined;
  const flags = (fields.more ? 4 : 0) | (time === undefined ? 0 : 8);
  const bytes = operation(10, key, join(operand(fields.if), data(fields.does)), flags);
  bytes[1]! |= outcomes.indexOf(fields.gives ?? 'status') << 4;
  bytes[2] = code(conditions, fields.if) | (deadlineConditions.indexOf(fields.ifDeadline ?? 'none') << 4);
  bytes[3] = code(effects, fields.does) | (code(deadlineEffects, deadline) << 4);
  return time === undefined ? bytes : join(bytes, u64(BigInt.asUintN(64, BigInt(time))));
}

/** Deletes all users' keys. */
export const wipe = () => step('', { does: 'wipe' });

/** A COMMIT with LIST. The checks are pairs of key and revision. */
export function list(checks: readonly (readonly [string, number])[], ...steps: readonly Uint8Array[]): Uint8Array {
  const encoded = checks.map(([key, revision]) =>
    join(u32(key.length, revision, 0), bytesOf(key), new Uint8Array(-key.length & 3)),
  );
  const body = joinAll([...encoded, ...steps]);
  return join(u32(5 | (32 << 8), checks.length, body.length), body);
}

/** A COMMIT with ATOMIC, whose STEPs are as given. */
export function atomicOf(...steps: readonly Uint8Array[]): Uint8Array {
  const body = joinAll(steps);
  return join(u32(5 | (64 << 8), 0, body.length), body);
}

export type Clause = readonly [key: string, fields: StepFields];

/** A COMMIT with ATOMIC, whose parts are joined to one step. */
export const atomic = (...clauses: readonly Clause[]): Uint8Array =>
  atomicOf(...clauses.map(([key, fields], i) => step(key, { ...fields, more: i + 1 < clauses.length })));

/** The same COMMIT with a guard, which is usually a STEP that only compares a value. */
export function guarded(guard: Uint8Array, commit: Uint8Array): Uint8Array {
  const body = join(guard, commit.subarray(12));
  return join(u32(5 | (128 << 8)), commit.subarray(4, 8), u32(body.length), body);
}
