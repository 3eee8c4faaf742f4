import { afterEach, expect, it, vi } from 'vitest';
import { realClock } from '../../src/env/real-time.js';

afterEach(() => vi.restoreAllMocks());

it('the CPU clock is user plus system time in ms, sampled at most once per millisecond', () => {
  const now = vi.spyOn(performance, 'now').mockReturnValue(1e9);
  const usage = vi.spyOn(process, 'cpuUsage').mockReturnValue({ user: 5_000, system: 2_000 });
  expect(realClock.cpu()).toBe(7);
  usage.mockReturnValue({ user: 5_500, system: 2_000 });
  now.mockReturnValue(1e9 + 0.5);
  expect(realClock.cpu()).toBe(7);
  now.mockReturnValue(1e9 + 200);
  expect(realClock.cpu()).toBe(7.5);
});
