/**
 * Chooses the objects that restore a moment, or says why the archive cannot.
 *
 * Invariant: it never settles for an older moment than was asked for. The loss of the newest objects cannot be
 * detected, so a date after the last mark is refused.
 */
import { dateText } from '../../shared/env/date-text.js';
import { CliError } from '../terminal/report.js';
import { gapBetween, type History, type Run } from './catalog.js';
import type { StoredObject } from './names.js';
import type { Storage } from './storage.js';

/** The moment to restore. Without `until` or `beforeIndex`, it is the newest one. */
export interface Target {
  /** In ms since the Unix epoch. */
  readonly until?: number | undefined;
  readonly beforeIndex?: number | undefined;
  /** A cluster id, or its beginning. */
  readonly cluster?: string | undefined;
}

export interface Plan {
  readonly run: Run;
  /** The bases from which the target can be restored, newest first. Never empty. */
  readonly bases: readonly StoredObject[];
  readonly target: Target;
  /** The last moment of an earlier archive run, for the error message if all bases are damaged. */
  readonly earlierMs?: number | undefined;
}

/** The histories whose cluster id begins with `cluster`. Throws CliError if there are none. */
export function selectHistories(storage: Storage, all: readonly History[], cluster = ''): History[] {
  if (all.length === 0) throw new CliError(`${storage.name} holds no archive; distributed backup follow writes one`);
  const histories = all.filter((history) => history.cluster.startsWith(cluster));
  if (histories.length === 0)
    throw new CliError(`${storage.name} has no cluster ${cluster}, only ${all.map((one) => one.cluster).join(', ')}`);
  return histories;
}

export function planFor(storage: Storage, histories: readonly History[], target: Target): Plan {
  const { until, beforeIndex } = target;
  const isNewest = until === undefined && beforeIndex === undefined;
  const runs = isNewest ? histories.at(-1)!.runs.slice(-1) : histories.flatMap((history) => history.runs);
  const plans = runs.map((run) => ({ run, bases: basesIn(run, target).reverse() })).filter(({ bases }) => bases[0]);
  const clusters = [...new Set(plans.map(({ run }) => run.cluster))];
  const targetText =
    until !== undefined ? dateText(until) : isNewest ? 'its newest moment' : `the state before entry ${beforeIndex}`;
  if (clusters.length > 1)
    throw new CliError(
      `${storage.name} has ${targetText} of several clusters; pass --cluster ${clusters.join(' or ')}`,
    );
  const plan = plans.at(-1);
  if (plan) {
    const isEarlier = (run: Run) => run.cluster === plan.run.cluster && run.after < plan.run.after;
    const earlier = histories.flatMap((history) => history.runs).findLast((run) => isEarlier(run) && run.bases[0]);
    return { ...plan, target, earlierMs: earlier?.end.dateMs };
  }
  const reasons = (isNewest ? histories.slice(-1) : histories).map(
    (history) =>
      `${histories.length > 1 ? `in cluster ${history.cluster}, ` : ''}${whyNotRestorable(history.runs, target)}`,
  );
  const advice = 'distributed backup list shows what --until can restore';
  throw new CliError(`${storage.name} cannot restore ${targetText}: ${reasons.join('; ')}; ${advice}`);
}

function basesIn(run: Run, { until, beforeIndex = run.end.last + 1 }: Target): StoredObject[] {
  if (until !== undefined) return run.covers(until) ? run.bases.filter(({ dateMs }) => dateMs <= until) : [];
  return beforeIndex <= run.end.last + 1 ? run.bases.filter(({ last }) => last < beforeIndex) : [];
}

function whyNotRestorable(runs: readonly Run[], { until, beforeIndex }: Target): string {
  const reachesTarget = ({ end }: Run): boolean =>
    until !== undefined ? until <= end.dateMs : beforeIndex === undefined || beforeIndex <= end.last + 1;
  const at = until === undefined && beforeIndex === undefined ? runs.length - 1 : runs.findIndex(reachesTarget);
  const positionText = ({ dateMs, last }: StoredObject): string => `${dateText(dateMs)}, after entry ${last}`;
  if (at < 0)
    return `it ends at ${positionText(runs.at(-1)!.end)}; if backup follow is running, try again after its next --interval`;
  const [previousRun, run] = [runs[at - 1], runs[at]!];
  if (previousRun) return `it has a gap from ${dateText(previousRun.end.dateMs)} on: ${gapBetween(previousRun, run)}`;
  const firstBase = runs.find(({ bases }) => bases.length > 0)?.bases[0];
  return firstBase
    ? `it begins at ${positionText(firstBase)}`
    : `it has no base for the segments from ${run.start.key} on`;
}
