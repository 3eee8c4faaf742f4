import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { type Build, builds, commit, del, set, setFor, TestKernel, wipe } from './support.js';

/** The simplest versioned store: a full copy of every revision. */
class Model {
  private readonly states = new Map<bigint, Map<string, string>>([[0n, new Map()]]);
  now = new Map<string, string>();

  keep(revision: bigint): void {
    this.states.set(revision, new Map(this.now));
  }
  at(revision: bigint): Map<string, string> {
    return this.states.get(revision)!;
  }
}

type Step =
  | { readonly kind: 'write'; readonly writes: readonly (readonly [number, number])[]; readonly together: boolean }
  | { readonly kind: 'wipe' }
  | { readonly kind: 'pin' }
  | { readonly kind: 'unpin'; readonly which: number };

/** Value 0 deletes. */
const write = fc.tuple(fc.nat(11), fc.nat(4));
const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.record({
      kind: fc.constant('write' as const),
      writes: fc.array(write, { minLength: 1, maxLength: 12 }),
      together: fc.boolean(),
    }),
  },
  { weight: 1, arbitrary: fc.constant({ kind: 'wipe' as const }) },
  { weight: 2, arbitrary: fc.constant({ kind: 'pin' as const }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('unpin' as const), which: fc.nat(100) }) },
);

const keys = Array.from({ length: 12 }, (_, i) => `key${i}`);

class Checked {
  readonly kernel: TestKernel;
  private readonly model = new Model();
  private readonly pins: bigint[] = [];

  constructor(build: Build) {
    this.kernel = new TestKernel(build);
  }

  private operation(key: number, value: number): Buffer {
    const name = keys[key]!;
    if (value === 0) {
      this.model.now.delete(name);
      return del(name);
    }
    const text = `${'v'.repeat(value * 20)}${key}`;
    this.model.now.set(name, text);
    return set(name, text);
  }

  take(step: Step): void {
    if (step.kind === 'write') {
      const operations = step.writes.map(([key, value]) => this.operation(key, value));
      expect(this.kernel.run(...(step.together ? [commit([], ...operations)] : operations)).outcome).toBe(0);
      this.model.keep(this.kernel.published);
    } else if (step.kind === 'wipe') {
      expect(this.kernel.run(wipe()).outcome).toBe(0);
      this.model.now.clear();
      this.model.keep(this.kernel.published);
    } else if (step.kind === 'pin') {
      this.pins.push(this.kernel.pin());
    } else if (this.pins.length > 0) {
      this.kernel.unpin(this.pins.splice(step.which % this.pins.length, 1)[0]!);
    }
  }

  check(): void {
    this.kernel.call('sweep');
    for (const revision of new Set([...this.pins, this.kernel.published])) {
      const state = this.model.at(revision);
      for (const key of keys) expect(this.kernel.getAt(key, revision), `${key} at ${revision}`).toBe(state.get(key));
      expect(new Map(this.kernel.scan(revision))).toEqual(state);
    }
    for (const key of keys) expect(this.kernel.getCurrent(key)).toBe(this.model.now.get(key));
    expect(this.kernel.stats().keys).toBe(this.model.now.size);
  }

  /** Releases everything, and checks that nothing is left. */
  end(): void {
    for (const revision of this.pins.splice(0)) this.kernel.unpin(revision);
    // The second pass takes what waited for an older version.
    for (let pass = 0; pass < 2; pass++) while (this.kernel.call('sweep') !== 0);
    expect(this.kernel.records).toBe(this.model.now.size);
    this.kernel.run(del(...keys));
    expect(this.kernel.records).toBe(0);
    expect(this.kernel.call('tableKeys')).toBe(0);
    expect(this.kernel.stats()).toMatchObject({ keys: 0, logical: 0, hash: 0n });
  }
}

describe.each(builds)('record versions in the %s kernel', (build) => {
  test('every pin sees the state published when it was taken, and releasing the pins frees the memory', () => {
    fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
        const checked = new Checked(build);
        for (const s of steps) {
          checked.take(s);
          checked.check();
        }
        checked.end();
      }),
      { numRuns: build === 'test-release' ? 150 : 60 },
    );
  });

  test('repeated updates of a key keep exactly one old version for a pinned revision', () => {
    const kernel = new TestKernel(build);
    kernel.run(set('hot', 'first'));
    const pin = kernel.pin();
    for (let i = 0; i < 1000; i++) kernel.run(set('hot', `value ${i}`), set('hot', `again ${i}`));
    expect(kernel.records).toBe(2);
    expect(kernel.getAt('hot', pin)).toBe('first');
    kernel.unpin(pin);
    expect(kernel.records).toBe(1);
  });

  test('pins of the same revision are counted separately', () => {
    const kernel = new TestKernel(build);
    kernel.run(set('k', 'old'));
    const pins = [kernel.pin(), kernel.pin(), kernel.pin()];
    kernel.run(set('k', 'new'));
    kernel.unpin(pins[0]!);
    kernel.unpin(pins[1]!);
    expect(kernel.getAt('k', pins[2]!)).toBe('old');
    kernel.unpin(pins[2]!);
    expect(kernel.records).toBe(1);
    expect(() => kernel.unpin(pins[2]!)).toThrow(/not pinned/);
  });

  test('releasing a pin frees its ten thousand old versions in slices', () => {
    const kernel = new TestKernel(build);
    const count = 10_000;
    const all = (value: string) => {
      for (let i = 0; i < count; i += 1000) {
        kernel.run(...Array.from({ length: 1000 }, (_, j) => set(`key ${i + j}`, value)));
      }
    };
    all('old');
    const pin = kernel.pin();
    all('new');
    expect(kernel.records).toBe(2 * count);
    kernel.unpin(pin);
    const left = kernel.records;
    expect(left).toBeGreaterThan(count + 8000);
    let calls = 0;
    while (kernel.records > count) {
      const before = kernel.records;
      kernel.call('reclaim', 1000);
      expect(before - kernel.records).toBeLessThanOrEqual(1000);
      calls++;
    }
    expect(calls).toBeGreaterThanOrEqual(9);
    expect(kernel.getCurrent('key 77')).toBe('new');
  });

  test('a deleted key stays visible at a pinned revision, and only a tombstone remains once the pin is released', () => {
    const kernel = new TestKernel(build);
    kernel.run(set('a', '1'), set('b', '2'));
    const pin = kernel.pin();
    kernel.run(del('a', 'b'));
    kernel.run(set('b', '3'));
    expect(kernel.getAt('a', pin)).toBe('1');
    expect(kernel.getAt('b', pin)).toBe('2');
    expect(kernel.getCurrent('a')).toBeUndefined();
    expect(kernel.getCurrent('b')).toBe('3');
    kernel.unpin(pin);
    expect(kernel.records).toBe(1);
    expect(kernel.call('tableKeys')).toBe(1);
  });

  test('a wipe removes all keys at once, with or without a TTL, and frees their memory in slices', () => {
    const kernel = new TestKernel(build);
    const count = 10_000;
    const fill = (from: number) => {
      for (let i = from; i < from + count; i += 1000) {
        kernel.run(...Array.from({ length: 1000 }, (_, j) => setFor(`key ${i + j}`, 'v', 1 + ((i + j) % 3))));
      }
    };
    fill(0);
    const pin = kernel.pin();
    const { revision } = kernel.stats();
    kernel.run(wipe());
    expect(kernel.stats()).toMatchObject({ revision: revision + 1, keys: 0, logical: 0, hash: 0n });
    expect(kernel.call('expiryFirst')).toBe(0);
    expect(kernel.records).toBe(count);
    expect(kernel.call('sweep')).toBe(0);
    expect(kernel.getAt('key 7', pin)).toBe('v');
    kernel.unpin(pin);
    fill(count / 2);
    expect(kernel.stats().keys).toBe(count);
    let calls = 1;
    for (; kernel.call('sweep') !== 0; calls++);
    expect(calls).toBeGreaterThan(1);
    expect(kernel.records).toBe(count);
    expect(kernel.call('tableKeys')).toBe(count);
    kernel.run(wipe(), wipe());
    expect(kernel.stats().revision).toBe(revision + 2 + count);
  });

  test('many pins, released in any order, retain only the versions that they can see', () => {
    const kernel = new TestKernel(build);
    const pins: bigint[] = [];
    for (let i = 0; i < 300; i++) {
      kernel.run(set('k', `${i}`));
      pins.push(kernel.pin());
    }
    // Every second one, then from the middle outwards.
    const order = [
      ...pins.filter((_, i) => i % 2 === 0),
      ...pins.filter((_, i) => i % 2 === 1).sort((a, b) => Number((a - 150n) ** 2n - (b - 150n) ** 2n)),
    ];
    let left = 300;
    for (const pin of order) {
      kernel.unpin(pin);
      left--;
      const newestPinned = order.slice(order.indexOf(pin) + 1).includes(300n) ? 0 : 1;
      expect(kernel.records).toBe(left + newestPinned);
    }
  });
});
