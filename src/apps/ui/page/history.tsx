/** The History view: the declared prefixes, and the log and the diff of a prefix since a moment. */
import { useState } from 'preact/hooks';
import type { Consent } from '../../../shared/protocol/revert.js';
import type { DeclaredHistory, Diff, HistoryQuery } from '../api.js';
import { hashOf, useScoped, type ViewProps } from './address.js';
import { database, request, useAction, useQuery } from './connection.js';
import { dateTime, duration, fromInput, size, toInput } from './format.js';
import { Log } from './history-log.js';
import { Card, Empty, Figure, Loading, Notice, PrefixInput, Text, verbatim } from './parts.js';
import { Changes, type Outcome, Reverted, useOutcome } from './revert.js';

const textField = (label: string, value: string, placeholder: string, onInput: (text: string) => void) => (
  <label class="prefix">
    <span>{label}</span>
    <input {...verbatim} {...{ value, placeholder }} onInput={(event) => onInput(event.currentTarget.value)} />
  </label>
);

export function HistoryView({ isShown, place, go }: ViewProps) {
  const query = useQuery('histories', {}, { isActive: isShown, intervalMs: 5_000 });
  const [since, setSince] = useState('');
  const [author, setAuthor] = useState('');
  const [isOneKey, setOneKey] = useState(false);
  const asked = { prefix: fromInput(place.typed), isOneKey, since };
  // A diff is never refreshed, and goes when its fields change, so that Revert does what the user has read.
  const [result, setResult] = useState<{ readonly asked: HistoryQuery; readonly diff: Diff }>();
  const diff = JSON.stringify(result?.asked) === JSON.stringify(asked) ? result?.diff : undefined;
  const [logId, setLogId] = useScoped<number>(JSON.stringify([asked, author]));
  const [outcome, setOutcome] = useOutcome();
  const { run, failure, isBusy } = useAction();
  const compare = (next: HistoryQuery, consent: Consent = {}): void => {
    setResult(undefined);
    setLogId(undefined);
    void run(async () => setResult({ asked: next, diff: await request('diff', { ...next, ...consent }) }));
  };
  const showLog = (): void => {
    setResult(undefined);
    void run(async () => setLogId((logId ?? 0) + 1));
  };
  const onSubmit = (event: Event): void => {
    event.preventDefault();
    compare(asked);
  };
  const onReverted = (next: Outcome): void => {
    setResult(undefined);
    setOutcome(next);
  };
  const undo = ({ prefix, isOneKey = false, until, consent }: Outcome): void => {
    go({ typed: toInput(prefix) }, 'replaceState');
    setOneKey(isOneKey);
    setSince(`${until}`);
    compare({ prefix, isOneKey, since: `${until}` }, consent!);
  };
  if (!isShown) return null;
  return (
    <div class="history">
      <h1 class="hidden">History</h1>
      <Card title="Prefixes with a history">
        <Notice>{query.failure?.message}</Notice>
        <Loading {...query} />
        {query.reply?.histories.length === 0 && (
          <Empty title="No prefix has a history">
            A history keeps each change with its date and author. An administrator declares one:
            <code>distributed history add config/</code>
          </Empty>
        )}
        <ul>{query.reply?.histories.map(declared)}</ul>
      </Card>
      <Card title="Changes">
        <form onSubmit={onSubmit}>
          <PrefixInput value={place.typed} onInput={(typed) => go({ typed }, 'replaceState')} />
          {textField('Since', since, '2h ago, a date or a revision', setSince)}
          {textField('Author', author, 'filters the log', setAuthor)}
          <label>
            <input type="checkbox" checked={isOneKey} onChange={() => setOneKey(!isOneKey)} /> Only this key
          </label>
          <button type="button" onClick={showLog}>
            Show log
          </button>
          <button type="submit" class="primary" disabled={since === ''} aria-disabled={isBusy}>
            {isBusy ? 'Comparing…' : 'Compare'}
          </button>
        </form>
        {outcome && <Reverted outcome={outcome} onUndo={() => undo(outcome)} />}
        <Notice>{failure?.message}</Notice>
        {logId !== undefined && <Log key={logId} {...asked} author={author || undefined} />}
        {diff && <Changes {...{ asked, diff, onReverted }} onConsent={(consent) => compare(asked, consent)} />}
      </Card>
    </div>
  );
}

const declared = ({ database: db, prefix, kind, except, keepMs, maxBytes, bytes, oldestDate }: DeclaredHistory) => (
  <li>
    <p>
      <a href={(db === database ? '' : `?db=${db}`) + hashOf('History', { typed: toInput(prefix) })}>
        {prefix === '' ? 'All keys' : <Text bytes={prefix} />}
      </a>
      {except.map((one, at) => (
        <span class="muted">
          {at === 0 ? ' except ' : ', '}
          <Text bytes={one} />
        </span>
      ))}
      {db !== database && <span class="muted"> in database {db}</span>}
    </p>
    <dl>
      <Figure label="Size">
        {size(bytes)} of {size(maxBytes)}
      </Figure>
      <Figure label="Kind">{kind === 'window' ? 'window: shrinks when memory is short' : kind}</Figure>
      <Figure label="Age limit">{keepMs === 0 ? 'none' : duration(keepMs)}</Figure>
      <Figure label="Oldest change">{oldestDate === null ? '–' : dateTime(oldestDate)}</Figure>
    </dl>
  </li>
);
