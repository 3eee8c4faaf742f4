/** Bounds the bytes of work that is under way. Work begins in the order in which it came. */
export class Window {
  #free: number;
  /** A set keeps its order, and gives up its first member without moving the others. */
  readonly #waiting = new Set<() => void>();

  /** The work that begins last may exceed this size. */
  constructor(bytes: number) {
    this.#free = bytes;
  }

  run<T>(bytes: number, work: () => Promise<T>): Promise<T> {
    return new Promise((resolve) => {
      this.#waiting.add(() => {
        this.#free -= bytes;
        resolve(work().finally(() => this.#proceed(bytes)));
      });
      this.#proceed(0);
    });
  }

  #proceed(freed: number): void {
    this.#free += freed;
    if (this.#free <= 0) return;
    for (const begin of this.#waiting) {
      this.#waiting.delete(begin);
      begin();
      if (this.#free <= 0) return;
    }
  }
}
