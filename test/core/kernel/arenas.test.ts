/** The arenas and their cleaner (assembly/memory/arenas.ts) against a map of values. */
import { expect, test } from 'vitest';
import { bytesOf, Dice, TestKernel } from './support.js';

/** An item's owner is the address of its handle here. */
class Model {
  readonly k: TestKernel;
  readonly values = new Map<number, string>();
  moves = 0;

  constructor(segments: number, segmentBytes: number) {
    this.k = new TestKernel('test-debug', 1, 0, { bytes: segments * segmentBytes, segmentBytes });
  }

  handleOf = (owner: number): number => this.k.kernel.u32[owner / 4]!;

  /** Returns false if the arenas are full. */
  set(slot: number, value: string): boolean {
    const { k, values } = this;
    const owner = k.kernel.constant('STAGE_BASE') + 4 * slot;
    if (values.has(owner)) k.call('freeItem', this.handleOf(owner), values.get(owner)!.length);
    values.delete(owner);
    while (!k.call('reserveItem')) if (!this.clean()) return false;
    k.kernel.u32[owner / 4] = k.call('putItem', owner, k.put(bytesOf(value)), value.length);
    values.set(owner, value);
    return true;
  }

  clean(): boolean {
    if (!this.k.call('isCleaningDue')) return false;
    const owner = this.k.call('itemOwner', this.k.call('nextToClean'));
    if (owner !== 0) this.k.call('moveItem', owner, this.values.get(owner)!.length);
    this.moves += Number(owner !== 0);
    return true;
  }

  check(): void {
    for (const [owner, value] of this.values) {
      expect(this.k.call('isItem', this.handleOf(owner), value.length)).toBe(1);
      this.k.call('readItem', this.handleOf(owner), 0, this.k.at, value.length);
      expect(this.k.text(this.k.at, value.length) === value).toBe(true);
    }
  }
}

test.each([
  { segments: 300, segmentBytes: 1_024, slots: 1_000, longest: 400, steps: 20_000, fills: false },
  { segments: 4, segmentBytes: 4_096, slots: 100, longest: 400, steps: 20_000, fills: true },
  { segments: 6, segmentBytes: 2 ** 23, slots: 30, longest: 2 ** 20, steps: 200, fills: false },
])('arenas of $segments segments of $segmentBytes bytes preserve every value under random operations', (sizes) => {
  const [model, dice] = [new Model(sizes.segments, sizes.segmentBytes), new Dice(1)];
  let refused = 0;
  for (let step = 1; step <= sizes.steps; step++) {
    if (!model.set(dice.below(sizes.slots), ''.padEnd(1 + dice.below(sizes.longest), `${step},`))) refused++;
    if (dice.below(3) === 0) model.clean();
    if (step % (sizes.steps / 5) === 0) model.check();
  }
  expect(refused > 0).toBe(sizes.fills);
  expect(refused).toBeLessThan(0.8 * sizes.steps);
  expect(model.moves).toBeGreaterThan(sizes.steps / 10);
});

test('arena handles can address more than 32 GiB, and a torn handle is refused', () => {
  const model = new Model(4_200, 16);
  for (let slot = 0; slot < 4_150; slot++) model.set(slot, `value ${slot}`);
  expect(Math.max(...[...model.values.keys()].map(model.handleOf))).toBeGreaterThan(2 ** 31);
  model.check();
  for (const [handle, length] of [
    [4_190 << 19, 1],
    [2 ** 19 - 2, 100],
    [1, 2 ** 20 + 1],
    [1, -1],
  ] as const)
    expect(model.k.call('isItem', handle, length)).toBe(0);
});

test("readers on other threads must retry before an item's memory is reused", () => {
  const model = new Model(4, 1_024);
  model.k.call('allowReaders');
  model.k.call('publish');
  const [first, second] = ['old', 'new'].map((value) => {
    model.set(0, value);
    const epoch = model.k.kernel.u32[model.k.kernel.constant('READERS_STATE') / 4];
    return { handle: model.handleOf([...model.values.keys()][0]!), epoch };
  });
  expect(second!.handle).toBe(first!.handle);
  expect(second!.epoch).not.toBe(first!.epoch);
});
