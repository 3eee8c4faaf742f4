/**
 * How the transactions of mixed.ts keep an append-only list of numbers in a key of each data type. Together the actions
 * use all that a COMMIT checks: revisions (reads, strings), replies (RPUSHX, HINCRBY, ZINCRBY), and only the type of
 * the key (RPUSH and XADD, which reply QUEUED).
 */
import type { Step } from '../check/serializability.js';
import { Violation } from '../check/violation.js';
import { format, parse } from './lists.js';
import { textOf } from './worker.js';

/** One key, as one transaction uses it. */
export interface Target {
  readonly key: string;
  /** Fills each element, so that a short collection has pages. */
  readonly padding: string;
  /** Returns a value that is new in the whole history. */
  nextValue(): number;
  record(step: Step): void;
}

/** Yields commands, and is resumed with their replies. It is not resumed after an error. */
export type Commands<Result = void> = Generator<string, Result, string>;
type Action = (target: Target) => Commands;

export interface Encoding {
  /** The command that reads the whole list. */
  read(key: string): string;
  parse(reply: string): number[];
  readonly appends: readonly Action[];
  /** The command that replies with the length of the list. */
  readonly count?: (key: string) => string;
}

/** The field or member that holds the length of the list. */
const counter = 'length';

function* send(line: string, expected: RegExp): Commands<string> {
  const reply = yield line;
  if (!expected.test(reply)) throw new Violation('replies', `in a transaction, ${line} was answered ${reply}`);
  return reply;
}

/** Sends a command that replies with an integer, a score, or nil for 0. */
function* numberFrom(line: string): Commands<number> {
  return Number(/\d+/.exec(yield* send(line, /^(\(integer\) \d+|"\d+"|\(nil\))$/))?.[0] ?? 0);
}

/** Appends a new value with the command that `line` makes of its element. */
function* append(target: Target, expected: RegExp, line: (element: string) => string): Commands {
  const value = target.nextValue();
  yield* send(line(`${value}${target.padding}`), expected);
  target.record({ kind: 'append', key: target.key, value });
}

/** Takes the next position from the counter. Only the compared reply keeps two transactions from taking the same. */
function* nextPosition({ key, record }: Target, increment: string): Commands<number> {
  const position = yield* numberFrom(increment);
  record({ kind: 'count', key, length: position - 1 });
  return position;
}

const valuesOf = (elements: readonly string[]): number[] => elements.map((element) => Number.parseInt(element, 10));

const string: Encoding = {
  read: (key) => `GET ${key}`,
  parse: (reply) => parse(textOf(reply) ?? null),
  appends: [
    (target) => append({ ...target, padding: '' }, /^\(integer\) /, (element) => `APPEND ${target.key} ,${element}`),
    function* (target) {
      const list = yield* readAll(string, target);
      const set = (element: string) => `SET ${target.key} ${format([...list, Number(element)])}`;
      yield* append({ ...target, padding: '' }, /^OK$/, set);
    },
  ],
};

const list: Encoding = {
  read: (key) => `LRANGE ${key} 0 -1`,
  parse: (reply) => valuesOf(JSON.parse(reply)),
  count: (key) => `LLEN ${key}`,
  appends: [
    (target) => append(target, /^QUEUED$/, (element) => `RPUSH ${target.key} ${element}`),
    function* ({ key, padding, nextValue, record }) {
      const value = nextValue();
      const length = yield* numberFrom(`RPUSHX ${key} ${value}${padding}`);
      if (length > 0) record({ kind: 'append', key, value });
      record({ kind: 'count', key, length });
    },
  ],
};

const stream: Encoding = {
  read: (key) => `XRANGE ${key} - +`,
  parse: (reply) => valuesOf((JSON.parse(reply) as [string, [string, string]][]).map(([, [, element]]) => element)),
  count: (key) => `XLEN ${key}`,
  appends: [(target) => append(target, /^QUEUED$/, (element) => `XADD ${target.key} * value ${element}`)],
};

/** The name of a field is its position. */
const hash: Encoding = {
  read: (key) => `HGETALL ${key}`,
  parse(reply) {
    // An object lists its integer keys in ascending order.
    const fields = Object.entries(JSON.parse(reply) as Record<string, string>);
    return valuesOf(fields.filter(([field]) => field !== counter).map(([, element]) => element));
  },
  count: (key) => `HGET ${key} ${counter}`,
  appends: [
    function* (target) {
      const position = yield* nextPosition(target, `HINCRBY ${target.key} ${counter} 1`);
      yield* append(target, /^\(integer\) 1$/, (element) => `HSET ${target.key} ${position} ${element}`);
    },
  ],
};

/** The score of a member is its position. */
const zset: Encoding = {
  read: (key) => `ZRANGE ${key} 0 -1`,
  parse: (reply) => valuesOf((JSON.parse(reply) as string[]).filter((member) => member !== counter)),
  count: (key) => `ZSCORE ${key} ${counter}`,
  appends: [
    function* (target) {
      const position = yield* nextPosition(target, `ZINCRBY ${target.key} 1 ${counter}`);
      yield* append(target, /^\(integer\) 1$/, (element) => `ZADD ${target.key} ${position} ${element}`);
    },
  ],
};

/** The encodings, by the name that TYPE returns. */
export const encodings = { string, list, stream, hash, zset };
export type DataType = keyof typeof encodings;

export function* readAll(encoding: Encoding, { key, record }: Target): Commands<number[]> {
  const list = encoding.parse(yield encoding.read(key));
  record({ kind: 'read', key, list });
  return list;
}

export function* readLength(encoding: Encoding, target: Target): Commands {
  const { key, record } = target;
  if (encoding.count) record({ kind: 'count', key, length: yield* numberFrom(encoding.count(key)) });
  else yield* readAll(encoding, target);
}

/** A listing without the key says that its list is empty. */
export function* lookUp({ key, record }: Target): Commands {
  const keys = JSON.parse(yield* send(`KEYS ${key}`, /^\[/)) as string[];
  if (!keys.includes(key)) record({ kind: 'read', key, list: [] });
}
