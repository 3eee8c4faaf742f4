/** Answers a range in steps. Each may use another view of the same revision, so the store may change in between. */
import { addCost } from '../../budget/deferred-cost.js';
import { refusal } from './errors.js';
import { Flag, type Range } from './requests.js';
import type { KeyValue, View } from './view.js';

/** A sort holds its keys in memory, and runs without a pause. */
export const maxSortedKeys = 100_000;
/** A step examines this many keys, or fewer with long values. */
const keysPerStep = 1_000;
const bytesPerKey = 256;
export const stepBytes = keysPerStep * bytesPerKey;

const Order = { none: 0, ascending: 1, descending: 2 } as const;
/** By the numbers of etcd's `SortTarget`. */
const sortFields = ['key', 'version', 'creation', 'revision', 'value'] as const;

const tooManyToSort = refusal(
  'resourceExhausted',
  `a range that is not in ascending order of keys can return ${maxSortedKeys} keys; set a lower limit`,
);

export const compare = <T>(a: T, b: T): number => (a < b ? -1 : Number(a > b));

type Candidate = readonly [key: string, sortValue: string | number];
const bytesOf = ([key, sortValue]: Candidate): number =>
  100 + key.length + (typeof sortValue === 'string' ? sortValue.length : 0);

export class RangeScan {
  /** The number of keys in the range, whatever the limit and the bounds. */
  count = 0;
  isDone = false;
  /** The memory of the keys that wait for the sort. */
  heldBytes = 0;
  readonly #request: Range;
  readonly #limit: number;
  readonly #isSorted: boolean;
  /** How many of the keys that are within the bounds must be read. */
  readonly #needed: number;
  /** Undefined once all keys have been examined. */
  #from: string | undefined;
  #matches = 0;
  #candidates: Candidate[] = [];

  constructor(request: Range) {
    const [, [from], flags, limit, , order, target, bounds] = request;
    this.#request = request;
    this.#from = from;
    this.#limit = limit > 0 ? limit : Number.POSITIVE_INFINITY;
    this.#isSorted = order === Order.descending || target !== 0;
    // Without an order, etcd sorts only the first keys.
    const readsAll = this.#isSorted && (order !== Order.none || bounds.length > 0);
    // A key beyond the limit is read only for its order or bounds, because its value may be gone.
    const extra = Number(this.#isSorted || bounds.length > 0);
    this.#needed = flags & Flag.countOnly ? 0 : readsAll ? Number.POSITIVE_INFINITY : this.#limit + extra;
  }

  get hasMore(): boolean {
    return (this.#needed === this.#limit ? this.count : this.#matches) > this.#limit;
  }

  /** Returns the next keys of the reply. */
  step(view: View): KeyValue[] {
    const found: KeyValue[] = [];
    const bytes = this.#from === undefined ? 0 : this.#examine(view, this.#from, found);
    if (this.#from === undefined) this.#takeSorted(view, stepBytes - bytes, found);
    return this.#request[2] & Flag.keysOnly ? found.map((one) => ({ ...one, value: '' })) : found;
  }

  #examine(view: View, from: string, found: KeyValue[]): number {
    let bytes = 0;
    for (const key of view.keys([from, this.#request[1][1]])) {
      this.#from = key;
      if (bytes >= stepBytes) return bytes;
      bytes += bytesPerKey + key.length;
      if (this.#matches >= this.#needed) {
        this.count += Number(view.has(key));
        continue;
      }
      const one = view.get(key);
      if (!one) continue;
      this.count++;
      bytes += one.value.length;
      if (!this.#isWithinBounds(one)) continue;
      this.#matches++;
      if (this.#isSorted) this.#addCandidate([key, one[sortFields[this.#request[6]]!]]);
      else if (!this.hasMore) found.push(one);
    }
    this.#from = undefined;
    this.#sort();
    this.#candidates.reverse();
    return bytes;
  }

  #isWithinBounds({ revision, creation }: KeyValue): boolean {
    const [min = 0, max = 0, minCreation = 0, maxCreation = 0] = this.#request[7];
    return (
      revision >= min &&
      (!max || revision <= max) &&
      creation >= minCreation &&
      (!maxCreation || creation <= maxCreation)
    );
  }

  #addCandidate(candidate: Candidate): void {
    this.heldBytes += bytesOf(candidate);
    const count = this.#candidates.push(candidate);
    if (Math.min(count, this.#limit) > maxSortedKeys) throw tooManyToSort;
    if (count > 2 * this.#limit) this.#sort();
  }

  /** The sort is stable, so equal values stay in the order of their keys. */
  #sort(): void {
    const sign = this.#request[5] === Order.descending ? -1 : 1;
    addCost(20 * this.#candidates.length);
    this.#candidates.sort((a, b) => sign * compare(a[1], b[1]));
    while (this.#candidates.length > this.#limit) this.heldBytes -= bytesOf(this.#candidates.pop()!);
  }

  #takeSorted(view: View, maxBytes: number, found: KeyValue[]): void {
    for (let bytes = 0; bytes < maxBytes && this.#candidates.length > 0; ) {
      const candidate = this.#candidates.pop()!;
      const one = view.get(candidate[0])!;
      this.heldBytes -= bytesOf(candidate);
      bytes += bytesPerKey + one.key.length + one.value.length;
      found.push(one);
    }
    this.isDone = this.#candidates.length === 0;
  }
}
