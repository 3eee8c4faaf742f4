/** The HTTP listener's link to the node's thread, which a slow startup or a bug may block. */
import type { Clock, Timers } from '../../shared/env/env.js';
import type { Answer, Question, ToListener } from './messages.js';

/** A request waits this long for the node. */
const timeoutMs = 3_000;
/** A started node is considered hung after this long without an answer. No step of its loop takes nearly as long. */
const hungMs = 60_000;

interface Time {
  readonly clock: Pick<Clock, 'monotonic'>;
  readonly timers: Pick<Timers, 'after'>;
}

interface PendingQuestion {
  readonly question: Question;
  since: number;
  readonly waiting: Set<(answer: Answer) => void>;
}

export class NodeLink {
  readonly #env: Time;
  readonly #send: (question: Question) => void;
  /** Unanswered questions, at most one per kind, so that requests to a blocked node do not pile up. */
  readonly #pendingQuestions: PendingQuestion[] = [];
  #isStarting = true;

  constructor(env: Time, send: (question: Question) => void) {
    this.#env = env;
    this.#send = send;
  }

  receive(message: ToListener): void {
    if (message.type === 'answer')
      for (const resolve of this.#pendingQuestions.shift()!.waiting) resolve(message.answer);
    else {
      this.#isStarting = message.isStarting;
      for (const open of this.#pendingQuestions) open.since = this.#env.clock.monotonic();
    }
  }

  /** Reports liveness without waiting, from how long an earlier liveness question has gone unanswered. */
  alive(): Answer {
    if (this.#isStarting) return {};
    const unresponsiveMs = this.#env.clock.monotonic() - this.#sendOnce('alive').since;
    return unresponsiveMs < hungMs
      ? {}
      : { obstacle: `this node has not answered for ${Math.floor(unresponsiveMs / 1000)} s` };
  }

  ask(question: Question): Promise<Answer> {
    if (this.#isStarting) return Promise.resolve({ obstacle: 'this node is starting' });
    const { waiting } = this.#sendOnce(question);
    return new Promise((resolve) => {
      const end = (answer: Answer): void => {
        timer.cancel();
        waiting.delete(end);
        resolve(answer);
      };
      const obstacle = `this node has not answered for ${timeoutMs / 1000} s`;
      const timer = this.#env.timers.after(timeoutMs, () => end({ obstacle }));
      waiting.add(end);
    });
  }

  #sendOnce(question: Question): PendingQuestion {
    const found = this.#pendingQuestions.find((open) => open.question === question);
    if (found) return found;
    const open: PendingQuestion = { question, since: this.#env.clock.monotonic(), waiting: new Set() };
    this.#pendingQuestions.push(open);
    this.#send(question);
    return open;
  }
}
