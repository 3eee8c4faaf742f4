/** Buffers the store's events until its drain has finished, because handling an event may call back into the store. */

import type { StoreEvent } from '../../store/store.js';

export class StoreEvents {
  readonly #handle: (kind: StoreEvent, slot: number, arg: number) => void;
  /** The kind, slot and argument of each event, flattened. The array never shrinks, to avoid allocations. */
  readonly #numbers: number[] = [];
  #length = 0;

  constructor(handle: (kind: StoreEvent, slot: number, arg: number) => void) {
    this.#handle = handle;
  }

  add(kind: StoreEvent, slot: number, arg: number): void {
    this.#numbers[this.#length++] = kind;
    this.#numbers[this.#length++] = slot;
    this.#numbers[this.#length++] = arg;
  }

  handleAll(): void {
    const numbers = this.#numbers;
    for (let i = 0; i < this.#length; i += 3) this.#handle(numbers[i] as StoreEvent, numbers[i + 1]!, numbers[i + 2]!);
    this.#length = 0;
  }
}
