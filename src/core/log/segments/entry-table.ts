/**
 * Term, length and location on disk of every entry, without its bytes. The base is the entry before the first
 * one; only its term is known. Rows take 20 bytes and are stored in fixed-size pages, so growing or trimming the table
 * never copies them.
 */
import { InvariantError } from '../../../shared/base/assert.js';

/** Where a record lies. Segment 0 means that the record is not on disk yet. */
interface Location {
  readonly segment: number;
  readonly offset: number;
  readonly length: number;
}

const PAGE_BITS = 10;
const PAGE_ROWS = 1 << PAGE_BITS;

class Page {
  readonly terms = new Float64Array(PAGE_ROWS);
  readonly segments = new Uint32Array(PAGE_ROWS);
  readonly offsets = new Uint32Array(PAGE_ROWS);
  readonly lengths = new Uint32Array(PAGE_ROWS);
}

export class EntryTable {
  #pages: Page[] = [];
  /** The row number of the first entry within `#pages[0]`. */
  #firstRow = 0;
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
    return index === this.base ? this.#baseTerm : this.#page(index).terms[this.#row(index)]!;
  }

  length(index: number): number {
    return this.#page(index).lengths[this.#row(index)]!;
  }

  location(index: number): Location {
    const row = this.#row(index);
    const page = this.#page(index);
    return { segment: page.segments[row]!, offset: page.offsets[row]!, length: page.lengths[row]! };
  }

  /**
   * Adds entry `index`, which replaces all entries from that index on and has no location on disk yet. Throws if it
   * would leave a gap, or if its term is lower than the term of the entry before it: terms never decrease along the log
   * (§5.4).
   */
  put(index: number, term: number, length: number): void {
    const fault = this.fault(index, term);
    if (fault) throw new InvariantError(`log: ${fault}`);
    this.#count = index - this.base;
    if (this.#firstRow + this.#count > this.#pages.length * PAGE_ROWS) this.#pages.push(new Page());
    const row = this.#row(index);
    const page = this.#page(index);
    page.terms[row] = term;
    page.segments[row] = 0;
    page.offsets[row] = 0;
    page.lengths[row] = length;
  }

  /** The reason why `put` would reject entry `index` of `term`; undefined if there is none. */
  fault(index: number, term: number): string | undefined {
    if (index <= this.base || index > this.last + 1) return `entry ${index} does not follow entry ${this.last}`;
    const previousTerm = this.term(index - 1);
    if (term < previousTerm) return `entry ${index} has term ${term}, the one before it ${previousTerm}`;
    return undefined;
  }

  /** Records where the entry was written. */
  place(index: number, segment: number, offset: number): void {
    const row = this.#row(index);
    const page = this.#page(index);
    page.segments[row] = segment;
    page.offsets[row] = offset;
  }

  /** Removes all entries. The next entry is `base` + 1, and the entry before it has `term`. */
  reset(base: number, term: number): void {
    this.#count = 0;
    this.base = base;
    this.#baseTerm = term;
    this.#pages = [];
    this.#firstRow = 0;
  }

  /** Sets the term of the base entry, which precedes the table's first entry. */
  rebase(term: number): void {
    this.#baseTerm = term;
  }

  /** Removes the entries up to and including `base`, which must be in the table, and frees their memory. */
  dropTo(base: number): void {
    const term = this.term(base);
    const droppedCount = base - this.base;
    this.#count -= droppedCount;
    this.base = base;
    this.#baseTerm = term;
    this.#pages.splice(0, (this.#firstRow + droppedCount) >>> PAGE_BITS);
    this.#firstRow = (this.#firstRow + droppedCount) % PAGE_ROWS;
  }

  /** Binary-searches for the last entry stored in `segment` or an earlier segment. Returns `base` if there is none. */
  lastIn(segment: number): number {
    let low = 0;
    let high = this.#count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const middleSegment = this.location(this.base + 1 + middle).segment;
      if (middleSegment !== 0 && middleSegment <= segment) low = middle + 1;
      else high = middle;
    }
    return this.base + low;
  }

  #page(index: number): Page {
    if (!(index > this.base && index <= this.last))
      throw new InvariantError(`log: no entry ${index}; it has ${this.base + 1} to ${this.last}`);
    return this.#pages[(index - this.base - 1 + this.#firstRow) >>> PAGE_BITS]!;
  }

  #row(index: number): number {
    return (index - this.base - 1 + this.#firstRow) & (PAGE_ROWS - 1);
  }
}
