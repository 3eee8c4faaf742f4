interface Waiting {
  readonly begin: () => void;
  next: Waiting | undefined;
}

/** Bounds the bytes of work that is under way. Work begins in the order in which it came. */
export class Window {
  #free: number;
  #first: Waiting | undefined;
  #last: Waiting | undefined;

  /** The work that begins last may exceed this size. */
  constructor(bytes: number) {
    this.#free = bytes;
  }

  run<T>(bytes: number, work: () => Promise<T>): Promise<T> {
    return new Promise((resolve) => {
      const begin = (): void => {
        this.#free -= bytes;
        resolve(work().finally(() => this.#proceed(bytes)));
      };
      const waiting = { begin, next: undefined };
      if (this.#last) this.#last.next = waiting;
      else this.#first = waiting;
      this.#last = waiting;
      this.#proceed(0);
    });
  }

  #proceed(freed: number): void {
    this.#free += freed;
    while (this.#first && this.#free > 0) {
      const { begin, next } = this.#first;
      this.#first = next;
      if (!next) this.#last = undefined;
      begin();
    }
  }
}
