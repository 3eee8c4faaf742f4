/** The effects with which one round trims histories and erases values. */
import { spaceOf } from '../../../core/store/history.js';
import type { Effect } from '../../../core/store/rounds.js';

/** Upper bound for the bytes of an effect, without its key. */
const effectOverhead = 40;
const maxReadBytes = 8 * 1024 ** 2;

export class Deletions {
  readonly effects: Effect[] = [];
  changes = 0;
  /** The size of the records that were read to choose the effects. */
  readBytes = 0;
  #bytesLeft: number;

  constructor(maxBytes: number) {
    this.#bytesLeft = maxBytes;
  }

  get mayRead(): boolean {
    return this.readBytes <= maxReadBytes;
  }

  /** Adds the effects for one change. Returns false if they do not fit, with a floor after them. */
  add(keys: readonly string[], replacement?: { readonly key: string; readonly value: string }): boolean {
    for (const key of keys) this.#bytesLeft -= key.length + effectOverhead;
    if (replacement) this.#bytesLeft -= replacement.key.length + replacement.value.length + effectOverhead;
    if (this.#bytesLeft < 2 * effectOverhead) return false;
    for (const key of keys) this.effects.push({ kind: 'delete', key });
    if (replacement) this.effects.push({ kind: 'put', ...replacement, deadline: 0 });
    this.changes++;
    return true;
  }

  addFloor(id: number, value: string): void {
    this.#bytesLeft -= 2 * effectOverhead;
    this.effects.push({ kind: 'put', key: spaceOf(id, 't'), value, deadline: 0 });
  }
}
