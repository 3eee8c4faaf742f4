/** The entry ids of the stream being imported. XCLAIM can restore a pending id only if it is among them. */
import { numberOf } from './collections.js';
import type { Row } from './source.js';

export class StreamIds {
  /** One block of ids per part, in ascending order. Kept off the heap, as a stream can have many millions. */
  readonly #blocks: { readonly first: bigint; readonly ids: Buffer }[] = [];

  add(entries: readonly Row[]): void {
    const ids = entries.map(([id]) => id!);
    this.#blocks.push({ first: numberOf(ids[0]!), ids: Buffer.from(` ${ids.join(' ')} `) });
  }

  has(id: string): boolean {
    const number = numberOf(id);
    let [low, high] = [0, this.#blocks.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#blocks[middle]!.first <= number) low = middle + 1;
      else high = middle;
    }
    return low > 0 && this.#blocks[low - 1]!.ids.includes(` ${id} `);
  }
}
