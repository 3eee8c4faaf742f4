/**
 * All that a command can do. A Keyspace is a write buffer over a state that does not change meanwhile, and lasts one
 * round: each request sees what those before it have written, and all of them see the same time.
 *
 * The buffer is a stack of layers: the earlier requests of the round, the running request, and a script within its
 * EXEC. To undo is to drop a layer. Invariant: a dropped layer leaves no trace in what later requests see.
 *
 * Keys and values are bytes as Latin-1 text. A deadline is a log time, ms; 0: none.
 */

import type { Random } from '../../env/env.js';
import { addCost } from '../../lua/deferred-cost.js';
import { ScriptEnd } from '../../lua/values.js';
import type { Permissions } from '../../protocol/permissions.js';
import { logicalSize } from '../../store/store.js';
import type { Cursors } from '../listing/cursors.js';
import type { Reply } from '../reply.js';

export interface Item {
  readonly value: string;
  readonly deadline: number;
}

export interface Stored extends Item {
  readonly revision: number;
}

/** The state below the buffer. Keys that have expired at `timeMs` are absent. */
export interface Source {
  read(key: string, timeMs: number): Stored | undefined;
  /** Sorted, from `from` on and before `to` (empty: no end). Fewer than `limit` only if there are no more. */
  keys(from: string, to: string, limit: number, timeMs: number): readonly string[];
  count(timeMs: number): number;
}

/** What a round takes from its node. */
export interface Surroundings {
  readonly logTime: number;
  /** The wall clock at that log time, ms. */
  readonly wallTime: number;
  readonly random: Pick<Random, 'float'>;
  /** SCAN looks its cursor up here, and adds the next one. */
  readonly cursors: Pick<Cursors, 'get' | 'add'>;
}

export type Allowed = Permissions | 'all' | 'none';

/** What the node has answered, by question. A question is the JSON of a command's words. */
export type Answers = ReadonlyMap<string, Reply>;

export interface Message {
  readonly kind: 'channel' | 'shard';
  readonly channel: string;
  readonly text: string;
}

export interface Effect {
  readonly key: string;
  /** null: the key is deleted. */
  readonly value: string | null;
  readonly deadline: number;
}

/** What one request has done. It writes if it wipes or has effects. */
export interface Changes {
  /** All keys are deleted before the effects. */
  readonly wipes: boolean;
  /** One for each key. */
  readonly effects: readonly Effect[];
  readonly messages: readonly Message[];
  /** Of the keys and values in `effects`. */
  readonly bytes: number;
  /** Logical bytes that the state gains; negative: loses. What a wipe frees is not counted. */
  readonly growth: number;
  /** No effect puts a value, so a full disk admits the request. */
  readonly onlyDeletes: boolean;
}

/** A request keeps so many bytes of the values that it has read, and a script may read no more. */
export const maxReadBytes = 64 * 1024 ** 2;
/** Some questions go to every node. */
const maxQuestions = 1_000;
const maxPageKeys = 1_000;

class Layer {
  /** null: deleted. */
  readonly items = new Map<string, Item | null>();
  readonly messages: Message[] = [];
  /** The layers below, and the source, have no keys any more. */
  wipes = false;
  /** Of the keys, values and messages here. */
  bytes = 0;
  readonly below: Layer | undefined;

  constructor(below?: Layer) {
    this.below = below;
  }

  set(key: string, item: Item | null): void {
    const old = this.items.get(key);
    this.bytes += (item?.value.length ?? 0) + (old === undefined ? key.length : -(old?.value.length ?? 0));
    this.items.set(key, item);
  }

  wipe(): void {
    for (const [key, item] of this.items) this.bytes -= key.length + (item?.value.length ?? 0);
    this.items.clear();
    this.wipes = true;
  }

  publish(message: Message): void {
    this.messages.push(message);
    this.bytes += message.channel.length + message.text.length;
  }

  /** Takes over the writes of the layer above. */
  absorb({ wipes, items }: Layer): void {
    if (wipes) this.wipe();
    for (const [key, item] of items) this.set(key, item);
  }
}

const sizeOf = (key: string, item: Item | null | undefined): number =>
  item ? logicalSize(key.length, item.value.length) : 0;

export class Keyspace {
  readonly logTime: number;
  readonly wallTime: number;
  readonly random: Surroundings['random'];
  readonly cursors: Surroundings['cursors'];
  readonly #source: Source;
  readonly #round = new Layer();
  #top = this.#round;

  // Of the running request.
  #permissions: Allowed = 'none';
  #answers: Answers | undefined;
  #questions: Set<string> | undefined;
  /** What it has read of the source, so that no value is copied twice. */
  #read = new Map<string, Stored | null>();
  #readBytes = 0;

  constructor(source: Source, { logTime, wallTime, random, cursors }: Surroundings) {
    this.#source = source;
    this.logTime = logTime;
    this.wallTime = Math.floor(wallTime);
    this.random = random;
    this.cursors = cursors;
  }

  // For commands

  get permissions(): Allowed {
    return this.#permissions;
  }

  get(key: string): Item | undefined {
    return this.#find(key, this.#top) ?? undefined;
  }

  /** A deadline that has passed deletes the key. */
  put(key: string, value: string, deadline: number): void {
    addCost(40);
    this.#top.set(key, deadline !== 0 && deadline <= this.logTime ? null : { value, deadline });
  }

  /** Returns whether there was such a key. */
  delete(key: string): boolean {
    if (!this.get(key)) return false;
    addCost(40);
    this.#top.set(key, null);
    return true;
  }

  /** Deletes all keys. */
  clear(): void {
    this.#top.wipe();
  }

  /**
   * The keys from `from` on and before `to` (empty: no end), sorted. The caller expects to use `expected` of them, and
   * writes nothing until it has stopped.
   */
  *range(from: string, to: string, expected = maxPageKeys): Generator<string> {
    const { items, wipes } = this.#buffered((key) => key >= from && (to === '' || key < to));
    const added = [...items.keys()].filter((key) => items.get(key)).sort();
    addCost(8 * added.length);
    let next = 0;
    for (let start = from, limit = Math.min(expected, maxPageKeys); !wipes; limit = Math.min(2 * limit, maxPageKeys)) {
      const page = this.#source.keys(start, to, limit, this.logTime);
      addCost(20 + page.reduce((sum, key) => sum + 4 + (key.length >> 6), 0));
      for (const key of page) {
        while (next < added.length && added[next]! < key) yield added[next++]!;
        if (!items.has(key)) yield key;
      }
      if (page.length < limit) break;
      start = `${page.at(-1)}\0`;
    }
    yield* added.slice(next);
  }

  /** The number of all keys. */
  count(): number {
    const { items, wipes } = this.#buffered(() => true);
    let count = wipes ? 0 : this.#source.count(this.logTime);
    for (const [key, item] of items) count += (item ? 1 : 0) - (!wipes && this.#stored(key) ? 1 : 0);
    return count;
  }

  /** The deadline that is so many ms away. A past one is never 0, which would mean none. */
  deadlineIn(ms: number): number {
    return ms <= 0 ? -1 : Math.min(this.logTime + ms, Number.MAX_SAFE_INTEGER);
  }

  /** The deadline at a date of the wall clock, ms. */
  deadlineAt(date: number): number {
    return this.deadlineIn(date - this.wallTime);
  }

  /** The message leaves when the request has taken effect. */
  publish(message: Message): void {
    this.#top.publish(message);
  }

  /**
   * The node's reply to a command that is not about keys. If the request has not brought it along, nothing that the
   * request does counts. It goes on with 0, to find its other questions in the same run.
   */
  answer(words: readonly string[]): Reply {
    const question = JSON.stringify(words);
    const answer = this.#answers?.get(question);
    if (answer !== undefined) return answer;
    this.#questions ??= new Set();
    if (this.#questions.add(question).size >= maxQuestions) throw new ScriptEnd('too many questions');
    return 0;
  }

  // For the executor

  /** Begins the next request. The one before it can no longer be undone. */
  begin(permissions: Allowed, answers?: Answers): void {
    if (this.#top !== this.#round) this.#round.absorb(this.#top);
    this.#top = new Layer(this.#round);
    this.#permissions = permissions;
    this.#answers = answers;
    this.#questions = undefined;
    if (this.#read.size > 0) this.#read = new Map();
    this.#readBytes = 0;
  }

  /** Takes back all that the last request has done. */
  undo(): void {
    this.#top = this.#round;
  }

  /** Runs a part of the request. If it throws, the part has done nothing. */
  atomically<T>(part: () => T): T {
    const outer = this.#top;
    const inner = new Layer(outer);
    this.#top = inner;
    try {
      const result = part();
      outer.absorb(inner);
      for (const message of inner.messages) outer.publish(message);
      return result;
    } finally {
      this.#top = outer;
    }
  }

  /** For WATCH: whether the key has this revision (0: it is absent), and no earlier request has written it. */
  hasRevision(key: string, revision: number): boolean {
    if (this.#round.items.has(key)) return false;
    return revision === (this.#round.wipes ? 0 : (this.#stored(key)?.revision ?? 0));
  }

  /** What the request has asked without an answer. */
  get questions(): readonly string[] | undefined {
    return this.#questions && [...this.#questions];
  }

  /** What the request has used so far. A key that several of its layers have written counts for each. */
  get usage() {
    const usage = { readKeys: this.#read.size, readBytes: this.#readBytes, keys: 0, messages: 0, bytes: 0 };
    for (let layer = this.#top; layer.below; layer = layer.below) {
      usage.keys += layer.items.size;
      usage.messages += layer.messages.length;
      usage.bytes += layer.bytes;
    }
    return usage;
  }

  /** Ends the request. */
  finish(): Changes {
    const { items, wipes, messages } = this.#top;
    const effects: Effect[] = [];
    let [bytes, growth, onlyDeletes] = [0, 0, true];
    for (const [key, item] of items) {
      const old = wipes ? null : this.#find(key, this.#round);
      if (!item && !old) {
        items.delete(key);
        continue;
      }
      effects.push({ key, value: item ? item.value : null, deadline: item ? item.deadline : 0 });
      bytes += key.length + (item?.value.length ?? 0);
      growth += sizeOf(key, item) - sizeOf(key, old);
      if (item) onlyDeletes = false;
    }
    return { wipes, effects, messages, bytes, growth, onlyDeletes };
  }

  #find(key: string, top: Layer): Item | null {
    for (let layer: Layer | undefined = top; layer; layer = layer.below) {
      const item = layer.items.get(key);
      if (item !== undefined) return item;
      if (layer.wipes) return null;
    }
    return this.#stored(key);
  }

  #stored(key: string): Stored | null {
    const known = this.#read.get(key);
    if (known !== undefined) return known;
    const stored = this.#source.read(key, this.logTime) ?? null;
    const bytes = stored?.value.length ?? 0;
    this.#readBytes += bytes;
    if (this.#readBytes <= maxReadBytes) this.#read.set(key, stored);
    addCost(10 + (bytes >> 8));
    return stored;
  }

  /** The newest write of each key that passes a test, and whether the source is hidden. */
  #buffered(test: (key: string) => boolean): Pick<Layer, 'items' | 'wipes'> {
    const items = new Map<string, Item | null>();
    for (let layer: Layer | undefined = this.#top; layer; layer = layer.below) {
      addCost(4 * layer.items.size);
      for (const [key, item] of layer.items) if (test(key) && !items.has(key)) items.set(key, item);
      if (layer.wipes) return { items, wipes: true };
    }
    return { items, wipes: false };
  }
}
