/**
 * The hash fields that an attempt has read. The reply to a write of such a field follows from its value, so the write
 * needs no round trip. That reply is certain: it is the one that the snapshot gives, and the commit validates the read.
 *
 * Invariant: a value is known only while every write since its read has been one whose effect is derived here.
 */
import type { Answer } from '../core/reply.js';
import type { Word } from '../line-codec.js';

/** The sum of two such integers is safe. */
const shortInteger = /^(0|-?[1-9]\d{0,14})$/;
/** A value is cut to this length, at which it is no short integer. */
const keptLength = 20;

/** The start of a field's value, or null if the field is absent. */
type Value = string | null;

/** Returns undefined if another spelling could name the same field. */
const nameOf = ([, key, field]: readonly Word[]): string | undefined =>
  typeof key === 'string' && typeof field === 'string' ? `${key.length} ${key}${field}` : undefined;

export class KnownFields {
  #values: Map<string, Value> | undefined;
  #writeCount = 0;

  addRead(args: readonly Word[], reply: Promise<Answer>): void {
    const name = args[0] === 'HGET' && nameOf(args);
    if (!name) return;
    const writeCount = this.#writeCount;
    const record = (value: Answer): void => {
      if (writeCount !== this.#writeCount) return;
      this.#values ??= new Map();
      this.#values.set(name, value === null ? null : (value as Buffer).toString('latin1', 0, keptLength));
    };
    reply.then(record, () => {});
  }

  /** Must be called for every write. Returns its reply, if that is certain. */
  addWrite(args: readonly Word[]): number | undefined {
    this.#writeCount++;
    const name = this.#values && nameOf(args);
    const oldValue = name ? this.#values!.get(name) : undefined;
    const outcome = oldValue === undefined ? undefined : outcomeOf(args, oldValue);
    if (outcome) this.#values!.set(name!, outcome.value);
    else this.#values = undefined;
    return outcome?.reply;
  }
}

/** A write that changes nothing is left to the node, because a transaction with only such writes never conflicts. */
function outcomeOf(args: readonly Word[], oldValue: Value): { reply: number; value: Value } | undefined {
  const [command, , , operand] = args;
  if (command === 'HDEL') return args.length === 3 && oldValue !== null ? { reply: 1, value: null } : undefined;
  if (args.length !== 4 || typeof operand !== 'string') return undefined;
  if (command === 'HSET') return { reply: Number(oldValue === null), value: operand.slice(0, keptLength) };
  if (command !== 'HINCRBY' || operand === '0') return undefined;
  if (!shortInteger.test(oldValue ?? '0') || !shortInteger.test(operand)) return undefined;
  const sum = Number(oldValue) + Number(operand);
  return { reply: sum, value: String(sum) };
}
