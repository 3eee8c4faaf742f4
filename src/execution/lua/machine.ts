/**
 * The limits of a running script, and the operations of Lua that depend on the types of their values. A script cannot
 * stop the node: each of its steps counts, call depth is limited, and no string grows beyond a limit.
 *
 * One machine serves many runs, one after the other. Invariant: no run sees anything of an earlier one. Globals and
 * libraries are read-only, and what a library keeps between its calls is in `perRun`.
 */
import { type Budget, Overrun } from '../budget/budget.js';
import { forgetCost, noteJoined, read, takeDeferredCost } from '../budget/deferred-cost.js';
import {
  BadArgument,
  isText,
  isTrue,
  LuaError,
  type LuaFunction,
  LuaTable,
  raise,
  toNumber,
  toText,
  typeOf,
  type Value,
} from './values.js';

/** The maximum number of values that a library function can return, as in Redis. */
export const maxResults = 8_000;
/** Call depth that fits the stack of any thread. */
const safeDepth = 200;
/** The maximum length of an `__index` or `__newindex` chain. */
const maxHops = 100;
/** Longer strings are allowed only on a worker thread with a higher limit. */
const shortStringBytes = 16 * 1024 ** 2;

/** The metamethods of the operators. */
const metamethodsByOperator: Readonly<Record<string, string>> = {
  '+': '__add',
  '-': '__sub',
  '*': '__mul',
  '/': '__div',
  '%': '__mod',
  '^': '__pow',
  negative: '__unm',
};

function metamethod(value: Value, event: string): Value {
  return value instanceof LuaTable ? value.meta?.get(event) : undefined;
}

function sharedMetamethod(a: Value, b: Value, event: string): Value {
  const handler = metamethod(a, event);
  return handler === metamethod(b, event) ? handler : undefined;
}

/** How an error message names a value, such as `local 'x'`. Empty if it has no name. */
export type Name = string;

function describeValue(name: Name, value: Value): string {
  return name === '' ? `a ${typeOf(value)} value` : `${name} (a ${typeOf(value)} value)`;
}

/** A location is one number: chunk index * `linesPerChunk` + line. 0 means inside a library function. */
const linesPerChunk = 2 ** 24;

function badArgumentText({ at, value }: BadArgument, name: Name): string {
  const called = name.split("'")[1] ?? '?';
  const isMethod = name.startsWith('method');
  if (isMethod && at === 1) return `calling '${called}' on bad self (${toText(value)})`;
  return `bad argument #${isMethod ? at - 1 : at} to '${called}' (${toText(value)})`;
}

/** How a call's results are used. `returned` is a tail call (`return f()`), which runs after its caller ends. */
export type Use = 'used' | 'dropped' | 'returned';

interface PendingCall {
  readonly callee: Value;
  readonly args: Value[];
  readonly line: number;
  readonly name: Name;
}

export class Machine {
  readonly globals = new LuaTable(0, 64);
  #budget: Budget;
  #perRunState: Map<() => object, object> | undefined;
  /** The function whose result is discarded because it is called as a statement. Reset by the next call. */
  discardedCallee: Value;
  #chunks: string[] = [];
  /** The location of the last call or error. */
  #line = 0;
  /** The call stack, as call site locations. */
  #callStack: number[] = [];
  /** The pending tail call. It runs after its caller has returned, so a chain of tail calls uses no stack. */
  #pendingTailCall: PendingCall | undefined;

  constructor(budget: Budget) {
    this.#budget = budget;
    forgetCost();
  }

  /** Clears all state of the last script execution, however it ended. Compiled functions stay valid. */
  reset(budget: Budget): void {
    this.#budget = budget;
    this.#perRunState = this.#pendingTailCall = this.discardedCallee = undefined;
    this.#chunks = [];
    this.#callStack = [];
    this.#line = 0;
    forgetCost();
  }

  /** Returns an accessor for state that is created lazily, once per script execution. */
  perRun<T extends object>(make: () => T): () => T {
    return () => {
      this.#perRunState ??= new Map();
      if (!this.#perRunState.has(make)) this.#perRunState.set(make, make());
      return this.#perRunState.get(make) as T;
    };
  }

  /** The line of the last call or error. */
  get line(): number {
    return this.#line % linesPerChunk;
  }

  /** Registers a Lua chunk (a unit of compiled source), and returns the base to add to its line numbers. */
  addChunk(name: string): number {
    return (this.#chunks.push(name) - 1) * linesPerChunk;
  }

  /** The location prefix of an error message. */
  placeOf(line: number): string {
    return line === 0 ? '' : `${this.#chunks[Math.floor(line / linesPerChunk)]}:${line % linesPerChunk}: `;
  }

  /** The location prefix for a call stack level. Level 1 is the running function's call site. */
  placeOfCaller(level: number): string {
    return this.placeOf(this.#callStack.at(-level) ?? 0);
  }

  global(name: string, line = 0): Value {
    return this.globals.get(name) ?? this.index(this.globals, name, line);
  }

  chargeDeferredCost(): void {
    this.step(0);
  }

  /** The steps that the budget has spent so far. */
  get steps(): number {
    return this.#budget.steps;
  }

  /** Charges steps and the deferred cost. Ends a script that exceeds its instruction budget. */
  step(steps = 1): void {
    this.#budget.spend(steps + takeDeferredCost());
  }

  fail(line: number, what: string): never {
    if (line > 0) this.#line = line;
    throw new LuaError(this.placeOf(line) + what, true);
  }

  /** Throws if a string of this length would exceed the limit. */
  checkStringLength(bytes: number): void {
    if (bytes <= shortStringBytes) return;
    const { thread } = this.#budget;
    if (!thread) throw new Overrun();
    const limit = Math.max(thread.stringBytes ?? 0, shortStringBytes);
    if (bytes > limit)
      throw new LuaError(`not enough memory: a string may have ${limit} bytes; process the data in smaller parts`);
  }

  /** Concatenates two strings. Checks the length first, because it may exceed even JavaScript's limit. */
  joined(a: string, b: string): string {
    this.checkStringLength(a.length + b.length);
    return a + b;
  }

  call(callee: Value, args: Value[], line: number, name: Name = '', use: Use = 'used'): Value[] {
    if (use === 'returned') {
      this.#pendingTailCall = { callee, args, line, name };
      return [];
    }
    this.discardedCallee = use === 'used' ? undefined : callee;
    for (;;) {
      const called = typeof callee === 'function' ? callee : this.#handlerOfCall(callee, args, line, name);
      if (this.#callStack.push(line) > safeDepth) this.#checkDepth(line);
      if (line > 0) this.#line = line;
      try {
        const result = called(args);
        this.#callStack.pop();
        this.step(2 + args.length + result.length);
        if (!this.#pendingTailCall) return result;
      } catch (error) {
        this.#budget.steps += 200;
        if (error instanceof LuaError && !error.hasLocation) this.#addLocation(error, line, name);
        throw error;
      }
      ({ callee, args, line, name } = this.#pendingTailCall);
      this.#pendingTailCall = this.discardedCallee = undefined;
    }
  }

  #checkDepth(line: number): void {
    const { thread } = this.#budget;
    if (!thread) throw new Overrun();
    if (this.#callStack.length > thread.depth) this.fail(line, 'stack overflow');
  }

  /** Prefixes a library's error with the location of the call. */
  #addLocation(error: LuaError, line: number, name: Name): void {
    error.hasLocation = true;
    if (line > 0) this.#line = line;
    if (error instanceof BadArgument) error.value = badArgumentText(error, name);
    if (isText(error.value)) error.value = this.placeOf(line) + toText(error.value);
  }

  /** Runs `work`. On a LuaError, unwinds the call stack and returns the result of `caught`. */
  protect<T>(work: () => T, caught: (error: LuaError) => T): T {
    const depth = this.#callStack.length;
    try {
      return work();
    } catch (error) {
      if (!(error instanceof LuaError)) throw error;
      this.#callStack.length = depth;
      this.step(200);
      return caught(error);
    }
  }

  #handlerOfCall(callee: Value, args: Value[], line: number, name: Name): LuaFunction {
    const handler = metamethod(callee, '__call');
    if (typeof handler !== 'function') this.fail(line, `attempt to call ${describeValue(name, callee)}`);
    args.unshift(callee);
    return handler;
  }

  index(receiver: Value, key: Value, line: number, name: Name = '', hops = 1): Value {
    if (typeof receiver === 'string') return this.index(this.global('string'), key, line);
    if (!(receiver instanceof LuaTable)) this.fail(line, `attempt to index ${describeValue(name, receiver)}`);
    this.step();
    const value = receiver.get(key);
    if (value !== undefined || receiver.meta === undefined) return value;
    const handler = receiver.meta.get('__index');
    if (handler === undefined) return undefined;
    this.step();
    if (hops === maxHops) this.fail(line, 'loop in gettable');
    return typeof handler === 'function'
      ? this.call(handler, [receiver, key], line)[0]
      : this.index(handler, key, line, '', hops + 1);
  }

  setIndex(receiver: Value, key: Value, value: Value, line: number, name: Name = '', hops = 1): void {
    if (!(receiver instanceof LuaTable)) this.fail(line, `attempt to index ${describeValue(name, receiver)}`);
    if (receiver.isReadOnly) this.fail(line, 'Attempt to modify a readonly table');
    if (key === undefined) this.fail(line, 'table index is nil');
    if (Number.isNaN(key)) this.fail(line, 'table index is NaN');
    const handler = receiver.meta && receiver.get(key) === undefined ? receiver.meta.get('__newindex') : undefined;
    if (handler === undefined) receiver.set(key, value);
    else if (typeof handler === 'function') this.call(handler, [receiver, key, value], line);
    else if (hops === maxHops) this.fail(line, 'loop in settable');
    else this.setIndex(handler, key, value, line, '', hops + 1);
    this.step(1);
  }

  /** Calls either operand's metamethod. Returns undefined if neither has one. */
  #byMetamethod(event: string, a: Value, b: Value, line: number): readonly [Value] | undefined {
    const handler = metamethod(a, event) ?? metamethod(b, event);
    return handler === undefined ? undefined : [this.call(handler, [a, b], line)[0]];
  }

  /** Applies an arithmetic operator. For unary minus (`negative`), pass the operand as both `a` and `b`. */
  arithmetic(operator: string, a: Value, b: Value, line: number, names: readonly [Name, Name]): Value {
    this.step(typeof a === 'number' && typeof b === 'number' ? 1 : 8);
    const x = toNumber(a);
    const y = toNumber(b);
    if (x === undefined || y === undefined) {
      const metaResult = this.#byMetamethod(metamethodsByOperator[operator]!, a, b, line);
      if (metaResult) return metaResult[0];
      const [name, value] = x === undefined ? [names[0], a] : [names[1], b];
      this.fail(line, `attempt to perform arithmetic on ${describeValue(name, value)}`);
    }
    switch (operator) {
      case '+':
        return x + y;
      case '-':
        return x - y;
      case '*':
        return x * y;
      case '/':
        return x / y;
      case 'negative':
        return -x;
      case '%':
        return x - Math.floor(x / y) * y;
      default:
        return raise(x, y);
    }
  }

  concat(a: Value, b: Value, line: number, names: readonly [Name, Name]): Value {
    if (!isText(a) || !isText(b)) {
      const metaResult = this.#byMetamethod('__concat', a, b, line);
      if (metaResult) return metaResult[0];
      const [name, value] = isText(a) ? [names[1], b] : [names[0], a];
      this.fail(line, `attempt to concatenate ${describeValue(name, value)}`);
    }
    const x = toText(a);
    const y = toText(b);
    this.step(4);
    this.checkStringLength(x.length + y.length);
    noteJoined(x.length + y.length);
    return x + y;
  }

  /** Implements `==`. Distinct tables can be equal if they share an `__eq` metamethod. */
  isEqual(a: Value, b: Value, line: number): boolean {
    if (typeof a === 'string' && typeof b === 'string' && a.length === b.length)
      this.step((read(a).length + read(b).length) >> 9);
    if (a === b || !(a instanceof LuaTable && b instanceof LuaTable)) return a === b;
    const handler = sharedMetamethod(a, b, '__eq');
    return handler !== undefined && isTrue(this.call(handler, [a, b], line)[0]);
  }

  /** Whether a < b, or a <= b. */
  isLess(a: Value, b: Value, orEqual: boolean, line: number): boolean {
    if (typeof a === 'number' && typeof b === 'number') return orEqual ? a <= b : a < b;
    if (typeof a === 'string' && typeof b === 'string') {
      this.step(1 + (Math.min(read(a).length, read(b).length) >> 6));
      return orEqual ? a <= b : a < b;
    }
    const handler = sharedMetamethod(a, b, orEqual ? '__le' : '__lt');
    if (handler !== undefined) return isTrue(this.call(handler, [a, b], line)[0]);
    if (sharedMetamethod(a, b, '__lt') !== undefined) return !this.isLess(b, a, false, line);
    const [x, y] = [typeOf(a), typeOf(b)];
    this.fail(line, x === y ? `attempt to compare two ${x} values` : `attempt to compare ${x} with ${y}`);
  }

  lengthOf(value: Value, line: number, name: Name): number {
    if (typeof value === 'string') return value.length;
    if (!(value instanceof LuaTable)) this.fail(line, `attempt to get length of ${describeValue(name, value)}`);
    this.step(3);
    return value.length;
  }
}
