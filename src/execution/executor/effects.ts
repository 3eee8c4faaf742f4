/** Converts a request's changes to the effects that a round logs. */

import { ValueType } from '../../core/store/collections.js';
import { type Effect, effectBytes } from '../../core/store/rounds.js';
import type { Changes } from '../commands/keyspace.js';

export function effectsOf({ wipes, effects, pages, trash }: Changes): Effect[] {
  const roundEffects: Effect[] = wipes ? [{ kind: 'wipe' }] : [];
  const keepsAllPages = pages.length === 0 && trash.length === 0;
  for (const { key, value, type, deadline, old, oldDeadline, difference, isLeased, keepsPages = false } of effects) {
    if (value === null) roundEffects.push({ kind: 'delete', key, keepsPages });
    // Log a TTL-only change as a deadline effect, so that the change feed reports `touch` instead of `modify`.
    else if (type !== ValueType.string && keepsAllPages && deadline !== oldDeadline && value === old)
      roundEffects.push({ kind: 'deadline', key, valueLength: value.length, deadline });
    else roundEffects.push({ kind: 'put', key, value, deadline, type, keepsPages, old, difference, isLeased });
  }
  for (const value of trash) roundEffects.push({ kind: 'trash', value });
  for (const { key, value, old } of pages) roundEffects.push({ kind: 'page', key, value, old });
  return roundEffects;
}

type PageWrite = Effect & { readonly kind: 'page' };

/**
 * The pages that the requests of a round have written. The round logs each page once, after those requests, because no
 * reader sees a state within a round. So all pushes to a queue cost every node one write of its last page.
 */
export class RoundPages {
  /** The maximum number of bytes that the effects from `take` add to a round. */
  bytes = 0;
  readonly #writes = new Map<string, PageWrite>();

  /** Buffers the page effects, and returns the other effects. */
  bufferPages(effects: readonly Effect[]): Effect[] {
    const nonPageEffects: Effect[] = [];
    for (const effect of effects) {
      if (effect.kind === 'wipe') this.take();
      if (effect.kind === 'page') this.#add(effect);
      else nonPageEffects.push(effect);
    }
    return nonPageEffects;
  }

  #add(write: PageWrite): void {
    const { key, value } = write;
    const earlierWrite = this.#writes.get(key);
    const mergedWrite: PageWrite = earlierWrite
      ? { kind: 'page', key, value, old: value === null ? undefined : earlierWrite.old }
      : write;
    this.bytes += effectBytes([mergedWrite]) - (earlierWrite ? effectBytes([earlierWrite]) : 0);
    this.#writes.set(key, mergedWrite);
  }

  /** Removes and returns the net effect on each page. An effect may delete a page that does not exist. */
  take(): Effect[] {
    const effects = [...this.#writes.values()];
    this.#writes.clear();
    this.bytes = 0;
    return effects;
  }
}
