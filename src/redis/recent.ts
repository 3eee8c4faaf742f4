/** Texts by name, of which the newest are kept: as many as `most`, with up to `mostBytes` bytes together. */
export class Recent {
  readonly #most: number;
  readonly #mostBytes: number;
  readonly #texts = new Map<string, string>();
  #bytes = 0;

  constructor(most: number, mostBytes: number) {
    this.#most = most;
    this.#mostBytes = mostBytes;
  }

  get(name: string): string | undefined {
    return this.#texts.get(name);
  }

  /** The oldest first. */
  get all(): readonly (readonly [name: string, text: string])[] {
    return [...this.#texts];
  }

  /** Adds a text, or makes it the newest one again. */
  add(name: string, text: string): void {
    this.#remove(name);
    this.#texts.set(name, text);
    this.#bytes += text.length;
    for (const oldest of this.#texts.keys()) {
      if (this.#texts.size <= this.#most && this.#bytes <= this.#mostBytes) return;
      this.#remove(oldest);
    }
  }

  #remove(name: string): void {
    this.#bytes -= this.#texts.get(name)?.length ?? 0;
    this.#texts.delete(name);
  }

  clear(): void {
    this.#texts.clear();
    this.#bytes = 0;
  }
}
