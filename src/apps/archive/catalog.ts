/**
 * The contents of an archive, derived from its object names (docs/internals/archive.md).
 *
 * A *base* is an ordinary backup. A *segment* has the entries between two marks of the log feed. A *run* is a sequence
 * of segments without a missing entry, with the bases that lie in it. A run can restore every moment from its oldest
 * base to its last mark. A *history* is all runs of one cluster id.
 */
import { inLogOrder, objectsIn, type StoredObject } from './names.js';
import { SegmentTable } from './segment-table.js';
import type { Storage } from './storage.js';

const reachesBeyond = ({ last, dateMs }: StoredObject, end: StoredObject | undefined): boolean =>
  !end || last > end.last || (last === end.last && dateMs > end.dateMs);

export class Run {
  readonly cluster: string;
  readonly after: number;
  /** The object that ends latest in the log. */
  end: StoredObject;
  /** The segment that ends latest in the log. */
  lastSegment: StoredObject | undefined;
  /** Sorted in log order. */
  readonly bases: StoredObject[] = [];
  segmentCount = 0;
  bytes = 0;
  readonly #table: SegmentTable;
  readonly #firstPosition: number;

  constructor(first: StoredObject, table: SegmentTable, firstPosition: number) {
    this.cluster = first.cluster;
    this.after = first.after;
    this.end = first;
    this.#table = table;
    this.#firstPosition = firstPosition;
  }

  /** Adds a base or segment to the run. Objects must be added in log order. */
  add(object: StoredObject): void {
    if (object.kind === 'base') this.bases.push(object);
    else this.segmentCount++;
    this.bytes += object.bytes;
    if (reachesBeyond(object, this.end)) this.end = object;
    if (object.kind === 'segment' && reachesBeyond(object, this.lastSegment)) this.lastSegment = object;
  }

  /** Yields the segments in log order. */
  *segments(): Generator<StoredObject> {
    for (let i = 0; i < this.segmentCount; i++) yield this.#table.at(this.#firstPosition + i);
  }

  /** The run's first segment, or its `end` object if it has no segments. */
  get start(): StoredObject {
    return this.segmentCount > 0 ? this.#table.at(this.#firstPosition) : this.end;
  }

  /** The size of the segments that a restore replays on top of the newest base. */
  get replayBytes(): number {
    const baseIndex = this.bases.at(-1)?.last ?? 0;
    let bytes = 0;
    for (const segment of this.segments()) if (segment.last > baseIndex) bytes += segment.bytes;
    return bytes;
  }

  /** Whether the run restores this moment. */
  covers(dateMs: number): boolean {
    return this.bases.some((base) => base.dateMs <= dateMs) && dateMs <= this.end.dateMs;
  }
}

export class History {
  readonly cluster: string;
  /** Sorted in log order. */
  readonly runs: Run[] = [];

  constructor(cluster: string, bases: readonly StoredObject[], table: SegmentTable) {
    this.cluster = cluster;
    let position = 0;
    const add = (object: StoredObject): void => {
      if (object.after > (this.runs.at(-1)?.end.last ?? -1)) this.runs.push(new Run(object, table, position));
      this.runs.at(-1)!.add(object);
    };
    for (const base of bases.toSorted(inLogOrder)) {
      for (; position < table.length && inLogOrder(table.at(position), base) < 0; position++) add(table.at(position));
      add(base);
    }
    for (; position < table.length; position++) add(table.at(position));
  }

  get end(): StoredObject {
    return this.runs.at(-1)!.end;
  }
}

/** Lists the histories of all clusters, or only of `cluster`, sorted by end date. */
export async function listHistories(storage: Storage, cluster?: string): Promise<History[]> {
  const objectsByCluster = new Map<string, { readonly bases: StoredObject[]; readonly table: SegmentTable }>();
  for await (const object of objectsIn(storage, cluster ? `${cluster}/` : '')) {
    if (!objectsByCluster.has(object.cluster))
      objectsByCluster.set(object.cluster, { bases: [], table: new SegmentTable(object.cluster) });
    const { bases, table } = objectsByCluster.get(object.cluster)!;
    if (object.kind === 'base') bases.push(object);
    else table.add(object);
  }
  const histories = [...objectsByCluster].map(([id, { bases, table }]) => new History(id, bases, table));
  return histories.sort((a, b) => a.end.dateMs - b.end.dateMs);
}

/** Describes the entries that are missing between two runs. */
export const gapBetween = ({ end }: Run, next: Run): string =>
  `entries ${end.last + 1} to ${next.after} are missing, between ${end.key} and ${next.start.key}`;
