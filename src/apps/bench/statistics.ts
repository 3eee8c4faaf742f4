/**
 * Statistics for benchmarks: a histogram of durations that is cheap to fill, and summaries of repeated measurements.
 *
 * The histogram is log-linear. Below 64 each unit has its own bucket; above, each doubling has 64 buckets. So a value
 * that is read back is at most 1/64 off. The caller chooses the unit (nanoseconds or microseconds here). Values may go
 * up to 2^45.
 */

const SUB_BITS = 6;
const SUB_BUCKETS = 1 << SUB_BITS;
const DOUBLINGS = 40;

export class Histogram {
  count = 0;
  sum = 0;
  max = 0;
  readonly #buckets = new Float64Array(SUB_BUCKETS * (DOUBLINGS + 1));

  /** Adds `value` (0 or more) `weight` times. The buckets ignore its fraction; `mean` and `max` do not. */
  add(value: number, weight = 1): void {
    const index = bucketOf(value);
    this.#buckets[index] = this.#buckets[index]! + weight;
    this.count += weight;
    this.sum += value * weight;
    if (value > this.max) this.max = value;
  }

  /**
   * The value that a fraction `quantile` (0 … 1) of all values does not exceed; 0 if the histogram is empty. Never
   * above `max`.
   */
  quantile(quantile: number): number {
    const targetRank = Math.max(1, Math.ceil(quantile * this.count));
    let cumulativeCount = 0;
    for (let i = 0; i < this.#buckets.length; i++) {
      cumulativeCount += this.#buckets[i]!;
      if (cumulativeCount >= targetRank && cumulativeCount > 0) return Math.min(upperEdge(i), this.max);
    }
    return this.max;
  }

  get mean(): number {
    return this.count === 0 ? 0 : this.sum / this.count;
  }

  /** The non-empty buckets as [upper bound, count] pairs, for sending to another process. */
  get buckets(): Buckets {
    const pairs: [number, number][] = [];
    this.#buckets.forEach((count, i) => {
      if (count > 0) pairs.push([upperEdge(i), count]);
    });
    return pairs;
  }

  /** Adds what another histogram counted, given its exact sum and maximum. */
  merge(buckets: Buckets, sum: number, max: number): void {
    for (const [value, count] of buckets) {
      this.#buckets[bucketOf(value)]! += count;
      this.count += count;
    }
    this.sum += sum;
    this.max = Math.max(this.max, max);
  }
}

export type Buckets = readonly (readonly [value: number, count: number])[];

function bucketOf(value: number): number {
  if (value < SUB_BUCKETS) return Math.max(0, Math.floor(value));
  const exponent = Math.min(Math.floor(Math.log2(value)), SUB_BITS + DOUBLINGS - 1);
  const shift = exponent - SUB_BITS;
  const subBucket = Math.min(Math.floor(value / 2 ** shift) - SUB_BUCKETS, SUB_BUCKETS - 1);
  return SUB_BUCKETS * (shift + 1) + subBucket;
}

/** The largest integer in the bucket. */
function upperEdge(index: number): number {
  if (index < SUB_BUCKETS) return index;
  const shift = Math.floor(index / SUB_BUCKETS) - 1;
  return (SUB_BUCKETS + (index % SUB_BUCKETS) + 1) * 2 ** shift - 1;
}

/** The median; 0 for an empty list. */
export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const half = sorted.length >> 1;
  if (sorted.length === 0) return 0;
  return sorted.length % 2 === 1 ? sorted[half]! : (sorted[half - 1]! + sorted[half]!) / 2;
}

/** (largest − smallest) / median: the relative spread of repeated measurements; 0 for an empty list. */
export function spread(values: readonly number[]): number {
  const middle = median(values);
  return middle === 0 ? 0 : (Math.max(...values) - Math.min(...values)) / middle;
}

/**
 * A small random number generator (xorshift32) for benchmark data. The same seed gives the same numbers on every
 * machine.
 */
export class Xorshift32 {
  #state: number;
  constructor(seed: number) {
    this.#state = seed >>> 0 || 0x9e3779b9;
  }

  /** A random integer in [0, bound). */
  below(bound: number): number {
    let x = this.#state;
    x ^= x << 13;
    x ^= x >>> 17;
    x ^= x << 5;
    this.#state = x >>> 0;
    return Math.floor((this.#state / 0x1_0000_0000) * bound);
  }

  /** The numbers 0 … length − 1 in random order. */
  permutation(length: number): Uint32Array {
    const order = new Uint32Array(length);
    for (let i = 0; i < length; i++) {
      const j = this.below(i + 1);
      order[i] = order[j]!;
      order[j] = i;
    }
    return order;
  }
}

/** Rounds to three digits: 1234567 → `1.23 M`, 12345 → `12.3 k`. */
export function formatCompact(value: number): string {
  if (value >= 1e6) return `${(value / 1e6).toPrecision(3)} M`;
  if (value >= 1e3) return `${(value / 1e3).toPrecision(3)} k`;
  return value >= 100 ? value.toFixed(0) : value.toPrecision(3);
}

/** Formats a table. The first column is aligned left, the others right. */
export function table(rows: readonly (readonly string[])[]): string {
  const columns = Math.max(0, ...rows.map((row) => row.length));
  const widths = Array.from({ length: columns }, (_, i) => Math.max(...rows.map((row) => row[i]?.length ?? 0)));
  return rows
    .map((row) => row.map((c, i) => (i === 0 ? c.padEnd(widths[i]!) : c.padStart(widths[i]!))).join('  '))
    .map((line) => `${line.trimEnd()}\n`)
    .join('');
}

/** Reports a step of a benchmark. Standard output is for results alone. */
export function progress(text: string): void {
  process.stderr.write(`${text}\n`);
}
