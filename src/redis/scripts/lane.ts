/** A few threads for scripts, and the bounded queue in front of them. */
import type { Env, Thread, ThreadEnd, Timer } from '../../env/env.js';
import { Failure } from '../reply.js';
import type { Lack } from './attempt.js';
import { type Finished, type Input, type Output, scriptTask } from './task.js';

const threadCount = 2;
const maxWaiting = 1_000;
/** After this time Redis calls itself busy. */
const maxRunMs = 5_000;
/** An unused thread ends, and gives its memory back. */
const idleMs = 10_000;

/** A script was ended from outside. */
export class Ended extends Failure {
  constructor(how: string) {
    super(`ERR the script ${how}; nothing was done`);
  }
}

const crowded = new Failure('TRYAGAIN too many long scripts wait on this node; nothing was done');
const stopping = new Failure('TRYAGAIN this node is stopping; nothing was done');

function failureOf(result: ThreadEnd): Failure {
  if (result.end === 'error') return new Ended(`failed on its thread (${result.message})`);
  return new Ended(result.end === 'time' ? `took more than ${maxRunMs} ms` : 'took too much memory');
}

/** One run on a thread. Rejects with a Failure. */
export type Call = (input: Input) => Promise<Finished | Lack>;

interface Place {
  readonly thread: Thread<Input, Output>;
  /** Those of the script that has the place; undefined: it is free. */
  keys?: ReadonlySet<string> | undefined;
  /** Rejects the call that is under way. */
  fail?: ((failure: Failure) => void) | undefined;
  idle?: Timer;
}

interface Waiter {
  readonly keys: readonly string[];
  leave(to: Place | Failure): void;
}

export class Lane {
  readonly #timers: Env['timers'];
  readonly #places: readonly Place[];
  readonly #waiting = new Set<Waiter>();
  #isStopped = false;

  constructor({ timers, threads }: Pick<Env, 'timers' | 'threads'>) {
    this.#timers = timers;
    this.#places = Array.from({ length: threadCount }, () => ({ thread: threads.open(scriptTask) }));
  }

  /** Gives work a thread until it is over. Scripts that name the same key would conflict, so one of them waits. */
  async use<T>(keys: readonly string[], maxWaitMs: number, work: (call: Call) => Promise<T>): Promise<T> {
    if (this.#isStopped) throw stopping;
    const place = this.#take(keys) ?? (await this.#wait(keys, maxWaitMs));
    if (place instanceof Failure) throw place;
    try {
      return await work((input) => this.#call(place, input));
    } finally {
      this.#release(place);
    }
  }

  #take(keys: readonly string[]): Place | undefined {
    const free = this.#places.find((place) => !place.keys);
    if (!free || keys.some((key) => this.#places.some((place) => place.keys?.has(key)))) return undefined;
    free.idle?.cancel();
    free.keys = new Set(keys);
    return free;
  }

  async #wait(keys: readonly string[], maxMs: number): Promise<Place | Failure> {
    if (this.#waiting.size >= maxWaiting || maxMs <= 0) return crowded;
    return new Promise((resolve) => {
      const leave = (to: Place | Failure): void => {
        timer.cancel();
        this.#waiting.delete(waiter);
        resolve(to);
      };
      const waiter = { keys, leave };
      const timer = this.#timers.after(maxMs, () => leave(crowded));
      this.#waiting.add(waiter);
    });
  }

  #release(place: Place): void {
    place.keys = undefined;
    if (!this.#isStopped) place.idle = this.#timers.after(idleMs, () => place.thread.stop());
    for (const { keys, leave } of this.#waiting) {
      const taken = this.#take(keys);
      if (taken) leave(taken);
    }
  }

  async #call(place: Place, input: Input): ReturnType<Call> {
    if (this.#isStopped) throw stopping;
    return new Promise((resolve, reject) => {
      place.fail = reject;
      place.thread.call(input, maxRunMs, (result) => {
        place.fail = undefined;
        if ('end' in result) reject(failureOf(result));
        else if ('excess' in result.output) reject(new Ended(result.output.excess));
        else resolve(result.output);
      });
    });
  }

  /** Ends the runs that are under way. False: there is none. */
  end(failure: Failure): boolean {
    const busy = this.#places.filter(({ fail }) => fail);
    for (const place of busy) {
      place.thread.stop();
      place.fail!(failure);
      place.fail = undefined;
    }
    return busy.length > 0;
  }

  stop(): void {
    this.#isStopped = true;
    for (const { leave } of this.#waiting) leave(stopping);
    this.end(stopping);
    for (const { thread, idle } of this.#places) {
      idle?.cancel();
      thread.stop();
    }
  }
}
