/** Buffers the store's events until its drain has finished, because handling an event may call back into the store. */

import type { StoreEvent } from '../../../core/store/store.js';

export class StoreEvents {
  readonly #handle: (kind: StoreEvent, slot: number, arg: number) => void;
  /** The kind, slot and argument of each event, flattened. The array never shrinks, to avoid allocations. */
  readonly #eventFields: number[] = [];
  #length = 0;

  constructor(handle: (kind: StoreEvent, slot: number, arg: number) => void) {
    this.#handle = handle;
  }

  add(kind: StoreEvent, slot: number, arg: number): void {
    this.#eventFields[this.#length++] = kind;
    this.#eventFields[this.#length++] = slot;
    this.#eventFields[this.#length++] = arg;
  }

  handleAll(): void {
    const eventFields = this.#eventFields;
    for (let i = 0; i < this.#length; i += 3)
      this.#handle(eventFields[i] as StoreEvent, eventFields[i + 1]!, eventFields[i + 2]!);
    this.#length = 0;
  }
}
