import { uptime } from 'node:os';
import { afterEach, expect, it, vi } from 'vitest';
import { realClock } from '../../../src/shared/env/real-time.js';

vi.mock('node:os', () => ({ uptime: vi.fn(() => performance.now() / 1_000) }));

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

it('a system that denies its uptime stops no node, and confirms no suspension', async () => {
  vi.mocked(uptime).mockImplementation(() => {
    throw new Error('uv_uptime returned EPERM');
  });
  vi.resetModules();
  const { realClock: clock } = await import('../../../src/shared/env/real-time.js');
  const realWall = Date.now;
  vi.spyOn(Date, 'now').mockImplementation(() => realWall() + 3_600_000);
  expect(clock.elapsed()).toBeLessThanOrEqual(clock.monotonic());
});

it('the elapsed time includes a suspension, which the uptime confirms, and no setting of the wall clock', () => {
  const hourMs = 3_600_000;
  const realWall = Date.now;
  const hoursGained = (wallHours: number, uptimeHours: number) => {
    vi.spyOn(Date, 'now').mockImplementation(() => realWall() + wallHours * hourMs);
    vi.mocked(uptime).mockImplementation(() => (performance.now() + uptimeHours * hourMs) / 1_000);
    return Math.abs(Math.round((realClock.elapsed() - realClock.monotonic()) / hourMs));
  };
  expect([hoursGained(5, 0), hoursGained(13, 8), hoursGained(-24, 8), hoursGained(-22, 10)]).toEqual([0, 8, 8, 10]);
});
