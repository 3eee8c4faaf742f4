/** A cache of strings by name. It keeps the most recently added, up to `maxEntries` and `maxBytes` in total. */
export class RecentTexts {
  readonly #maxEntries: number;
  readonly #maxBytes: number;
  readonly #texts = new Map<string, string>();
  #bytes = 0;

  constructor(maxEntries: number, maxBytes: number) {
    this.#maxEntries = maxEntries;
    this.#maxBytes = maxBytes;
  }

  get(name: string): string | undefined {
    return this.#texts.get(name);
  }

  /** All entries, oldest first. */
  get all(): readonly (readonly [name: string, text: string])[] {
    return [...this.#texts];
  }

  /** Adds a text, or makes it the newest one again. */
  add(name: string, text: string): void {
    this.#remove(name);
    this.#texts.set(name, text);
    this.#bytes += text.length;
    for (const oldest of this.#texts.keys()) {
      if (this.#texts.size <= this.#maxEntries && this.#bytes <= this.#maxBytes) return;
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
