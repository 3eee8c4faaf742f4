/**
 * A record can have both a retired field and a successor that the schema would replace because of it. Either may be
 * newer: an old release may have written the retired value, or an update may have left it.
 *
 * Invariant: both stay, until a patch decides between them.
 */
import type { AnyDefinition } from '../definition.js';
import type { Fields } from '../layout.js';
import { undecided } from '../problems.js';
import { type Difference, fieldOf, isSameAt, withValues } from './differences.js';
import { outputOf, retiredIn } from './records.js';

/** Both lists are empty for most records. */
export interface Contest {
  readonly successors: readonly Difference[];
  /** The retired values that would replace them. */
  readonly rivals: readonly Difference[];
}

/** Finds the rivals of these successors, by running the schema without each retired field. */
export async function contestOver(
  table: AnyDefinition,
  stored: Fields,
  successors: readonly Difference[],
): Promise<Contest> {
  if (successors.length === 0) return { successors, rivals: [] };
  const rivals: Difference[] = [];
  const unexplained = new Set(successors);
  for (const pattern of table.retired ?? []) {
    const values = retiredIn({ ...table, retired: [pattern] }, stored);
    const output = values.length > 0 && (await outputOf(table, withValues(stored, values)));
    const explained = successors.filter(({ path }) => output && isSameAt(path, stored, output));
    for (const successor of explained) unexplained.delete(successor);
    if (explained.length > 0) rivals.push(...values);
  }
  // A successor may come from any of several retired fields.
  return { successors, rivals: unexplained.size > 0 ? retiredIn(table, stored) : rivals };
}

export interface Decision {
  /** The rivals that stay in the record, because the patch has not decided. */
  readonly open: readonly Difference[];
  /** The retired fields that the patch passes on purpose, so that the schema converts them even if they are stored. */
  readonly chosen: readonly string[];
}

/** `versions` are the forms of the record from which the patch may have been made. */
export function decide(table: AnyDefinition, contest: Contest, patch: Fields, versions: readonly Fields[]): Decision {
  const { successors, rivals } = contest;
  const all = [...successors, ...rivals];
  const isNamed = (value: Difference) => Object.hasOwn(patch, fieldOf(value));
  // A patch such as `{ ...record, name }` names both sides, and decides only by changing one.
  const namesBoth = all.every(isNamed);
  const isRepeated = (value: Difference) => versions.some((record) => isSameAt([fieldOf(value)], patch, record));
  const isPatched = (value: Difference) => isNamed(value) && !(namesBoth && isRepeated(value));
  if (successors.every(isPatched) || rivals.every(isPatched))
    return { open: [], chosen: namesBoth ? [] : rivals.map(fieldOf) };
  if (all.some(isPatched)) throw undecided(table, successors.find((value) => !isPatched(value))!);
  return { open: rivals, chosen: [] };
}
