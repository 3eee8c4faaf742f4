/** The page's navigation state, kept in the URL fragment: `#keys?prefix=user:&key=user:1`. */
import { useEffect, useState } from 'preact/hooks';
import type { Bytes } from '../api.js';
import { fromInput, toInput } from './format.js';

export const views = ['Cluster', 'Keys', 'Tables', 'Locks', 'Queues', 'Clients', 'Activity', 'Console'] as const;
export type View = (typeof views)[number];

export interface Place {
  /** The prefix as it is typed. */
  readonly typed: string;
  readonly table?: string;
  /** The open key, or the id of a table's open record. */
  readonly key?: Bytes;
}

export interface ViewProps {
  readonly isShown: boolean;
  readonly place: Place;
  /** Navigates to a place. Typing uses `replaceState`, so that the Back button does not go letter by letter. */
  readonly go: (place: Place, historyMethod?: 'pushState' | 'replaceState') => void;
}

export function hashOf(view: View, { typed, table, key }: Place): string {
  const query = new URLSearchParams(typed === '' ? {} : { prefix: typed });
  if (table !== undefined) query.set('table', table);
  if (key !== undefined) query.set('key', toInput(key));
  return `#${view.toLowerCase()}${query.size > 0 ? '?' : ''}${query}`.replace(/%3A|%2F/g, decodeURIComponent);
}

/** Reads the current view and its place from the URL. The other views keep their places. */
function withAddress(places: Partial<Record<View, Place>>) {
  const [name, rest] = location.hash.slice(1).split(/\?(.*)/);
  const view = views.find((one) => one.toLowerCase() === name) ?? 'Cluster';
  const { prefix = '', table, key } = Object.fromEntries(new URLSearchParams(rest));
  return { view, places: { ...places, [view]: { typed: prefix, table, key: key && fromInput(key) } } };
}

export function useAddress(): [View, (view: View) => ViewProps] {
  const [{ view, places }, setState] = useState(() => withAddress({}));
  const syncFromUrl = (): void => setState((old) => withAddress(old.places));
  useEffect(() => {
    addEventListener('hashchange', syncFromUrl);
    syncFromUrl();
  }, []);
  const propsOf = (name: View): ViewProps => ({
    isShown: name === view,
    place: places[name] ?? { typed: '' },
    go: (place, historyMethod = 'pushState') => {
      if (hashOf(name, place) !== location.hash) history[historyMethod](null, '', hashOf(name, place));
      syncFromUrl();
    },
  });
  return [view, propsOf];
}

/** Like `useState`, but resets when `scope` changes, for example through the browser's Back button. */
export function useScoped<T>(scope: string): [T | undefined, (value: T | undefined) => void] {
  const [state, setState] = useState<{ scope: string; value?: T }>({ scope });
  if (state.scope !== scope) setState({ scope });
  return [state.scope === scope ? state.value : undefined, (value) => setState({ scope, value })];
}
