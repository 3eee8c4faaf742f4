import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { formatCompact, Histogram, median, spread, table, Xorshift32 } from '../../../src/apps/bench/statistics.js';

describe('the histogram', () => {
  it('overestimates a quantile by at most 1/64, and never underestimates it', () => {
    const values = fc.array(fc.integer({ min: 0, max: 2 ** 40 }), { minLength: 1, maxLength: 300 });
    fc.assert(
      fc.property(values, fc.double({ min: 0, max: 1, noNaN: true }), (list, q) => {
        const histogram = new Histogram();
        for (const value of list) histogram.add(value);
        const sorted = [...list].sort((a, b) => a - b);
        const exact = sorted[Math.max(1, Math.ceil(q * list.length)) - 1]!;
        const got = histogram.quantile(q);
        expect(got).toBeGreaterThanOrEqual(exact);
        expect(got).toBeLessThanOrEqual(exact + exact / 64);
      }),
    );
  });

  it('counts weights, and keeps sum and maximum exactly', () => {
    const histogram = new Histogram();
    histogram.add(10, 99);
    histogram.add(5000, 1);
    expect([histogram.count, histogram.max, histogram.mean]).toEqual([100, 5000, 59.9]);
    expect([histogram.quantile(0.5), histogram.quantile(0.99), histogram.quantile(1)]).toEqual([10, 10, 5000]);
  });

  it('merges its counts into another histogram', () => {
    const values = [0, 1, 63, 64, 65, 1000, 123_456_789];
    const [all, even, odd] = [new Histogram(), new Histogram(), new Histogram()];
    for (const [i, value] of values.entries()) {
      all.add(value, 2);
      (i % 2 ? odd : even).add(value, 2);
    }
    const sum = new Histogram();
    for (const { buckets, sum: of, max } of [even, odd]) sum.merge(JSON.parse(JSON.stringify(buckets)), of, max);
    expect(sum.buckets).toEqual(all.buckets);
    expect([sum.count, sum.mean, sum.max]).toEqual([all.count, all.mean, all.max]);
  });

  it('reports 0 for quantiles and the mean when empty', () => {
    expect([new Histogram().quantile(0.99), new Histogram().mean]).toEqual([0, 0]);
  });
});

describe('summaries', () => {
  it('show the median of the repeats and their spread', () => {
    expect(median([3, 1, 2])).toBe(2);
    expect(median([4, 1, 2, 3])).toBe(2.5);
    expect(spread([90, 100, 120])).toBeCloseTo(0.3);
    expect([median([]), spread([])]).toEqual([0, 0]);
  });

  it('shorten numbers to three digits', () => {
    expect([1_234_567, 12_345, 999, 12.34, 0.5].map(formatCompact)).toEqual([
      '1.23 M',
      '12.3 k',
      '999',
      '12.3',
      '0.500',
    ]);
  });

  it('align columns', () => {
    expect(
      table([
        ['op', 'n'],
        ['set', '10'],
      ]),
    ).toBe('op    n\nset  10\n');
  });
});

describe('the random number generator', () => {
  it('generates reproducible numbers below a bound, and valid permutations', () => {
    const [a, b] = [new Xorshift32(5), new Xorshift32(5)];
    const drawn = Array.from({ length: 1000 }, () => a.below(10));
    expect(drawn).toEqual(Array.from({ length: 1000 }, () => b.below(10)));
    expect(new Set(drawn)).toEqual(new Set([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]));
    const order = new Xorshift32(1).permutation(100);
    expect([...order].sort((x, y) => x - y)).toEqual(Array.from({ length: 100 }, (_, i) => i));
    expect([...order]).not.toEqual([...order].sort((x, y) => x - y));
  });
});
