/** The versions of a key or of a table's record, and the parts that the History view shares with them. */
import { useEffect, useState } from 'preact/hooks';
import type { Bytes, KeptValue, Stamp, Value } from '../api.js';
import { hashOf } from './address.js';
import { useQuery } from './connection.js';
import { count, dateTime } from './format.js';
import { Block, Disclosure, Loading, Notice, Pager, Text } from './parts.js';

export function Kept({ value }: { readonly value: KeptValue }) {
  if (value === null) return <i class="muted">absent</i>;
  if ('type' in value && value.type === 'erased') return <i class="muted">erased</i>;
  if ('type' in value) return <i class="muted">a {value.type} whose contents are not kept</i>;
  const { text, offset, isCut } = value;
  return (
    <>
      {offset > 0 && <i class="muted small">after {count(offset)} equal characters</i>}
      <Block bytes={`${offset > 0 ? '…' : ''}${text}${isCut ? '…' : ''}`} />
    </>
  );
}

export function Stamped({ revision, date, author }: Stamp) {
  return (
    <span class="muted small">
      revision {revision} · <time title={new Date(date).toJSON()}>{dateTime(date)}</time>{' '}
      {author !== null && (
        <span class="author">
          by user <Text bytes={author} />
        </span>
      )}
    </span>
  );
}

interface Props {
  readonly name: Bytes;
  /** The key's present revision. The list reloads when it changes. */
  readonly revision: number | undefined;
  readonly isShown: boolean;
}

/** It reads nothing until it is opened. */
export const Versions = (props: Props) => (
  <Disclosure summary="Versions">
    <VersionList {...props} />
  </Disclosure>
);

/** Says whether a deletion can be undone. A revert brings back only strings of up to 2 MiB, and no leased key. */
export function UndoHint({ value }: { readonly value: Value }) {
  const isRestorable = value.type === 'string' && value.size <= 2 * 1024 ** 2 && !value.isLeased;
  const { reply } = useQuery('versions', { key: value.key }, { isActive: isRestorable });
  if (isRestorable && !reply) return null;
  return (
    <>{reply?.page ? 'A revert can bring it back while its history keeps the value.' : 'That cannot be undone.'}</>
  );
}

function VersionList({ name, revision, isShown }: Props) {
  const [cursors, setCursors] = useState<readonly string[]>([]);
  const before = cursors.length > 0 ? Number(cursors.at(-1)) : undefined;
  const query = useQuery('versions', { key: name, before }, { isActive: isShown });
  useEffect(query.refresh, [revision]);
  const { page } = query.reply ?? {};
  const original = page?.next === null ? page.versions.at(-1)?.previous : undefined;
  return (
    <div class="versions">
      <Notice>{query.failure?.message}</Notice>
      <Loading {...query} />
      {page === null && (
        <p class="muted">
          This key has no history. See <a href={hashOf('History', { typed: '' })}>the prefixes that have one</a>.
        </p>
      )}
      {page?.versions.length === 0 && <p class="muted">No change since revision {page.floor}.</p>}
      <ol>
        {page?.versions.map((version) => (
          <li key={version.revision}>
            <p>
              <span class="badge">{version.type}</span> <Stamped {...version} />
            </p>
            {version.type === 'set' && (
              <div class="value">
                <Kept value={version.value} />
              </div>
            )}
          </li>
        ))}
        {original && (
          <li>
            <p class="muted small">At revision {page!.floor}, where the history begins</p>
            <div class="value">
              <Kept value={original} />
            </div>
          </li>
        )}
      </ol>
      <Pager cursors={cursors} next={page?.next?.toString()} rows={page?.versions.length} onChange={setCursors} />
    </div>
  );
}
