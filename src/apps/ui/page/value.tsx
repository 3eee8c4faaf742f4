/** One key: its value as it is now, and the buttons that change it. */
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { Bytes, Element, KeyType, Value } from '../api.js';
import { mayLeave } from './address.js';
import { cachedValue } from './cached.js';
import { type ChangeListeners, type Changes, useQuery } from './connection.js';
import { columns, type Draft, Editor } from './editor.js';
import { counted, size } from './format.js';
import { Block, Empty, Figure, Loading, Notice, Pager, TableLink, Text, Ttl, uncheckedWarning } from './parts.js';
import { Versions } from './versions.js';

const units = { hash: 'field', list: 'element', set: 'member', zset: 'member' } as const;

export function sizeOf({ type, size: n }: { readonly type: KeyType; readonly size: number }): string {
  if (type === 'string') return size(n);
  return type === 'stream' ? counted(n, 'entry', 'entries') : counted(n, units[type]);
}

interface Props {
  readonly name: Bytes;
  readonly listeners: ChangeListeners;
  readonly isShown: boolean;
  /** Whether the change listeners cover this key. Otherwise it is polled. */
  readonly isWatched: boolean;
  /** Whether the key belongs to a declared cache. */
  readonly isInCache: boolean;
  readonly onWrite: () => void;
  readonly onClose: () => void;
}

export function KeyPane({ name, listeners, isShown, isWatched, isInCache, onWrite, onClose }: Props) {
  const [cursors, setCursors] = useState<readonly string[]>([]);
  const [draft, setDraft] = useState<Draft>();
  /** Set for a draft whose element of a list must be chosen again. */
  const [stale, setStale] = useState<{ draft: Draft; typed: Bytes | undefined }>();
  const drafts = useRef(0);
  const title = useRef<HTMLHeadingElement>(null);
  const options = { isActive: isShown, intervalMs: isWatched ? undefined : 2000 };
  const { reply, time, failure, refresh } = useQuery('value', { key: name, cursor: cursors.at(-1) }, options);
  const { value, owner } = reply ?? {};
  const mustChoose = draft !== undefined && stale?.draft === draft;
  const canEdit = (!draft || mustChoose) && !owner?.isCertain;
  const cached = useMemo(
    () =>
      value?.text ? cachedValue({ text: value.text, isCut: !!value.isCut, ttlMs: value.ttlMs }, isInCache) : undefined,
    [value, isInCache],
  );
  useEffect(() => {
    const listener = ({ changes, hasGap }: Changes): void => {
      if (hasGap || changes.some(({ key, type }) => key === name || type === 'flush')) refresh();
    };
    listeners.add(listener);
    return () => void listeners.delete(listener);
  }, []);
  useEffect(() => {
    if (!draft) title.current?.focus({ preventScroll: true });
  }, [draft]);
  const begin: Begin = (kind, element) => {
    if (!value) return;
    const ttlMs = value.ttlMs && Math.max(1, time + value.ttlMs - Date.now());
    drafts.current++;
    setDraft({ kind, element, seen: { ...value, ttlMs }, typed: mustChoose ? stale.typed : undefined });
  };
  const onKeyDown = ({ key }: KeyboardEvent) =>
    key === 'Escape' && (draft ? mayLeave('Keys') && setDraft(undefined) : onClose());
  const finish = (): void => {
    onWrite();
    setDraft(undefined);
  };
  return (
    <section class="card pane" aria-label="Key" onKeyDown={onKeyDown}>
      <header>
        <h2 ref={title} tabIndex={-1}>
          <Text bytes={name} />
        </h2>
        <button type="button" class="quiet" onClick={onClose}>
          Close
        </button>
      </header>
      <Notice>{failure?.message}</Notice>
      <Notice isWarning>{owner?.isCertain === false && uncheckedWarning(owner)}</Notice>
      {owner?.isCertain && (
        <Notice isWarning>
          This key belongs to a table, so it is read-only here. Open <TableLink {...owner} /> in Tables.
        </Notice>
      )}
      <Loading reply={reply} failure={failure} />
      {value && (
        <dl>
          <Figure label="Type">{value.type}</Figure>
          <Figure label="Size">{sizeOf(value)}</Figure>
          <Figure label="TTL">
            {value.ttlMs === null ? (
              value.isLeased ? (
                'etcd lease'
              ) : (
                'unlimited'
              )
            ) : (
              <Ttl ttlMs={value.ttlMs} time={time} />
            )}
          </Figure>
          {value.type === 'string' && <Figure label="Revision">{value.revision}</Figure>}
          {cached && <Figure label="Cache format">{cached.format}</Figure>}
        </dl>
      )}
      {draft && (
        <Editor
          key={drafts.current}
          {...{ name, draft, value, refresh }}
          onListChanged={(typed) => setStale({ draft, typed })}
          onDone={finish}
          onCancel={() => setDraft(undefined)}
        />
      )}
      {value && canEdit && !draft && <Actions value={value} begin={begin} />}
      {value?.isCut && (
        <p class="muted small">
          A value above 1 MiB is shown in part, and cannot be edited here. Use <code>distributed get</code> and{' '}
          <code>distributed set</code>.
        </p>
      )}
      {value === null && !draft && <Empty title="This key does not exist">It was deleted, or its TTL ended.</Empty>}
      {value?.text !== undefined && draft?.kind !== 'text' && (
        <div class="value">
          <Block bytes={`${(cached ?? value).text}${value.isCut ? '…' : ''}`} />
        </div>
      )}
      {value?.elements && <Elements value={value} time={time} begin={canEdit ? begin : undefined} />}
      {(!draft || mustChoose) && (
        <Pager
          cursors={cursors}
          next={value?.next}
          rows={reply && (value?.elements?.length ?? 0)}
          onChange={setCursors}
        />
      )}
      {reply && !draft && <Versions name={name} revision={value?.revision} isShown={isShown} />}
    </section>
  );
}

type Begin = (kind: Draft['kind'], element?: Element) => void;

function Actions({ value: { type, isCut, ttlMs, isLeased }, begin }: { readonly value: Value; readonly begin: Begin }) {
  return (
    <div class="buttons">
      {type === 'string' && !isCut && (
        <button type="button" onClick={() => begin('text')}>
          Edit
        </button>
      )}
      {(type === 'hash' || type === 'set' || type === 'zset') && (
        <button type="button" onClick={() => begin('element')}>
          Add {units[type]}
        </button>
      )}
      {!isLeased && (
        <button type="button" onClick={() => begin('ttl')}>
          Set TTL
        </button>
      )}
      <button type="button" class="danger" onClick={() => begin('delete')}>
        Delete
      </button>
      {ttlMs !== null && (
        <button type="button" onClick={() => begin('persist')}>
          Remove TTL
        </button>
      )}
    </div>
  );
}

function ElementValue({ type, element: { value, isCut } }: { readonly type: KeyType; readonly element: Element }) {
  if (isCut || type !== 'stream') return <Block bytes={isCut ? `${value}…` : value} />;
  const words = JSON.parse(value) as readonly Bytes[];
  const field = (name: Bytes, i: number) => (
    <div>
      <span class="muted">
        <Text bytes={name} />
      </span>{' '}
      <Text bytes={words[2 * i + 1]!} />
    </div>
  );
  return <>{words.filter((_, i) => i % 2 === 0).map(field)}</>;
}

function Elements({ value: { type, elements = [] }, time, begin }: { value: Value; time: number; begin?: Begin }) {
  const hasTtls = elements.some(({ ttlMs }) => ttlMs !== undefined);
  const [nameHeading, valueHeading] = columns[type];
  return (
    <table class={`elements of-${type}`}>
      <thead>
        <tr>
          <th>{type === 'stream' ? `${nameHeading}, newest first` : nameHeading}</th>
          {valueHeading && <th>{valueHeading}</th>}
          {hasTtls && <th class="lifetime">TTL</th>}
          <th>
            <span class="hidden">Actions</span>
          </th>
        </tr>
      </thead>
      <tbody>
        {elements.map((element) => (
          <tr key={element.name}>
            <td>
              <Text bytes={element.name} />
            </td>
            {valueHeading && (
              <td>
                <ElementValue type={type} element={element} />
              </td>
            )}
            {hasTtls && (
              <td class="lifetime muted">
                {element.ttlMs === undefined ? '–' : <Ttl ttlMs={element.ttlMs} time={time} />}
              </td>
            )}
            <td>
              {begin && !element.isCut && valueHeading && type !== 'stream' && (
                <button type="button" class="quiet" onClick={() => begin('element', element)}>
                  Edit
                </button>
              )}
              {begin && !element.isCut && (
                <button type="button" class="quiet" onClick={() => begin('remove', element)}>
                  Remove
                </button>
              )}
            </td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
