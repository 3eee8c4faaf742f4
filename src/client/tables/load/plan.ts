/** Decides what a batch of writes does to a table. Uniqueness is checked after the whole batch, so values can swap. */
import { isDeepStrictEqual } from 'node:util';
import type { Stored } from '../access.js';
import { entryOf, type Index, type IndexEntry, isId, maxRecordBytes, objectIn, recordKey } from '../layout.js';
import { describeIndex } from '../problems.js';

export interface RecordWrite {
  readonly id: string;
  /** The exact text to store. Undefined deletes the record. */
  readonly text?: string;
  /** When the record expires, by the client's monotonic clock. */
  readonly deadlineMs?: number | undefined;
}

/** What happens to a record that exists. `refuse` keeps an equal one, so that a load can be repeated. */
export type IfExists = 'replace' | 'keep' | 'refuse';
export type Outcome = 'added' | 'replaced' | 'kept' | 'deleted' | 'absent' | 'refused';
type Found = Pick<Stored, 'text' | 'ttlMs'> | undefined;
export type Read = (keys: string[]) => Promise<readonly Found[]>;

export interface Step {
  readonly write: RecordWrite;
  outcome: Outcome;
  removed: readonly IndexEntry[];
  readonly written: readonly IndexEntry[];
  /** Whether the record that is replaced has a TTL. */
  readonly hadTtl?: boolean;
  reason?: string | undefined;
  /** The records whose unique values this one needs. */
  owners?: readonly string[];
}

export const existsReason = 'exists with other values';

export const isWriting = ({ outcome }: Step): boolean =>
  outcome === 'added' || outcome === 'replaced' || outcome === 'deleted';

/** The ids must be distinct. */
export async function planLoad(
  name: string,
  indexes: readonly Index[],
  writes: readonly RecordWrite[],
  ifExists: IfExists,
  read: Read,
): Promise<Step[]> {
  const olds = await read(writes.map(({ id }) => recordKey(name, id)));
  const steps = writes.map((write, at) => stepOf(name, indexes, write, olds[at], ifExists));
  const claims: string[] = [];
  for (const { removed, written } of steps)
    for (const { key, isClaim } of [...removed, ...written]) if (isClaim) claims.push(key);
  const owners = new Map<string, string>();
  for (const [at, claim] of (await read(claims)).entries()) if (claim) owners.set(claims[at]!, claim.text);
  // The claim of an old record may belong to its duplicate.
  for (const step of steps)
    step.removed = step.removed.filter(({ key, isClaim }) => !isClaim || owners.get(key) === step.write.id);
  refuseDuplicates(steps.filter(isWriting), owners);
  return steps;
}

function stepOf(name: string, indexes: readonly Index[], write: RecordWrite, old: Found, ifExists: IfExists): Step {
  const { id, text } = write;
  const idle = (outcome: Outcome, reason?: string): Step => ({ write, outcome, removed: [], written: [], reason });
  const before = objectIn(old?.text);
  const oldEntries = before ? indexes.flatMap((index) => entryOf(name, index, id, before) ?? []) : [];
  if (text === undefined) return old === undefined ? idle('absent') : { ...idle('deleted'), removed: oldEntries };
  const record = objectIn(text);
  if (old !== undefined && ifExists !== 'replace')
    return ifExists === 'keep' || isDeepStrictEqual(before, record) ? idle('kept') : idle('refused', existsReason);
  if (!isId(id) || record?.id !== id) return idle('refused', 'is not a JSON object with this id');
  if (Buffer.byteLength(text) > maxRecordBytes) return idle('refused', 'is larger than 256 KiB');
  const written: IndexEntry[] = [];
  for (const index of indexes) {
    const entry = entryOf(name, index, id, record);
    if (!entry) return idle('refused', `has a value that ${describeIndex(index.name, index)} cannot hold`);
    written.push(entry);
  }
  const removed = oldEntries.filter(({ key }) => !written.some((entry) => entry.key === key));
  return { write, outcome: old ? 'replaced' : 'added', removed, written, hadTtl: old !== undefined && old.ttlMs >= 0 };
}

/** `owners` has the id in each stored claim. */
function refuseDuplicates(steps: readonly Step[], owners: Map<string, string>): void {
  for (const { removed } of steps) for (const { key } of removed) owners.delete(key);
  const takers = new Map<string, Step>();
  const ownerOf = ({ key }: IndexEntry) => owners.get(key) ?? takers.get(key)?.write.id;
  const unchecked = steps.toReversed();
  for (let step = unchecked.pop(); step; step = unchecked.pop()) {
    if (step.owners) continue;
    const { id } = step.write;
    const claims = step.written.filter(({ isClaim }) => isClaim);
    const taken = claims.filter((claim) => (ownerOf(claim) ?? id) !== id);
    if (!taken[0]) {
      for (const { key } of claims) takers.set(key, step);
      continue;
    }
    step.outcome = 'refused';
    step.owners = taken.map((claim) => ownerOf(claim)!);
    step.reason = `has the same ${taken[0].index.fields.join(' and ')} as ${JSON.stringify(step.owners[0])}`;
    for (const { key } of claims) if (takers.get(key) === step) takers.delete(key);
    // A refused record keeps its old values, so a record that has taken one needs another check.
    for (const { key } of step.removed) {
      owners.set(key, id);
      if (takers.has(key)) unchecked.push(takers.get(key)!);
    }
  }
}
