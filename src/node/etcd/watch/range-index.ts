/** Finds the ranges that have a key, without looking at the others. Each is filed under its keys' prefix. */

import { contains, isPoint } from '../../../execution/commands/etcd/requests.js';
import type { StoredRange } from '../../../execution/commands/history/reader.js';
import { endOf } from '../../../shared/base/prefix.js';

/** The members that have one range. */
export interface Group<T> {
  readonly range: StoredRange;
  readonly members: Set<T>;
}

function prefixOf(range: StoredRange): string {
  const [from, to] = range;
  if (isPoint(range)) return from;
  let length = 0;
  while (length < from.length && from[length] === to[length]) length++;
  const longer = from.slice(0, length + 1);
  return to === endOf(longer) ? longer : from.slice(0, length);
}

const nameOf = ([from, to]: StoredRange): string => `${from.length} ${from}${to}`;

export class RangeIndex<T extends { readonly range: StoredRange }> {
  /** The prefixes and ranges that `groupsOf` has examined. */
  work = 0;
  /** The groups by the length of their prefix, the prefix, and their name. */
  readonly #groups = new Map<number, Map<string, Map<string, Group<T>>>>();

  add(member: T): Group<T> {
    const { range } = member;
    const prefix = prefixOf(range);
    const byPrefix = this.#groups.get(prefix.length) ?? new Map<string, Map<string, Group<T>>>();
    const byName = byPrefix.get(prefix) ?? new Map<string, Group<T>>();
    const group = byName.get(nameOf(range)) ?? { range, members: new Set<T>() };
    group.members.add(member);
    this.#groups.set(prefix.length, byPrefix.set(prefix, byName.set(nameOf(range), group)));
    return group;
  }

  delete(member: T): void {
    const prefix = prefixOf(member.range);
    const byPrefix = this.#groups.get(prefix.length)!;
    const byName = byPrefix.get(prefix)!;
    const { members } = byName.get(nameOf(member.range))!;
    members.delete(member);
    if (members.size === 0) byName.delete(nameOf(member.range));
    if (byName.size === 0) byPrefix.delete(prefix);
    if (byPrefix.size === 0) this.#groups.delete(prefix.length);
  }

  *groupsOf(key: string): Generator<Group<T>> {
    for (const [length, byPrefix] of this.#groups) {
      const byName = length <= key.length ? byPrefix.get(key.slice(0, length)) : undefined;
      this.work += 1 + (byName?.size ?? 0);
      if (byName) for (const group of byName.values()) if (contains(group.range, key)) yield group;
    }
  }
}
