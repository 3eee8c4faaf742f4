/**
 * Pauses between scripts. Those of many clients become ready at the same moment, and would run one after the other with
 * no heartbeat between them.
 */

export interface PaceHost {
  /** The monotonic clock, ms. */
  time(): number;
  sleep(ms: number): Promise<void>;
}

/** After so much work, no more begins before a pause. */
const stretchMs = 20;

export class Pace {
  readonly #host: PaceHost;
  #workedMs = 0;
  #pause: Promise<void> | undefined;

  constructor(host: PaceHost) {
    this.#host = host;
  }

  /** Does work, in the order of arrival. Work of several parts asks between them whether a pause is due. */
  async run<T>(work: (isDue: () => boolean) => T): Promise<T> {
    while (this.#pause) await this.#pause;
    const since = this.#host.time() - this.#workedMs;
    try {
      return work(() => this.#host.time() - since >= stretchMs);
    } finally {
      this.#workedMs = this.#host.time() - since;
      if (this.#workedMs >= stretchMs) this.#pause = this.#rest();
    }
  }

  /** Short scripts lose next to nothing. After a long one there is time for the answers of other nodes. */
  async #rest(): Promise<void> {
    await this.#host.sleep(Math.max(1, (this.#workedMs - stretchMs) / 2));
    this.#workedMs = 0;
    this.#pause = undefined;
  }
}
