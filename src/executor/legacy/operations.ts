/**
 * The end of an optimistic run as a COMMIT that members of data version 5 can apply (docs/internals/formats.md, "Body
 * of a COMMIT"). Only a COMMIT of steps has exact deadlines and a wipe, and only the other kind has ranges.
 */

import { DeadlineEffect, Effect, HEAD_BYTES, MAX_TTL_MS, Op, OpFlag, pad4, TTL_BYTES } from '../../format/format.js';
import type { Reads } from '../long/read-set.js';
import type { Check, Listed } from '../request.js';

export interface Write {
  readonly key: string;
  /** null: the key is deleted. */
  readonly value: string | null;
  /** `at` a log time; at the one that the key had, which is `kept`; or `after` a time from the commit on. */
  readonly expiry: 'never' | 'at' | 'kept' | 'after';
  readonly ms: number;
}

export interface Writes extends Reads {
  readonly wipes: boolean;
  readonly effects: readonly Write[];
}

/** Byte 3 of a STEP: its effects on the value and on the deadline. */
const StepEffect = {
  put: Effect.put | (DeadlineEffect.clear << 4),
  putFor: Effect.put | (DeadlineEffect.lifetime << 4),
  putUntil: Effect.put | (DeadlineEffect.logTime << 4),
  delete: Effect.delete,
  wipe: Effect.wipe,
} as const;

/** Checks and operations both have three words, and then padded bytes. */
class Body {
  #bytes = Buffer.alloc(1_024);
  #end = HEAD_BYTES;

  #add(first: number, second: number, third: number, text: string, time?: number): void {
    const at = this.#end;
    this.#end += HEAD_BYTES + pad4(text.length) + (time === undefined ? 0 : TTL_BYTES);
    if (this.#end > this.#bytes.length) this.#bytes = Buffer.concat([this.#bytes], 2 * this.#end);
    this.#bytes.writeUInt32LE(first, at);
    this.#bytes.writeUInt32LE(second, at + 4);
    this.#bytes.writeUInt32LE(third, at + 8);
    this.#bytes.write(text, at + HEAD_BYTES, 'latin1');
    if (time !== undefined) this.#bytes.writeBigUInt64LE(BigInt(time), this.#end - TTL_BYTES);
  }

  check({ key, revision }: Check): void {
    this.#add(key.length, revision % 2 ** 32, Math.floor(revision / 2 ** 32), key);
  }

  /** `head`: the operation's first four bytes, without the flag for a time. */
  operation(head: number, key: string, value = '', time?: number): void {
    this.#add(head | (time === undefined ? 0 : OpFlag.ttl << 8), key.length, value.length, key + value, time);
  }

  step(effect: number, key: string, value?: string, time?: number): void {
    this.operation(Op.step | (effect << 24), key, value, time);
  }

  range({ from, to, count, seed, low, high }: Listed): void {
    const head = Buffer.alloc(24);
    head.writeBigUInt64LE(BigInt(seed));
    head.writeUInt32LE(low, 8);
    head.writeUInt32LE(high, 12);
    head.writeUInt32LE(count, 16);
    this.operation(Op.range, from, head.toString('latin1') + to);
  }

  finish(flags: number, checks: number): Uint8Array {
    this.#bytes.writeUInt32LE(Op.commit | (flags << 8), 0);
    this.#bytes.writeUInt32LE(checks, 4);
    this.#bytes.writeUInt32LE(this.#end - HEAD_BYTES, 8);
    return this.#bytes.subarray(0, this.#end);
  }
}

function commitOfSteps({ checks, wipes, effects }: Writes): Uint8Array {
  const body = new Body();
  for (const check of checks) body.check(check);
  if (wipes) body.step(StepEffect.wipe, '');
  for (const { key, value, expiry, ms } of effects) {
    if (value === null) body.step(StepEffect.delete, key);
    else if (expiry === 'never') body.step(StepEffect.put, key, value);
    else body.step(expiry === 'after' ? StepEffect.putFor : StepEffect.putUntil, key, value, ms);
  }
  return body.finish(OpFlag.list, checks.length);
}

/** A new date becomes a time to live, from `timeMs`: about the log time of the commit. */
function commitWithRanges({ checks, ranges, effects }: Writes, timeMs: number): Uint8Array {
  const body = new Body();
  for (const check of checks) body.check(check);
  for (const range of ranges) body.range(range);
  for (const { key, value, expiry, ms } of effects) {
    const lifetime = Math.min(Math.max(Math.round(expiry === 'after' ? ms : ms - timeMs), 1), MAX_TTL_MS);
    if (value === null) body.operation(Op.del, key);
    else if (expiry === 'never') body.operation(Op.set, key, value);
    else if (expiry === 'kept') body.operation(Op.set | (OpFlag.keep << 8), key, value);
    else body.operation(Op.set, key, value, lifetime);
  }
  return body.finish(0, checks.length);
}

/** The writes must have no count, and no wipe beside ranges (writes.ts). */
export function operationsOf(writes: Writes, timeMs: number): Uint8Array {
  return writes.ranges.length === 0 ? commitOfSteps(writes) : commitWithRanges(writes, timeMs);
}
