/**
 * The desks of a node: what its readers on other threads write to (assembly/reader/slot.ts). A thread that has ended
 * writes no more, so its desk goes to the next reader. Memory for a desk is never given back.
 */
import { ReaderSlot } from '../reader/reader.js';
import type { WasmStore } from '../store/wasm-store.js';

/** Each takes 3.1 MiB of what the node's data may have. */
export const maxReaderSlots = 100;

export class ReaderSlots {
  readonly #store: WasmStore;
  /** For each desk, the word that tells its user. */
  readonly #users = new Map<number, Int32Array>();

  constructor(store: WasmStore) {
    this.#store = store;
  }

  /** A desk that nothing uses. 0: there is none, nor memory for another one. */
  give(): number {
    for (const [desk, user] of this.#users)
      if (Atomics.compareExchange(user, 0, ReaderSlot.free, ReaderSlot.given) === ReaderSlot.free) return desk;
    if (this.#users.size === maxReaderSlots) return 0;
    const desk = this.#store.newReaderSlot();
    if (desk !== 0) this.#users.set(desk, this.#store.userOfReaderSlot(desk));
    return desk;
  }

  /** The node has stopped: what it held will not change any more, and there is nothing to read. */
  end(): void {
    for (const user of this.#users.values()) Atomics.store(user, 0, ReaderSlot.ended);
  }

  /** A thread has ended. */
  takeBack(thread: number): void {
    for (const user of this.#users.values()) Atomics.compareExchange(user, 0, thread + 1, ReaderSlot.free);
  }
}
