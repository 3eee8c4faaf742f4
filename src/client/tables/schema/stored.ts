/**
 * What a schema does to a stored record.
 *
 * A schema is opaque, and takes stored values for new input. So it first runs on the record alone. A value that it
 * changes then is never written, unless it is listed in `computed`: only the program can tell `updatedAt` from
 * `createdAt`, or a counter from a price in cents.
 */
import type { AnyDefinition } from '../definition.js';
import type { Fields } from '../layout.js';
import { convertedAgain, reordered, undecided } from '../problems.js';
import {
  copyOf,
  type Difference,
  differences,
  isAddition,
  isRemoval,
  isSameAt,
  overlapTest,
  restored,
  withValues,
} from './differences.js';
import { changesIn, type Encoded, encode, outputOf, replacementsIn, retiredIn, validated } from './records.js';
import { type Contest, contestOver } from './retired.js';

export interface Examined {
  /** The record with the values that it lacks, and without the retired ones. */
  readonly fields: Fields;
  readonly added: readonly Difference[];
  readonly retired: readonly Difference[];
  /** The stored values that the schema would replace. */
  readonly unstable: readonly Difference[];
  /** The stored values that the schema drops. They stay, because a newer release may have added them. */
  readonly unknown: readonly Difference[];
  readonly contest: Contest;
  /** The values that were not added, because the schema may have moved their array elements, as by sorting. */
  readonly misplaced: readonly Difference[];
}

/** `output` is what the schema makes of `stored`. */
export async function examine(table: AnyDefinition, stored: Fields, output: Fields): Promise<Examined> {
  const retired = retiredIn(table, stored);
  const written = differences(stored, output).filter((change) => !isRemoval(change));
  // A successor that is null has no value yet.
  const fillsGap = (change: Difference) => isAddition(change) || (change.from === null && retired.length > 0);
  const gaps = written.filter(fillsGap);
  const replaced = written.filter((change) => !fillsGap(change));
  const filled = withValues(stored, [...retired, ...gaps]);
  // A change that disappears with the retired values comes from them.
  const withoutRetired = retired.length > 0 ? await outputOf(table, filled) : undefined;
  const isOverridden = ({ path }: Difference) => withoutRetired !== undefined && isSameAt(path, filled, withoutRetired);
  const isMoved = overlapTest(replaced.filter((change) => !isOverridden(change)));
  const misplaced = gaps.filter(isMoved);
  return {
    fields: misplaced.length > 0 ? restored(filled, misplaced) : filled,
    added: gaps.filter((gap) => !isMoved(gap)),
    retired,
    unstable: replacementsIn(table, filled, withoutRetired ?? output),
    unknown: differences(filled, withoutRetired ?? output).filter(isRemoval),
    contest: await contestOver(table, stored, replaced.filter(isOverridden)),
    misplaced,
  };
}

/** Like `examine`, but it runs the schema, and rejects if that refuses the record. */
export const examineValid = async (table: AnyDefinition, record: Fields): Promise<Examined> =>
  examine(table, record, (await validated(table, copyOf(record))).fields);

/** Rejects if the schema would change a record that is about to be stored. An `unknown` value may cause that. */
export async function requireSettled(table: AnyDefinition, { fields }: Encoded, unknown: readonly Difference[]) {
  const changes = changesIn(table, fields, await outputOf(table, fields));
  if (changes.length > 0) throw convertedAgain(table, changes, unknown);
}

/** Adds the missing values, replaces the retired ones, and changes nothing else. Undefined if there are neither. */
export async function completed(table: AnyDefinition, stored: Fields): Promise<Encoded | undefined> {
  const { fields, added, retired, unstable, unknown, contest, misplaced } = await examineValid(table, stored);
  if (added.length + misplaced.length + retired.length === 0) return undefined;
  if (contest.successors[0]) throw undecided(table, contest.successors[0]);
  // A new value must not be computed from one that was converted twice.
  if (unstable.length > 0) throw convertedAgain(table, unstable, unknown);
  if (misplaced[0]) throw reordered(table, misplaced[0]);
  const record = encode(table, fields);
  await requireSettled(table, record, unknown);
  return record;
}
