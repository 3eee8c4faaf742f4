/** Listings that never end, beside commits of a given length. Time is simulated, in steps of one slice. */
import { expect, it } from 'vitest';
import { ReadBarrier } from '../../../src/core/replica/read-barrier.js';
import { fake } from '../../support/fake.js';

const sliceMs = 0.125;

function setUp() {
  const node = { now: 100, lastIndex: 0, slices: 0, wakeUps: 0 };
  const timers = new Map<() => void, number>();
  const after = (ms: number, callback: () => void) => {
    timers.set(callback, node.now + ms);
    return { cancel: () => void timers.delete(callback) };
  };
  const store = { applied: 0, deferredConnections: 20, resumeReads: () => ++node.slices < 0 };
  const barrier = new ReadBarrier(
    fake({
      env: { timers: { after }, clock: { monotonic: () => node.now } },
      options: {},
      store,
      log: { lastIndex: () => node.lastIndex },
      wake: () => void node.wakeUps++,
      application: { connections: { hasSpace: () => true, flush() {} } },
    }),
  );
  /** Returns a character for each step: `s` for a slice, and `.` for a pause. */
  const run = (ms: number): string =>
    Array.from({ length: ms / sliceMs }, () => {
      for (const [callback, at] of timers) if (at <= node.now && timers.delete(callback)) callback();
      const before = node.slices;
      // A paused node must sleep, and not ask for another iteration.
      expect(barrier.evaluate(node.now)).toBe(node.slices > before);
      node.now += sliceMs;
      return node.slices > before ? 's' : '.';
    }).join('');
  const commit = (ms: number): string => {
    node.lastIndex++;
    const steps = run(ms);
    store.applied++;
    return steps;
  };
  return { node, timers, run, commit };
}

it('listings do not pause without a commit', () => {
  expect(setUp().run(10)).toBe('s'.repeat(80));
});

it('listings pause after two slices of a commit, until it is applied', () => {
  const { timers, run, commit } = setUp();
  expect(commit(0.5) + commit(0.625) + run(0.5)).toBe('ss..ss...ssss');
  expect(timers.size).toBe(0);
});

it('a commit that stalls pauses listings once, and a timer wakes the node', () => {
  const { node, commit } = setUp();
  expect(commit(100)).toBe(`ss${'.'.repeat(8)}${'s'.repeat(790)}`);
  expect(node.wakeUps).toBe(1);
});

it.each([0.25, 0.5, 1, 1.25, 2, 5, 50])('listings keep 80 percent of the time beside commits of %d ms', (commitMs) => {
  const { node, commit } = setUp();
  for (let ms = 0; ms < 500; ms += commitMs) commit(commitMs);
  expect(node.slices * sliceMs).toBeGreaterThan(400);
});
