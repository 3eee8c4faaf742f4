/** The checker of backups accepts the states of a ring, and nothing else. */
import { expect, it } from 'vitest';
import { checkBackup } from '../../../../tools/sim/check/backups.js';

const check = (ring: number[], acknowledged: number, sent: number) => () =>
  checkBackup({ name: 'it', ring, acknowledged, sent });

it('the backup checker accepts any state between the last acknowledged write and the last sent write', () => {
  expect(check([0, 0, 0], 0, 1)).not.toThrow();
  expect(check([0, 1, 2], 1, 2)).not.toThrow();
  expect(check([6, 7, 5], 7, 9)).not.toThrow();
});

it('rejects a backup that mixes two points in time, loses a key, has an unsent write, or is stale', () => {
  expect(check([3, 7, 5], 0, 9)).toThrow(/no moment/);
  expect(check([6, 7, 0], 0, 9)).toThrow(/no moment/);
  expect(check([6, 7, 5], 0, 6)).toThrow(/no moment/);
  expect(check([6, 7, 5], 8, 9)).toThrow(/8 had been acknowledged/);
});
