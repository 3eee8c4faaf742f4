/** Components of all views. Keys and values reach the document only through `Text`, `Shortened` and `Block`. */
import type { ComponentChildren } from 'preact';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { Bytes, Owner } from '../api.js';
import { hashOf } from './address.js';
import { count, duration, escapes, indented, invisibleInBlock, invisibleInLine, toInput } from './format.js';

interface Parent {
  readonly children?: ComponentChildren;
}

const withEscapes = (bytes: Bytes, invisible: RegExp): ComponentChildren =>
  bytes.split(invisible).map((part, i) => (i % 2 === 0 ? part : <span class="escape">{escapes(part)}</span>));

const maxLineLength = 4096;

/** A key or a short value, with its invisible characters as escapes. */
export function Text({ bytes }: { readonly bytes: Bytes }) {
  return (
    <span class="bytes">
      {bytes === '' ? <i class="muted">empty</i> : withEscapes(bytes.slice(0, maxLineLength), invisibleInLine)}
      {bytes.length > maxLineLength && '…'}
    </span>
  );
}

/** A key of up to this many characters fits every column. */
const shortLength = 16;
/** The most characters rendered for each end of a key, which is more than any column shows. */
const maxEndLength = 200;

/** Shows a key on one line. If it is too long, its middle is elided, because adjacent keys differ at their ends. */
export function Shortened({ bytes }: { readonly bytes: Bytes }) {
  if (bytes.length <= shortLength) return <Text bytes={bytes} />;
  const characters = [...bytes];
  const start = characters.splice(0, 0.4 * characters.length).slice(0, maxEndLength);
  return (
    <span class="bytes shortened" title={toInput(bytes)}>
      <span>{withEscapes(start.join(''), invisibleInLine)}</span>
      <span dir="rtl">
        <span dir="ltr">{withEscapes(characters.slice(-maxEndLength).join(''), invisibleInLine)}</span>
      </span>
    </span>
  );
}

/** Characters rendered at first. A whole 1 MiB binary value would need half a million DOM elements. */
const blockStep = 20_000;

/** A value of many lines. JSON is indented. */
export function Block({ bytes }: { readonly bytes: Bytes }) {
  const [length, setLength] = useState(blockStep);
  const text = useMemo(() => indented(bytes) ?? bytes, [bytes]);
  const content = useMemo(() => withEscapes(text.slice(0, length), invisibleInBlock), [text, length]);
  return (
    <>
      <pre class="bytes">{text === '' ? <i class="muted">empty</i> : content}</pre>
      {text.length > length && (
        <button type="button" onClick={() => setLength(length * 2)}>
          Show more ({count(text.length - length)} characters left)
        </button>
      )}
    </>
  );
}

/** The time left of a TTL that was `ttlMs` at `time`. */
export function Ttl({ ttlMs, time }: { readonly ttlMs: number; readonly time: number }) {
  const [, setTick] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => setTick((tick) => tick + 1), 1000);
    return () => clearInterval(timer);
  }, []);
  return <>{duration(time + ttlMs - Date.now())}</>;
}

/** Shows an error or warning. Renders nothing if `children` is empty. */
export function Notice({ children, isWarning }: Parent & { readonly isWarning?: boolean }) {
  if (!children) return null;
  return (
    <p class={isWarning ? 'notice warning' : 'notice'} role="alert">
      {typeof children === 'string' ? withEscapes(children, invisibleInBlock) : children}
    </p>
  );
}

/** A link to a table, or to one of its records. `typed` is the prefix that the Tables view keeps. */
export function TableLink({ table, id, typed = '' }: Pick<Owner, 'table' | 'id'> & { readonly typed?: string }) {
  return (
    <a href={hashOf('Tables', { typed, table, key: id })}>
      <Text bytes={id ?? table} />
    </a>
  );
}

export const uncheckedWarning = ({ table }: Owner): string =>
  `Your user may not read ${table}#catalog. If ${table} is a table, changes made here bypass its indexes.`;

/** Shows that a query has neither a reply nor a failure yet. */
export function Loading({ reply, failure }: { readonly reply?: unknown; readonly failure?: unknown }) {
  return reply || failure ? null : (
    <p class="loading muted">
      <progress aria-label="Loading" /> Loading…
    </p>
  );
}

export function Empty({ title, children }: Parent & { readonly title: string }) {
  return (
    <div class="empty">
      <strong>{title}</strong>
      {children}
    </div>
  );
}

export function Card(props: Parent & { title: string; class?: string; aside?: ComponentChildren }) {
  return (
    <section class={`card ${props.class ?? ''}`} aria-label={props.title}>
      <header>
        <h2>{props.title}</h2>
        {props.aside}
      </header>
      {props.children}
    </section>
  );
}

/** Renders its children only while it is open. */
export function Disclosure({ summary, children }: Parent & { readonly summary: ComponentChildren }) {
  const [isOpen, setOpen] = useState(false);
  return (
    <details onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
      <summary>{summary}</summary>
      {isOpen && children}
    </details>
  );
}

export function Figure({ label, tone, children }: Parent & { readonly label: string; readonly tone?: string }) {
  return (
    <div>
      <dt>{label}</dt>
      <dd class={tone}>{children}</dd>
    </div>
  );
}

/** A bar for a fraction from 0 to 1. It is decorative: the number is shown beside it. */
export function Bar({ share }: { readonly share: number }) {
  return (
    <svg class="bar" aria-hidden="true">
      <rect width={`${Math.max(0.5, 100 * share)}%`} height="100%" rx="3" />
    </svg>
  );
}

/** The attributes of a field for keys, values or commands, which the browser must not correct. */
export const verbatim = { spellcheck: false, autocomplete: 'off', autocapitalize: 'off' } as const;

export function PrefixInput({ value, onInput }: { readonly value: string; readonly onInput: (text: string) => void }) {
  return (
    <label class="prefix">
      <span>Prefix</span>
      <input {...verbatim} value={value} placeholder="all" onInput={(event) => onInput(event.currentTarget.value)} />
    </label>
  );
}

interface PagerProps {
  /** The start cursors of the pages from the second to the current one. */
  readonly cursors: readonly string[];
  readonly next?: string | null;
  /** The number of rows on this page; undefined while it loads. */
  readonly rows?: number;
  /** The last page of a search may be empty from the start. */
  readonly isSearch?: boolean;
  readonly onChange: (to: string[]) => void;
}

/** Previous and Next buttons. It goes back by itself from a last page that has lost its rows. */
export function Pager({ cursors, next, rows, isSearch, onChange }: PagerProps) {
  const isLast = typeof next !== 'string';
  const hadRows = useRef(false);
  useEffect(() => {
    if (rows === 0 && isLast && cursors.length > 0 && (hadRows.current || !isSearch)) onChange(cursors.slice(0, -1));
    hadRows.current = Boolean(rows);
  }, [rows, isLast, cursors.length]);
  if (cursors.length === 0 && isLast) return null;
  // Use `aria-disabled`, because a `disabled` button would lose the keyboard focus.
  return (
    <div class="pager">
      <span class="muted">Page {count(cursors.length + 1)}</span>
      <button type="button" aria-disabled={cursors.length === 0} onClick={() => onChange(cursors.slice(0, -1))}>
        Previous
      </button>
      <button type="button" aria-disabled={isLast} onClick={() => isLast || onChange([...cursors, next])}>
        Next
      </button>
    </div>
  );
}

/** Keeps the second click of a double click, or a held Enter, from pressing a button that the first has brought up. */
export function ignoreRepeatedPresses(): void {
  let first: { button?: Element | null; label?: string | null } = {};
  const onClick = (event: MouseEvent): void => {
    const button = (event.target as Element).closest('button');
    if (event.detail <= 1) first = { button, label: button?.textContent };
    else if (button && (button !== first.button || button.textContent !== first.label)) {
      event.preventDefault();
      event.stopPropagation();
    }
  };
  addEventListener('click', onClick, { capture: true });
  addEventListener('keydown', (event) => {
    if (event.repeat && event.key === 'Enter' && !(event.target instanceof HTMLTextAreaElement)) event.preventDefault();
  });
}
