/** The History view: the declared prefixes, the diff of a prefix since a moment, and its revert. */
import { useState } from 'preact/hooks';
import type { Bytes, DeclaredHistory, Diff } from '../api.js';
import { hashOf, useLeaveQuestion, useScoped, type ViewProps } from './address.js';
import { database, request, useAction, useQuery } from './connection.js';
import { pendingQuestion } from './editor.js';
import { count, counted, dateTime, duration, fromInput, size, toInput } from './format.js';
import { Card, Empty, Figure, Loading, Notice, PrefixInput, Text, verbatim } from './parts.js';
import { Kept, Stamped } from './versions.js';

export function HistoryView({ isShown, place, go }: ViewProps) {
  const query = useQuery('histories', {}, { isActive: isShown, intervalMs: 5_000 });
  const [since, setSince] = useState('');
  const prefix = fromInput(place.typed);
  // A diff is never refreshed, and goes when its fields change, so that Revert does what the user has read.
  const [diff, setDiff] = useScoped<Diff>(JSON.stringify([prefix, since]));
  const { run, failure, isBusy } = useAction();
  const compare = (event: Event): void => {
    event.preventDefault();
    setDiff(undefined);
    void run(async () => setDiff(await request('diff', { prefix, since })));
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
        <form onSubmit={compare}>
          <PrefixInput value={place.typed} onInput={(typed) => go({ typed }, 'replaceState')} />
          <label class="prefix">
            <span>Since</span>
            <input
              {...verbatim}
              required
              value={since}
              placeholder="2h ago, a date or a revision"
              onInput={(event) => setSince(event.currentTarget.value)}
            />
          </label>
          <button type="submit" class="primary" aria-disabled={isBusy}>
            {isBusy ? 'Comparing…' : 'Compare'}
          </button>
        </form>
        <Notice>{failure?.message}</Notice>
        {diff && <Changes prefix={prefix} diff={diff} />}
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

const plans = { set: 'restores it', delete: 'deletes it', skip: 'leaves it', refuse: 'cannot restore it' };

function Changes({ prefix, diff }: { readonly prefix: Bytes; readonly diff: Diff }) {
  const { since, revision, entries, total } = diff;
  return (
    <div>
      <p role="status">
        {counted(total, 'key')} changed from revision {since} to {revision}.
        {entries.length < total &&
          ` The first ${count(entries.length)} are shown; distributed history diff prints all.`}
      </p>
      <ol>
        {entries.map((entry) => (
          <li key={entry.key}>
            <p>
              <a href={hashOf('Keys', { typed: toInput(prefix), key: entry.key })}>
                <Text bytes={entry.key} />
              </a>
              <Stamped {...entry} />
              <span class={entry.revert === 'refuse' ? 'badge down' : 'badge'}>revert {plans[entry.revert]}</span>
            </p>
            <figure class="value then">
              <figcaption>Then</figcaption>
              <Kept value={entry.previous} />
            </figure>
            <figure class="value now">
              <figcaption>Now</figcaption>
              <Kept value={entry.value} />
            </figure>
          </li>
        ))}
      </ol>
      {diff.plan.refuse > 0 ? (
        <Notice>
          {`No revert is possible: the old contents of ${counted(diff.plan.refuse, 'key')} are not kept. Use a longer prefix, or a backup.`}
        </Notice>
      ) : (
        diff.plan.set + diff.plan.delete > 0 && <Revert prefix={prefix} diff={diff} />
      )}
    </div>
  );
}

function Revert({ prefix, diff: { since, revision, plan } }: { readonly prefix: Bytes; readonly diff: Diff }) {
  const [isAsking, setAsking] = useState(false);
  const [changed, setChanged] = useState<number>();
  const { run, failure, isBusy } = useAction();
  useLeaveQuestion('History', () => (isBusy ? pendingQuestion : undefined));
  const revert = async () => setChanged((await request('revert', { prefix, since, revision })).changed);
  return (
    <footer class="buttons">
      <Notice>{failure?.message}</Notice>
      {changed !== undefined ? (
        <p role="status">
          Reverted {counted(changed, 'key')}. To undo that, compare since revision {revision}, and revert again.
        </p>
      ) : isAsking && !failure ? (
        <>
          <p role="status">
            Restore {counted(plan.set, 'key')} and delete {count(plan.delete)} in database {database}, as one change?
          </p>
          <button type="button" class="danger primary" disabled={isBusy} onClick={() => run(revert)}>
            Revert {counted(plan.set + plan.delete, 'key')}
          </button>
          <button type="button" disabled={isBusy} onClick={() => setAsking(false)}>
            Cancel
          </button>
        </>
      ) : (
        !failure && (
          <button type="button" class="danger" onClick={() => setAsking(true)}>
            Revert…
          </button>
        )
      )}
    </footer>
  );
}
