/**
 * Allocates a node's reader slots: the memory that readers on other threads write to (assembly/reader/slot.ts). The
 * slot of a thread that has ended is reused for the next reader. The memory of a slot is never freed.
 */

import type { WasmStore } from '../../core/store/wasm-store.js';
import { ReaderSlot } from '../reader/reader.js';

/** Each slot takes 3.1 MiB of the store's memory. */
export const maxReaderSlots = 100;

export class ReaderSlots {
  readonly #store: WasmStore;
  /** For each slot, the atomic word that identifies its owner. */
  readonly #owners = new Map<number, Int32Array>();

  constructor(store: WasmStore) {
    this.#store = store;
  }

  /** Returns an unused slot, or 0 if there is none and no further one can be created. */
  allocate(): number {
    for (const [slot, owner] of this.#owners)
      if (Atomics.compareExchange(owner, 0, ReaderSlot.free, ReaderSlot.given) === ReaderSlot.free) return slot;
    if (this.#owners.size === maxReaderSlots) return 0;
    const slot = this.#store.newReaderSlot();
    if (slot !== 0) this.#owners.set(slot, this.#store.userOfReaderSlot(slot));
    return slot;
  }

  /** Tells all readers that the node has stopped. */
  end(): void {
    for (const owner of this.#owners.values()) Atomics.store(owner, 0, ReaderSlot.ended);
  }

  /** Frees the slots of a thread that has ended. */
  freeSlotsOf(thread: number): void {
    for (const owner of this.#owners.values()) Atomics.compareExchange(owner, 0, thread + 1, ReaderSlot.free);
  }
}
