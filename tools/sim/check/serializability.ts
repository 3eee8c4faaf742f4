/**
 * Checks whether the transactions of a history are strictly serializable.
 *
 * ## Concept
 *
 * The method is that of Elle (Kingsbury and Alvaro, "Elle: Inferring Isolation Anomalies from Experimental
 * Observations", 2020) for lists to which transactions only append. Each value is appended only once in the whole
 * history. So a list that was read shows the order of all appends before it, and the dependencies between transactions
 * (Adya) follow without a search:
 *
 *     ww   T1 appended the value just before the one that T2 appended
 *     wr   T2 read a list that ends with a value from T1
 *     rw   T1 read a list that lacks the next value, which T2 appended
 *     rt   T1 had ended before T2 began (real time), or was sent before it in one pipeline
 *
 * A history is strictly serializable only if this graph has no cycle. The name of an anomaly depends on the edges of
 * the cycle, as in the literature: G0 (only ww), G1c (also wr), G-single (also one rw: read skew) and G2 (several rw:
 * write skew), each with the suffix `-realtime` if the cycle needs rt.
 *
 * Some anomalies need no cycle:
 *
 * - G1a: a transaction read a value from an aborted one.
 * - G1b: a transaction read a list that ends in the middle of the appends of another one.
 * - `internal`: a transaction does not see its own appends, or a list changed while it ran.
 * - `incompatible-order`: of two lists that were read, neither is the beginning of the other.
 * - `duplicate-append`, `garbage-read`, `lost-append`.
 *
 * ## Special cases
 *
 * A transaction with an unknown outcome counts as committed if any of its appends was seen. Aborted and read-only
 * transactions must also have read one consistent state. They take part with their reads, at the time of their BEGIN.
 *
 * A reply that tells only the length of a list is a `count`. Lists only grow, so it is a read of that many values.
 */
import { Violation } from './violation.js';

export type Step =
  | { readonly kind: 'append'; readonly key: string; readonly value: number }
  | { readonly kind: 'read'; readonly key: string; readonly list: readonly number[] }
  | { readonly kind: 'count'; readonly key: string; readonly length: number };

export interface Transaction {
  readonly client: number;
  readonly steps: readonly Step[];
  /** The time of the BEGIN. Any monotonic number; equal times count as overlapping. */
  readonly invoked: number;
  /** The time of the reply to BEGIN. By then, the snapshot that the transaction reads was fixed. */
  readonly began: number;
  /** The time at which the outcome was known; undefined if it never was. */
  readonly returned: number | undefined;
  readonly outcome: 'committed' | 'aborted' | 'unknown';
  /** The last committed transaction that was sent before this one in the same pipeline. */
  readonly follows?: Transaction | undefined;
}

type Kind = 'ww' | 'wr' | 'rw' | 'rt';

interface Edge {
  readonly to: Vertex;
  readonly kind: Kind;
  readonly why: string;
}

interface Vertex {
  readonly transaction: Transaction;
  readonly edges: Edge[];
  /** The lists that the transaction read, without its own appends. */
  readonly reads: { readonly key: string; readonly list: readonly number[] }[];
  /** The lengths of the lists that the transaction read or counted, without its own appends. */
  readonly lengths: ReadonlyMap<string, number>;
  /** For Tarjan's algorithm. */
  order: number;
  low: number;
  stacked: boolean;
  component: number;
}

const fail = (anomaly: string, message: string): never => {
  throw new Violation(`serializability: ${anomaly}`, message);
};

/**
 * Throws a Violation that names the anomaly. `final` has the lists at the end, which must include every committed
 * append.
 */
export function checkSerializable(
  history: readonly Transaction[],
  final: ReadonlyMap<string, readonly number[]>,
): void {
  const check = new Checker(history, final);
  check.run();
}

const mayNotHaveBegun = ({ outcome, began }: Transaction): boolean =>
  outcome === 'unknown' && began === Number.POSITIVE_INFINITY;

class Checker {
  readonly #history: readonly Transaction[];
  readonly #final: ReadonlyMap<string, readonly number[]>;
  /** The transaction that appended each value, keyed by `key value`. */
  readonly #writers = new Map<string, Transaction>();
  /** For each key: all appended values, in order. */
  readonly #orders = new Map<string, readonly number[]>();
  readonly #vertices = new Map<Transaction, Vertex>();
  /** Reads after WATCH may differ. That is an anomaly only if the EXEC took effect. */
  readonly #inconsistent = new Map<Transaction, string>();

  constructor(history: readonly Transaction[], final: ReadonlyMap<string, readonly number[]>) {
    this.#history = history;
    this.#final = final;
  }

  run(): void {
    this.#collectWriters();
    for (const transaction of this.#history) this.#addVertex(transaction);
    this.#findOrders();
    for (const vertex of this.#vertices.values()) this.#resolveCounts(vertex);
    for (const vertex of this.#vertices.values()) for (const read of vertex.reads) this.#checkRead(vertex, read);
    this.#checkFinal();
    this.#dropUnseen();
    this.#addDependencies();
    this.#addRealTime();
    for (const later of this.#vertices.keys())
      if (later.follows) this.#link(later.follows, later, 'rt', 'was sent before the next one, on its connection');
    for (const component of components([...this.#vertices.values()])) this.#checkComponent(component);
  }

  #collectWriters(): void {
    for (const transaction of this.#history) {
      for (const step of transaction.steps) {
        if (step.kind === 'append') this.#writers.set(`${step.key} ${step.value}`, transaction);
      }
    }
  }

  /** Removes a transaction's own appends from the lists that it read, and checks that it saw them. */
  #addVertex(transaction: Transaction): void {
    const own = new Map<string, number[]>();
    const seen = new Map<string, readonly number[]>();
    const lengths = new Map<string, number>();
    const reads: Vertex['reads'] = [];
    for (const step of transaction.steps) {
      const mine = own.get(step.key) ?? [];
      if (step.kind === 'append') {
        own.set(step.key, [...mine, step.value]);
        continue;
      }
      const split = (step.kind === 'count' ? step.length : step.list.length) - mine.length;
      if (split < 0 || split !== (lengths.get(step.key) ?? split)) this.#noteInconsistent(transaction, step, mine);
      lengths.set(step.key, split);
      if (step.kind === 'count') continue;
      const outside = step.list.slice(0, Math.max(0, split));
      if (!equal(step.list.slice(split), mine) || !equal(seen.get(step.key) ?? outside, outside))
        this.#noteInconsistent(transaction, step, mine);
      if (!seen.has(step.key)) reads.push({ key: step.key, list: outside });
      seen.set(step.key, outside);
    }
    const vertex = { transaction, edges: [], reads, lengths, order: -1, low: -1, stacked: false, component: -1 };
    this.#vertices.set(transaction, vertex);
  }

  #noteInconsistent(transaction: Transaction, step: Step, own: readonly number[]): void {
    const story = `${describe(transaction)}\n${describeStep(step)} after its own [${own}]`;
    if (!mayNotHaveBegun(transaction)) fail('internal', story);
    this.#inconsistent.set(transaction, story);
  }

  /** Adds a read for each list that the transaction has only counted. */
  #resolveCounts({ transaction, reads, lengths }: Vertex): void {
    for (const [key, length] of lengths) {
      if (reads.some((read) => read.key === key)) continue;
      const order = this.#orders.get(key) ?? [];
      if (length <= order.length) reads.push({ key, list: order.slice(0, length) });
      else if (this.#final.has(key))
        fail('lost-append', `${describe(transaction)}\ncounted ${length} values in ${key}, which ends as [${order}]`);
    }
  }

  #findOrders(): void {
    const longest = new Map<string, readonly number[]>(this.#final);
    const lists = [...this.#vertices.values()].flatMap(({ reads }) => reads);
    for (const { key, list } of lists) if (list.length > (longest.get(key)?.length ?? 0)) longest.set(key, list);
    for (const [key, list] of longest) {
      const twice = list.find((value, at) => list.indexOf(value) !== at);
      if (twice !== undefined) fail('duplicate-append', `${key} holds ${twice} twice: [${list}]`);
      this.#orders.set(key, list);
    }
  }

  #checkRead(vertex: Vertex, { key, list }: Vertex['reads'][number]): void {
    const order = this.#orders.get(key) ?? [];
    if (!equal(order.slice(0, list.length), list))
      fail('incompatible-order', `${describe(vertex.transaction)}\nread ${key} as [${list}], others as [${order}]`);
    for (const value of list) {
      const writer = this.#writers.get(`${key} ${value}`);
      if (writer === undefined)
        fail('garbage-read', `${describe(vertex.transaction)}\nread ${value} in ${key}, which no transaction appended`);
      if (writer?.outcome === 'aborted')
        fail(
          'G1a',
          `${describe(vertex.transaction)}\nread ${value} in ${key}, appended by the aborted\n${describe(writer)}`,
        );
    }
    const last = list.at(-1);
    if (last === undefined) return;
    const writer = this.#writers.get(`${key} ${last}`)!;
    const appends = writer.steps.filter((step) => step.kind === 'append' && step.key === key);
    const lastOfWriter = appends.at(-1);
    if (lastOfWriter?.kind === 'append' && lastOfWriter.value !== last && writer !== vertex.transaction)
      fail('G1b', `${describe(vertex.transaction)}\nread ${key} up to ${last}, in the middle of\n${describe(writer)}`);
  }

  /** Checks that the final lists have all acknowledged appends and nothing else. */
  #checkFinal(): void {
    for (const [key, list] of this.#final) {
      if (list.length < (this.#orders.get(key)?.length ?? 0))
        fail('lost-append', `${key} ends as [${list}], but was read as [${this.#orders.get(key)}]`);
      for (const value of list) {
        const writer = this.#writers.get(`${key} ${value}`);
        if (writer === undefined)
          fail('garbage-read', `${key} ends with ${value}, which no transaction appended: [${list}]`);
        if (writer?.outcome === 'aborted')
          fail('G1a', `${key} ends with ${value}, appended by the aborted\n${describe(writer)}`);
      }
    }
    for (const transaction of this.#history) {
      if (transaction.outcome !== 'committed') continue;
      for (const step of transaction.steps) {
        if (step.kind !== 'append' || !this.#final.has(step.key)) continue;
        if (!this.#final.get(step.key)!.includes(step.value))
          fail(
            'lost-append',
            `${step.value} is not in ${step.key}: [${this.#final.get(step.key)}]\n${describe(transaction)}`,
          );
      }
    }
  }

  /**
   * Removes transactions with an unknown outcome that may never have happened: no append of them was seen, and their
   * BEGIN had no reply.
   */
  #dropUnseen(): void {
    const seen = new Set<Transaction>();
    for (const [key, order] of this.#orders) for (const value of order) seen.add(this.#writers.get(`${key} ${value}`)!);
    for (const [transaction] of this.#vertices) {
      if (mayNotHaveBegun(transaction) && !seen.has(transaction)) this.#vertices.delete(transaction);
      else if (this.#inconsistent.has(transaction)) fail('internal', this.#inconsistent.get(transaction)!);
    }
  }

  #link(from: Transaction, to: Transaction, kind: Kind, why: string): void {
    const target = this.#vertices.get(to);
    if (from !== to && target) this.#vertices.get(from)?.edges.push({ to: target, kind, why });
  }

  #addDependencies(): void {
    for (const [key, order] of this.#orders) {
      for (let at = 1; at < order.length; at++) {
        const [one, two] = [this.#writers.get(`${key} ${order[at - 1]}`)!, this.#writers.get(`${key} ${order[at]}`)!];
        this.#link(one, two, 'ww', `appended ${order[at - 1]} to ${key} before ${order[at]}`);
      }
    }
    for (const { transaction, reads } of this.#vertices.values()) {
      for (const { key, list } of reads) {
        const last = list.at(-1);
        if (last !== undefined) {
          const writer = this.#writers.get(`${key} ${last}`)!;
          this.#link(writer, transaction, 'wr', `appended ${last} to ${key}, which the next one read`);
        }
        const next = this.#orders.get(key)?.[list.length];
        const writer = next === undefined ? undefined : this.#writers.get(`${key} ${next}`)!;
        if (writer) this.#link(transaction, writer, 'rw', `read ${key} without ${next}, which the next one appended`);
      }
    }
  }

  /** Adds an edge for each pair of successive transactions, but not if a third one ran entirely between them. */
  #addRealTime(): void {
    const events = [...this.#vertices.values()].flatMap((vertex) => {
      const { transaction } = vertex;
      const end = endOf(transaction);
      const begin = { time: transaction.invoked, vertex, ends: false };
      return end === undefined ? [begin] : [begin, { time: end, vertex, ends: true }];
    });
    events.sort((a, b) => a.time - b.time || Number(a.ends) - Number(b.ends));
    const ended = new Set<Vertex>();
    const before = new Map<Vertex, Vertex[]>();
    for (const { vertex, ends } of events) {
      if (ends) {
        for (const earlier of before.get(vertex)!) ended.delete(earlier);
        ended.add(vertex);
        continue;
      }
      before.set(vertex, [...ended]);
      for (const earlier of ended)
        earlier.edges.push({ to: vertex, kind: 'rt', why: 'had ended when the next one began' });
    }
  }

  #checkComponent(component: readonly Vertex[]): void {
    const number = component[0]!.component;
    const within = (kinds: readonly Kind[]) => (edge: Edge) =>
      edge.to.component === number && kinds.includes(edge.kind);
    for (const realTime of [false, true]) {
      const more: Kind[] = realTime ? ['rt'] : [];
      const suffix = realTime ? '-realtime' : '';
      const searches: [string, Kind, Kind[]][] = [
        ['G0', 'ww', ['ww', ...more]],
        ['G1c', 'wr', ['ww', 'wr', ...more]],
        ['G-single', 'rw', ['ww', 'wr', ...more]],
        ['G2', 'rw', ['ww', 'wr', 'rw', ...more]],
      ];
      for (const [name, first, rest] of searches) {
        const cycle = findCycle(component, within([first]), within(rest));
        if (cycle) fail(`${name}${suffix}`, story(cycle));
      }
    }
    const cycle = findCycle(component, within(['rt']), within(['rt', 'ww', 'wr', 'rw']));
    if (cycle) fail('realtime', story(cycle));
  }
}

/**
 * The time at which a transaction ended. One that only read, or changed nothing, has its place at the time of its
 * snapshot.
 */
function endOf({ outcome, steps, began, returned }: Transaction): number | undefined {
  const onlyReads = outcome === 'aborted' || steps.every((step) => step.kind !== 'append');
  return onlyReads && began !== Number.POSITIVE_INFINITY ? began : returned;
}

/** The strongly connected components with more than one vertex (Tarjan, without recursion). */
function components(vertices: readonly Vertex[]): Vertex[][] {
  const found: Vertex[][] = [];
  const stack: Vertex[] = [];
  let order = 0;
  for (const root of vertices) {
    if (root.order >= 0) continue;
    const path: { readonly vertex: Vertex; next: number }[] = [];
    const enter = (vertex: Vertex): void => {
      vertex.order = vertex.low = order++;
      vertex.stacked = true;
      stack.push(vertex);
      path.push({ vertex, next: 0 });
    };
    enter(root);
    for (let top = path.at(-1); top !== undefined; top = path.at(-1)) {
      const { vertex } = top;
      const edge = vertex.edges[top.next++];
      if (edge !== undefined) {
        if (edge.to.order < 0) enter(edge.to);
        else if (edge.to.stacked) vertex.low = Math.min(vertex.low, edge.to.order);
        continue;
      }
      path.pop();
      const parent = path.at(-1)?.vertex;
      if (parent) parent.low = Math.min(parent.low, vertex.low);
      if (vertex.low !== vertex.order) continue;
      const component = stack.splice(stack.indexOf(vertex));
      for (const member of component) {
        member.stacked = false;
        member.component = found.length;
      }
      if (component.length > 1) found.push(component);
      else for (const member of component) member.component = -1;
    }
  }
  return found;
}

interface Link {
  readonly from: Vertex;
  readonly edge: Edge;
}

/** Finds a shortest cycle with one edge that `first` accepts, while `rest` accepts all others. */
function findCycle(
  component: readonly Vertex[],
  first: (edge: Edge) => boolean,
  rest: (edge: Edge) => boolean,
): Link[] | undefined {
  let best: Link[] | undefined;
  for (const from of component) {
    for (const edge of from.edges) {
      if (!first(edge)) continue;
      const path = findPath(edge.to, from, rest, (best?.length ?? Number.POSITIVE_INFINITY) - 2);
      if (path) best = [{ from, edge }, ...path];
    }
  }
  return best;
}

function findPath(start: Vertex, goal: Vertex, accepts: (edge: Edge) => boolean, maxSteps: number): Link[] | undefined {
  const cameBy = new Map<Vertex, Link | undefined>([[start, undefined]]);
  let frontier = [start];
  for (let steps = 0; steps < maxSteps && frontier.length > 0; steps++) {
    const next: Vertex[] = [];
    for (const from of frontier) {
      for (const edge of from.edges) {
        if (!accepts(edge) || cameBy.has(edge.to)) continue;
        cameBy.set(edge.to, { from, edge });
        if (edge.to === goal) return trackBack(cameBy, goal);
        next.push(edge.to);
      }
    }
    frontier = next;
  }
  return undefined;
}

function trackBack(cameBy: ReadonlyMap<Vertex, Link | undefined>, goal: Vertex): Link[] {
  const path: Link[] = [];
  for (let link = cameBy.get(goal); link !== undefined; link = cameBy.get(link.from)) path.unshift(link);
  return path;
}

function equal(a: readonly number[], b: readonly number[]): boolean {
  return a.length === b.length && a.every((value, at) => value === b[at]);
}

function story(cycle: readonly Link[]): string {
  return cycle.flatMap(({ from, edge }) => [describe(from.transaction), `    ${edge.kind}: ${edge.why}`]).join('\n');
}

function describeStep(step: Step): string {
  if (step.kind === 'read') return `read ${step.key} [${step.list}]`;
  return `${step.kind} ${step.key} ${step.kind === 'append' ? step.value : step.length}`;
}

function describe({ client, steps, invoked, returned, outcome }: Transaction): string {
  const time = `${invoked.toFixed(1)} … ${returned?.toFixed(1) ?? '∞'}`;
  return `  client ${client} ${outcome} [${time}]: ${steps.map(describeStep).join(', ')}`;
}
