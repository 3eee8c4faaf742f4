/**
 * Checks strict serializability where the order is known. Each transaction that writes also appends its id to a
 * journal, so running them in that order on a model must give every result that the clients have seen. A transaction
 * that only reads must agree with a state between its start and its end.
 */
import { Violation } from './violation.js';

class Model {
  readonly fields = new Map<string, number>();
  /** The fields of a second hash, which come and go. */
  readonly marks = new Set<string>();
  readonly list: string[] = [];
  readonly members = new Set<string>();
  /** For each string key, whether it has a TTL. */
  readonly keys = new Map<string, boolean>();
}

type Effect = (model: Model, item: string) => unknown;

const reads = {
  hget: ({ fields }, item) => fields.get(item)?.toString(),
  hexists: ({ marks }, item) => Number(marks.has(item)),
  lrange: ({ list }) => list,
  sismember: ({ members }, item) => members.has(item),
  hasTtl: ({ keys }, item) => keys.get(item),
  keys: ({ keys }) => [...keys.keys()].sort(),
} satisfies Record<string, Effect>;

const writes = {
  hincrby: ({ fields }, item) => fields.set(item, (fields.get(item) ?? 0) + 1).get(item),
  hset: ({ marks }, item) => -marks.size + marks.add(item).size,
  hdel: ({ marks }, item) => Number(marks.delete(item)),
  rpush: ({ list }, item) => void list.push(item),
  lpop: ({ list }) => list.shift(),
  sadd: ({ members }, item) => -members.size + members.add(item).size,
  srem: ({ members }, item) => Number(members.delete(item)),
  set: ({ keys }, item) => keys.set(item, false).has(item),
  expire: ({ keys }, item) => keys.has(item) && keys.set(item, true).has(item),
  delete: ({ keys }, item) => keys.delete(item),
} satisfies Record<string, Effect>;

const effects = { ...reads, ...writes };
export type OperationName = keyof typeof effects;
export const readNames = Object.keys(reads) as OperationName[];
export const writeNames = Object.keys(writes) as OperationName[];

export interface Operation {
  readonly name: OperationName;
  readonly item: string;
  /** Absent if the client has seen no result. */
  seen?: { readonly result: unknown };
}

/** One run of a transaction's function. */
export interface Run {
  readonly id: string;
  readonly isReadOnly: boolean;
  readonly operations: readonly Operation[];
  readonly startMs: number;
  /** Infinite unless the commit was acknowledged. */
  endMs: number;
  outcome: 'committed' | 'failed' | 'unknown';
}

const violation = (text: string) => new Violation('journal', text);

/** Applies a run to the model. Describes the first result that differs. */
function apply(model: Model, { id, operations }: Run): string | undefined {
  for (const { name, item, seen } of operations) {
    const [expected, actual] = [effects[name](model, item), seen?.result].map((result) => JSON.stringify(result));
    if (seen && actual !== expected)
      return `${name} ${item} of transaction ${id} gave ${actual} instead of ${expected}`;
  }
  return undefined;
}

function serialOrder(runs: readonly Run[], journal: readonly string[]): Run[] {
  const remaining = new Map(runs.filter(({ isReadOnly }) => !isReadOnly).map((run) => [run.id, run]));
  const order = journal.map((id) => {
    const run = remaining.get(id);
    if (!run) throw violation(`transaction ${id} has committed twice`);
    if (run.outcome === 'failed') throw violation(`transaction ${id} has committed, although it failed`);
    remaining.delete(id);
    return run;
  });
  const lost = [...remaining.values()].find(({ outcome }) => outcome === 'committed');
  if (lost) throw violation(`the acknowledged transaction ${lost.id} is lost`);
  return order;
}

export function checkJournal(runs: readonly Run[], journal: readonly string[]): void {
  const order = serialOrder(runs, journal);
  const model = new Model();
  let readers = runs.filter(({ isReadOnly, outcome }) => isReadOnly && outcome === 'committed');
  // The model's present state cannot have begun before this time.
  let fromMs = Number.NEGATIVE_INFINITY;
  for (let at = 0; ; at++) {
    const untilMs = Math.min(...order.slice(at).map(({ endMs }) => endMs));
    if (untilMs < fromMs)
      throw violation(`transaction ${order[at - 1]!.id} precedes one that had ended before it began`);
    readers = readers.filter((run) => run.endMs < fromMs || run.startMs > untilMs || apply(model, run));
    const run = order[at];
    if (!run) break;
    const difference = apply(model, run);
    if (difference) throw violation(difference);
    fromMs = Math.max(fromMs, run.startMs);
  }
  if (readers[0]) throw violation(`no state during its time explains the reads ${JSON.stringify(readers[0])}`);
}
