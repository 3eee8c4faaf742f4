/** A running hash of all events in a world. Two runs with the same seed must end with the same hash. */
const PRIME = 0x01000193;
/** Cached hashes of event names. */
const nameHashes = new Map<string, number>();
const scratch = new Float64Array(1);
const scratchWords = new Uint32Array(scratch.buffer);

const nextLow = (low: number, word: number): number => Math.imul(low ^ word, PRIME);
const nextHigh = (high: number, low: number, word: number): number =>
  (Math.imul(high ^ (word >>> 15) ^ low, PRIME) + 1) | 0;

export class Trace {
  #low = 0x811c9dc5;
  #high = 0x6c62272e;

  word(word: number): void {
    this.#low = nextLow(this.#low, word);
    this.#high = nextHigh(this.#high, this.#low, word);
  }

  number(value: number): void {
    scratch[0] = value;
    this.word(scratchWords[0]!);
    this.word(scratchWords[1]!);
  }

  text(text: string): void {
    this.word(text.length);
    for (let at = 0; at < text.length; at++) this.word(text.charCodeAt(at));
  }

  /** Adds a text from a bounded set, such as the kinds of events. The hash of each text is computed only once. */
  name(name: string): void {
    let hash = nameHashes.get(name);
    if (hash === undefined) {
      const nameTrace = new Trace();
      nameTrace.text(name);
      hash = nameTrace.#low;
      nameHashes.set(name, hash);
    }
    this.word(hash);
  }

  bytes(bytes: Uint8Array): void {
    this.word(bytes.length);
    const wordsEnd = bytes.length & ~3;
    // Use local variables, which stay in registers: this loop hashes every byte of network traffic.
    let [low, high] = [this.#low | 0, this.#high | 0];
    for (let at = 0; at < wordsEnd; at += 4) {
      const word = bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24);
      low = nextLow(low, word);
      high = nextHigh(high, low, word);
    }
    [this.#low, this.#high] = [low, high];
    for (let at = wordsEnd; at < bytes.length; at++) this.word(bytes[at]!);
  }

  /** The hash so far, as 16 hexadecimal digits. */
  get hash(): string {
    const hex = (word: number): string => (word >>> 0).toString(16).padStart(8, '0');
    return hex(this.#high) + hex(this.#low);
  }
}
