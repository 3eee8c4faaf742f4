/**
 * The index of deadlines: every current record that has a deadline, sorted by (deadline, revision, key), in chunks of
 * bounded length. Two binary searches find a position. Adding or removing an element moves at most one chunk and the
 * list of chunks.
 *
 * Successive deadlines mostly grow. So when a new element belongs after the end of a full chunk, the chunk stays full
 * and a new one begins.
 */

/** An element of the expiry index. `system` distinguishes system keys from user keys. */
export interface KeyDeadline {
  readonly deadline: number;
  readonly revision: number;
  readonly key: string;
  readonly system: boolean;
}

const CHUNK_LENGTH = 512;

function sortsBefore(a: KeyDeadline, b: KeyDeadline): boolean {
  if (a.deadline !== b.deadline) return a.deadline < b.deadline;
  if (a.revision !== b.revision) return a.revision < b.revision;
  return a.key === b.key ? !a.system && b.system : a.key < b.key;
}

/** Returns how many elements satisfy `isBefore`. They must come first in `sorted`. */
function countBefore<T>(sorted: readonly T[], isBefore: (element: T) => boolean): number {
  let low = 0;
  let high = sorted.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isBefore(sorted[middle]!)) low = middle + 1;
    else high = middle;
  }
  return low;
}

export class ExpiryIndex {
  /** The sorted elements, split into non-empty chunks. */
  private readonly chunks: KeyDeadline[][] = [];
  /** Number of system records in the index. */
  private systemCount = 0;

  /** Returns the index of the first chunk that does not end before `item`, or of the last chunk. */
  private chunkFor(item: KeyDeadline): number {
    const at = countBefore(this.chunks, (chunk) => sortsBefore(chunk[chunk.length - 1]!, item));
    return Math.min(at, this.chunks.length - 1);
  }

  add(item: KeyDeadline): void {
    if (item.system) this.systemCount++;
    const at = this.chunkFor(item);
    const chunk = this.chunks[at];
    if (chunk === undefined) {
      this.chunks.push([item]);
      return;
    }
    const indexInChunk = countBefore(chunk, (other) => sortsBefore(other, item));
    if (chunk.length < CHUNK_LENGTH) chunk.splice(indexInChunk, 0, item);
    else if (indexInChunk === CHUNK_LENGTH) this.chunks.splice(at + 1, 0, [item]);
    else {
      const upperHalf = chunk.splice(CHUNK_LENGTH / 2);
      if (indexInChunk <= CHUNK_LENGTH / 2) chunk.splice(indexInChunk, 0, item);
      else upperHalf.splice(indexInChunk - CHUNK_LENGTH / 2, 0, item);
      this.chunks.splice(at + 1, 0, upperHalf);
    }
  }

  /** Removes the element that equals `item`. */
  remove(item: KeyDeadline): void {
    const at = this.chunkFor(item);
    const chunk = this.chunks[at];
    const indexInChunk = chunk === undefined ? 0 : countBefore(chunk, (other) => sortsBefore(other, item));
    const found = chunk?.[indexInChunk];
    if (found === undefined || sortsBefore(item, found))
      throw new Error('table: a record has a deadline, but is not in the index of deadlines');
    if (item.system) this.systemCount--;
    chunk!.splice(indexInChunk, 1);
    if (chunk!.length === 0) this.chunks.splice(at, 1);
  }

  clear(): void {
    this.chunks.length = 0;
    this.systemCount = 0;
  }

  get first(): KeyDeadline | undefined {
    return this.chunks[0]?.[0];
  }

  /** Number of user records in the index. */
  get userCount(): number {
    return this.chunks.reduce((sum, chunk) => sum + chunk.length, -this.systemCount);
  }

  /** Returns how many users' records have expired by `time`. */
  expiredUsers(time: number): number {
    const expiredChunks = countBefore(this.chunks, (chunk) => chunk[chunk.length - 1]!.deadline <= time);
    const partlyExpiredChunk = this.chunks[expiredChunks];
    let count = partlyExpiredChunk === undefined ? 0 : countBefore(partlyExpiredChunk, (item) => item.deadline <= time);
    for (let i = 0; i < expiredChunks; i++) count += this.chunks[i]!.length;
    return count - (this.systemCount === 0 ? 0 : this.expiredSystems(time));
  }

  private expiredSystems(time: number): number {
    let count = 0;
    for (const chunk of this.chunks) {
      if (chunk[0]!.deadline > time) break;
      for (const item of chunk) if (item.system && item.deadline <= time) count++;
    }
    return count;
  }
}
