/**
 * Validates the record of a `put` or an import. Unlike that of `insert`, it often comes from a read or an export.
 *
 * Invariant: the schema converts no value that it has converted before.
 */
import type { AnyDefinition } from '../definition.js';
import { type Fields, isObject } from '../layout.js';
import { convertedAgain } from '../problems.js';
import { copyOf, type Difference, fieldOf, isAddition, occurrencesIn } from './differences.js';
import { changesIn, type Encoded, outputOf, replacementsIn, validated } from './records.js';
import { unsettledIn } from './settling.js';

export interface Replacement extends Encoded {
  /** What the schema has changed within the given fields. */
  readonly conversions: readonly Difference[];
}

/** Rejects if the schema would go on changing a field that was given. */
export async function replacementFrom(table: AnyDefinition, input: unknown): Promise<Replacement> {
  // The caller may reuse its input while the schema runs.
  const given = isObject(input) ? copyOf({ ...input }) : {};
  const record = await validated(table, input);
  const isGiven = (change: Difference) => !(isAddition(change) && change.path.length === 1);
  const conversions = changesIn(table, given, record.fields).filter(isGiven);
  const converted = new Set(conversions.map(fieldOf));
  const unsettled = converted.size > 0 ? await unsettledIn(table, given, record.fields, converted) : [];
  if (unsettled.length > 0) throw convertedAgain(table, unsettled);
  return { ...record, conversions };
}

/** Some conversions show only on the stored record: one that maps 'on' to true, and all else to false, keeps false. */
export async function checkAgainstStored(table: AnyDefinition, { conversions }: Replacement, stored: Fields) {
  const repeated = occurrencesIn(stored, conversions);
  if (repeated.length === 0) return;
  const output = await outputOf(table, stored);
  const converted = new Set(repeated.map(fieldOf));
  const again = output ? replacementsIn(table, stored, output).filter((one) => converted.has(fieldOf(one))) : repeated;
  if (again.length > 0) throw convertedAgain(table, again);
}
