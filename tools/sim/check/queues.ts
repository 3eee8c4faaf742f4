/**
 * Checks that a history of operations on a few lists or sorted sets is linearizable: some order of the operations that
 * keeps real time and the order of pipelines must give every reply on plain arrays. Elements are unique numbers. So an
 * element goes to at most one client, is lost only to an operation of unknown outcome, and order and counts are right.
 *
 * Unlike linearizability.ts, the search covers several keys at once, because elements and whole values move between
 * them. It is exponential in the operations of unknown outcome, so a history must have only a few of those.
 */
import { Violation } from './violation.js';

export type End = 'first' | 'last';

export type QueueCall = { readonly key: string } & (
  | { readonly kind: 'push'; readonly end: End; readonly elements: readonly number[] }
  /** Adds to a sorted set. An element is its own score. */
  | { readonly kind: 'add'; readonly elements: readonly number[] }
  | { readonly kind: 'pop'; readonly end: End; readonly count: number }
  /** The first element becomes the last one of `to`. */
  | { readonly kind: 'move'; readonly to: string }
  | { readonly kind: 'remove'; readonly element: number }
  /** `trim` keeps the elements that `range` returns. */
  | { readonly kind: 'range' | 'trim'; readonly from: number; readonly count: number }
  | { readonly kind: 'rename' | 'copy'; readonly to: string }
  /** `expire` gives the key a deadline, which has a number. `pass` deletes the keys that have this deadline. */
  | { readonly kind: 'expire' | 'pass'; readonly deadline: number }
  /** `overwrite` makes the key a string. */
  | { readonly kind: 'count' | 'delete' | 'overwrite' }
);

/** Elements, a count, or an error. A pop that has timed out has no elements. */
export type QueueAnswer = readonly number[] | number | 'OK' | 'wrong type' | 'no such key';

export interface QueueOperation {
  readonly call: QueueCall;
  readonly invoked: number;
  /** The reply and its time. If undefined, the operation may take effect at any time after `invoked`, or never. */
  readonly result: { readonly answer: QueueAnswer; readonly at: number } | undefined;
  /** The last operation with a result before it in its pipeline. */
  readonly follows?: QueueOperation | undefined;
}

interface Value {
  /** The collection's elements, or undefined if the key holds a string. */
  readonly elements: readonly number[] | undefined;
  readonly deadline?: number | undefined;
}
type State = Readonly<Record<string, Value | undefined>>;

const withElements = (state: State, key: string, elements: readonly number[]): State => ({
  ...state,
  [key]: elements.length > 0 ? { elements, deadline: state[key]?.deadline } : undefined,
});

const elementsOf = (state: State, key: string) => (state[key] ? state[key].elements : []);

/** The reference model. It returns the same state if a call changes nothing. */
function model(state: State, call: QueueCall): [State, QueueAnswer] {
  const { key } = call;
  const value = state[key];
  switch (call.kind) {
    case 'overwrite':
      return [{ ...state, [key]: { elements: undefined } }, 'OK'];
    case 'delete':
      return value ? [{ ...state, [key]: undefined }, 1] : [state, 0];
    case 'rename':
      return value ? [{ ...state, [key]: undefined, [call.to]: value }, 'OK'] : [state, 'no such key'];
    case 'copy':
      return value ? [{ ...state, [call.to]: value }, 1] : [state, 0];
    case 'expire':
      return value ? [{ ...state, [key]: { ...value, deadline: call.deadline } }, 1] : [state, 0];
    case 'pass': {
      const expired = Object.keys(state).filter((each) => state[each]?.deadline === call.deadline);
      return [expired.reduce((rest, each) => withElements(rest, each, []), state), 'OK'];
    }
    default: {
      const elements = elementsOf(state, key);
      return elements ? onElements(state, call, elements) : [state, 'wrong type'];
    }
  }
}

function onElements(state: State, call: QueueCall, old: readonly number[]): [State, QueueAnswer] {
  const changed = (elements: readonly number[]): State =>
    elements.length === old.length ? state : withElements(state, call.key, elements);
  switch (call.kind) {
    case 'push': {
      const all = call.end === 'last' ? [...old, ...call.elements] : [...call.elements.toReversed(), ...old];
      return [changed(all), all.length];
    }
    case 'add':
      return [changed([...old, ...call.elements].sort((a, b) => a - b)), call.elements.length];
    case 'pop':
      if (call.end === 'first') return [changed(old.slice(call.count)), old.slice(0, call.count)];
      return [changed(old.slice(0, -call.count)), old.slice(-call.count).reverse()];
    case 'move': {
      if (old.length === 0) return [state, []];
      const rest = changed(old.slice(1));
      const target = elementsOf(rest, call.to);
      return target ? [withElements(rest, call.to, [...target, old[0]!]), [old[0]!]] : [state, 'wrong type'];
    }
    case 'remove': {
      const rest = old.filter((element) => element !== call.element);
      return [changed(rest), old.length - rest.length];
    }
    case 'range':
      return [state, old.slice(call.from, call.from + call.count)];
    case 'trim':
      return [changed(old.slice(call.from, call.from + call.count)), 'OK'];
    default:
      return [state, old.length];
  }
}

/** A search state. `done` is a bit set of the applied operations; `explained` counts those with a result. */
interface Position {
  readonly state: State;
  readonly done: bigint;
  readonly explained: number;
}

/** The operations that can be the next one, with their bits. */
function candidates(history: readonly QueueOperation[], done: bigint): [QueueOperation, bigint][] {
  const open = history
    .map((operation, at): [QueueOperation, bigint] => [operation, 1n << BigInt(at)])
    .filter(([, bit]) => (done & bit) === 0n);
  const firstReturn = Math.min(...open.map(([{ result }]) => result?.at ?? Number.POSITIVE_INFINITY));
  const begun = open.filter(([{ invoked }]) => invoked <= firstReturn);
  return begun.filter(([{ follows }]) => !begun.some(([other]) => other === follows));
}

/** `history` has no refused operations, and no key exists before it. */
export function checkQueues(history: readonly QueueOperation[]): void {
  const results = history.filter(({ result }) => result).length;
  const seen = new Set<string>();
  let furthest: Position = { state: {}, done: 0n, explained: 0 };
  // Each pass assumes that one more operation of unknown outcome has taken effect.
  for (let positions = [furthest]; positions.length > 0; ) {
    const later: Position[] = [];
    for (let position = positions.pop(); position; position = positions.pop()) {
      const { state, done, explained } = position;
      if (explained === results) return;
      const name = `${done} ${JSON.stringify(state)}`;
      if (seen.has(name)) continue;
      seen.add(name);
      if (explained > furthest.explained) furthest = position;
      for (const [{ call, result }, bit] of candidates(history, done)) {
        const [next, answer] = model(state, call);
        if (!result && next !== state) later.push({ state: next, done: done | bit, explained });
        if (result && JSON.stringify(answer) === JSON.stringify(result.answer))
          positions.push({ state: next, done: done | bit, explained: explained + 1 });
      }
    }
    positions = later;
  }
  const lines = candidates(history, furthest.done).map(([{ call, invoked, result }]) =>
    JSON.stringify({ ...call, invoked, ...result }),
  );
  const story = [`The longest order ends with ${JSON.stringify(furthest.state)}. None of these fits next:`, ...lines];
  throw new Violation('queues', `no order of the operations explains the replies\n${story.join('\n  ')}`);
}
