/**
 * What a schema does to a stored record.
 *
 * A schema is opaque, and takes stored values for new input. So it first runs on the record alone. A value that it
 * changes then is never written, unless it is listed in `computed`: only the program can tell `updatedAt` from
 * `createdAt`, or a counter from a price in cents.
 */
import type { AnyDefinition } from '../definition.js';
import type { Fields } from '../layout.js';
import { convertedAgain, isTableError, pathOf, reordered, storedValueRefused, undecided } from '../problems.js';
import {
  type Difference,
  differences,
  fieldOf,
  isAddition,
  isRemoval,
  isSameAt,
  overlapTest,
  type Path,
  restored,
  valueAt,
  withValues,
} from './differences.js';
import { type Encoded, encode, outputOf, replacementsIn, retiredIn, validated } from './records.js';
import { type Contest, contestOver } from './retired.js';
import { unsettledIn } from './settling.js';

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

/** Like `examine`, but it runs the schema, and rejects if that refuses the record, which was made from `stored`. */
export async function examineValid(table: AnyDefinition, record: Fields, stored: Fields): Promise<Examined> {
  const isStored = (path: Path) => valueAt(stored, path) !== undefined && isSameAt(path, stored, record);
  const { fields } = await validated(table, record).catch((error: unknown) => {
    const issues = isTableError(error, 'invalid') ? error.cause : [];
    throw issues.length > 0 && issues.map(pathOf).every(isStored) ? storedValueRefused(table, issues) : error;
  });
  return examine(table, record, fields);
}

/** Adds the missing values, replaces the retired ones, and changes nothing else. Undefined if there are neither. */
export async function completed(table: AnyDefinition, stored: Fields): Promise<Encoded | undefined> {
  const found = await examineValid(table, stored, stored);
  const { fields, added, retired, contest, misplaced } = found;
  if (added.length + misplaced.length + retired.length === 0) return undefined;
  if (contest.successors[0]) throw undecided(table, contest.successors[0]);
  if (misplaced[0]) throw reordered(table, misplaced[0]);
  await checkAdded(table, fields, added, found);
  return encode(table, fields);
}

/** Adds those of the `indexed` fields that a record lacks and the schema supplies. Undefined if there are none. */
export async function withIndexed(table: AnyDefinition, stored: Fields, indexed: readonly string[]) {
  const absent = indexed.filter((field) => !Object.hasOwn(stored, field));
  const output = absent.length > 0 && (await outputOf(table, stored));
  if (!output || !absent.some((field) => Object.hasOwn(output, field))) return undefined;
  const found = await examine(table, stored, output);
  const added = found.added.filter((value) => absent.includes(fieldOf(value)));
  const fields = withValues(stored, added);
  await checkAdded(table, fields, added, found);
  return encode({ ...table, retired: [] }, fields);
}

/** A new value must not come from one that is converted twice, or from a field that stays and would renew it. */
async function checkAdded(table: AnyDefinition, fields: Fields, added: readonly Difference[], found: Examined) {
  const probe = withValues(fields, found.unstable);
  if (found.unstable.length > 0 && !(await outputOf(table, probe))) throw convertedAgain(table, found.unstable);
  const changes = await unsettledIn(table, probe, probe, new Set(added.map(fieldOf)));
  if (changes.length > 0) throw convertedAgain(table, [...found.unstable, ...changes], found.unknown);
}
