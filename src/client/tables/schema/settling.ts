/** Finds what a schema would go on changing in its own output. */
import type { AnyDefinition } from '../definition.js';
import type { Fields } from '../layout.js';
import { type Difference, fieldOf, isAddition, isSameAt, withValues } from './differences.js';
import { changesIn, outputOf, replacementsIn } from './records.js';

/** A default can have defaults of its own, which only the next run adds. A value that is wrapped anew never ends. */
const maxNestedDefaults = 8;

/** The changes that further runs would make to `record`, the schema's result for `input`, in any or some fields. */
export async function unsettledIn(
  table: AnyDefinition,
  input: Fields,
  record: Fields,
  fields?: ReadonlySet<string>,
): Promise<Difference[]> {
  const counts = (change: Difference) => fields?.has(fieldOf(change)) ?? true;
  let current = record;
  let changes: Difference[] = [];
  for (let run = 0; run <= maxNestedDefaults; run++) {
    const output = await outputOf(table, current);
    if (!output)
      return run > 0 ? changes : repeatedAmong(table, input, replacementsIn(table, input, record).filter(counts));
    changes = changesIn(table, current, output).filter(counts);
    if (changes.length === 0 || !changes.every(isAddition)) break;
    current = withValues(current, changes);
  }
  return changes;
}

/**
 * For a schema that refuses its own output. That is harmless if a conversion changes the type, as from text to a list.
 * A price that has only passed its limit would be multiplied again if it were lower.
 */
async function repeatedAmong(table: AnyDefinition, input: Fields, conversions: Difference[]): Promise<Difference[]> {
  const suspects = conversions.filter(({ from, to }) => typeof from === typeof to);
  if (suspects.length === 0) return suspects;
  const probe = withValues(input, suspects);
  const output = await outputOf(table, probe);
  return suspects.filter(({ path }) => !isSameAt(path, probe, output));
}
