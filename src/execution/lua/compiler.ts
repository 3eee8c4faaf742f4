/**
 * Compiles Lua 5.1 to JavaScript closures, in one pass over the tokens. Each expression becomes a function from the
 * frame of the running call to its value, and each statement a function that returns its control flow.
 *
 * A local variable is a box in a slot of its frame. A block that runs again makes new boxes, so a function keeps the
 * variables that it has seen (its upvalues), as Lua requires.
 */
import { type Token, tokensOf } from './lexer.js';
import type { Machine } from './machine.js';
import {
  andValue,
  argTable,
  assignment,
  Box,
  BREAK,
  calling,
  combining,
  constant,
  declaration,
  type Expression,
  type Field,
  type Frame,
  interned,
  noValues,
  orValue,
  resultOf,
  Scope,
  type Statement,
  tableOf,
  valuesOf,
} from './parts.js';
import { isTrue, LuaError, type LuaFunction, toNumber, type Value } from './values.js';

const binaryPriorities: Readonly<Record<string, readonly [left: number, right: number]>> = {
  or: [1, 1],
  and: [2, 2],
  '<': [3, 3],
  '>': [3, 3],
  '<=': [3, 3],
  '>=': [3, 3],
  '~=': [3, 3],
  '==': [3, 3],
  '..': [5, 4],
  '+': [6, 6],
  '-': [6, 6],
  '*': [7, 7],
  '/': [7, 7],
  '%': [7, 7],
  '^': [10, 9],
};
const unaryPriority = 8;
const blockEnds: ReadonlySet<string> = new Set(['end', 'else', 'elseif', 'until', 'eof']);
const maxNestingDepth = 200;

/** Compiles a script to a function. Throws a LuaError for a syntax error. */
export function compile(source: string, machine: Machine, chunk: string): LuaFunction {
  return new Compiler(source, machine, chunk).run();
}

class Compiler {
  readonly #machine: Machine;
  readonly #tokens: readonly Token[];
  readonly #lineBase: number;
  #at = 0;
  #scope = new Scope(undefined, true);
  #nestingDepth = 0;
  /** How often the name `arg` has occurred. */
  #argNameCount = 0;

  constructor(source: string, machine: Machine, chunk: string) {
    this.#machine = machine;
    this.#lineBase = machine.addChunk(chunk);
    this.#tokens = tokensOf(source, chunk, this.#lineBase, machine);
  }

  run(): LuaFunction {
    const body = this.#block();
    if (this.#token.kind !== 'eof') this.#fail("'<eof>' expected");
    const { slotCount } = this.#scope;
    return (rest) => resultOf(body({ slots: new Array(slotCount), upvalues: [], rest }));
  }

  // tokens

  get #token(): Token {
    return this.#tokens[this.#at]!;
  }

  #fail(what: string): never {
    throw new LuaError(`${this.#machine.placeOf(this.#token.line)}${what} near '${this.#token.shown}'`, true);
  }

  #accept(kind: string): boolean {
    if (this.#token.kind !== kind) return false;
    this.#at++;
    return true;
  }

  #expect(kind: string): void {
    if (!this.#accept(kind)) this.#fail(`'${kind}' expected`);
  }

  /** Expects the token that closes an opening token. */
  #close(kind: string, opener: Token): void {
    if (this.#token.line === opener.line) this.#expect(kind);
    else if (!this.#accept(kind))
      this.#fail(`'${kind}' expected (to close '${opener.kind}' at line ${opener.line - this.#lineBase})`);
  }

  /** The token that was taken last. */
  get #lastToken(): Token {
    return this.#tokens[this.#at - 1]!;
  }

  #name(): string {
    const { kind, text } = this.#token;
    if (kind !== 'name') this.#fail("'<name>' expected");
    this.#at++;
    return interned(text);
  }

  // statements

  /** Parses the statements of a block, which has its own scope for local variables. */
  #block(): Statement {
    const outerLocalCount = this.#scope.locals.length;
    const statements = this.#statements();
    this.#scope.locals.length = outerLocalCount;
    return statements;
  }

  #statements(): Statement {
    if (++this.#nestingDepth > maxNestingDepth) this.#fail('chunk has too many syntax levels');
    const statements: Statement[] = [];
    while (!blockEnds.has(this.#token.kind)) {
      const isLast = this.#token.kind === 'return' || this.#token.kind === 'break';
      statements.push(this.#statement());
      this.#accept(';');
      if (isLast) break;
    }
    this.#nestingDepth--;
    const machine = this.#machine;
    return (frame) => {
      for (let i = 0; i < statements.length; i++) {
        machine.step();
        const signal = statements[i]!(frame);
        if (signal !== undefined) return signal;
      }
      return undefined;
    };
  }

  #statement(): Statement {
    const { kind } = this.#token;
    if (this.#accept('if')) return this.#if();
    if (this.#accept('while')) return this.#while();
    if (this.#accept('do')) return this.#blockOf(this.#lastToken);
    if (this.#accept('for')) return this.#for();
    if (this.#accept('repeat')) return this.#repeat();
    if (this.#accept('function')) return this.#functionStatement();
    if (this.#accept('local')) return this.#accept('function') ? this.#localFunction() : this.#local();
    if (this.#accept('return')) return this.#return();
    if (this.#accept('break')) return this.#scope.loops > 0 ? () => BREAK : this.#fail('no loop to break');
    if (kind === ';') this.#fail('unexpected symbol');
    return this.#expressionStatement();
  }

  #blockOf(opener: Token): Statement {
    const block = this.#block();
    this.#close('end', opener);
    return block;
  }

  #loopOf(opener: Token): Statement {
    this.#scope.loops++;
    const block = this.#blockOf(opener);
    this.#scope.loops--;
    return block;
  }

  #if(): Statement {
    const opener = this.#lastToken;
    const conditions: Expression['one'][] = [];
    const blocks: Statement[] = [];
    do {
      conditions.push(this.#expression().one);
      this.#expect('then');
      blocks.push(this.#block());
    } while (this.#accept('elseif'));
    const elseBlock = this.#accept('else') ? this.#block() : undefined;
    this.#close('end', opener);
    return (frame) => {
      for (let i = 0; i < conditions.length; i++) if (isTrue(conditions[i]!(frame))) return blocks[i]!(frame);
      return elseBlock?.(frame);
    };
  }

  #while(): Statement {
    const opener = this.#lastToken;
    const condition = this.#expression();
    this.#expect('do');
    const block = this.#loopOf(opener);
    const machine = this.#machine;
    return (frame) => {
      while (isTrue(condition.one(frame))) {
        machine.step();
        const signal = block(frame);
        if (signal === BREAK) return undefined;
        if (signal !== undefined) return signal;
      }
      return undefined;
    };
  }

  /** Parses `repeat … until`. The condition can see the block's local variables. */
  #repeat(): Statement {
    const opener = this.#lastToken;
    const outerLocalCount = this.#scope.locals.length;
    this.#scope.loops++;
    const block = this.#statements();
    this.#scope.loops--;
    this.#close('until', opener);
    const condition = this.#expression();
    this.#scope.locals.length = outerLocalCount;
    const machine = this.#machine;
    return (frame) => {
      do {
        machine.step();
        const signal = block(frame);
        if (signal === BREAK) return undefined;
        if (signal !== undefined) return signal;
      } while (!isTrue(condition.one(frame)));
      return undefined;
    };
  }

  #for(): Statement {
    const opener = this.#lastToken;
    const names = [this.#name()];
    if (this.#accept('=')) return this.#numericFor(names[0]!, opener);
    if (this.#token.kind !== ',' && this.#token.kind !== 'in') this.#fail("'=' or 'in' expected");
    while (this.#accept(',')) names.push(this.#name());
    this.#expect('in');
    const list = this.#expressions();
    const { line } = this.#token;
    this.#expect('do');
    const outerLocalCount = this.#scope.locals.length;
    const slots = names.map((name) => this.#scope.declare(name));
    const block = this.#loopOf(opener);
    this.#scope.locals.length = outerLocalCount;
    const machine = this.#machine;
    return (frame) => {
      let [iterate, state, control] = list(frame);
      for (;;) {
        const values = machine.call(iterate, [state, control], line);
        if (values[0] === undefined) return undefined;
        control = values[0];
        slots.forEach((slot, i) => {
          frame.slots[slot] = new Box(values[i]);
        });
        const signal = block(frame);
        if (signal === BREAK) return undefined;
        if (signal !== undefined) return signal;
      }
    };
  }

  #numericFor(name: string, opener: Token): Statement {
    const { line } = this.#token;
    const parts = [this.#expression()];
    this.#expect(',');
    parts.push(this.#expression());
    if (this.#accept(',')) parts.push(this.#expression());
    this.#expect('do');
    const slot = this.#scope.declare(name);
    const block = this.#loopOf(opener);
    this.#scope.locals.length = slot;
    const machine = this.#machine;
    return (frame) => {
      machine.step(4);
      const [from, to, by = 1] = parts.map((part, i) => {
        const number = toNumber(part.one(frame));
        return number ?? machine.fail(line, `'for' ${['initial value', 'limit', 'step'][i]} must be a number`);
      }) as [number, number, number?];
      for (let i = from; by > 0 ? i <= to : i >= to; i += by) {
        machine.step();
        frame.slots[slot] = new Box(i);
        const signal = block(frame);
        if (signal === BREAK) return undefined;
        if (signal !== undefined) return signal;
      }
      return undefined;
    };
  }

  #functionStatement(): Statement {
    let target = this.#variable(this.#name());
    let isMethod = false;
    while (!isMethod && (this.#token.kind === '.' || this.#token.kind === ':')) {
      isMethod = this.#token.kind === ':';
      this.#at++;
      target = this.#namedField(target);
    }
    const functionValue = this.#function(isMethod);
    return (frame) => target.assign!(frame, functionValue.one(frame)) as undefined;
  }

  #localFunction(): Statement {
    const slot = this.#scope.declare(this.#name());
    const functionValue = this.#function(false);
    return (frame) => {
      const box = new Box(undefined);
      frame.slots[slot] = box;
      box.value = functionValue.one(frame);
      return undefined;
    };
  }

  #local(): Statement {
    const names = [this.#name()];
    while (this.#accept(',')) names.push(this.#name());
    const list = this.#accept('=') ? this.#list() : [constant(undefined)];
    const slots = names.map((name) => this.#scope.declare(name));
    return declaration(slots, list, this.#machine);
  }

  #return(): Statement {
    const isEmpty = this.#token.kind === ';' || blockEnds.has(this.#token.kind);
    const list = isEmpty ? [] : this.#list();
    // No tail call at the top level, because a chunk may be called directly, without `Machine.call`.
    const call = list.length === 1 && this.#scope.outer ? list[0]!.call : undefined;
    return call ? (frame) => call(frame, 'returned') : valuesOf(list);
  }

  #expressionStatement(): Statement {
    const first = this.#suffixed();
    const { call } = first;
    if (call) return (frame) => void call(frame, 'dropped');
    const targets: Expression[] = [];
    for (let target = first; ; target = this.#suffixed()) {
      if (!target.assign) this.#fail('syntax error');
      targets.push(target);
      if (!this.#accept(',')) break;
    }
    this.#expect('=');
    const list = this.#list();
    if (targets.length === 1 && list.length === 1) return assignment(first, list[0]!);
    const values = valuesOf(list);
    return (frame) => {
      this.#machine.step(2 * targets.length);
      // All expressions, those of the targets too, are evaluated before any assignment.
      const stores = targets.map(({ target, assign }) => target?.(frame) ?? ((value: Value) => assign!(frame, value)));
      const allValues = values(frame);
      // Lua assigns from right to left.
      for (let i = stores.length - 1; i >= 0; i--) stores[i]!(allValues[i]);
      return undefined;
    };
  }

  // expressions

  /** Parses an expression list. The last expression expands to all its values. */
  #expressions(): (frame: Frame) => Value[] {
    return valuesOf(this.#list());
  }

  #list(): readonly Expression[] {
    const list = [this.#expression()];
    while (this.#accept(',')) list.push(this.#expression());
    return list;
  }

  #expression(limit = 0): Expression {
    if (++this.#nestingDepth > maxNestingDepth) this.#fail('chunk has too many syntax levels');
    let left = this.#operand();
    for (;;) {
      const operator = this.#token.kind;
      const priority = binaryPriorities[operator];
      if (!priority || priority[0] <= limit) break;
      const { line } = this.#token;
      this.#at++;
      left = this.#binaryPriorities(operator, left, this.#expression(priority[1]), line);
    }
    this.#nestingDepth--;
    return left;
  }

  #binaryPriorities(operator: string, left: Expression, right: Expression, line: number): Expression {
    const machine = this.#machine;
    const [a, b] = [left.one, right.one];
    const names = [left.name ?? '', right.name ?? ''] as const;
    switch (operator) {
      case 'and':
        return { one: (frame) => andValue(a, b, frame) };
      case 'or':
        return { one: (frame) => orValue(a, b, frame) };
      case '==':
      case '~=': {
        const expectsEqual = operator === '==';
        const constantValue = right.constant?.value;
        // Fast path: comparing with a short constant needs no metamethod and costs no step.
        if (right.constant && String(constantValue).length <= 64)
          return { one: (frame) => (a(frame) === constantValue) === expectsEqual };
        return combining(left, right, (x, y) => machine.isEqual(x, y, line) === expectsEqual);
      }
      case '<':
      case '<=':
        return combining(left, right, (x, y) => machine.isLess(x, y, operator === '<=', line));
      case '>':
      case '>=':
        return combining(left, right, (x, y) => machine.isLess(y, x, operator === '>=', line));
      case '..':
        return { one: (frame) => machine.concat(a(frame), b(frame), line, names) };
      default:
        return combining(left, right, (x, y) => machine.arithmetic(operator, x, y, line, names));
    }
  }

  #operand(): Expression {
    const { kind, line } = this.#token;
    if (kind !== 'not' && kind !== '-' && kind !== '#') return this.#simple();
    this.#at++;
    const { one, name = '' } = this.#expression(unaryPriority);
    const machine = this.#machine;
    if (kind === 'not') return { one: (frame) => !isTrue(one(frame)) };
    if (kind === '#') return { one: (frame) => machine.lengthOf(one(frame), line, name) };
    return {
      one: (frame) => {
        const value = one(frame);
        return machine.arithmetic('negative', value, value, line, [name, name]);
      },
    };
  }

  #simple(): Expression {
    const { kind, text, value } = this.#token;
    if (kind === '{') return this.#table();
    const constants: Readonly<Record<string, Value>> = { string: text, number: value, true: true, false: false };
    if (kind in constants || kind === 'nil') {
      this.#at++;
      return constant(constants[kind]);
    }
    if (this.#accept('function')) return this.#function(false);
    if (kind !== '...') return this.#suffixed();
    if (!this.#scope.hasRest) this.#fail("cannot use '...' outside a vararg function");
    this.#at++;
    this.#scope.usesRest = true;
    return { one: (frame) => frame.rest[0], many: (frame) => [...frame.rest] };
  }

  #table(): Expression {
    this.#expect('{');
    const fields: Field[] = [];
    const opener = this.#lastToken;
    while (this.#token.kind !== '}') {
      if (this.#accept('[')) {
        const key = this.#expression();
        this.#expect(']');
        this.#expect('=');
        fields.push({ key, value: this.#expression() });
      } else if (this.#token.kind === 'name' && this.#tokens[this.#at + 1]!.kind === '=') {
        const key = constant(this.#name());
        this.#at++;
        fields.push({ key, value: this.#expression() });
      } else fields.push({ key: undefined, value: this.#expression() });
      if (!this.#accept(',') && !this.#accept(';')) break;
    }
    this.#close('}', opener);
    return tableOf(fields, this.#machine, opener.line);
  }

  /** The parameters and the body of a function. */
  #function(isMethod: boolean): Expression {
    const opener = { ...this.#token, kind: 'function' };
    const parameters = isMethod ? ['self'] : [];
    let hasRest = false;
    this.#expect('(');
    while (this.#token.kind !== ')') {
      hasRest = this.#accept('...');
      if (hasRest) break;
      if (this.#token.kind !== 'name') this.#fail("<name> or '...' expected");
      parameters.push(this.#name());
      if (!this.#accept(',')) break;
    }
    this.#expect(')');
    const scope = new Scope(this.#scope, hasRest);
    for (const name of parameters) scope.declare(name);
    if (hasRest) scope.declare('arg');
    this.#scope = scope;
    const argsBefore = this.#argNameCount;
    const body = this.#blockOf(opener);
    const needsArg = this.#argNameCount > argsBefore && !scope.usesRest;
    this.#scope = scope.outer!;
    const count = parameters.length;
    return {
      one: (outer) => {
        this.#machine.step(12 + scope.upvalues.length);
        const upvalues = scope.capture(outer);
        return (args) => {
          const slots: Box[] = new Array(scope.slotCount);
          for (let i = 0; i < count; i++) slots[i] = new Box(args[i]);
          const rest = hasRest ? args.slice(count) : noValues;
          if (hasRest) slots[count] = new Box(needsArg ? argTable(rest) : undefined);
          return resultOf(body({ slots, upvalues, rest }));
        };
      },
    };
  }

  /** Parses a variable or parenthesized expression, followed by any field accesses and calls. */
  #suffixed(): Expression {
    let left: Expression;
    if (this.#accept('(')) {
      // A parenthesized expression yields exactly one value, and cannot be assigned to.
      const opener = this.#lastToken;
      const { one, name = '', isLocal = false } = this.#expression();
      left = { one, name, isLocal };
      this.#close(')', opener);
    } else if (this.#token.kind === 'name') left = this.#variable(this.#name());
    else this.#fail('unexpected symbol');
    for (;;) {
      const { kind, line } = this.#token;
      if (this.#accept('.')) left = this.#namedField(left);
      else if (this.#accept('[')) {
        const { kind: first, text } = this.#token;
        const key = this.#expression();
        const isName = first === 'string' && key.constant !== undefined;
        left = { ...this.#field(left, key, line), name: `field '${isName ? text : '?'}'` };
        this.#expect(']');
      } else if (this.#accept(':')) left = this.#method(left, this.#name(), line);
      else if (kind === '(' || kind === 'string' || kind === '{') left = this.#call(left, line);
      else return left;
    }
  }

  #variable(name: string): Expression {
    this.#machine.step(this.#scope.locals.length + this.#scope.upvalues.length);
    if (name === 'arg') this.#argNameCount++;
    const slot = this.#scope.locals.lastIndexOf(name);
    if (slot >= 0) {
      const assign = (frame: Frame, value: Value) => {
        frame.slots[slot]!.value = value;
      };
      return { one: (frame) => frame.slots[slot]!.value, assign, name: `local '${name}'`, isLocal: true };
    }
    const upvalue = this.#scope.upvalue(name);
    if (upvalue >= 0) {
      const assign = (frame: Frame, value: Value) => {
        frame.upvalues[upvalue]!.value = value;
      };
      return { one: (frame) => frame.upvalues[upvalue]!.value, assign, name: `upvalue '${name}'` };
    }
    const { line } = this.#lastToken;
    const machine = this.#machine;
    const entry = machine.globals.entryOf(name);
    return {
      one: () => entry?.value ?? machine.global(name, line),
      assign: (_, value) => machine.setIndex(machine.globals, name, value, line),
      name: `global '${name}'`,
    };
  }

  /** Parses the field name that follows, and returns an access to that field. */
  #namedField(receiver: Expression): Expression {
    const { line } = this.#token;
    const key = this.#name();
    return { ...this.#field(receiver, constant(key), line), name: `field '${key}'` };
  }

  #field(receiver: Expression, key: Expression, line: number): Expression {
    const machine = this.#machine;
    const { one: table, name = '' } = receiver;
    const { one: field } = key;
    const constantValue = key.constant?.value;
    return {
      one: key.constant
        ? (frame) => machine.index(table(frame), constantValue, line, name)
        : combining(receiver, key, (a, b) => machine.index(a, b, line, name)).one,
      assignAlone: (frame, one) => {
        const a = table(frame);
        const b = field(frame);
        const value = one(frame);
        machine.setIndex(receiver.isLocal ? table(frame) : a, key.isLocal ? field(frame) : b, value, line, name);
      },
      assign: (frame, value) => machine.setIndex(table(frame), field(frame), value, line, name),
      target: (frame) => {
        const [a, b] = [table(frame), field(frame)];
        return (value) => machine.setIndex(a, b, value, line, name);
      },
    };
  }

  #arguments(): (frame: Frame) => Value[] {
    const { kind, text } = this.#token;
    if (this.#accept('string')) return () => [text];
    if (kind === '{') return valuesOf([this.#table()]);
    if (!this.#accept('(')) this.#fail('function arguments expected');
    const opener = this.#lastToken;
    if (this.#accept(')')) return () => [];
    const list = this.#expressions();
    this.#close(')', opener);
    return list;
  }

  #call(callee: Expression, line: number): Expression {
    const list = this.#arguments();
    const machine = this.#machine;
    const { one, name = '' } = callee;
    return calling((frame, use) => machine.call(one(frame), list(frame), line, name, use));
  }

  #method(receiver: Expression, method: string, line: number): Expression {
    const list = this.#arguments();
    const machine = this.#machine;
    const { name = '' } = receiver;
    const calleeName = `method '${method}'`;
    return calling((frame, use) => {
      const self = receiver.one(frame);
      return machine.call(machine.index(self, method, line, name), [self, ...list(frame)], line, calleeName, use);
    });
  }
}
