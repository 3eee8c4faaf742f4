/** The changes of a request, as a round logs them. */
import type { Effect } from '../../store/rounds.js';
import type { Changes } from './keyspace.js';

export function effectsOf({ wipes, effects, pages }: Changes): Effect[] {
  const all: Effect[] = wipes ? [{ kind: 'wipe' }] : [];
  for (const { key, value, type, deadline, old, keepsPages = false } of effects) {
    if (value === null) all.push({ kind: 'delete', key, keepsPages });
    else all.push({ kind: 'put', key, value, deadline, type, keepsPages, old });
  }
  for (const { key, value, old } of pages) all.push({ kind: 'page', key, value, old });
  return all;
}
