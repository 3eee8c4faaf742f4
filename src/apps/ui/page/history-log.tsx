/** Every change under a prefix, oldest first. */
import { useState } from 'preact/hooks';
import type { Bytes, HistoryQuery } from '../api.js';
import { hashOf } from './address.js';
import { useQuery } from './connection.js';
import { quoted, toInput } from './format.js';
import { Loading, Notice, Pager, Text } from './parts.js';
import { Kept, Stamped } from './versions.js';

/** The Keys view has the versions of a key, also of a deleted one. */
export const KeyLink = ({ prefix, name }: { readonly prefix: Bytes; readonly name: Bytes }) => (
  <a href={hashOf('Keys', { typed: toInput(prefix), key: name })}>
    <Text bytes={name} />
  </a>
);

const nameOf = (prefix: Bytes): string => (prefix === '' ? 'all keys' : quoted(prefix));

export function Log(asked: HistoryQuery & { readonly author: Bytes | undefined }) {
  const [cursors, setCursors] = useState<readonly string[]>([]);
  const query = useQuery('log', { ...asked, after: cursors.at(-1) }, { isActive: true });
  const { changes, late = [], denied = [], next } = query.reply ?? {};
  const warnings = [
    ...late.map(({ prefix, floor }) => `The history of ${nameOf(prefix)} begins later, at revision ${floor}.`),
    ...denied.map((prefix) => `Your user may not read the whole history of ${nameOf(prefix)}; type a longer prefix.`),
  ];
  return (
    <div class="log">
      <Notice>{query.failure?.message}</Notice>
      <Notice isWarning>{warnings.join(' ')}</Notice>
      <Loading {...query} />
      {changes?.length === 0 && <p role="status">{next ? 'No such change so far.' : 'No change.'}</p>}
      <ol>
        {changes?.map((change) => (
          <li key={`${change.revision} ${change.key}`}>
            <p>
              <KeyLink prefix={asked.prefix} name={change.key} />
              <Stamped {...change} />
              <span class="badge">{change.type}</span>
            </p>
            {change.type === 'set' && (
              <div class="value">
                <Kept value={change.value} />
              </div>
            )}
          </li>
        ))}
      </ol>
      <Pager cursors={cursors} next={next} rows={changes?.length} isSearch onChange={setCursors} />
    </div>
  );
}
