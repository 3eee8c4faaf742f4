/** The Keys view: a live, paged list of the keys under a prefix, beside a pane for the selected key. */
import { useEffect, useRef, useState } from 'preact/hooks';
import type { Bytes, Change, KeyType, ListedKey } from '../api.js';
import { mayLeave, type Place, useScoped, type ViewProps } from './address.js';
import { cachedValue } from './cached.js';
import { type ChangeListeners, type Changes, failureOf, request, retryMs, useQuery } from './connection.js';
import { NewKey } from './editor.js';
import { fromInput, size, toInput } from './format.js';
import { Empty, Loading, Notice, Pager, PrefixInput, Shortened, Text, Ttl, verbatim } from './parts.js';
import { DeletePrefix, Memory, totalOf, useUsage } from './prefix.js';
import { KeyPane, sizeOf } from './value.js';

interface Props extends ViewProps {
  readonly tab: string | undefined;
  readonly listeners: ChangeListeners;
  readonly isCached: (prefix: Bytes) => boolean;
}

const maxRecentChanges = 200;
/** The value column is widened only if some preview has more characters than this. */
const shortPreviewLength = 12;
/** The longest preview, as in `KeyRow`. */
const previewBytes = 100;
const foldersIntervalMs = 2_000;
/** Search results refresh at this interval instead of on each change, because a search reads many keys. */
const searchIntervalMs = 10_000;
const keyTypes: readonly KeyType[] = ['string', 'hash', 'list', 'set', 'zset', 'stream'];

/** Watches a prefix while the view is shown. Returns recent changes, newest first, and any watch error. */
function useChanges({ tab, listeners, isShown }: Props, prefix: Bytes, onChange: () => void) {
  const [recent, setRecent] = useState<readonly Change[]>([]);
  const [problem, setProblem] = useState<string>();
  const [isStarted, setStarted] = useState(false);
  const [failures, setFailures] = useState(0);
  // Serialize `watch` requests, because the server uses whichever prefix arrives last.
  const queue = useRef<Promise<unknown>>(Promise.resolve());
  useEffect(() => {
    setStarted(false);
    if (tab === undefined) return;
    let isCurrent = true;
    setRecent([]);
    setProblem(undefined);
    queue.current = queue.current
      .then(async () => {
        if (!isCurrent) return;
        await request('watch', { tab, prefix: isShown ? prefix : null });
        setStarted(isCurrent);
        // Reload the keys, which may have changed before the watch began.
        onChange();
      })
      .catch((error) => {
        if (isCurrent) setProblem(failureOf(error).message);
        setTimeout(() => isCurrent && setFailures(failures + 1), retryMs);
      });
    const listener = (event: Changes): void => {
      if (event.prefix !== prefix) return;
      setProblem(event.problem);
      setRecent((old) => [...event.changes.toReversed(), ...old].slice(0, maxRecentChanges));
      onChange();
    };
    listeners.add(listener);
    return () => {
      isCurrent = false;
      listeners.delete(listener);
    };
  }, [tab, prefix, isShown, failures]);
  return { recent, problem, isLive: isStarted && problem === undefined };
}

/** Returns the part of `prefix` after its last slash or colon. Each folder's label starts with it. */
const partialName = (prefix: Bytes): Bytes => prefix.split(/[/:]/).at(-1)!;

/** Buttons for the sub-prefixes up to the next slash or colon. They are polled, as the search is expensive. */
function Folders({ prefix, isShown, onChoose }: { prefix: Bytes; isShown: boolean; onChoose: (text: string) => void }) {
  const { reply } = useQuery('folders', { prefix }, { isActive: isShown, intervalMs: foldersIntervalMs });
  return (
    <div class="folders">
      {reply?.folders.map((folder) => (
        <button key={folder} type="button" onClick={() => onChoose(toInput(prefix + folder))}>
          <Shortened bytes={partialName(prefix) + folder} />
        </button>
      ))}
      {reply?.isCut && <span class="muted small">Not all prefixes are shown: type the start of one.</span>}
    </div>
  );
}

type Tool = 'new' | 'memory' | 'delete';
type Pane = { readonly key: Bytes } | Tool | undefined;

/** Tracks the open pane. The open key is in the URL; the delete pane closes when the prefix or the search changes. */
function usePane({ place, go }: ViewProps): [Pane, (pane: Pane) => void] {
  const [tool, setTool] = useState<Tool>();
  const [isSameList, setSameList] = useScoped<boolean>(JSON.stringify([place.typed, place.pattern, place.type]));
  const pane = place.key !== undefined ? { key: place.key } : tool === 'delete' && !isSameList ? undefined : tool;
  const setPane = (next: Pane): void => {
    const key = typeof next === 'object' ? next.key : undefined;
    if ((key === undefined ? next === pane : key === place.key) || !mayLeave('Keys')) return;
    setTool(typeof next === 'string' ? next : undefined);
    setSameList(true);
    go({ ...place, key });
  };
  return [pane, setPane];
}

function useKeyPage(prefix: Bytes, { place, isShown: isActive }: ViewProps) {
  const search = { pattern: fromInput(place.pattern ?? ''), type: keyTypes.find((type) => type === place.type) };
  const [cursors = [], setCursors] = useScoped<readonly Bytes[]>(JSON.stringify([prefix, search]));
  const isSearch = Boolean(search.pattern || search.type);
  const intervalMs = isSearch ? searchIntervalMs : undefined;
  const page = useQuery('keys', { prefix, ...search, from: cursors.at(-1) }, { isActive, intervalMs });
  const refresh = useRef<() => void>(null);
  refresh.current = isSearch ? null : page.refresh;
  return { page, cursors, setCursors, isSearch, onChange: () => refresh.current?.() };
}

function SearchFields({ place, onChange }: { readonly place: Place; readonly onChange: (to: Partial<Place>) => void }) {
  return (
    <div class="toolbar">
      <label class="prefix">
        <span>Pattern</span>
        <input
          {...verbatim}
          placeholder="after the prefix, such as *:cart"
          value={place.pattern ?? ''}
          onInput={(event) => onChange({ pattern: event.currentTarget.value })}
        />
      </label>
      <select aria-label="Type" autocomplete="off" onChange={(event) => onChange({ type: event.currentTarget.value })}>
        <option value="">all types</option>
        {keyTypes.map((type) => (
          <option key={type} selected={type === place.type}>
            {type}
          </option>
        ))}
      </select>
    </div>
  );
}

const noMatches = (next: Bytes | null) =>
  next === null ? (
    <Empty title="No key matches">A pattern must match everything after the prefix. Use * for any text.</Empty>
  ) : (
    <Empty title="No match so far">Choose Next to search more keys, or type a longer prefix.</Empty>
  );

const noKeys = (prefix: Bytes, isFirstPage: boolean) => (
  <Empty title={prefix === '' && isFirstPage ? 'No keys yet' : 'No keys here'}>
    {prefix.includes('*')
      ? 'A prefix is no pattern: move the * to the Pattern field.'
      : 'A key appears as soon as it is written.'}
  </Empty>
);

export function KeysView(props: Props) {
  const { typed, key: selected } = props.place;
  const [pane, setPane] = usePane(props);
  const [deletions, setDeletions] = useState(0);
  const opener = useRef<HTMLElement>(null);
  const list = useRef<HTMLElement>(null);
  const prefix = fromInput(typed);
  const { page, cursors, setCursors, isSearch, onChange } = useKeyPage(prefix, props);
  const { recent, problem, isLive } = useChanges(props, prefix, onChange);
  const sums = useUsage(prefix, props.isShown, deletions);
  const rows = page.reply?.rows ?? [];
  const filter = (to: Partial<Place>, how?: 'replaceState'): void => {
    if (pane !== 'delete' || mayLeave('Keys')) props.go({ ...props.place, ...to }, how);
  };
  const choosePrefix = (text: string, how?: 'replaceState'): void => filter({ typed: text }, how);
  const open = (next: typeof pane, button: HTMLElement): void => {
    opener.current = button;
    setPane(next);
  };
  useEffect(() => {
    if (pane || !opener.current || document.activeElement instanceof HTMLInputElement) return;
    // Focus the button that opened the pane, or the prefix field if that button's row is gone.
    (opener.current.isConnected ? opener.current : list.current?.querySelector('input'))?.focus();
  }, [pane]);
  const close = () => setPane(undefined);
  const memory = (onClose?: () => void) => (
    <Memory
      {...{ prefix, sums, onClose }}
      isCached={props.isCached}
      onChoose={(to) => choosePrefix(toInput(to))}
      onOpen={(key, button) => open({ key }, button)}
    />
  );
  return (
    <div class={pane ? 'keys has-pane' : 'keys'}>
      <h1 class="hidden">Keys</h1>
      <section ref={list} class="card list" aria-label="Keys">
        <div class="toolbar">
          <PrefixInput value={typed} onInput={(text) => choosePrefix(text, 'replaceState')} />
          <button type="button" class="primary" onClick={(event) => open('new', event.currentTarget)}>
            New key
          </button>
        </div>
        <SearchFields place={props.place} onChange={(to) => filter(to, 'replaceState')} />
        <Folders prefix={prefix} isShown={props.isShown} onChoose={choosePrefix} />
        <Totals text={totalOf(sums)} canDelete={prefix !== '' && !isSearch && rows.length > 0} open={open} />
        <Notice>{page.failure?.message ?? (problem && `Changes are not shown live. ${problem}`)}</Notice>
        {page.failure?.code === 'denied' && <Empty title="No permission">Type a prefix that your user may list.</Empty>}
        <Loading {...page} />
        {page.reply?.rows.length === 0 &&
          (isSearch ? noMatches(page.reply.next) : noKeys(prefix, cursors.length === 0))}
        {rows.length > 0 && (
          <KeyTable {...{ rows, recent, selected, open }} isCached={props.isCached} time={page.time} />
        )}
        <Pager
          cursors={cursors}
          next={page.reply?.next}
          rows={page.reply?.rows.length}
          isSearch={isSearch}
          onChange={setCursors}
        />
      </section>
      {pane === undefined && (
        <div class="overview">
          {memory()}
          <RecentChanges recent={recent} />
        </div>
      )}
      {pane === 'memory' && memory(close)}
      {pane === 'delete' && (
        <DeletePrefix
          prefix={prefix}
          isShown={props.isShown}
          onDeleted={() => setDeletions((n) => n + 1)}
          onClose={close}
        />
      )}
      {pane === 'new' && (
        <NewKey
          prefix={prefix}
          onClose={close}
          onOpen={(key) => {
            page.refresh();
            setPane({ key });
          }}
        />
      )}
      {selected !== undefined && (
        <KeyPane
          key={selected}
          name={selected}
          listeners={props.listeners}
          isShown={props.isShown}
          isWatched={isLive && selected.startsWith(prefix)}
          isInCache={props.isCached(selected)}
          onWrite={page.refresh}
          onClose={close}
        />
      )}
    </div>
  );
}

interface TotalsProps {
  readonly text: string;
  readonly canDelete: boolean;
  readonly open: (pane: 'memory' | 'delete', button: HTMLElement) => void;
}

function Totals({ text, canDelete, open }: TotalsProps) {
  return (
    <div class="totals">
      <span class="muted">{text}</span>
      <button type="button" class="narrow" onClick={(event) => open('memory', event.currentTarget)}>
        Memory
      </button>
      {canDelete && (
        <button type="button" class="danger" onClick={(event) => open('delete', event.currentTarget)}>
          Delete all…
        </button>
      )}
    </div>
  );
}

interface TableProps {
  readonly rows: readonly ListedKey[];
  readonly time: number;
  readonly recent: readonly Change[];
  readonly selected: Bytes | undefined;
  readonly isCached: (key: Bytes) => boolean;
  readonly open: (pane: { key: Bytes }, button: HTMLElement) => void;
}

function moveFocus(event: KeyboardEvent): void {
  const row = (event.currentTarget as HTMLElement).closest('tr')!;
  const next = { ArrowDown: row.nextElementSibling, ArrowUp: row.previousElementSibling }[event.key];
  if (!next) return;
  event.preventDefault();
  next.querySelector('button')?.focus();
}

function Preview({ row, isInCache }: { readonly row: ListedKey; readonly isInCache: boolean }) {
  if (row.type !== 'string') return <>{sizeOf(row)}</>;
  const cached = cachedValue({ text: row.preview, isCut: row.size > previewBytes, ttlMs: row.ttlMs }, isInCache);
  if (!cached) return <Text bytes={row.preview} />;
  return cached.format === 'JSON' ? <Text bytes={cached.text} /> : <i>{cached.format}</i>;
}

function KeyTable({ rows, time, recent, selected, isCached, open }: TableProps) {
  const hasTtls = rows.some(({ ttlMs, isLeased }) => ttlMs !== null || isLeased);
  const revisions = new Map(recent.toReversed().map(({ key, revision }) => [key, revision]));
  return (
    <div class="scroll">
      <table>
        <thead>
          <tr>
            <th>Key</th>
            <th class="type">Type</th>
            <th class={rows.some(({ preview }) => preview.length > shortPreviewLength) ? 'wide previews' : 'wide'}>
              Value
            </th>
            <th class="number">Memory</th>
            {hasTtls && <th class="number">TTL</th>}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={row.key} aria-current={row.key === selected}>
              <td>
                {revisions.has(row.key) && <span key={revisions.get(row.key)} class="flash" />}
                <button
                  type="button"
                  aria-label={toInput(row.key)}
                  title={toInput(row.key)}
                  onKeyDown={moveFocus}
                  onClick={(event) => open(row, event.currentTarget)}
                >
                  <Shortened bytes={row.key} />
                </button>
              </td>
              <td class="type muted">{row.type}</td>
              <td class="wide muted">
                <Preview row={row} isInCache={isCached(row.key)} />
              </td>
              <td class="number muted">{size(row.bytes)}</td>
              {hasTtls && (
                <td class="number muted">
                  {row.ttlMs === null ? row.isLeased ? 'lease' : '–' : <Ttl ttlMs={row.ttlMs} time={time} />}
                </td>
              )}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

function RecentChanges({ recent }: { readonly recent: readonly Change[] }) {
  return (
    <section class="card pane changes" aria-label="Live changes">
      <header>
        <h2>Live changes</h2>
      </header>
      {recent.length === 0 && (
        <Empty title="Nothing has changed yet">
          Writes under the prefix appear here. Choose a key to see its value.
        </Empty>
      )}
      <ol>
        {recent.slice(0, 20).map(({ type, key, revision }) => (
          <li>
            <span class="badge">{type}</span>
            {type === 'flush' ? <span>all keys</span> : <Shortened bytes={key} />}
            <span class="muted">revision {revision}</span>
          </li>
        ))}
      </ol>
    </section>
  );
}
