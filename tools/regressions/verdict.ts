/** Decides whether a cell has regressed. */
import type { Measurement } from './measure.js';

/** A program may lose this share of its throughput. */
const maxSlowdown = 0.3;
/**
 * Where calls failed before, as under overload, their share varies with the schedule. It may then grow by a tenth of
 * itself. Where none failed, none may fail.
 */
const maxErrorGrowth = 0.1;

export const errorCount = ({ errors }: Measurement): number => Object.values(errors).reduce((sum, n) => sum + n, 0);

/** A share, not a count: the faster program makes more calls. */
function errorShare(measurement: Measurement): number {
  const errors = errorCount(measurement);
  return errors === 0 ? 0 : errors / (errors + measurement.succeeded);
}

const percent = (share: number): string => `${(share * 100).toFixed(1)} %`;

/** What is wrong with a measurement, whatever an earlier program did. */
export const defects = ({ wrong }: Measurement): string[] => wrong.map((text) => `wrong result: ${text}`);

/** The ways in which `after` is worse than `before`. */
export function regressions(before: Measurement, after: Measurement): string[] {
  const found: string[] = [];
  if (errorShare(after) > errorShare(before) * (1 + maxErrorGrowth))
    found.push(`${percent(errorShare(after))} of the calls fail, not ${percent(errorShare(before))}`);
  if (after.perSecond < before.perSecond * (1 - maxSlowdown))
    found.push(`${after.perSecond.toFixed(1)} calls a second, not ${before.perSecond.toFixed(1)}`);
  return found;
}
