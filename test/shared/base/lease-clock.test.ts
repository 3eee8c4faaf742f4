import { describe, expect, it } from 'vitest';
import { leaseClock } from '../../../src/shared/base/lease-clock.js';

function setUp() {
  const time = { monotonic: 100, wall: 1_000 };
  const now = leaseClock({ monotonic: () => time.monotonic, wall: () => Math.floor(time.wall) });
  const pass = (monotonic: number, wall = monotonic): number => {
    const before = now();
    time.monotonic += monotonic;
    time.wall += wall;
    return now() - before;
  };
  return { pass };
}

describe('the lease clock', () => {
  it('runs like the monotonic clock, however often it is read', () => {
    const { pass } = setUp();
    let passed = 0;
    for (let i = 0; i < 1_000; i++) passed += pass(0.3);
    expect(passed).toBeCloseTo(300);
  });

  it('includes time during which the monotonic clock was stopped, as in a system suspend', () => {
    const { pass } = setUp();
    expect(pass(1, 5_000)).toBeGreaterThan(4_990);
    expect(pass(10)).toBeCloseTo(10);
    // Each sleep is shorter than the difference that the clocks may have.
    let passed = 0;
    for (let i = 0; i < 100; i++) passed += pass(0, 4);
    expect(passed).toBeGreaterThan(390);
  });

  it('never goes backwards, and still detects a suspend after the wall clock was set back', () => {
    const { pass } = setUp();
    expect(pass(10, -100_000)).toBeCloseTo(10);
    expect(pass(0, 400)).toBeGreaterThan(390);
  });
});
