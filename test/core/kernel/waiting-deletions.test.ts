/** Deletions that wait to leave table and index (assembly/table/version.ts), while the state around them changes. */
import { describe, expect, test } from 'vitest';
import { OrderCheck } from './order-check.js';
import { type Build, builds, bytesOf, del, Snapshot, set, TestKernel, wipe } from './support.js';

const range = (from: number, to: number): string[] =>
  Array.from({ length: to - from }, (_, i) => String(from + i).padStart(5, '0'));
const sets = (keys: string[]): Buffer[] => keys.map((key) => set(key, ''));

const KEYS = 3_000;
/** One more would fill the batch. */
const WAITING = 127;

function withWaiting(build: Build): TestKernel {
  const kernel = new TestKernel(build);
  kernel.run(...sets(range(0, KEYS)));
  kernel.run(del(...range(0, WAITING)));
  expect(kernel.call('leavingKeys')).toBe(WAITING);
  return kernel;
}

function expectOnly(kernel: TestKernel, keys: string[]): void {
  expect(new OrderCheck(kernel).keys()).toEqual(keys);
  const [list, bytes] = [kernel.kernel.constant('SCAN_BASE'), kernel.kernel.constant('SCAN_SIZE')];
  const usedSlots = Number(kernel.call64('listRange', 0n, 1n << 36n, list, 0, bytes / 4));
  expect(usedSlots).toBe(keys.length);
  expect(kernel.records).toBe(keys.length);
}

describe.each(builds)('pending deletions in the %s kernel', (build) => {
  test('a wipe frees pending deletions too, without losing keys that are written again', () => {
    const kernel = withWaiting(build);
    kernel.run(wipe(), ...sets(range(0, 3)));
    expect(kernel.call('leavingKeys')).toBe(WAITING - 3);
    while (kernel.call('sweep') !== 0);
    expectOnly(kernel, range(0, 3));
  });

  test('are completed before a sweep starts, so the sweep visits no freed record', () => {
    const kernel = new TestKernel(build);
    const hashOf = (key: string) => BigInt.asUintN(64, kernel.call64('hashKey', kernel.put(bytesOf(key)), key.length));
    const keys = range(0, 100);
    kernel.run(...sets(keys));
    // A freed deletion does no visible harm, so this looks at the list itself. That of the highest hashes comes last.
    kernel.run(del(keys.reduce((a, b) => (hashOf(a) > hashOf(b) ? a : b))));
    kernel.run(wipe());
    expect(kernel.call('leavingKeys')).toBe(1);
    const deletion = kernel.call('leavingRecord', 0) >>> 0;
    kernel.call('sweep');
    const list = kernel.kernel.constant('SCAN_BASE') >>> 2;
    expect([...kernel.kernel.u32.slice(list, list + keys.length)]).not.toContain(deletion);
    expectOnly(kernel, []);
  });

  test('are removed from the correct slots during and after a table resize', () => {
    for (const generations of [1, 2]) {
      const kernel = withWaiting(build);
      const wanted = kernel.call('tableGeneration') + generations;
      let end = KEYS;
      for (; kernel.call('tableGeneration') < wanted; end += 200) kernel.run(...sets(range(end, end + 200)));
      expect(kernel.call('tableMoving')).toBe(generations % 2);
      expect(kernel.call('leavingKeys')).toBe(WAITING);
      expectOnly(kernel, range(WAITING, end));
    }
  });

  test('are excluded from snapshots, and are discarded when a snapshot is loaded', () => {
    const kernel = withWaiting(build);
    const snapshot = new Snapshot(kernel);
    snapshot.rest();
    expect(kernel.call('leavingKeys')).toBe(WAITING);
    kernel.call('loadBegin');
    for (const chunk of snapshot.chunks) expect(kernel.call('loadChunk', kernel.put(chunk), chunk.length)).toBe(0);
    kernel.call('publish');
    expectOnly(kernel, range(WAITING, KEYS));
  });
});
