/** A summary of recent waits, in ms, rounded up. */
export interface Wait {
  /** The third longest, so that one stall does not count. */
  readonly often: number;
  readonly longest: number;
  /** The longer of the last two, or one that has not ended. It shows whether a delay persists. */
  readonly latest: number;
  /** The shortest ever seen. For a link, this is its distance. */
  readonly base: number;
}

const windowSize = 12;

/** The latest measurements of one kind of wait. */
export class Waits {
  readonly #recent: number[] = [];
  #base: number | undefined;

  /** The caller's own load accounts for up to `explainedMs` of the wait. */
  add(ms: number, explainedMs = 0): void {
    this.#base = Math.min(this.#base ?? ms, ms);
    if (this.#recent.push(Math.max(this.#base, ms - explainedMs)) > windowSize) this.#recent.shift();
  }

  /** `unfinishedMs` is the age of a wait that has not ended. */
  summary(unfinishedMs = 0): Wait {
    const waits = [...this.#recent, Math.max(0, unfinishedMs)].map(Math.ceil);
    const latest = Math.max(...waits.slice(-3));
    const [longest = 0, , often = 0] = waits.sort((a, b) => b - a);
    return { often, longest, latest, base: Math.ceil(this.#base ?? 0) };
  }
}
