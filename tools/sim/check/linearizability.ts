/**
 * Checks whether a history of operations on single keys is linearizable.
 *
 * ## Concept
 *
 * A history is linearizable if each operation can be assigned one instant between its call and its return, such that in
 * the order of these instants every reply is the one that a plain map would give (Herlihy and Wing 1990).
 * Linearizability is local, so each key can be checked alone.
 *
 * The search is the just-in-time variant (Lowe 2017) of the one by Wing and Gong. It goes through the calls and returns
 * in order of time, and keeps the set of all *configurations* that explain the returns so far. It assigns an operation
 * its instant only when its own return, or that of another operation, requires it. If no configuration is left, no
 * order explains the history, and the checker reports the operation whose return emptied the set.
 *
 * A configuration consists of the value of the key, the open operations that have had their instant, and the number of
 * used operations with an unknown outcome.
 *
 * ## Why the set stays small
 *
 * - An operation with an unknown outcome (no reply, or UNKNOWN) stays open for ever, and may never take effect. Two of
 *   them with the same call are interchangeable, so only their number counts. Of two configurations that differ only in
 *   this number, the one that has used fewer can do everything that the other can, so the other is dropped.
 * - If an open read returns the present value, it gets its instant at once, because that excludes no later choice.
 *
 * Leave out operations with a definite error, because nothing happened. If the model gives the reply `'error'`, record
 * that instead.
 *
 * The checker does not depend on the product: calls and replies are plain values, and the recorder supplies the times.
 */

export type Invocation =
  | { readonly kind: 'get' }
  | { readonly kind: 'set'; readonly value: string }
  | { readonly kind: 'setnx'; readonly value: string }
  | { readonly kind: 'del' }
  | { readonly kind: 'delif'; readonly expected: string }
  | { readonly kind: 'incr'; readonly by: number }
  | { readonly kind: 'cas'; readonly expected: string; readonly value: string };

/**
 * The reply, by kind of call. get: the value or null; set: true; setnx, cas: whether the condition held; del, delif: 0
 * or 1; incr: the sum, or 'error' if the value is no number.
 */
export type Answer = string | number | boolean | null;

export interface Operation {
  readonly client: number;
  readonly key: string;
  readonly call: Invocation;
  /** The call time on any monotonic scale. Equal times count as overlapping. */
  readonly invoked: number;
  /** The return time. If undefined, the operation may take effect at any time after `invoked`, or never. */
  readonly returned: number | undefined;
  /** Ignored when the outcome is unknown. */
  readonly answer: Answer;
}

type Verdict =
  | { readonly linearizable: true; readonly operations: number; readonly largestSet: number }
  | {
      readonly linearizable: false;
      readonly key: string;
      /** The operation whose answer no order explains. */
      readonly operation: Operation;
      /** A human-readable listing of the nearby operations. */
      readonly story: string;
    };

/** The reference: a single-threaded map. */
export function model(state: string | null, call: Invocation): { state: string | null; answer: Answer } {
  switch (call.kind) {
    case 'get':
      return { state, answer: state };
    case 'set':
      return { state: call.value, answer: true };
    case 'setnx':
      return state === null ? { state: call.value, answer: true } : { state, answer: false };
    case 'del':
      return { state: null, answer: state === null ? 0 : 1 };
    case 'delif':
      return state === call.expected ? { state: null, answer: 1 } : { state, answer: 0 };
    case 'cas':
      return state === call.expected ? { state: call.value, answer: true } : { state, answer: false };
    case 'incr': {
      if (state !== null && !/^(0|-?[1-9]\d*)$/.test(state)) return { state, answer: 'error' };
      const sum = Number(state ?? 0) + call.by;
      return { state: String(sum), answer: sum };
    }
  }
}

/** Checks a whole history, in any order. No key has a value before it. */
export function checkLinearizable(history: readonly Operation[]): Verdict {
  const byKey = new Map<string, Operation[]>();
  for (const operation of history) {
    const list = byKey.get(operation.key);
    if (list) list.push(operation);
    else byKey.set(operation.key, [operation]);
  }
  let largestSet = 0;
  for (const operations of byKey.values()) {
    const search = new KeySearch(operations);
    const failed = search.run();
    if (failed) return { linearizable: false, key: failed.key, operation: failed, story: search.story(failed) };
    largestSet = Math.max(largestSet, search.largestSet);
  }
  return { linearizable: true, operations: history.length, largestSet };
}

interface Configuration {
  readonly state: string | null;
  /** The sorted indexes of open operations with a known outcome that are already linearized. */
  readonly done: readonly number[];
  /** The number of used operations with an unknown outcome, by kind of call. */
  readonly used: readonly number[];
}

interface Event {
  readonly time: number;
  readonly isReturn: boolean;
  readonly number: number;
}

class KeySearch {
  largestSet = 1;
  readonly #operations: readonly Operation[];
  readonly #shapes: Invocation[] = [];
  readonly #shapeOf = new Map<string, number>();
  /** The number of operations with an unknown outcome that were called so far, by kind of call. */
  readonly #unknownCounts: number[] = [];
  /** The numbers of the open operations with a known outcome. */
  readonly #pending = new Set<number>();
  #configurations: Configuration[] = [{ state: null, done: [], used: [] }];
  /** The values that were possible just before the return that nothing explains, for the report. */
  #valuesBeforeReturn: (string | null)[] = [];

  constructor(operations: readonly Operation[]) {
    this.#operations = operations;
  }

  /** The operation that no order explains, or undefined. */
  run(): Operation | undefined {
    for (const event of this.#events()) {
      const operation = this.#operations[event.number]!;
      if (event.isReturn) {
        this.#valuesBeforeReturn = [...new Set(this.#configurations.map((c) => c.state))];
        this.#return(event.number);
        if (this.#configurations.length === 0) return operation;
        this.largestSet = Math.max(this.largestSet, this.#configurations.length);
      } else if (operation.returned === undefined) {
        this.#addUnknown(operation.call);
      } else {
        this.#pending.add(event.number);
        if (operation.call.kind === 'get') this.#configurations = this.#prune(this.#configurations);
      }
    }
    return undefined;
  }

  #events(): Event[] {
    const events: Event[] = [];
    this.#operations.forEach((operation, number) => {
      events.push({ time: operation.invoked, isReturn: false, number });
      if (operation.returned !== undefined) events.push({ time: operation.returned, isReturn: true, number });
    });
    return events.sort((a, b) => a.time - b.time || Number(a.isReturn) - Number(b.isReturn));
  }

  #addUnknown(call: Invocation): void {
    if (call.kind === 'get') return; // an unanswered read shows nothing and changes nothing
    const text = JSON.stringify(call);
    let shape = this.#shapeOf.get(text);
    if (shape === undefined) {
      shape = this.#shapes.push(call) - 1;
      this.#shapeOf.set(text, shape);
      this.#unknownCounts.push(0);
    }
    this.#unknownCounts[shape]!++;
  }

  /** Handles the return of operation `number`: keeps the configurations in which it can be linearized. */
  #return(number: number): void {
    const done: Configuration[] = [];
    let frontier = this.#configurations;
    const seen = new Antichain();
    while (frontier.length > 0) {
      const next: Configuration[] = [];
      for (const configuration of frontier) {
        if (configuration.done.includes(number)) done.push(configuration);
        else for (const successor of this.#successors(configuration)) if (seen.add(successor)) next.push(successor);
      }
      frontier = next;
    }
    this.#pending.delete(number);
    this.#configurations = this.#prune(done.map((c) => ({ ...c, done: c.done.filter((n) => n !== number) })));
  }

  *#successors(configuration: Configuration): Generator<Configuration> {
    for (const number of this.#pending) {
      if (configuration.done.includes(number)) continue;
      const operation = this.#operations[number]!;
      const result = model(configuration.state, operation.call);
      if (result.answer !== operation.answer) continue;
      const done = [...configuration.done, number].sort((a, b) => a - b);
      yield this.#takeReads({ state: result.state, done, used: configuration.used });
    }
    for (let shape = 0; shape < this.#shapes.length; shape++) {
      if ((configuration.used[shape] ?? 0) >= this.#unknownCounts[shape]!) continue;
      const { state } = model(configuration.state, this.#shapes[shape]!);
      if (state === configuration.state) continue; // no effect, so leaving it unused is at least as good
      const used = this.#shapes.map((_, i) => (configuration.used[i] ?? 0) + (i === shape ? 1 : 0));
      yield this.#takeReads({ state, done: configuration.done, used });
    }
  }

  #takeReads(configuration: Configuration): Configuration {
    const reads: number[] = [];
    for (const number of this.#pending) {
      const { call, answer } = this.#operations[number]!;
      if (call.kind === 'get' && answer === configuration.state && !configuration.done.includes(number)) {
        reads.push(number);
      }
    }
    if (reads.length === 0) return configuration;
    return { ...configuration, done: [...configuration.done, ...reads].sort((a, b) => a - b) };
  }

  #prune(configurations: readonly Configuration[]): Configuration[] {
    const kept = new Antichain();
    for (const configuration of configurations) kept.add(this.#takeReads(configuration));
    return kept.all();
  }

  story(failed: Operation): string {
    const at = failed.returned ?? failed.invoked;
    const near = this.#operations
      .filter((o) => (o.returned ?? Number.POSITIVE_INFINITY) >= failed.invoked && o.invoked <= at)
      .concat(this.#last((o) => o.returned !== undefined && o.returned < failed.invoked, 8))
      .sort((a, b) => a.invoked - b.invoked);
    const values = this.#valuesBeforeReturn.slice(0, 12).map((v) => JSON.stringify(v));
    return [
      `key ${failed.key}: no order of the operations explains`,
      `  ${describe(failed)}`,
      `The value could have been ${values.join(' or ')}. What went on before and round it:`,
      ...near.slice(-40).map((o) => `  ${describe(o)}`),
    ].join('\n');
  }

  #last(filter: (o: Operation) => boolean, count: number): Operation[] {
    return this.#operations
      .filter(filter)
      .sort((a, b) => a.invoked - b.invoked)
      .slice(-count);
  }
}

/** A set of configurations in which none is at least as good as another. */
class Antichain {
  readonly #byValue = new Map<string, Configuration[]>();

  /** Adds a configuration. Returns false instead if the set has one that is at least as good. */
  add(candidate: Configuration): boolean {
    const key = `${JSON.stringify(candidate.state)}|${candidate.done.join()}`;
    const list = this.#byValue.get(key);
    if (!list) {
      this.#byValue.set(key, [candidate]);
      return true;
    }
    if (list.some((c) => usesNoMore(c, candidate))) return false;
    this.#byValue.set(key, [...list.filter((c) => !usesNoMore(candidate, c)), candidate]);
    return true;
  }

  all(): Configuration[] {
    return [...this.#byValue.values()].flat();
  }
}

function usesNoMore(a: Configuration, b: Configuration): boolean {
  for (let i = 0; i < a.used.length; i++) if (a.used[i]! > (b.used[i] ?? 0)) return false;
  return true;
}

function describe(o: Operation): string {
  const { kind, ...args } = o.call;
  const outcome = o.returned === undefined ? 'outcome unknown' : JSON.stringify(o.answer);
  return `client ${o.client} ${kind}${JSON.stringify(args)} -> ${outcome}  [${o.invoked} … ${o.returned ?? '∞'}]`;
}
