/**
 * Runs the jobs of `.ci/full` that are due, and records their results. A job has:
 *
 * - `name`, `hash` of its inputs, and `options`, the list of its settings that differ from the defaults;
 * - `run(jobs, { records, signal })`, which yields one result with an `outcome` for each job, in order;
 * - optionally `batch`, a name for jobs that may share a process; `isAlone`; and `needs`, jobs that must have passed.
 */

const maxParallel = 2;
const maxBatchJobs = 20;

/** The jobs to start next, if any may start now. */
function nextBatch(queue, running, records) {
  const first = queue.find(({ needs = [] }) => needs.every((job) => records.isDone(job)));
  if (!first || running.length >= (first.isAlone ? 1 : maxParallel) || running.some((job) => job.isAlone)) return [];
  return first.batch ? queue.filter(({ batch }) => batch === first.batch).slice(0, maxBatchJobs) : [first];
}

async function runBatch(batch, { records, signal, environment, deadline }) {
  let [done, started] = [0, performance.now()];
  const record = ({ log, ...result }) => {
    // An interrupted job has not failed; it stays pending.
    if (signal.aborted) return;
    const [job, seconds] = [batch[done++], Math.round((performance.now() - started) / 100) / 10];
    records.add(job, { ...environment, seconds, ...result });
    console.log(`${result.outcome}: ${job.name} (${seconds} s)`);
    if (result.outcome === 'failed') console.log(log ?? result.detail);
    started = performance.now();
  };
  try {
    for await (const result of batch[0].run(batch, { records, signal })) {
      record(result);
      if (performance.now() >= deadline) return;
    }
  } catch (error) {
    record({ outcome: 'failed', detail: error.stack });
  }
}

/** No job starts after `context.deadline`, but running ones finish, or else a long job would never pass. */
export async function runJobs(jobs, context) {
  let queue = context.records.due(jobs);
  const running = new Map();
  while (!context.signal.aborted && performance.now() < context.deadline) {
    const batch = nextBatch(queue, [...running.keys()], context.records);
    if (batch.length > 0) {
      queue = queue.filter((job) => !batch.includes(job));
      const ended = runBatch(batch, context).then(() => running.delete(batch[0]));
      running.set(batch[0], ended);
    } else if (running.size > 0) await Promise.race(running.values());
    else break;
  }
  await Promise.all(running.values());
}

/** Prints the state of the jobs, and returns the exit code. */
export function summarize(jobs, records) {
  const due = records.due(jobs);
  const failed = due.filter((job) => records.status(job) === 'failed');
  if (failed.length > 0) console.log(`\n=== failures\n${failed.map(({ name }) => name).join('\n')}`);
  console.log(`\n${jobs.length - due.length} passed, ${failed.length} failed, ${due.length - failed.length} pending`);
  return due.length === 0 ? 0 : 1;
}
