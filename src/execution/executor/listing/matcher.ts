/**
 * Matches many names against a pattern, or many patterns against a name. Each match is linear (glob.ts), but the stored
 * keys and subscriptions decide how many there are. So all clients of a node share one budget of work for each
 * iteration of the event loop, and jobs that exceed it continue round-robin in later iterations.
 */

import { Fifo } from '../../../shared/base/fifo.js';
import type { Timers } from '../../../shared/env/env.js';
import { compileGlob, type Glob, type Meter } from '../../commands/listing/glob.js';
import { Failure } from '../../commands/replies/reply.js';

/** The matching budget per event loop iteration, which takes a few milliseconds. */
const workPerIteration = 2_000_000;
/** The work of queueing a message for one subscriber, and of encoding it for one pattern. */
const workPerSubscriber = 50;
const workPerMatch = 2_000;

/**
 * The longest pattern that is kept compiled, as each compiled `[…]` takes ~100 bytes. Longer patterns are recompiled
 * for each match.
 */
const maxCompiledBytes = 64;
/** Limits the total size of one command's patterns with `[…]`, which compile slowly and without yielding. */
const maxSetPatternBytes = 1024 ** 2;
const tooManySets = new Failure(
  `ERR the patterns with [ of one command may have ${maxSetPatternBytes} bytes in all; subscribe in several commands`,
);

export class Matcher implements Meter {
  readonly #timers: Pick<Timers, 'defer'>;
  #work = 0;
  /** Unfinished jobs. Each works until the budget is spent, and returns whether it is done. */
  readonly #jobs = new Fifo<() => boolean>();

  constructor(timers: Pick<Timers, 'defer'>) {
    this.#timers = timers;
  }

  spend(work: number): void {
    this.#work += work;
  }

  /** The names that match a pattern. */
  async matchingNames(glob: Glob, candidates: readonly string[]): Promise<readonly string[]> {
    const matchedNames: string[] = [];
    await this.each(candidates, (name) => {
      if (glob.matches(name, this)) matchedNames.push(name);
    });
    return matchedNames;
  }

  /** Calls `use` for each item; `use` must report its work to `spend`. Returns a promise only if it has to yield. */
  each<T>(items: readonly T[], use: (item: T) => void): Promise<void> | undefined {
    let at = 0;
    const advance = (): boolean => {
      while (at < items.length && this.#work < workPerIteration) use(items[at++]!);
      return at === items.length;
    };
    if (advance()) return undefined;
    return new Promise((resolve) => {
      if (this.#jobs.length === 0) this.#timers.defer(() => this.#resume());
      this.#jobs.push(() => {
        const isDone = advance();
        if (isDone) resolve();
        return isDone;
      });
    });
  }

  #resume(): void {
    this.#work = 0;
    while (this.#jobs.length > 0 && this.#work < workPerIteration) {
      const job = this.#jobs.shift()!;
      if (!job()) this.#jobs.push(job);
    }
    if (this.#jobs.length > 0) this.#timers.defer(() => this.#resume());
  }
}

/** A subscriber count, or a promise of it if pattern matching is still in progress. */
export type Count = number | Promise<number>;

/** Returns an error if these patterns are too large or complex for one subscribe command. */
export function refusalOfPatterns(patterns: readonly string[]): Failure | undefined {
  const setBytes = patterns.reduce((sum, pattern) => sum + (pattern.includes('[') ? pattern.length : 0), 0);
  if (setBytes > maxSetPatternBytes) return tooManySets;
  for (const pattern of patterns) {
    // A pattern that is short enough to stay compiled cannot be too complex.
    const glob = pattern.length > maxCompiledBytes ? compileGlob(pattern) : undefined;
    if (glob instanceof Failure) return glob;
  }
  return undefined;
}

/** The patterns to which clients of this node have subscribed. */
export class Patterns {
  readonly #matcher: Matcher;
  readonly #globs = new Map<string, Glob | string>();
  /** The last delivery that was passed to `inOrder`, until it finishes. */
  #lastDelivery: Promise<unknown> | undefined;

  constructor(matcher: Matcher) {
    this.#matcher = matcher;
  }

  /** Adds patterns, which must have passed `refusalOfPatterns`. */
  add(patterns: readonly string[]): void {
    for (const pattern of patterns)
      this.#globs.set(pattern, pattern.length > maxCompiledBytes ? pattern : (compileGlob(pattern) as Glob));
  }

  delete(pattern: string): void {
    this.#globs.delete(pattern);
  }

  /** Calls `each` for every pattern that matches `channel`. Returns `initial` plus the counts that `each` returns. */
  sum(channel: string, initial: number, onMatch: (pattern: string) => number): Count {
    let sum = initial;
    const pendingMatch = this.#matcher.each([...this.#globs.values()], (globOrPattern) => {
      const glob =
        typeof globOrPattern === 'string' ? (compileGlob(globOrPattern, this.#matcher) as Glob) : globOrPattern;
      const count = glob.matches(channel, this.#matcher) ? onMatch(glob.pattern) : 0;
      if (count > 0) this.#matcher.spend(workPerMatch + count * workPerSubscriber);
      sum += count;
    });
    return pendingMatch?.then(() => sum) ?? sum;
  }

  /** Runs a delivery when the earlier ones are complete, so that no message overtakes another. */
  inOrder(run: () => Count): Count {
    const result = this.#lastDelivery ? this.#lastDelivery.then(run) : run();
    if (!(result instanceof Promise)) return result;
    const delivery = result.then(() => {
      if (this.#lastDelivery === delivery) this.#lastDelivery = undefined;
    });
    this.#lastDelivery = delivery;
    return result;
  }
}
