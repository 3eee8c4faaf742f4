/** The compiler's output types, and the closures that are built without reading tokens. */
import type { Machine, Name, Use } from './machine.js';
import { isTrue, LuaTable, type Value } from './values.js';

/** Holds a variable. A class, because object literals deoptimized in V8 once a value outgrew small integers. */
export class Box {
  value: Value = undefined;
  constructor(value: Value) {
    this.value = value;
  }
}
export interface Frame {
  readonly slots: Box[];
  readonly upvalues: readonly Box[];
  readonly rest: readonly Value[];
}

export const noValues: readonly Value[] = [];

export const BREAK = Symbol('break');
/** Control flow after a statement: continue with the next one, break, or return these values. */
export type Signal = undefined | typeof BREAK | Value[];
export type Statement = (frame: Frame) => Signal;

export interface Expression {
  readonly one: (frame: Frame) => Value;
  /** Evaluates all values of a call or `...`. */
  readonly many?: (frame: Frame) => Value[];
  readonly name?: Name;
  /** Assigns to this variable or field. */
  readonly assign?: (frame: Frame, value: Value) => void;
  /** Assigns in two steps: resolves the field now, and returns a function that stores the value. */
  readonly target?: (frame: Frame) => (value: Value) => void;
  /** Fast path for an assignment with a single target. */
  readonly assignAlone?: (frame: Frame, value: (frame: Frame) => Value) => void;
  readonly constant?: { readonly value: Value };
  /** True for a local variable. Lua reads it last: in `n + f()`, it sees what `f` has assigned to `n`. */
  readonly isLocal?: boolean;
  /** Performs the call, if this expression is one. */
  readonly call?: (frame: Frame, use?: Use) => Value[];
}

/** The variables of a function while it is compiled. */
export class Scope {
  readonly outer: Scope | undefined;
  readonly hasRest: boolean;
  readonly locals: string[] = [];
  readonly upvalues: { readonly name: string; readonly isLocal: boolean; readonly index: number }[] = [];
  /** The current loop nesting depth. */
  loops = 0;
  usesRest = false;
  /** The number of slots preallocated per frame. Further slots are added on declaration, which costs steps. */
  slotCount = 0;

  constructor(outer: Scope | undefined, hasRest: boolean) {
    this.outer = outer;
    this.hasRest = hasRest;
  }

  declare(name: string): number {
    const count = this.locals.push(name);
    if (count <= 64) this.slotCount = Math.max(this.slotCount, count);
    return count - 1;
  }

  /** The upvalues of a function that is made in this frame. */
  capture(outer: Frame): Box[] {
    const boxes: Box[] = new Array(this.upvalues.length);
    for (let i = 0; i < boxes.length; i++) {
      const { isLocal, index } = this.upvalues[i]!;
      boxes[i] = isLocal ? outer.slots[index]! : outer.upvalues[index]!;
    }
    return boxes;
  }

  /** The index of the upvalue with this name, or -1. */
  upvalue(name: string): number {
    const existingIndex = this.upvalues.findIndex((one) => one.name === name);
    if (existingIndex >= 0 || !this.outer) return existingIndex;
    const localSlot = this.outer.locals.lastIndexOf(name);
    const index = localSlot >= 0 ? localSlot : this.outer.upvalue(name);
    return index < 0 ? -1 : this.upvalues.push({ name, isLocal: localSlot >= 0, index }) - 1;
  }
}

export function resultOf(signal: Signal): Value[] {
  return Array.isArray(signal) ? signal : [];
}

export function calling(call: (frame: Frame, use?: Use) => Value[]): Expression {
  return { one: (frame) => call(frame)[0], many: call, call };
}

/** Compiles `local a, b = …`, with a fast path for one name and one value. */
export function declaration(slots: readonly number[], list: readonly Expression[], machine: Machine): Statement {
  if (slots.length === 1 && list.length === 1) {
    const [slot, { one }] = [slots[0]!, list[0]!];
    return (frame) => {
      machine.step();
      frame.slots[slot] = new Box(one(frame));
      return undefined;
    };
  }
  const values = valuesOf(list);
  return (frame) => {
    machine.step(slots.length);
    const allValues = values(frame);
    for (let i = 0; i < slots.length; i++) frame.slots[slots[i]!] = new Box(allValues[i]);
    return undefined;
  };
}

/** Compiles a single assignment. The target is evaluated before the value. */
export function assignment({ assignAlone, assign }: Expression, { one }: Expression): Statement {
  return assignAlone ? (frame) => void assignAlone(frame, one) : (frame) => void assign!(frame, one(frame));
}

/** Combines the values of two expressions. */
export function combining(left: Expression, right: Expression, combine: (a: Value, b: Value) => Value): Expression {
  const [a, b] = [left.one, right.one];
  if (!left.isLocal) return { one: (frame) => combine(a(frame), b(frame)) };
  return {
    one: (frame) => {
      const second = b(frame);
      return combine(a(frame), second);
    },
  };
}

/** The table `arg` of a function that takes `...` and does not use it. */
export function argTable(rest: readonly Value[]): LuaTable {
  const table = LuaTable.of(rest);
  table.set('n', rest.length);
  return table;
}

/** An entry in a table constructor. Positional entries have no key. */
export interface Field {
  readonly key: Expression | undefined;
  readonly value: Expression;
}

/** Rounds a table constructor's size up to four significant bits, as Lua does. */
function roundedUp(size: number): number {
  return size < 16 ? size : 2 * roundedUp(Math.ceil(size / 2));
}

export function tableOf(fields: readonly Field[], machine: Machine, line: number): Expression {
  const last = fields.at(-1);
  const rest = last?.key ? undefined : last?.value.many;
  const singleValueFields = rest ? fields.slice(0, -1) : fields;
  const keyedFieldCount = singleValueFields.filter(({ key }) => key).length;
  const one = (frame: Frame): Value => {
    const table = new LuaTable(roundedUp(singleValueFields.length - keyedFieldCount), roundedUp(keyedFieldCount));
    const elements: Value[] = [];
    for (const { key, value } of singleValueFields) {
      if (key) machine.setIndex(table, key.one(frame), value.one(frame), line);
      else elements.push(value.one(frame));
    }
    table.fill(rest ? elements.concat(rest(frame)) : elements);
    machine.chargeDeferredCost();
    return table;
  };
  return { one };
}

/** Interns a short string by using it as a property name, so that V8 compares it by address. */
export const interned = (text: string): string => (text.length > 64 ? text : Object.keys({ [text]: 0 })[0]!);

export function constant(given: Value): Expression {
  const value = typeof given === 'string' ? interned(given) : given;
  return { one: () => value, constant: { value } };
}

/** Compiles an expression list. Each expression yields one value, except the last, which yields all of its values. */
export function valuesOf(list: readonly Expression[]): (frame: Frame) => Value[] {
  const last = list.at(-1)?.many;
  if (last && list.length === 1) return last;
  const evaluators = (last ? list.slice(0, -1) : list).map(({ one }) => one);
  // V8 allocates array literals faster than `new Array`.
  const [a, b, c, d] = evaluators;
  if (!last && evaluators.length === 1) return (frame) => [a!(frame)];
  if (!last && evaluators.length === 2) return (frame) => [a!(frame), b!(frame)];
  if (!last && evaluators.length === 3) return (frame) => [a!(frame), b!(frame), c!(frame)];
  if (!last && evaluators.length === 4) return (frame) => [a!(frame), b!(frame), c!(frame), d!(frame)];
  return (frame) => {
    const values: Value[] = new Array(evaluators.length);
    for (let i = 0; i < evaluators.length; i++) values[i] = evaluators[i]!(frame);
    if (last) values.push(...last(frame));
    return values;
  };
}

export function andValue(a: (frame: Frame) => Value, b: (frame: Frame) => Value, frame: Frame): Value {
  const value = a(frame);
  return isTrue(value) ? b(frame) : value;
}

export function orValue(a: (frame: Frame) => Value, b: (frame: Frame) => Value, frame: Frame): Value {
  const value = a(frame);
  return isTrue(value) ? value : b(frame);
}
