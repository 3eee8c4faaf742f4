/** The library `table`. */
import { type Functions, functionAt, integerAt, tableAt, textAt } from './arguments.js';
import type { Machine } from './machine.js';
import { isText, isTrue, LuaError, type LuaTable, toText, typeOf, type Value } from './values.js';

export function writableTableAt(args: readonly Value[], at: number): LuaTable {
  const table = tableAt(args, at);
  if (table.isReadOnly) throw new LuaError('Attempt to modify a readonly table', true);
  return table;
}

/** Median-of-three quicksort. It is unstable, and orders equal elements exactly as Redis does. */
class Sorter {
  readonly #table: LuaTable;
  readonly #isLess: (a: Value, b: Value) => boolean;

  constructor(table: LuaTable, isLess: (a: Value, b: Value) => boolean) {
    this.#table = table;
    this.#isLess = isLess;
  }

  sort(): void {
    const parts: (readonly [number, number])[] = [[1, this.#table.length]];
    for (let part = parts.pop(); part; part = parts.pop()) {
      const [first, last] = part;
      const middle = (first + last) >> 1;
      if (last - first >= 1) this.#order(first, last);
      if (last - first >= 2 && !this.#order(first, middle)) this.#order(middle, last);
      if (last - first < 3) continue;
      const at = this.#partition(first, middle, last);
      parts.push([first, at - 1], [at + 1, last]);
    }
  }

  #swap(a: number, b: number): void {
    const value = this.#table.get(a);
    this.#table.set(a, this.#table.get(b));
    this.#table.set(b, value);
  }

  /** Swaps two elements if they are out of order, and returns whether it did. */
  #order(a: number, b: number): boolean {
    const isOutOfOrder = this.#isLess(this.#table.get(b), this.#table.get(a));
    if (isOutOfOrder) this.#swap(a, b);
    return isOutOfOrder;
  }

  /** Partitions around the pivot, and returns its index. */
  #partition(first: number, middle: number, last: number): number {
    const pivot = this.#table.get(middle);
    this.#swap(middle, last - 1);
    let [leftAt, rightAt] = [first, last - 1];
    while (leftAt <= rightAt) {
      while (this.#isLess(this.#table.get(++leftAt), pivot)) if (leftAt > last) throw invalidOrderError();
      while (this.#isLess(pivot, this.#table.get(--rightAt))) if (rightAt < first) throw invalidOrderError();
      this.#swap(leftAt, leftAt <= rightAt ? rightAt : last - 1);
    }
    return leftAt;
  }
}

const invalidOrderError = () => new LuaError('invalid order function for sorting');

function concat(machine: Machine, args: readonly Value[]): string {
  const [separator, table] = [textAt(args, 2, ''), tableAt(args, 1)];
  const parts: string[] = [];
  let bytes = 0;
  for (let at = integerAt(args, 3, 1), last = integerAt(args, 4, table.length); at <= last; at++) {
    const value = table.get(at);
    if (!isText(value)) throw new LuaError(`invalid value (${typeOf(value)}) at index ${at} in table for 'concat'`);
    parts.push(toText(value));
    machine.chargeDeferredCost();
    bytes += parts.at(-1)!.length + separator.length;
  }
  machine.checkStringLength(bytes);
  machine.step(2 * parts.length + (bytes >> 4));
  return parts.join(separator);
}

function insert(machine: Machine, args: readonly Value[]): Value[] {
  const table = writableTableAt(args, 1);
  if (args.length < 2 || args.length > 3) throw new LuaError("wrong number of arguments to 'insert'");
  const end = table.length + 1;
  const at = args.length === 3 ? integerAt(args, 2) : end;
  // Positions below 1 are in the hash part, so shifting them costs more.
  machine.step(4 + (Math.max(0, end - at) >>> 1) + 32 * Math.max(0, -at));
  for (let i = end; i > at; i--) table.set(i, table.get(i - 1));
  table.set(at, args.at(-1));
  return [];
}

function remove(machine: Machine, args: readonly Value[]): Value[] {
  const table = writableTableAt(args, 1);
  const last = table.length;
  const at = integerAt(args, 2, last);
  if (at < 1 || at > last) return [];
  machine.step(4 + ((last - at) >>> 1));
  const value = table.get(at);
  for (let i = at; i <= last; i++) table.set(i, table.get(i + 1));
  return [value];
}

function sort(machine: Machine, args: readonly Value[]): Value[] {
  const table = writableTableAt(args, 1);
  const isBefore = args[1] === undefined ? undefined : functionAt(args, 2);
  new Sorter(table, (a, b) => {
    machine.step();
    return isBefore ? isTrue(machine.call(isBefore, [a, b], 0)[0]) : machine.isLess(a, b, false, 0);
  }).sort();
  return [];
}

/** Calls a function for each key, until it returns something. */
function visit(machine: Machine, args: readonly Value[], keys: Iterable<Value>): Value[] {
  const [table, visitor] = [tableAt(args, 1), functionAt(args, 2)];
  for (const key of keys) {
    const [result] = machine.call(visitor, [key, table.get(key)], 0);
    if (result !== undefined) return [result];
  }
  return [];
}

function* upTo(last: number): Generator<number> {
  for (let i = 1; i <= last; i++) yield i;
}

const maxNumericKey = (max: number, key: Value): number => (typeof key === 'number' && key > max ? key : max);

export function tableFunctions(machine: Machine): Functions {
  return {
    getn: (args) => [tableAt(args, 1).length],
    setn: () => {
      throw new LuaError("'setn' is obsolete");
    },
    maxn: (args) => [tableAt(args, 1).keys().reduce(maxNumericKey, 0)],
    concat: (args) => [concat(machine, args)],
    insert: (args) => insert(machine, args),
    remove: (args) => remove(machine, args),
    sort: (args) => sort(machine, args),
    foreach: (args) => visit(machine, args, tableAt(args, 1).keys()),
    foreachi: (args) => visit(machine, args, upTo(tableAt(args, 1).length)),
  };
}
