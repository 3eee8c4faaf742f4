/** The threads for long scripts, and the queue in front of them. */

import type { Failure } from '../../commands/replies/reply.js';
import type { Env, Thread, ThreadEnd, Timer } from '../../env/env.js';
import { Admission, stopping } from './admission.js';
import { ended } from './run-failure.js';
import { type Input, type Output, scriptTask } from './task.js';

/** An unused thread ends, and frees its memory. */
const idleMs = 10_000;

export const outOfMemory = ended('took too much memory');

function failureOf(result: ThreadEnd, maxMs: number): Failure {
  if (result.end === 'error') return ended(`failed on its thread (${result.message})`);
  return result.end === 'time' ? ended(`took more than ${maxMs} ms, which --script-timeout sets`) : outOfMemory;
}

export interface Worker {
  /** The reader slot of its thread, once a script has needed one; else 0. */
  slot: number;
  /** One run on the thread. Rejects with a Failure. */
  call(input: Input): Promise<Output>;
}

interface Member extends Worker {
  readonly thread: Thread<Input, Output>;
  /** Rejects the call that is under way. */
  fail?: ((failure: Failure) => void) | undefined;
  idle?: Timer;
}

export class WorkerPool {
  readonly #timers: Env['timers'];
  readonly #admission: Admission;
  readonly #members: readonly Member[];
  /** The last one was used last, so its thread is the most likely to be running. */
  readonly #free: Member[];
  #isStopped = false;

  constructor({ timers, threads }: Pick<Env, 'timers' | 'threads'>, threadCount: number, maxMs: number) {
    this.#timers = timers;
    this.#admission = new Admission(timers, threadCount);
    this.#members = Array.from({ length: threadCount }, () => {
      const member: Member = {
        thread: threads.open(scriptTask),
        slot: 0,
        call: (input) => this.#call(member, input, maxMs),
      };
      return member;
    });
    this.#free = [...this.#members];
  }

  /**
   * Gives work a thread until it is over. It waits for its turn, however long others occupy the threads, and for work
   * that has one of the same `keys`.
   */
  use<T>(keys: readonly string[], work: (worker: Worker) => Promise<T>): Promise<T> {
    return this.#admission.run(keys, async () => {
      const member = this.#free.pop()!;
      member.idle?.cancel();
      try {
        return await work(member);
      } finally {
        this.#free.push(member);
        if (!this.#isStopped) member.idle = this.#timers.after(idleMs, () => member.thread.stop());
      }
    });
  }

  async #call(member: Member, input: Input, maxMs: number): Promise<Output> {
    if (this.#isStopped) throw stopping;
    return new Promise((resolve, reject) => {
      member.fail = reject;
      member.thread.call(input, maxMs, (result) => {
        member.fail = undefined;
        if ('end' in result) reject(failureOf(result, maxMs));
        else resolve(result.output);
      });
    });
  }

  /** Ends the runs that are under way. False: there is none. */
  end(failure: Failure): boolean {
    const busy = this.#members.filter(({ fail }) => fail);
    for (const member of busy) {
      member.thread.stop();
      member.fail!(failure);
      member.fail = undefined;
    }
    return busy.length > 0;
  }

  stop(): void {
    this.#isStopped = true;
    this.#admission.stop();
    this.end(stopping);
    for (const { thread, idle } of this.#members) {
      idle?.cancel();
      thread.stop();
    }
  }
}
