interface WaitingJob {
  readonly begin: () => void;
  next: WaitingJob | undefined;
}

/** Limits the bytes of work in progress. Work starts in order of arrival. */
export class Window {
  #freeBytes: number;
  #first: WaitingJob | undefined;
  #last: WaitingJob | undefined;

  /** `bytes` is a soft limit: the work that starts last may exceed it. */
  constructor(bytes: number) {
    this.#freeBytes = bytes;
  }

  run<T>(bytes: number, work: () => Promise<T>): Promise<T> {
    return new Promise((resolve) => {
      const begin = (): void => {
        this.#freeBytes -= bytes;
        resolve(work().finally(() => this.#startWaiting(bytes)));
      };
      const waiting = { begin, next: undefined };
      if (this.#last) this.#last.next = waiting;
      else this.#first = waiting;
      this.#last = waiting;
      this.#startWaiting(0);
    });
  }

  #startWaiting(freed: number): void {
    this.#freeBytes += freed;
    while (this.#first && this.#freeBytes > 0) {
      const { begin, next } = this.#first;
      this.#first = next;
      if (!next) this.#last = undefined;
      begin();
    }
  }
}
