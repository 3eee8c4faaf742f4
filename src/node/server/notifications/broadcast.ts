/**
 * The prefixes of CLIENT TRACKING BCAST, and the keys that have changed under each. A change is noted once for each
 * matching prefix, however many clients listen to it.
 *
 * Invariants: the groups are sorted by prefix, and each has a listener. No prefix of a listener begins with another of
 * its prefixes, so a key reaches it once.
 */

/** The overhead that is counted for each key. */
const keyOverheadBytes = 16;
/** Limits for one batch of invalidations: the keys per listener, and the total bytes for all listeners. */
export const maxPendingKeys = 10_000;
const maxBatchBytes = 8 * 1024 ** 2;

interface Group<Listener> {
  readonly prefix: string;
  readonly listeners: Set<Listener>;
}

/** The changed keys of one prefix. All its listeners get the same object. */
export interface ChangedKeys {
  readonly keys: Set<string>;
  bytes: number;
}

export class Broadcast<Listener> {
  readonly #groups: Group<Listener>[] = [];
  readonly #prefixes = new Map<Listener, readonly string[]>();
  readonly #changesByGroup = new Map<Group<Listener>, ChangedKeys>();

  /** The number of distinct prefixes. */
  get size(): number {
    return this.#groups.length;
  }

  /** Replaces the prefixes of a listener. */
  set(listener: Listener, prefixes: readonly string[]): void {
    this.delete(listener);
    const disjointPrefixes: string[] = [];
    for (const prefix of prefixes.toSorted())
      if (disjointPrefixes.length === 0 || !prefix.startsWith(disjointPrefixes.at(-1)!)) disjointPrefixes.push(prefix);
    this.#prefixes.set(listener, disjointPrefixes);
    for (const prefix of disjointPrefixes) {
      const at = this.#floorIndex(prefix);
      if (this.#groups[at]?.prefix === prefix) this.#groups[at].listeners.add(listener);
      else this.#groups.splice(at + 1, 0, { prefix, listeners: new Set([listener]) });
    }
  }

  delete(listener: Listener): void {
    for (const prefix of this.#prefixes.get(listener) ?? []) {
      const at = this.#floorIndex(prefix);
      const { listeners } = this.#groups[at]!;
      if (listeners.delete(listener) && listeners.size === 0) this.#groups.splice(at, 1);
    }
    this.#prefixes.delete(listener);
  }

  /** The index of the last group before `end` whose prefix sorts at or before `text`, or -1. */
  #floorIndex(text: string, end = this.#groups.length): number {
    let low = 0;
    for (let high = end; low < high; ) {
      const middle = (low + high) >>> 1;
      if (this.#groups[middle]!.prefix <= text) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }

  /** Notes a changed key. */
  add(key: string): void {
    for (let at = this.#floorIndex(key); at >= 0; ) {
      const group = this.#groups[at]!;
      let commonLength = 0;
      while (commonLength < group.prefix.length && group.prefix[commonLength] === key[commonLength]) commonLength++;
      if (commonLength === group.prefix.length) this.#addToGroup(group, key);
      // Any remaining prefix of the key must also be a prefix of the part that the key shares with this group.
      at = this.#floorIndex(key.slice(0, commonLength), at);
    }
  }

  #addToGroup(group: Group<Listener>, key: string): void {
    const changedKeys = this.#changesByGroup.get(group) ?? { keys: new Set<string>(), bytes: 0 };
    if (changedKeys.keys.size > maxPendingKeys || changedKeys.keys.has(key)) return;
    changedKeys.keys.add(key);
    changedKeys.bytes += key.length + keyOverheadBytes;
    this.#changesByGroup.set(group, changedKeys);
  }

  /** Ends the batch, and visits each listener that has changes. `changes` is null if they exceed the size limits. */
  drain(visit: (listener: Listener, changes: readonly ChangedKeys[] | null) => void): void {
    if (this.#changesByGroup.size === 0) return;
    const byListener = new Map<Listener, ChangedKeys[]>();
    for (const [{ listeners }, changedKeys] of this.#changesByGroup)
      for (const listener of listeners) {
        if (!byListener.has(listener)) byListener.set(listener, []);
        byListener.get(listener)!.push(changedKeys);
      }
    this.#changesByGroup.clear();
    for (const [listener, changes] of byListener) {
      const keys = changes.reduce((sum, one) => sum + one.keys.size, 0);
      const bytes = changes.reduce((sum, one) => sum + one.bytes, 0);
      visit(listener, keys > maxPendingKeys || bytes > maxBatchBytes / byListener.size ? null : changes);
    }
  }
}
