/** Long work that runs only while a page polls it, so it ends when the page leaves. */
import { setTimeout as sleep } from 'node:timers/promises';

const pollMs = 250;
const abandonedMs = 3_000;

type Work<State> = (report: (state: State) => void, signal: AbortSignal) => Promise<void>;

interface Job<State> {
  readonly progress: { state: State };
  readonly done: Promise<void>;
  readonly timer: NodeJS.Timeout;
}

export class PolledJobs<State> {
  readonly #jobs = new Map<string, Job<State>>();

  /** Starts the job unless it exists, waits briefly for its end, and resolves with the state that it last reported. */
  async poll(id: string, initial: State, work: Work<State>): Promise<State & { isComplete: boolean }> {
    const { progress, done, timer } = this.#jobs.get(id) ?? this.#start(id, initial, work);
    timer.refresh();
    try {
      const isComplete = await Promise.race([done.then(() => true), sleep(pollMs, false)]);
      return { ...progress.state, isComplete };
    } catch (error) {
      clearTimeout(timer);
      this.#jobs.delete(id);
      throw error;
    }
  }

  #start(id: string, initial: State, work: Work<State>): Job<State> {
    const stop = new AbortController();
    const progress = { state: initial };
    const timer = setTimeout(() => {
      stop.abort();
      this.#jobs.delete(id);
    }, abandonedMs).unref();
    const job = { progress, timer, done: work((state) => Object.assign(progress, { state }), stop.signal) };
    this.#jobs.set(id, job);
    return job;
  }
}
