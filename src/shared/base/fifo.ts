const minCapacity = 16;
/** An empty queue keeps a buffer of up to this many slots, so that steady traffic allocates nothing. */
const maxIdleCapacity = 1_024;

const slots = <T>(count: number): (T | undefined)[] => new Array(count).fill(undefined);

/**
 * A first-in, first-out queue in a ring buffer. Use it where a queue has no small bound: `Array.prototype.shift` moves
 * every element of an array that has more than about 16,000, so draining one takes quadratic time.
 *
 * Invariant: the capacity is a power of two, and unused slots hold `undefined`.
 */
export class Fifo<T> {
  #items = slots<T>(minCapacity);
  #head = 0;
  #length = 0;

  get length(): number {
    return this.#length;
  }

  get first(): T | undefined {
    return this.#items[this.#head];
  }

  get last(): T | undefined {
    return this.#items[this.#slot(this.#length - 1)];
  }

  push(item: T): void {
    if (this.#length === this.#items.length) this.#grow();
    this.#items[this.#slot(this.#length++)] = item;
  }

  shift(): T | undefined {
    if (this.#length === 0) return undefined;
    const item = this.#items[this.#head];
    this.#items[this.#head] = undefined;
    this.#head = this.#slot(1);
    if (--this.#length === 0 && this.#items.length > maxIdleCapacity) this.clear();
    return item;
  }

  includes(item: NonNullable<T>): boolean {
    return this.#items.includes(item);
  }

  /** Empties the queue, and returns its items in order. */
  takeAll(): T[] {
    return Array.from({ length: this.#length }, () => this.shift()!);
  }

  clear(): void {
    this.#items = slots(minCapacity);
    this.#head = this.#length = 0;
  }

  #slot(position: number): number {
    return (this.#head + position) & (this.#items.length - 1);
  }

  #grow(): void {
    const items = this.#items;
    this.#items = items.slice(this.#head).concat(items.slice(0, this.#head), slots(items.length));
    this.#head = 0;
  }
}
