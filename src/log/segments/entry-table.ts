/**
 * Term, length and location on disk of every entry, without its bytes. A row takes 20 bytes in typed arrays. Row i
 * describes entry base + 1 + i. The base is the entry before the first one; only its term is known.
 */
import { InvariantError } from '../../assert/assert.js';

/** Where a record lies. Segment 0 means that the record is not on disk yet. */
interface Location {
  readonly segment: number;
  readonly offset: number;
  readonly length: number;
}

const FIRST_CAPACITY = 64;

function copyInto<T extends Float64Array | Uint32Array>(rows: T, made: T): T {
  made.set(rows);
  return made;
}

export class EntryTable {
  #terms = new Float64Array(FIRST_CAPACITY);
  #segments = new Uint32Array(FIRST_CAPACITY);
  #offsets = new Uint32Array(FIRST_CAPACITY);
  #lengths = new Uint32Array(FIRST_CAPACITY);
  #count = 0;
  /** Index of the entry before the first. */
  base = 0;
  #baseTerm = 0;

  /** Index of the last entry; the base when there is none. */
  get last(): number {
    return this.base + this.#count;
  }

  /** Term of entry `index`, or of the base. */
  term(index: number): number {
    return index === this.base ? this.#baseTerm : this.#terms[this.#row(index)]!;
  }

  length(index: number): number {
    return this.#lengths[this.#row(index)]!;
  }

  location(index: number): Location {
    const row = this.#row(index);
    return { segment: this.#segments[row]!, offset: this.#offsets[row]!, length: this.#lengths[row]! };
  }

  /**
   * Adds entry `index`, which replaces all entries from that index on and has no location on disk yet. Throws if it
   * would leave a gap, or if its term is lower than the term of the entry before it: terms never decrease along the log
   * (§5.4).
   */
  put(index: number, term: number, length: number): void {
    const fault = this.fault(index, term);
    if (fault) throw new InvariantError(`log: ${fault}`);
    const row = index - this.base - 1;
    if (row >= this.#terms.length) this.#resize(0, this.#terms.length * 2);
    this.#terms[row] = term;
    this.#segments[row] = 0;
    this.#offsets[row] = 0;
    this.#lengths[row] = length;
    this.#count = row + 1;
  }

  /** The reason why `put` would reject entry `index` of `term`; undefined if there is none. */
  fault(index: number, term: number): string | undefined {
    if (index <= this.base || index > this.last + 1) return `entry ${index} does not follow entry ${this.last}`;
    const before = this.term(index - 1);
    if (term < before) return `entry ${index} has term ${term}, the one before it ${before}`;
    return undefined;
  }

  /** Records where the entry was written. */
  place(index: number, segment: number, offset: number): void {
    const row = this.#row(index);
    this.#segments[row] = segment;
    this.#offsets[row] = offset;
  }

  /** Removes all entries. The next entry is `base` + 1, and the entry before it has `term`. */
  reset(base: number, term: number): void {
    this.#count = 0;
    this.base = base;
    this.#baseTerm = term;
    this.#resize(0, FIRST_CAPACITY);
  }

  /** Sets the term of the base. */
  rebase(term: number): void {
    this.#baseTerm = term;
  }

  /** Removes the entries up to and including `base`, which must be in the table, and frees their memory. */
  dropTo(base: number): void {
    const term = this.term(base);
    const from = base - this.base;
    this.#count -= from;
    this.base = base;
    this.#baseTerm = term;
    let capacity = FIRST_CAPACITY;
    while (capacity < this.#count) capacity *= 2;
    this.#resize(from, capacity);
  }

  /**
   * The last entry in a segment up to `segment`; the base if there is none. Segment numbers never decrease along the
   * log, so this is a binary search.
   */
  lastIn(segment: number): number {
    let low = 0;
    let high = this.#count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const at = this.#segments[middle]!;
      if (at !== 0 && at <= segment) low = middle + 1;
      else high = middle;
    }
    return this.base + low;
  }

  #row(index: number): number {
    if (!(index > this.base && index <= this.last))
      throw new InvariantError(`log: no entry ${index}; it has ${this.base + 1} to ${this.last}`);
    return index - this.base - 1;
  }

  /** Moves the rows from `from` on into new arrays of `capacity` rows. */
  #resize(from: number, capacity: number): void {
    const to = from + this.#count;
    this.#terms = copyInto(this.#terms.subarray(from, to), new Float64Array(capacity));
    this.#segments = copyInto(this.#segments.subarray(from, to), new Uint32Array(capacity));
    this.#offsets = copyInto(this.#offsets.subarray(from, to), new Uint32Array(capacity));
    this.#lengths = copyInto(this.#lengths.subarray(from, to), new Uint32Array(capacity));
  }
}
