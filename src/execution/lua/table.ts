/**
 * A table of Lua 5.1: elements from 1 on in an array, the other entries in slots, whose number is a power of two.
 *
 * Scripts can observe the layout through the order of `pairs` and `cjson.encode`, and the length of a table with holes.
 * So entries are placed exactly as in Redis. Lookups use a Map, so colliding keys cannot slow them down.
 */
import { addCost, read } from '../budget/deferred-cost.js';

/** A Lua function. The callee may modify the argument array, and the caller may modify the result array. */
export type LuaFunction = (args: Value[]) => Value[];
/** null is `cjson.null`, the only userdata. */
export type Value = undefined | null | boolean | number | string | LuaTable | LuaFunction;
export type Pair = readonly [key: Value, value: Value];

/** A slot keeps its key when the value becomes nil, so that `next` can go on from there. */
interface Slot {
  readonly key: Value;
  readonly hash: number;
  value: Value;
  at: number;
}

const double = new Float64Array(1);
const doubleHalves = new Uint32Array(double.buffer);

/** Hashes a key as Redis' Lua does. It hashes tables and functions by address, so any value will do for them. */
function hashOf(key: Value): number {
  if (typeof key === 'number' && key !== 0) {
    double[0] = key;
    return (doubleHalves[0]! + doubleHalves[1]!) >>> 0;
  }
  if (typeof key !== 'string') return key === true ? 1 : 0;
  addCost(key.length >> 3);
  let hash = key.length;
  for (let i = key.length - 1; i >= 0; i--) hash ^= (hash << 5) + (hash >>> 2) + key.charCodeAt(i);
  return hash >>> 0;
}

const bitsFor = (count: number): number => 32 - Math.clz32(count - 1);
const spaceFor = (count: number): number => (count === 0 ? 0 : 1 << bitsFor(count));
const isIndex = (key: Value, max: number): key is number =>
  typeof key === 'number' && key >= 1 && key <= max && Number.isInteger(key);

/** The largest power-of-two array size that these keys fill by more than half, and how many keys it holds. */
function arrayFor(keys: readonly Value[]): { readonly size: number; readonly held: number } {
  const counts: number[] = [];
  for (const key of keys) if (isIndex(key, 2 ** 26)) counts[bitsFor(key)] = (counts[bitsFor(key)] ?? 0) + 1;
  let best = { size: 0, held: 0 };
  for (let bits = 0, held = 0; bits < counts.length; bits++) {
    held += counts[bits] ?? 0;
    if (2 * held > 1 << bits) best = { size: 1 << bits, held };
  }
  return best;
}

export class LuaTable {
  readonly #array: Value[];
  #slots: (Slot | undefined)[];
  #byKey: Map<Value, Slot> | undefined;
  /** All slots from this index on are in use. */
  #lastFree: number;
  meta: LuaTable | undefined;
  /** True if scripts may not modify the table. */
  isReadOnly = false;

  /** Preallocates the array part and the hash part. */
  constructor(elements = 0, hashEntries = 0) {
    this.#array = new Array(elements);
    this.#lastFree = spaceFor(hashEntries);
    this.#slots = new Array(this.#lastFree);
    addCost(16 + elements);
  }

  /** Creates a list, laid out as if the values had been appended one by one. */
  static of(values: readonly Value[]): LuaTable {
    const table = new LuaTable(spaceFor(values.length));
    table.fill(values);
    return table;
  }

  static from(fields: Readonly<Record<string, Value>>): LuaTable {
    const entries = Object.entries(fields);
    const table = new LuaTable(0, entries.length);
    for (const [name, value] of entries) table.set(name, value);
    return table;
  }

  /** Lua's `#`: an index whose next element is nil. If there are several, binary search decides. */
  get length(): number {
    let low = 0;
    let high = this.#array.length;
    if (high === 0 || this.#array[high - 1] !== undefined)
      for (low = high++; high < 2 ** 31 && this.get(high) !== undefined; high *= 2) low = high;
    while (high - low > 1) {
      const middle = Math.floor((low + high) / 2);
      if (this.get(middle) === undefined) high = middle;
      else low = middle;
    }
    return low;
  }

  get(key: Value): Value {
    if (typeof key === 'string') addCost(read(key).length >> 7);
    return isIndex(key, this.#array.length) ? this.#array[key - 1] : this.#byKey?.get(key)?.value;
  }

  /** Returns the slot for a name, which stays valid at least until its value becomes nil. */
  entryOf(name: string): { readonly value: Value } | undefined {
    return this.#byKey?.get(name);
  }

  set(key: Value, value: Value): void {
    if (isIndex(key, this.#array.length)) {
      this.#array[key - 1] = value;
      return;
    }
    const existingSlot = this.#byKey?.get(key);
    if (existingSlot) existingSlot.value = value;
    else this.#add({ key, hash: hashOf(key), value, at: 0 });
  }

  /** Sets the elements from 1 on. */
  fill(values: readonly Value[]): void {
    if (values.length > this.#array.length) this.#resize(values.length, this.#slots.length);
    for (let i = 0; i < values.length; i++) this.#array[i] = values[i];
  }

  #add(slot: Slot): void {
    // Charge more for a large Map, which does not fit in the CPU cache.
    addCost(this.#slots.length > 1_024 ? 20 : 6);
    const { length } = this.#array;
    if (slot.key === length + 1 && this.#slots.length === 0 && !this.#array.includes(undefined)) {
      // Fast path for appending to a list: the same result as a rehash, without counting the keys.
      addCost(8 + 2 * length);
      for (let i = length, size = spaceFor(length + 1); i < size; i++) this.#array.push(undefined);
      this.#array[length] = slot.value;
      return;
    }
    if (this.#place(slot)) {
      this.#byKey ??= new Map();
      this.#byKey.set(slot.key, slot);
      return;
    }
    const keys = this.keys();
    keys.push(slot.key);
    const { size, held } = arrayFor(keys);
    this.#resize(size, keys.length - held);
    if (isIndex(slot.key, size)) this.#array[slot.key - 1] = slot.value;
    else this.#add(slot);
  }

  #mainPositionOf({ key, hash }: Slot): number {
    const last = this.#slots.length - 1;
    return typeof key === 'number' ? hash % (last | 1) : hash & last;
  }

  /** Inserts as Lua does. On a collision, the newcomer or a displaced occupant takes a free slot. False if full. */
  #place(slot: Slot): boolean {
    if (this.#slots.length === 0) return false;
    const mainPosition = this.#mainPositionOf(slot);
    const occupant = this.#slots[mainPosition];
    if (occupant?.value === undefined) {
      if (occupant) this.#byKey!.delete(occupant.key);
      this.#put(slot, mainPosition);
      return true;
    }
    while (this.#lastFree > 0 && this.#slots[this.#lastFree - 1]) this.#lastFree--;
    if (this.#lastFree === 0) return false;
    const occupantStays = this.#mainPositionOf(occupant) === mainPosition;
    this.#put(occupantStays ? slot : occupant, --this.#lastFree);
    if (!occupantStays) this.#put(slot, mainPosition);
    return true;
  }

  #put(slot: Slot, at: number): void {
    slot.at = at;
    this.#slots[at] = slot;
  }

  #resize(elements: number, hashEntries: number): void {
    const oldSlots = this.#slots;
    const removedElements = elements < this.#array.length ? this.#array.splice(elements) : [];
    addCost(8 + 2 * oldSlots.length + (elements >> 1));
    while (this.#array.length < elements) this.#array.push(undefined);
    this.#lastFree = spaceFor(hashEntries);
    this.#slots = new Array(this.#lastFree);
    for (let i = 0; i < removedElements.length; i++)
      if (removedElements[i] !== undefined) this.set(elements + i + 1, removedElements[i]);
    for (let i = oldSlots.length - 1; i >= 0; i--) if (oldSlots[i]) this.#move(oldSlots[i]!);
  }

  #move(slot: Slot): void {
    const isElement = isIndex(slot.key, this.#array.length);
    if (isElement) this.set(slot.key, slot.value);
    if (isElement || slot.value === undefined) this.#byKey!.delete(slot.key);
    else this.#place(slot);
  }

  /** Whether `next` can go on from a key. */
  canIterateFrom(key: Value): boolean {
    return key === undefined || isIndex(key, this.#array.length) || this.#byKey?.has(key) === true;
  }

  /** The entry after `key`, or the first if `key` is nil. The key may have been removed since `next` returned it. */
  next(key: Value): Pair | undefined {
    const size = this.#array.length;
    const from = key === undefined ? 0 : isIndex(key, size) ? key : size + this.#byKey!.get(key)!.at + 1;
    const end = size + this.#slots.length;
    let at = from;
    while (at < end && (at < size ? this.#array[at] : this.#slots[at - size]?.value) === undefined) at++;
    addCost((at - from) >> 3);
    if (at < size) return [at + 1, this.#array[at]];
    const slot = this.#slots[at - size];
    return slot && [slot.key, slot.value];
  }

  /** Returns the keys in iteration order. */
  keys(): Value[] {
    const keys: Value[] = [];
    addCost(this.#array.length + this.#slots.length);
    for (let i = 0; i < this.#array.length; i++) if (this.#array[i] !== undefined) keys.push(i + 1);
    for (const slot of this.#slots) if (slot?.value !== undefined) keys.push(slot.key);
    return keys;
  }
}
