/** The slow log of all nodes: by command or script, or entry by entry. */
import { useState } from 'preact/hooks';
import type { Bytes, SlowRequest, Subject } from '../api.js';
import { useQuery } from './connection.js';
import { clock, counted, elapsed, quoted } from './format.js';
import { Block, Card, Disclosure, Notice, Text } from './parts.js';

/** Slow log entries, newest first. */
type Entries = readonly SlowRequest[];

const foldedLength = 80;
const totalMs = (entries: Entries): number => entries.reduce((sum, { ms }) => sum + ms, 0);
const longestMs = (entries: Entries): number => Math.max(...entries.map(({ ms }) => ms));
const sortOrders: Readonly<Record<string, (entries: Entries) => number>> = {
  'Most time': totalMs,
  'Most calls': ({ length }) => length,
  Slowest: longestMs,
  Newest: ([newest]) => newest!.time,
};

const asLine = (args: readonly Bytes[]): Bytes =>
  args.map((arg) => (/^$|^"|\s/.test(arg) ? quoted(arg) : arg)).join(' ');
const formatTime = (time: number): string =>
  `${new Date(time).toLocaleDateString('en-GB', { day: 'numeric', month: 'short' })} ${clock(time)}`;
const idOf = ({ subject }: SlowRequest): string => `${subject.kind} ${subject.name}`;

export function SlowLog({ slow }: { readonly slow: Entries }) {
  const [isGrouped, setGrouped] = useState(true);
  const [order, setOrder] = useState('Most time');
  const compare = (a: Entries, b: Entries): number => sortOrders[order]!(b) - sortOrders[order]!(a);
  const list = (entries: Entries) => <ol>{entries.toSorted((a, b) => compare([a], [b])).map(entry)}</ol>;
  const groups = [...new Set(slow.map(idOf))].map((id) => slow.filter((one) => idOf(one) === id)).sort(compare);
  const controls = (
    <div class="buttons">
      <label>
        <input type="checkbox" checked={isGrouped} onChange={() => setGrouped(!isGrouped)} />
        Group
      </label>
      <select aria-label="Order" value={order} onChange={({ currentTarget }) => setOrder(currentTarget.value)}>
        {Object.keys(sortOrders).map((name) => (
          <option key={name}>{name}</option>
        ))}
      </select>
    </div>
  );
  const group = (entries: Entries) => (
    <Disclosure key={idOf(entries[0]!)} summary={<Summary entries={entries} />}>
      {entries[0]!.subject.kind !== 'command' && <Source {...entries[0]!.subject} />}
      {list(entries)}
    </Disclosure>
  );
  return (
    <Card title="Slow log" class="slow" aside={slow.length > 0 && controls}>
      {slow.length === 0 && <p class="muted">No request has reached the threshold, which is 10 ms by default.</p>}
      {isGrouped ? groups.map(group) : list(slow)}
    </Card>
  );
}

function Summary({ entries }: { readonly entries: Entries }) {
  const { subject, time } = entries[0]!;
  const { kind, name, title } = subject;
  const badge = { command: '', function: 'function', excerpt: 'script', script: `script ${name.slice(0, 7)}` }[kind];
  return (
    <>
      <strong>{elapsed(totalMs(entries))}</strong>
      <span>
        <Text bytes={title || name} /> {badge && <span class="badge">{badge}</span>}
      </span>
      <span class="muted small">
        {counted(entries.length, 'call')} · slowest {elapsed(longestMs(entries))} · last {formatTime(time)}
      </span>
    </>
  );
}

function Source({ kind, name, source: loggedSource }: Subject) {
  const { reply, failure } = useQuery('source', { kind, name }, { isActive: loggedSource === undefined });
  const source = loggedSource ?? reply?.source;
  if (failure) return <Notice>{failure.message}</Notice>;
  return (
    <figure class="value" aria-label="Source">
      {kind === 'excerpt' && <figcaption>The slow log has only the start of a script that came with EVAL.</figcaption>}
      {typeof source === 'string' ? (
        <Block bytes={source} />
      ) : (
        <figcaption>{reply ? `The cluster no longer has this ${kind}.` : 'Reading the source…'}</figcaption>
      )}
    </figure>
  );
}

const entry = ({ node, id, time, ms, args, client }: SlowRequest) => (
  <li key={`${node} ${id}`}>
    <strong>{elapsed(ms)}</strong>
    <Folded line={asLine(args)} />
    <span class="muted small">
      {formatTime(time)} · node {node} · <Text bytes={client} />
    </span>
  </li>
);

/** Collapses a long command line, because 4 KiB of arguments would push other entries out of sight. */
function Folded({ line }: { readonly line: Bytes }) {
  const characters = [...line];
  if (characters.length <= foldedLength) return <Text bytes={line} />;
  return (
    <details>
      <summary>
        <Text bytes={`${characters.slice(0, foldedLength).join('')}…`} />
      </summary>
      <p class="value">
        <Text bytes={line} />
      </p>
    </details>
  );
}
