interface WaitingJob {
  readonly begin: () => void;
  next: WaitingJob | undefined;
}

/** Limits the bytes of work in progress. Work starts in order of arrival. */
export class Window {
  #freeBytes: number;
  #firstWaitingJob: WaitingJob | undefined;
  #lastWaitingJob: WaitingJob | undefined;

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
      const waitingJob = { begin, next: undefined };
      if (this.#lastWaitingJob) this.#lastWaitingJob.next = waitingJob;
      else this.#firstWaitingJob = waitingJob;
      this.#lastWaitingJob = waitingJob;
      this.#startWaiting(0);
    });
  }

  #startWaiting(freedBytes: number): void {
    this.#freeBytes += freedBytes;
    while (this.#firstWaitingJob && this.#freeBytes > 0) {
      const { begin, next } = this.#firstWaitingJob;
      this.#firstWaitingJob = next;
      if (!next) this.#lastWaitingJob = undefined;
      begin();
    }
  }
}
