/**
 * What an archive holds, as the names of its objects tell (docs/internals/archive.md).
 *
 * A *base* is an ordinary backup. A *segment* has the entries between two marks of the log feed. A *run* is a sequence
 * of segments without a missing entry, with the bases that lie in it. It restores every moment from its oldest base to
 * its last mark. A *history* is all runs of one cluster id.
 *
 * Invariant: an object whose name has another form is never read or deleted.
 */
import { dateText } from '../env/date-text.js';
import { type Keys, suffixOf } from './codec.js';
import type { Storage } from './storage.js';

export interface Described {
  readonly kind: 'base' | 'segment';
  readonly cluster: string;
  /** A segment has the entries after this one. For a base it equals `last`. */
  readonly after: number;
  readonly last: number;
  /** Every write that was acknowledged before this date is in an entry up to `last`. */
  readonly dateMs: number;
}

export interface Stored extends Described {
  readonly key: string;
  readonly bytes: number;
}

export interface Run {
  readonly cluster: string;
  readonly after: number;
  /** The object that reaches furthest. */
  end: Stored;
  /** Both in the order of the log. */
  readonly bases: Stored[];
  readonly segments: Stored[];
}

const digits = (index: number): string => String(index).padStart(16, '0');

export function keyOf({ kind, cluster, after, last, dateMs }: Described, keys: Keys): string {
  const indexes = kind === 'base' ? digits(last) : `${digits(after)}-${digits(last)}`;
  return `${cluster}/${kind}-${indexes}-${dateText(dateMs).replace(/[-:]/g, '')}${suffixOf(keys)}`;
}

const keyForm = /^([\da-f]{32})\/(?:base|segment-(\d{16}))-(\d{16})-(\d{8}T\d{6}\.\d{3}Z)\.gz(?:\.age)?$/;

function describedBy(key: string): Described | undefined {
  const [, cluster, after, last, date] = keyForm.exec(key) ?? [];
  const dateMs = Date.parse(date?.replace(/^(....)(..)(..)T(..)(..)/, '$1-$2-$3T$4:$5:') ?? '');
  if (!cluster || Number.isNaN(dateMs) || Number(after) > Number(last)) return undefined;
  return { kind: after ? 'segment' : 'base', cluster, after: Number(after ?? last), last: Number(last), dateMs };
}

/** The objects of one cluster, or of all, in the order of the log. */
export async function listObjects(storage: Storage, cluster?: string): Promise<Stored[]> {
  const objects: Stored[] = [];
  for await (const { key, bytes } of storage.list(cluster ? `${cluster}/` : '')) {
    const described = describedBy(key);
    if (described) objects.push({ ...described, key, bytes });
  }
  return objects.sort((a, b) => a.after - b.after || a.last - b.last || a.dateMs - b.dateMs);
}

/** The runs of each cluster, from the list of `listObjects`. */
export function historiesOf(objects: readonly Stored[]): Map<string, Run[]> {
  const histories = new Map<string, Run[]>();
  for (const object of objects) {
    const { cluster, after, last, dateMs } = object;
    const runs = histories.get(cluster) ?? [];
    histories.set(cluster, runs);
    if (after > (runs.at(-1)?.end.last ?? -1)) runs.push({ cluster, after, end: object, bases: [], segments: [] });
    const run = runs.at(-1)!;
    (object.kind === 'base' ? run.bases : run.segments).push(object);
    if (last > run.end.last || (last === run.end.last && dateMs > run.end.dateMs)) run.end = object;
  }
  return histories;
}

/** Whether a run restores this moment. */
export const covers = ({ bases, end }: Run, dateMs: number): boolean =>
  bases.some((base) => base.dateMs <= dateMs) && dateMs <= end.dateMs;

/** What lies between a run and a later one that cannot be restored. */
export function gapBetween({ end }: Run, next: Run): string {
  const first = next.segments[0] ?? next.end;
  return `entries ${end.last + 1} to ${next.after} are missing, between ${end.key} and ${first.key}`;
}

/**
 * The objects of one cluster that no moment from `sinceMs` on needs: those before the newest base up to that date.
 * Bases come first, so that an interrupted deletion leaves no gap.
 */
export function obsolete(objects: readonly Stored[], sinceMs: number): Stored[] {
  const kept = objects.findLast(({ kind, dateMs }) => kind === 'base' && dateMs <= sinceMs);
  const older = objects.filter(({ last, dateMs }) => kept && last <= kept.last && dateMs < kept.dateMs);
  return [...older.filter(({ kind }) => kind === 'base'), ...older.filter(({ kind }) => kind === 'segment')];
}
