/** The page's navigation state, kept in the URL fragment: `#keys?prefix=user:&key=user:1`. */
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import type { Bytes } from '../api.js';
import { fromInput, toInput } from './format.js';

export const views = [
  'Cluster',
  'Keys',
  'Tables',
  'History',
  'Locks',
  'Queues',
  'Clients',
  'Activity',
  'Console',
] as const;
export type View = (typeof views)[number];

export interface Place {
  /** The prefix as it is typed. */
  readonly typed: string;
  readonly table?: string;
  /** The search of the Keys view, as it is typed. */
  readonly pattern?: string;
  readonly type?: string;
  /** The open key, or the id of a table's open record. */
  readonly key?: Bytes;
}

export interface ViewProps {
  readonly isShown: boolean;
  readonly place: Place;
  /** Navigates to a place. Typing uses `replaceState`, so that the Back button does not go letter by letter. */
  readonly go: (place: Place, historyMethod?: 'pushState' | 'replaceState') => void;
}

export function hashOf(view: View, { typed, table, pattern, type, key }: Place): string {
  const query = new URLSearchParams(typed === '' ? {} : { prefix: typed });
  for (const [name, value] of Object.entries({ table, pattern, type })) if (value) query.set(name, value);
  if (key !== undefined) query.set('key', toInput(key));
  return `#${view.toLowerCase()}${query.size > 0 ? '?' : ''}${query}`.replace(/%3A|%2F/g, decodeURIComponent);
}

/** Reads the current view and its place from the URL. The other views keep their places. */
function withAddress(places: Partial<Record<View, Place>>) {
  const [name, rest] = location.hash.slice(1).split(/\?(.*)/);
  const view = views.find((one) => one.toLowerCase() === name) ?? 'Cluster';
  const { prefix = '', table, pattern, type, key } = Object.fromEntries(new URLSearchParams(rest));
  return { view, places: { ...places, [view]: { typed: prefix, table, pattern, type, key: key && fromInput(key) } } };
}

/** For each view with an open form: the question to ask before that form is closed, if anything would be lost. */
const leaveQuestions = new Map<View, () => string | undefined>();

export function useLeaveQuestion(view: View, question: () => string | undefined): void {
  useLayoutEffect(() => {
    leaveQuestions.set(view, question);
    return () => void leaveQuestions.delete(view);
  });
}

/** Whatever closes or replaces a view's pane asks this first. */
export function mayLeave(view: View): boolean {
  const question = leaveQuestions.get(view)?.();
  return question === undefined || confirm(question);
}

export function useAddress(): [View, (view: View) => ViewProps] {
  const [{ view, places }, setState] = useState(() => withAddress({}));
  const syncFromUrl = (): void => setState((old) => withAddress(old.places));
  const current = useRef(places);
  current.current = places;
  useEffect(() => {
    addEventListener('hashchange', ({ oldURL }) => {
      const next = withAddress({});
      const from = current.current[next.view];
      const to = next.places[next.view];
      if ((from?.key === to?.key && from?.table === to?.table) || mayLeave(next.view)) syncFromUrl();
      else history.replaceState(null, '', oldURL);
    });
    addEventListener('beforeunload', (event) => {
      if ([...leaveQuestions.values()].some((question) => question())) event.preventDefault();
    });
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
