/**
 * Fields that the schema has replaced or removed. Only the program can tell them from those of a newer release.
 *
 * Invariant: a retired value is dropped only from a record that the schema has accepted with it, and what the schema
 * has made of that value takes its place. It never replaces a stored value, unless a patch says so.
 */
import type { Core } from '../../core/core.js';
import type { AnyDefinition } from '../definition.js';
import type { Fields } from '../layout.js';
import { declaration, invalid } from '../problems.js';
import {
  type Difference,
  differences,
  elementsAround,
  isSameAt,
  patternOf,
  reorderedElements,
  valueAt,
  without,
  withValues,
} from './differences.js';
import { outputOf } from './records.js';

/** The values in `output` that the schema has made from the `retired` values of `input`. */
export async function successorsOf(
  table: AnyDefinition,
  input: Fields,
  output: Fields,
  retired: readonly Difference[],
) {
  const bare = withValues(input, retired);
  const changes = differences(bare, output);
  const written = changes.filter(({ to }) => to !== undefined);
  if (written.length === 0) return written;
  const ofBare = await outputOf(table, bare);
  const added = written.filter(({ path, from }) => from === undefined && !isSameAt(path, ofBare, output));
  if (added.length === changes.length) return added;
  const control = ofBare ?? (await outputOf(table, withValues(bare, added)));
  const reread = await outputOf(table, output);
  // A salted hash of a stored value also differs between two runs, but the schema never keeps one.
  const replaced = written.filter(
    ({ path, from }) =>
      from !== undefined &&
      !isSameAt(path, control, output) &&
      (isSameAt(path, control, bare) || isSameAt(path, reread, output)),
  );
  const successors = new Set([...added, ...replaced]);
  const reordered = reorderedElements(
    bare,
    changes.filter((change) => !successors.has(change)),
  );
  const misplaced = [...successors].find(({ path }) => elementsAround(path).some((one) => reordered.has(one)));
  if (!misplaced) return [...successors];
  throw invalid(table, [{ path: misplaced.path, message: 'the schema reorders this array' }], 'use put');
}

/** A record does not show which is newer: an old release may have written the retired value, or an update left it. */
export const overrides = ({ from }: Difference): boolean => from !== undefined && from !== null;

/** The values of one retired field, and the stored values that the schema would replace because of them. */
export interface Conflict {
  readonly retired: readonly Difference[];
  readonly overridden: readonly Difference[];
}

export async function conflictsIn(
  table: AnyDefinition,
  input: Fields,
  retired: readonly Difference[],
  successors: readonly Difference[],
): Promise<Conflict[]> {
  const all = { retired, overridden: successors.filter(overrides) };
  if (all.overridden.length === 0) return [];
  const patterns = new Set(retired.map(({ path }) => patternOf(path)));
  const conflicts: Conflict[] = [];
  for (const pattern of patterns.size > 1 && patterns.size <= maxSuspects ? patterns : []) {
    const values = retired.filter(({ path }) => patternOf(path) === pattern);
    const others = retired.filter((value) => !values.includes(value));
    const alone = withValues(input, others);
    const ofAlone = await outputOf(table, alone);
    const overridden = ofAlone ? (await successorsOf(table, alone, ofAlone, values)).filter(overrides) : [];
    if (overridden.length > 0) conflicts.push({ retired: values, overridden });
  }
  // A successor may need several retired fields together.
  const explained = new Set(conflicts.flatMap(({ overridden }) => overridden.map(({ path }) => `${path}`)));
  return all.overridden.every(({ path }) => explained.has(`${path}`)) ? conflicts : [all];
}

export const withRetired = (record: Fields, conflicts: readonly Conflict[]): Fields =>
  withValues(
    record,
    conflicts.flatMap(({ retired }) => retired.map(({ path, from }) => ({ path, to: from }))),
  );

/** A patch settles a conflict if it changes either side, or names only one. `{ ...record }` repeats both. */
export function settles(patch: Fields, versions: readonly Fields[], { retired, overridden }: Conflict): boolean {
  const fields = new Set([...retired, ...overridden].map(({ path }) => path[0]!));
  const named = [...fields].filter((field) => Object.hasOwn(patch, field));
  const isRepeated = (field: string | number) => versions.some((record) => isSameAt([field], patch, record));
  return named.some((field) => named.length < fields.size || !isRepeated(field));
}

export function retiredAdvice(table: AnyDefinition, fields: Places): string {
  const line = declaration(
    table,
    'retired',
    fields.map(({ path }) => patternOf(path)),
  );
  return `add ${line} to defineTable, but list no field that another release still needs`;
}

type Places = readonly Pick<Difference, 'path'>[];
/** The keys of a record can come from a request. */
const maxSuspects = 32;

/** Warns if the output depends on `kept`, the values that the schema drops and that stay in the record. */
export async function warnIfConsumed(core: Core, table: AnyDefinition, input: Fields, output: Fields, kept: Places) {
  const kind = `consumed field in ${table.name}`;
  const made = kept.length > 0 && !core.hasJustWarned(kind) && (await madeFrom(table, input, output, kept));
  if (!made) return;
  // Advice to retire a newer release's field would lose its values.
  const consumed = [];
  const patterns = [...new Set(kept.map(({ path }) => patternOf(path)))].slice(0, maxSuspects);
  for (const pattern of patterns.length > 1 ? patterns : []) {
    const places = kept.filter(({ path }) => patternOf(path) === pattern);
    if (await madeFrom(table, input, output, places)) consumed.push(places[0]!);
  }
  core.warn(
    `the schema of the table ${table.name} makes ${JSON.stringify(patternOf(made.path))} from a field that it drops. ` +
      'That field stays, and can override later updates; ' +
      retiredAdvice(table, consumed.length > 0 ? consumed : kept),
    kind,
  );
}

async function madeFrom(table: AnyDefinition, input: Fields, output: Fields, sources: Places) {
  const written = differences(input, output).filter(({ to }) => to !== undefined);
  if (written.length === 0) return undefined;
  const control = await outputOf(table, without(input, sources));
  const differing = written.filter(({ path }) => !isSameAt(path, control, output));
  // A clock or a random value differs in any two runs.
  const repeated = differing.length > 0 && (await outputOf(table, input));
  return differing.find(
    ({ path }) =>
      valueAt(control, path) === undefined || isSameAt(path, control, input) || isSameAt(path, repeated, output),
  );
}
