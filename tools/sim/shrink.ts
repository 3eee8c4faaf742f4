/**
 * Reduces a failing schedule: removes faults as long as the run still fails in the same way. It first removes halves,
 * then quarters, and in the end single faults (Zeller's delta debugging, without its complement step), until no fault
 * can be removed or the time is over.
 */
import { Violation } from './check/violation.js';
import type { Plan, PlannedFault } from './plan.js';
import type { runPlan } from './run.js';

interface ShrinkResult {
  readonly plan: Plan;
  readonly runs: number;
}

/** Identifies a kind of failure: the checker that found it, or the error text without its numbers. */
function failureOf(error: unknown): string {
  return error instanceof Violation ? error.checker : String(error).replace(/\d+/g, '#');
}

/** Minimises the faults of a plan that failed with `error`, using `run` to try each candidate. */
export async function shrink(plan: Plan, error: unknown, untilMs: number, run: typeof runPlan): Promise<ShrinkResult> {
  const failure = failureOf(error);
  let faults = await withoutLateFaults(plan, failure, run);
  let runs = 1;
  for (let size = Math.ceil(faults.length / 2); size >= 1 && performance.now() < untilMs; ) {
    let dropped = false;
    for (let at = 0; at < faults.length && performance.now() < untilMs; ) {
      const rest = [...faults.slice(0, at), ...faults.slice(at + size)];
      runs++;
      if (await stillFails({ ...plan, faults: rest }, failure, run)) {
        faults = rest;
        dropped = true;
      } else at += size;
    }
    if (size === 1 && !dropped) break;
    size = size === 1 ? 1 : Math.ceil(size / 2);
  }
  return { plan: { ...plan, faults }, runs };
}

/** Removes the faults that had not begun before the failure, because they cannot be its cause. */
async function withoutLateFaults(plan: Plan, failure: string, run: typeof runPlan): Promise<readonly PlannedFault[]> {
  let last = -1;
  try {
    await run(plan, {
      onFault: ({ number }) => {
        last = Math.max(last, number);
      },
    });
  } catch (error) {
    if (failureOf(error) !== failure) return plan.faults;
    const early = plan.faults.filter(({ number }) => number <= last);
    if (await stillFails({ ...plan, faults: early }, failure, run)) return early;
  }
  return plan.faults;
}

async function stillFails(plan: Plan, failure: string, run: typeof runPlan): Promise<boolean> {
  try {
    await run(plan);
    return false;
  } catch (error) {
    return failureOf(error) === failure;
  }
}
