/**
 * Simulated threads. A task runs at once, on copies of its data, and its result arrives after the simulated running
 * time that the task reported through `mayGoOn`. Its memory is not limited, because the size of a heap differs from run
 * to run.
 */
import type { Thread, ThreadContext, ThreadResult, Threads, ThreadTask, Timer, Timers } from '../../shared/env/env.js';

/** Round-trip time of a message to a thread. */
const messageMs = 0.2;
/** The stack size reported to tasks, which run on the simulation's own stack. */
const stackMb = 1;

function resultOf<Input, Output>(
  { run }: ThreadTask<Input, Output>,
  input: Input,
  maxMs: number,
  kept: ThreadContext['kept'],
): readonly [ms: number, result: ThreadResult<Output>] {
  let ms = 0;
  const mayGoOn = (workedMs: number): boolean => {
    ms = workedMs;
    return ms < maxMs;
  };
  try {
    const output = structuredClone(run(structuredClone(input), { stackMb, mayGoOn, transfer: (bytes) => bytes, kept }));
    return ms < maxMs ? [ms, { output }] : [maxMs, { end: 'time' }];
  } catch (error) {
    return [ms, { end: 'error', message: String(error) }];
  }
}

export function simThreads(timers: Pick<Timers, 'after'>): Threads {
  return {
    open<Input, Output>(task: ThreadTask<Input, Output>): Thread<Input, Output> {
      let timer: Timer | undefined;
      let kept = {};
      return {
        call: (input, maxMs, done) => {
          const [ms, result] = resultOf(task, input, maxMs, kept);
          timer = timers.after(ms + messageMs, () => done(result));
        },
        stop: () => {
          timer?.cancel();
          kept = {};
        },
      };
    },
  };
}
