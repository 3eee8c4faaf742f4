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

function before(a: KeyDeadline, b: KeyDeadline): boolean {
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

  /** Returns the index of the first chunk that does not end before `expiring`, or of the last chunk. */
  private chunkFor(expiring: KeyDeadline): number {
    const at = countBefore(this.chunks, (chunk) => before(chunk[chunk.length - 1]!, expiring));
    return Math.min(at, this.chunks.length - 1);
  }

  add(expiring: KeyDeadline): void {
    if (expiring.system) this.systemCount++;
    const at = this.chunkFor(expiring);
    const chunk = this.chunks[at];
    if (chunk === undefined) {
      this.chunks.push([expiring]);
      return;
    }
    const place = countBefore(chunk, (other) => before(other, expiring));
    if (chunk.length < CHUNK_LENGTH) chunk.splice(place, 0, expiring);
    else if (place === CHUNK_LENGTH) this.chunks.splice(at + 1, 0, [expiring]);
    else {
      const upper = chunk.splice(CHUNK_LENGTH / 2);
      if (place <= CHUNK_LENGTH / 2) chunk.splice(place, 0, expiring);
      else upper.splice(place - CHUNK_LENGTH / 2, 0, expiring);
      this.chunks.splice(at + 1, 0, upper);
    }
  }

  /** Removes the element that equals `expiring`. */
  remove(expiring: KeyDeadline): void {
    const at = this.chunkFor(expiring);
    const chunk = this.chunks[at];
    const place = chunk === undefined ? 0 : countBefore(chunk, (other) => before(other, expiring));
    const found = chunk?.[place];
    if (found === undefined || before(expiring, found))
      throw new Error('table: a record has a deadline, but is not in the index of deadlines');
    if (expiring.system) this.systemCount--;
    chunk!.splice(place, 1);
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
    const whole = countBefore(this.chunks, (chunk) => chunk[chunk.length - 1]!.deadline <= time);
    const last = this.chunks[whole];
    let count = last === undefined ? 0 : countBefore(last, (expiring) => expiring.deadline <= time);
    for (let i = 0; i < whole; i++) count += this.chunks[i]!.length;
    return count - (this.systemCount === 0 ? 0 : this.expiredSystems(time));
  }

  private expiredSystems(time: number): number {
    let count = 0;
    for (const chunk of this.chunks) {
      if (chunk[0]!.deadline > time) break;
      for (const expiring of chunk) if (expiring.system && expiring.deadline <= time) count++;
    }
    return count;
  }
}
