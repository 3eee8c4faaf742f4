/** The fields that the schema gives every new record, and that an older record lacks. */
import type { Core } from '../../core/core.js';
import type { AnyDefinition } from '../definition.js';
import type { Fields } from '../layout.js';
import { convertedAgain, invalid } from '../problems.js';
import { Conversions } from './conversions.js';
import {
  copyOf,
  type Difference,
  differences,
  elementsAround,
  isSameAt,
  patternOf,
  reorderedElements,
  withValues,
} from './differences.js';
import { type Encoded, encode, outputOf, validated } from './records.js';
import { reshapedAmong, unstableAmong } from './stability.js';

/** `output` is what the schema makes of `stored`, unless it refuses that. */
export const missingIn = (stored: Fields, output: Fields | undefined): Difference[] =>
  differences(stored, output ?? stored).filter(({ from }) => from === undefined);

export function warnOfMissing(core: Core, { name }: AnyDefinition, [first]: readonly Difference[]): void {
  if (!first) return;
  core.warn(
    `a record of the table ${name} lacks the field ${JSON.stringify(patternOf(first.path))}, which its schema now ` +
      'adds. Reads, indexes and the function of update see records as they are stored; call sync({ backfill: true })',
    `missing field in ${name}`,
  );
}

/** Adds the missing fields, and changes nothing else. Resolves with undefined if none is missing. */
export async function completed(core: Core, table: AnyDefinition, stored: Fields): Promise<Encoded | undefined> {
  const { id, fields: output } = await validated(table, copyOf(stored));
  const missing = missingIn(stored, output);
  if (missing.length === 0) return undefined;
  const changes = differences(stored, output);
  const reshaped = await reshapedAmong(table, output, changes);
  if (reshaped.length > 0) throw convertedAgain(table, reshaped);
  const altered = changes.filter(({ from, to }) => from !== undefined && to !== undefined);
  const reordered = reorderedElements(stored, altered);
  const misplaced = missing.find(({ path }) => elementsAround(path).some((element) => reordered.has(element)));
  if (misplaced)
    throw invalid(table, [{ path: misplaced.path, message: 'the schema reorders this array' }], 'call update(id, {})');
  const unstable = [
    ...(await Conversions.of(core).protectedAmong(table, id, altered)),
    ...(await unstableAmong(table, stored, output, altered)),
  ];
  const record = encode(table, withValues(stored, missing));
  if (unstable.length === 0) return record;
  // A new field must not be computed from a value that was converted twice. A default, in contrast, is kept.
  const next = await outputOf(table, withValues(record.fields, unstable));
  if (missing.every(({ path }) => isSameAt(path, next, output))) return record;
  throw convertedAgain(table, unstable);
}
