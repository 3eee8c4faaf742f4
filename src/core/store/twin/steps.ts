/**
 * STEPs, the general write operation (docs/internals/formats.md, "Steps"). `Steps` executes the steps of one command
 * and collects the new states of their keys. The caller then checks the command against the memory limit, and writes
 * all new states or none.
 */

import {
  Condition,
  DeadlineCondition,
  DeadlineEffect,
  Effect,
  HEAD_BYTES,
  Outcome,
  pad4,
} from '../../../shared/base/format.js';
import type { Latin1Buffer } from '../../../shared/base/latin1.js';
import { quote } from '../../../shared/base/quote.js';
import { isString } from '../collections.js';
import { type LiveRecord, logicalSize } from '../store.js';
import type { Texts } from '../texts.js';
import type { EntryView } from './entry-view.js';
import { newValueOf } from './history.js';
import { resolveLargeString } from './large.js';
import type { Table } from './table.js';
import { parseInteger } from './text.js';

/** Limit on an entry's carried bytes: bytes of stored values that it copies but does not itself contain. */
const MAX_CARRIED = 16_777_216;
/** Special splice offset that means "append". */
const AT_END = 4_294_967_295;
/** Marks a new deadline that has already passed. */
const PAST = -1;
/** The number of decimal digits in a stamp: the zero-padded revision that a `stamp` step puts before the value. */
const STAMP_DIGITS = 16;
const TWO_32 = 4_294_967_296;
/** Flags, as bits of the first word of a STEP. */
const MORE = 4 << 8;
const TIME = 8 << 8;

/** A STEP as it stands in the entry. Fields that its conditions and effects do not need are empty or 0. */
interface Step {
  readonly key: string;
  readonly more: boolean;
  readonly outcome: number;
  readonly condition: number;
  readonly deadlineCondition: number;
  readonly effect: number;
  readonly deadlineEffect: number;
  /** The expected value and the expected revision for the step's condition. */
  readonly operand: string;
  readonly revision: number;
  /** The data of a put or splice. For a splice, also its offset and the maximum length of the result. */
  readonly bytes: string;
  readonly offset: number;
  readonly longest: number;
  /** The amount that an `add` step adds to the value. */
  readonly by: bigint;
  readonly ms: number;
  readonly end: number;
}

/** Why a step has no effect. */
interface Failure {
  readonly error: 'notInteger' | 'overflow' | 'valueGrown';
}

interface NewValue {
  readonly build: () => string;
  /** How many bytes of the new value do not come from the entry. They count towards MAX_CARRIED. */
  readonly carried: number;
}

/** `keepsTtl` is set in a new state: whether all steps so far have kept the TTL of the stored key. */
type State = LiveRecord & { readonly keepsTtl?: boolean };
/** A step's effect on its key: a new state, removal (`delete`), or no change (`none`). */
type Change = State | 'delete' | 'none' | Failure;

export class Steps {
  /** The new states of the keys that the command writes or deletes (undefined). */
  readonly states = new Map<string, State | undefined>();
  /** The outcome of each step as a line. */
  readonly lines: string[] = [];
  /** The command deletes all keys and pages before it writes `states`. */
  wipes = false;
  /** Whether the command writes only lock keys, which are stamps with a deadline. */
  writesOnlyLocks = true;
  /** Whether the command would exceed the entry's limit on carried bytes (MAX_CARRIED). */
  tooManyBytes = false;
  /** Whether the last step failed because it tried to read a collection as a string. */
  isWrongType = false;
  /** For the last step: the index of the first part whose condition failed (or -1), and the number of deleted keys. */
  failed = -1;
  deleted = 0;
  private readonly view: EntryView;
  private readonly table: Table;
  private readonly texts: Texts;
  /** The leader's wall clock in the header of the current entry, ms. */
  private wallMs = 0;
  /** Carried bytes of the entry's commands before this one, and of this command. */
  private carriedBefore = 0;
  private carried = 0;
  /** The sum computed by the last `add` step. */
  private sum = 0n;

  constructor(view: EntryView, table: Table, texts: Texts) {
    this.view = view;
    this.table = table;
    this.texts = texts;
  }

  beginEntry(wallMs: number): void {
    this.wallMs = wallMs;
    this.carriedBefore = 0;
  }

  beginCommand(): void {
    this.states.clear();
    this.wipes = false;
    this.writesOnlyLocks = true;
    this.lines.length = 0;
    this.carried = 0;
    this.tooManyBytes = false;
  }

  /** Adds the command's carried bytes to the entry's total, once the command is certain to take effect. */
  accept(): void {
    this.carriedBefore += this.carried;
  }

  /** The change of the logical bytes if the new states are written. `trashCredit`: as for `Table.freedBy`. */
  growth(trashCredit: number | undefined): number {
    const { table } = this;
    let growth = this.wipes ? -table.wipeableBytes : 0;
    for (const [key, state] of this.states) {
      if (!this.wipes) growth -= table.freedBy(key, table.record(key), isHead(state) ? undefined : trashCredit);
      growth += table.addedBy(key, this.wipes ? undefined : table.record(key), state && newValueOf(state), logicalSize);
    }
    return growth;
  }

  /** The change in resident bytes if the new states are written. */
  get residentGrowth(): number {
    const { table, wipes } = this;
    let growth = wipes ? table.systemBytes - table.residentBytes : 0;
    for (const [key, state] of this.states)
      growth += table.residentChange(key, wipes ? undefined : table.record(key), state && newValueOf(state));
    return growth;
  }

  /** Executes the step whose first part is at `at`. Returns the offset after its last part. */
  step(at: number): number {
    let lastPart = readStep(this.view, at);
    const parts = [lastPart];
    for (; lastPart.more; parts.push(lastPart)) lastPart = readStep(this.view, lastPart.end);
    if (lastPart.effect === Effect.wipe) this.wipe();
    this.isWrongType = parts.some((part) => readsString(part) && isCollection(this.current(part.key)));
    if (this.isWrongType) {
      this.lines.push(this.texts.fixed.wrongType);
      return lastPart.end;
    }
    const oldRecord = this.current(lastPart.key);
    if (lastPart.outcome === Outcome.value && oldRecord !== undefined) this.carry(oldRecord.value.length);
    this.failed = parts.findIndex((part) => !this.valueHolds(part) || !this.deadlineHolds(part));
    this.deleted = 0;
    const conditionsHold = this.failed < 0;
    let changedKeys = 0;
    for (const part of conditionsHold && lastPart.effect !== Effect.wipe ? parts : []) {
      const change = this.changeOf(part, this.current(part.key));
      if (typeof change === 'object' && 'error' in change) {
        this.lines.push(this.texts.fixed[change.error]);
        return lastPart.end;
      }
      if (change === 'none') continue;
      // Re-insert the key at the end of `states`, so that heads reach the trash in the order in which steps delete
      // them, and history records its keys in the order of their last writes.
      if (isHead(this.current(part.key)) || this.table.history.has(part.key)) this.states.delete(part.key);
      this.states.set(part.key, change === 'delete' ? undefined : change);
      changedKeys++;
      if (part.effect === Effect.delete) this.deleted++;
    }
    this.lines.push(this.outcome(lastPart, oldRecord, conditionsHold, changedKeys));
    return lastPart.end;
  }

  /** Deletes all keys, including those written by earlier steps of the command. */
  private wipe(): void {
    this.wipes ||= this.states.size > 0 || this.table.wipeableBytes > 0;
    this.states.clear();
  }

  /** The live state of a key, with the effects of the command's earlier steps. */
  private current(key: string): State | undefined {
    return this.states.has(key) || this.wipes ? this.states.get(key) : this.table.current(key);
  }

  private valueHolds({ key, condition, operand, revision }: Step): boolean {
    const record = condition === Condition.none ? undefined : resolveLargeString(this.table, this.current(key));
    switch (condition) {
      case Condition.absent:
        return record === undefined;
      case Condition.present:
        return record !== undefined;
      case Condition.equal:
        return record?.value === operand;
      case Condition.different:
        return record?.value !== operand;
      case Condition.revision:
        return (record?.revision ?? 0) === revision;
      default:
        return true;
    }
  }

  private deadlineHolds(step: Step): boolean {
    const { deadlineCondition } = step;
    if (deadlineCondition === DeadlineCondition.none) return true;
    const record = this.current(step.key);
    if (record === undefined) return false;
    const { deadline } = record;
    if (deadlineCondition === DeadlineCondition.unset) return deadline === 0;
    if (deadlineCondition === DeadlineCondition.earlier && deadline === 0) return true;
    if (deadline === 0 || deadlineCondition === DeadlineCondition.set) return deadline !== 0;
    const fresh = this.newDeadline(step, record);
    return deadlineCondition === DeadlineCondition.later ? fresh > deadline : fresh < deadline;
  }

  /** Returns the deadline that the step gives its key: 0 for none, or PAST if it has already passed. */
  private newDeadline(step: Step, record: LiveRecord | undefined): number {
    const { deadlineEffect, ms } = step;
    const { time } = this.table;
    if (keepsDeadline(step, record)) return record?.deadline ?? 0;
    if (deadlineEffect === DeadlineEffect.clear) return 0;
    let deadline = time + ms;
    if (deadlineEffect === DeadlineEffect.moment) deadline = time + (ms - this.wallMs);
    else if (deadlineEffect === DeadlineEffect.logTime) deadline = ms;
    return deadline <= time ? PAST : Math.min(deadline, Number.MAX_SAFE_INTEGER);
  }

  /** Converts a deadline to wall-clock time. The result may exceed 2^53. */
  private dateOf(deadline: number): bigint {
    return BigInt(deadline) + BigInt(this.wallMs - this.table.time);
  }

  private changeOf(step: Step, record: State | undefined): Change {
    if (step.effect === Effect.delete) return record === undefined ? 'none' : 'delete';
    if (keepsValue(step) && (record === undefined || keepsDeadline(step, record))) return 'none';
    const fresh = this.newValue(step, record);
    if ('error' in fresh) return fresh;
    const deadline = this.newDeadline(step, record);
    if (deadline === PAST) return record === undefined ? 'none' : 'delete';
    this.carry(fresh.carried);
    if (this.tooManyBytes) return 'none';
    if (step.effect !== Effect.stamp || deadline === 0) this.writesOnlyLocks = false;
    const type = keepsValue(step) ? record!.type : 0;
    const isKept = step.deadlineEffect === DeadlineEffect.keep || step.deadlineEffect === DeadlineEffect.firstTtl;
    const keepsTtl = isKept && record !== undefined && record.keepsTtl !== false;
    return { type, value: fresh.build(), revision: this.table.revision + 1, deadline, keepsTtl };
  }

  private carry(bytes: number): void {
    this.carried += bytes;
    if (this.carriedBefore + this.carried > MAX_CARRIED) this.tooManyBytes = true;
  }

  private newValue(step: Step, record: LiveRecord | undefined): NewValue | Failure {
    const oldValue = record?.value ?? '';
    if (keepsValue(step)) return { carried: oldValue.length, build: () => oldValue };
    if (step.effect === Effect.put) return { carried: 0, build: () => step.bytes };
    if (step.effect === Effect.stamp) {
      return { carried: 0, build: () => String(this.table.revision + 1).padStart(STAMP_DIGITS, '0') + step.bytes };
    }
    if (isHead(record)) return { error: step.effect === Effect.splice ? 'valueGrown' : 'notInteger' };
    if (step.effect === Effect.splice) return splice(step, oldValue);
    const number = parseInteger(record?.value ?? '0');
    if (number === undefined) return { error: 'notInteger' };
    this.sum = number + step.by;
    if (this.sum !== BigInt.asIntN(64, this.sum)) return { error: 'overflow' };
    return { carried: 0, build: () => String(this.sum) };
  }

  private outcome(
    { key, outcome }: Step,
    oldRecord: LiveRecord | undefined,
    conditionsHold: boolean,
    changedKeys: number,
  ): string {
    switch (outcome) {
      case Outcome.count:
        return `(integer) ${changedKeys}`;
      case Outcome.integer:
        return conditionsHold ? `(integer) ${this.sum}` : this.texts.fixed.nil;
      case Outcome.length:
        return `(integer) ${resolveLargeString(this.table, this.current(key))?.value.length ?? 0}`;
      case Outcome.value:
        return oldRecord === undefined ? this.texts.fixed.nil : quote(resolveLargeString(this.table, oldRecord).value);
      case Outcome.timeLeft:
        return `(integer) ${oldRecord === undefined ? -2 : oldRecord.deadline === 0 ? -1 : oldRecord.deadline - this.table.time}`;
      case Outcome.date:
        return `(integer) ${oldRecord === undefined ? -2 : oldRecord.deadline === 0 ? -1 : this.dateOf(oldRecord.deadline)}`;
      default:
        return conditionsHold ? this.texts.fixed.ok : this.texts.fixed.nil;
    }
  }
}

/** Whether a record is the head of a collection or large string. A head's value is never shown to clients. */
export const isHead = (record: Pick<LiveRecord, 'type'> | undefined): boolean => !!record?.type;

export const isCollection = (record: Pick<LiveRecord, 'type'> | undefined): boolean =>
  !!record && !isString(record.type);

function readsString({ outcome, condition, effect }: Step): boolean {
  if (outcome === Outcome.value || outcome === Outcome.length) return true;
  if (condition === Condition.equal || condition === Condition.different) return true;
  return effect === Effect.add || effect === Effect.splice;
}

/** Whether the step leaves the value of its key as it is. */
function keepsValue({ effect, bytes, offset }: Step): boolean {
  return effect === Effect.keep || (effect === Effect.splice && bytes === '' && offset !== AT_END);
}

function splice({ bytes, offset, longest }: Step, oldValue: string): NewValue | Failure {
  const from = offset === AT_END ? oldValue.length : offset;
  const length = Math.max(oldValue.length, from + bytes.length);
  if (length > longest) return { error: 'valueGrown' };
  const build = () => oldValue.slice(0, from).padEnd(from, '\0') + bytes + oldValue.slice(from + bytes.length);
  return { build, carried: length - bytes.length };
}

function keepsDeadline({ deadlineEffect }: Step, record: LiveRecord | undefined): boolean {
  if (deadlineEffect === DeadlineEffect.keep) return true;
  if (record === undefined) return false;
  if (deadlineEffect === DeadlineEffect.clear) return record.deadline === 0;
  return deadlineEffect === DeadlineEffect.firstTtl;
}

function readStep({ bytes, words }: EntryView, start: number): Step {
  const head = words[start >>> 2]!;
  const keyAt = start + HEAD_BYTES;
  const keyEnd = keyAt + words[(start >>> 2) + 1]!;
  const valueEnd = keyEnd + words[(start >>> 2) + 2]!;
  const timeAt = pad4(valueEnd);
  const hasTime = (head & TIME) !== 0;
  const [condition, effect] = [(head >>> 16) & 15, (head >>> 24) & 15];
  const hasOperand = condition === Condition.equal || condition === Condition.different;
  const operandEnd = hasOperand ? keyEnd + 4 + bytes.readUInt32LE(keyEnd) : keyEnd;
  const dataAt = condition === Condition.revision ? keyEnd + 8 : operandEnd;
  const isSplice = effect === Effect.splice;
  return {
    key: bytes.latin1Slice(keyAt, keyEnd),
    more: (head & MORE) !== 0,
    outcome: (head >>> 12) & 15,
    condition,
    deadlineCondition: (head >>> 20) & 15,
    effect,
    deadlineEffect: head >>> 28,
    operand: hasOperand ? bytes.latin1Slice(keyEnd + 4, operandEnd) : '',
    revision: condition === Condition.revision ? readNumber(bytes, keyEnd) : 0,
    bytes: bytes.latin1Slice(isSplice ? dataAt + 8 : dataAt, valueEnd),
    offset: isSplice ? bytes.readUInt32LE(dataAt) : 0,
    longest: isSplice ? bytes.readUInt32LE(dataAt + 4) : 0,
    by: effect === Effect.add ? bytes.readBigInt64LE(dataAt) : 0n,
    ms: hasTime ? readNumber(bytes, timeAt) : 0,
    end: hasTime ? timeAt + 8 : timeAt,
  };
}

/** Reads an i64 as a number. Values above 2^53 lose precision. */
function readNumber(bytes: Latin1Buffer, at: number): number {
  return bytes.readInt32LE(at + 4) * TWO_32 + bytes.readUInt32LE(at);
}
