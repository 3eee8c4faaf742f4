/** A sorted set of keys, stored in non-empty blocks so that a change moves few keys. */

const keysPerBlock = 256;

/** Binary search: returns the first index for which `isBefore` is false, or `count` if there is none. */
function bisect(count: number, isBefore: (index: number) => boolean): number {
  let low = 0;
  for (let high = count; low < high; ) {
    const middle = (low + high) >>> 1;
    if (isBefore(middle)) low = middle + 1;
    else high = middle;
  }
  return low;
}

export class SortedKeys {
  readonly #blocks: string[][] = [];

  /** `keys` are distinct. */
  constructor(keys: readonly string[]) {
    const sorted = keys.toSorted();
    for (let at = 0; at < sorted.length; at += keysPerBlock) this.#blocks.push(sorted.slice(at, at + keysPerBlock));
  }

  get first(): string | undefined {
    return this.#blocks[0]?.[0];
  }

  get last(): string | undefined {
    return this.#blocks.at(-1)?.at(-1);
  }

  /** Adds a key, which must not be in the set yet. */
  add(key: string): void {
    const { number, block, at } = this.#placeOf(key);
    block.splice(at, 0, key);
    this.#blocks[number] = block;
    if (block.length === 2 * keysPerBlock) this.#blocks.splice(number + 1, 0, block.splice(keysPerBlock));
  }

  /** Deletes a key, which must be in the set. */
  delete(key: string): void {
    const { number, block, at } = this.#placeOf(key);
    block.splice(at, 1);
    if (block.length === 0) this.#blocks.splice(number, 1);
  }

  /** Yields the keys in [from, to); an empty `to` is unbounded. The set must not change meanwhile. */
  *range(from: string, to: string): Generator<string, undefined> {
    for (let { number, at } = this.#placeOf(from); number < this.#blocks.length; number++, at = 0)
      for (const block = this.#blocks[number]!; at < block.length; at++) {
        if (to !== '' && block[at]! >= to) return;
        yield block[at]!;
      }
  }

  #placeOf(key: string) {
    const number = bisect(this.#blocks.length - 1, (index) => this.#blocks[index]!.at(-1)! < key);
    const block = this.#blocks[number] ?? [];
    return { number, block, at: bisect(block.length, (index) => block[index]! < key) };
  }
}
