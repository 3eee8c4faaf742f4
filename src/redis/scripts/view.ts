/**
 * The keys as a script sees and changes them, or an EXEC that the kernel cannot carry out. What it reads was loaded
 * before; what was not makes it stop, and it begins again when that is there. What it changes is written when it is
 * over, in one step.
 *
 * A View that explores does not stop for a value: it notes the key, and goes on with a guess. So one run finds
 * most of the keys that a long script needs. What comes of that run counts for nothing.
 */

import type { Random } from '../../env/env.js';
import { addCost } from '../../lua/deferred-cost.js';
import type { Permissions } from '../../protocol/permissions.js';
import type { Cursors } from '../listing/cursors.js';
import { type Scope, scopeOf, visible } from '../listing/listing.js';
import type { Reply } from '../reply.js';

/**
 * Thrown when something is needed that is not loaded: of a key, the keys that begin with `prefixes`, the number of all
 * keys, or an answer of the node.
 */
export class Missing extends Error {
  readonly key: string;
  readonly what: 'value' | 'deadline' | 'keys' | 'count' | 'answer';
  readonly prefixes: readonly string[];
  constructor(key: string, what: Missing['what'], prefixes: readonly string[] = []) {
    super(`${key}: its ${what} is not loaded`);
    this.key = key;
    this.what = what;
    this.prefixes = prefixes;
  }
}

/**
 * When a key expires: as before the script; not at all; so many ms after its end; at a date, ms; or when another key
 * does.
 */
export type Deadline = 'kept' | 'none' | { readonly lifetime: number } | { readonly date: number } | Loaded;

interface Entry {
  /** Bytes as Latin-1 text; null: there is no such key. */
  readonly value: string | null;
  readonly deadline: Deadline;
}

/**
 * A deadline as it was loaded: the time that was left, and the date, ms; -1: none. The date may go by the leader's
 * clock, so it must not be compared with that of this node.
 */
export interface Loaded {
  readonly left: number;
  readonly date: number;
}

/** What was read of the state, at one moment. */
export interface State {
  readonly values: ReadonlyMap<string, string | null>;
  readonly deadlines: ReadonlyMap<string, Loaded>;
  /** All keys with a prefix, sorted, by the prefix. */
  readonly ranges: ReadonlyMap<string, readonly string[]>;
  /** The number of all keys. */
  readonly count: number | undefined;
}

/** What has become of a key. */
export interface Change {
  readonly key: string;
  /** null: it is deleted. */
  readonly value: string | null;
  readonly deadline: Deadline;
  /** The value before, or null. */
  readonly before: string | null;
}

/** What commands on a View need of the node. */
export interface ViewTools {
  readonly random: Pick<Random, 'float'>;
  readonly cursors: Cursors;
  /** The value that an exploring run assumes for a key that is not loaded; undefined: there is no such key. */
  readonly guess?: string | undefined;
  /** What the node has answered (answers.ts), by the words of the question as JSON. */
  readonly answers?: ReadonlyMap<string, Reply>;
}

/** An exploring run ends after so many questions: some go to every node. */
const maxQuestions = 1_000;

/** The number of leading strings that pass a test, which no later one passes. */
function leading(sorted: readonly string[], test: (text: string) => boolean): number {
  let [low, high] = [0, sorted.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (test(sorted[middle]!)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** A wider range may have been loaded for another user's script. Its other keys must cost this script no steps. */
function withPrefix(sorted: readonly string[], prefix: string): readonly string[] {
  const start = leading(sorted, (key) => key < prefix);
  const end = leading(sorted, (key) => key < prefix || key.startsWith(prefix));
  return sorted.slice(start, end);
}

/** `prefixes` are sorted and disjoint. */
function hasPrefixIn(prefixes: readonly string[], key: string): boolean {
  const before = leading(prefixes, (prefix) => prefix <= key);
  return before > 0 && key.startsWith(prefixes[before - 1]!);
}

export class View {
  /** The wall clock, ms. */
  readonly now: number;
  readonly tools: ViewTools;
  readonly #state: State;
  #changed = new Map<string, Entry>();
  /** All keys were deleted. What has changed since then is in `#changed`. */
  #isCleared = false;
  /** Takes back each change. */
  readonly #undo: (() => void)[] = [];
  /** Keys that `#undo` restores since the last mark. A loop over one key must not fill the memory. */
  readonly #saved = new Set<string>();
  #bytes = 0;
  /** The last listing, while no key and no right has changed. */
  #listed: { readonly prefix: string; readonly keys: readonly string[] } | undefined;
  #scope = scopeOf('none');
  readonly #maxGuesses: number;
  /** Keys whose values, or deadlines, were needed and not loaded; and questions without an answer. */
  readonly wanted = { values: new Set<string>(), deadlines: new Set<string>(), answers: new Set<string>() };

  /** `maxGuesses`: it explores up to so many keys, and then stops, because it may have gone astray. */
  constructor(state: State, now: number, tools: ViewTools, maxGuesses = 0) {
    this.#maxGuesses = maxGuesses;
    this.#state = state;
    this.now = now;
    this.tools = tools;
  }

  /** Begins with the next script, or what else runs for one client with these rights. Returns a mark for `undo`. */
  begin(permissions: Permissions | 'all' | 'none'): number {
    this.#scope = scopeOf(permissions);
    this.#listed = undefined;
    this.#saved.clear();
    return this.#undo.length;
  }

  /** Takes back what has changed since a mark. */
  undo(mark: number): void {
    for (const undo of this.#undo.splice(mark).reverse()) undo();
    this.#listed = undefined;
    this.#saved.clear();
  }

  #change(key: string, entry: Entry): void {
    addCost(40);
    const before = this.#changed.get(key);
    if (!this.#saved.has(key)) this.#undo.push(() => this.#put(key, before));
    this.#saved.add(key);
    this.#listed = undefined;
    this.#put(key, entry);
  }

  #put(key: string, entry: Entry | undefined): void {
    this.#bytes += (entry?.value ?? '').length - (this.#changed.get(key)?.value ?? '').length;
    if (entry) this.#changed.set(key, entry);
    else this.#changed.delete(key);
  }

  #entry(key: string): Entry {
    const changed = this.#changed.get(key);
    if (changed) return changed;
    if (this.#isCleared) return { value: null, deadline: 'none' };
    const value = this.#state.values.get(key);
    if (value === undefined) return this.#want(key, 'value', { value: this.tools.guess ?? null, deadline: 'none' });
    return { value, deadline: 'kept' };
  }

  #want<T>(key: string, what: 'value' | 'deadline' | 'answer', assumed: T): T {
    if (this.wanted.values.size >= this.#maxGuesses || this.wanted.answers.size >= maxQuestions)
      throw new Missing(key, what);
    this.wanted[`${what}s`].add(key);
    return assumed;
  }

  /** How much was needed that is not loaded. */
  get guesses(): number {
    return this.wanted.values.size + this.wanted.deadlines.size + this.wanted.answers.size;
  }

  /** The reply to a command that is not about keys. */
  answer(words: readonly string[]): Reply {
    const question = JSON.stringify(words);
    return this.tools.answers?.get(question) ?? this.#want(question, 'answer', 0);
  }

  get(key: string): string | null {
    return this.#entry(key).value;
  }

  /** The time that a key has left, and its deadline as a date, ms; undefined: it has none, or there is no such key. */
  deadline(key: string): Loaded | undefined {
    const { value, deadline } = this.#entry(key);
    if (value === null || deadline === 'none') return undefined;
    if (deadline === 'kept') {
      const loaded = this.#state.deadlines.get(key);
      if (!loaded) return this.#want(key, 'deadline', undefined);
      return loaded.date < 0 ? undefined : loaded;
    }
    return this.#timed(deadline);
  }

  #timed(deadline: Exclude<Deadline, string>): Loaded {
    if ('left' in deadline) return deadline;
    if ('date' in deadline) return { left: deadline.date - this.now, date: deadline.date };
    return { left: deadline.lifetime, date: this.now + deadline.lifetime };
  }

  /** Sets a key. A deadline that has passed deletes it. */
  set(key: string, value: string, deadline: Deadline): void {
    const isPast = typeof deadline === 'object' && this.#timed(deadline).left <= 0;
    const before = this.#entry(key);
    // A new key has no deadline to keep. One that the script has set already is not the one from before.
    const kept = before.value === null ? 'none' : before.deadline;
    this.#change(key, { value: isPast ? null : value, deadline: deadline === 'kept' ? kept : deadline });
  }

  delete(key: string): boolean {
    if (this.get(key) === null) return false;
    this.#change(key, { value: null, deadline: 'none' });
    return true;
  }

  /** The keys that the client may read. */
  get scope(): Scope {
    return this.#scope;
  }

  /** The key that a cursor of SCAN stands for; undefined: no node knows the cursor. */
  keyOfCursor(cursor: string): string | undefined {
    const { name } = this.#scope;
    const key = this.tools.cursors.get(name, cursor) ?? this.answer(['scan', name, cursor]);
    return typeof key === 'string' ? key : undefined;
  }

  /** The keys with a prefix that the client may see, sorted. */
  keys(prefix: string): readonly string[] {
    if (this.#listed?.prefix === prefix) addCost(4 * this.#listed.keys.length);
    else this.#listed = { prefix, keys: this.#keys(visible(this.#scope, prefix)) };
    return this.#listed.keys;
  }

  /** The number of keys that the client may see. */
  countKeys(): number {
    if (this.#scope.prefixes[0] !== '') return this.keys('').length;
    const { count } = this.#state;
    if (count === undefined && !this.#isCleared) throw new Missing('', 'count');
    addCost(8 * this.#changed.size);
    const isThere = (value: string | null) => (value === null ? 0 : 1);
    return this.changes.reduce(
      (sum, { value, before }) => sum + isThere(value) - isThere(before),
      this.#isCleared ? 0 : count!,
    );
  }

  #keys(prefixes: readonly string[]): readonly string[] {
    const found = this.#isCleared ? [] : this.#loadedKeys(prefixes).filter((key) => !this.#changed.has(key));
    for (const [key, { value }] of this.#changed) if (value !== null && hasPrefixIn(prefixes, key)) found.push(key);
    addCost(3 * found.length + 8 * this.#changed.size + this.#scope.prefixes.length);
    return this.#changed.size > 0 ? found.sort() : found;
  }

  #loadedKeys(prefixes: readonly string[]): readonly string[] {
    const { ranges } = this.#state;
    const rangeOf = (prefix: string) => {
      if (ranges.has(prefix)) return ranges.get(prefix);
      addCost(ranges.size);
      for (const [wider, keys] of ranges) if (prefix.startsWith(wider)) return withPrefix(keys, prefix);
      return undefined;
    };
    const parts = prefixes.map(rangeOf);
    const missing = prefixes.filter((_, i) => !parts[i]);
    if (missing.length > 0) throw new Missing('', 'keys', missing);
    const keys = ([] as string[]).concat(...(parts as (readonly string[])[]));
    addCost(keys.length);
    return keys;
  }

  /** Deletes all keys. */
  clear(): void {
    const [changed, isCleared, bytes] = [this.#changed, this.#isCleared, this.#bytes];
    this.#undo.push(() => {
      [this.#changed, this.#isCleared, this.#bytes] = [changed, isCleared, bytes];
    });
    [this.#changed, this.#isCleared, this.#bytes] = [new Map(), true, 0];
    this.#listed = undefined;
  }

  get isCleared(): boolean {
    return this.#isCleared;
  }

  /** Bytes of the values that have changed. */
  get size(): number {
    return this.#bytes;
  }

  /** In the order in which the keys were changed. If all keys were deleted, what has changed since. */
  get changes(): readonly Change[] {
    const before = (key: string) => (this.#isCleared ? null : this.#state.values.get(key)!);
    return [...this.#changed].map(([key, entry]) => ({ key, ...entry, before: before(key) }));
  }
}
