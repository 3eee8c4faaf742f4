/** The plan of a revert, its question, and its outcome. */
import { useState } from 'preact/hooks';
import { type Consent, isUnkept, revertReasons } from '../../../shared/protocol/revert.js';
import type { Diff, HistoryQuery, KeptValue } from '../api.js';
import { useLeaveQuestion } from './address.js';
import { database, request, useAction } from './connection.js';
import { pendingQuestion } from './editor.js';
import { count, counted, dateTime, duration, quoted, tryParseJson } from './format.js';
import { KeyLink } from './history-log.js';
import { Notice, Text } from './parts.js';
import { Kept, Stamped } from './versions.js';

export interface Outcome extends Omit<HistoryQuery, 'since'> {
  readonly since: number;
  readonly until: number;
  readonly changed: number;
  readonly left: number;
  /** That of the undo; null if there is none. */
  readonly consent: Consent | null;
}

/** The tab's last revert. It outlives navigation and reloads, because only it has the revision of the undo. */
export function useOutcome(): [Outcome | undefined, (outcome: Outcome) => void] {
  const name = `revert ${database}`;
  const [outcome, setOutcome] = useState(() => tryParseJson(sessionStorage.getItem(name) ?? '') as Outcome | undefined);
  const keep = (next: Outcome): void => {
    setOutcome(next);
    sessionStorage.setItem(name, JSON.stringify(next));
  };
  return [outcome, keep];
}

export function Reverted({ outcome, onUndo }: { readonly outcome: Outcome; readonly onUndo: () => void }) {
  const { prefix, since, until, changed, left, consent } = outcome;
  return (
    <p class="outcome" role="status">
      Reverted {counted(changed, 'key')} of {prefix === '' ? 'this database' : <Text bytes={prefix} />} to revision{' '}
      {since}
      {left > 0 && `, and left ${count(left)} alone`}. {consent && `The undo goes back to revision ${until}. `}
      {consent && (
        <button type="button" onClick={onUndo}>
          Undo…
        </button>
      )}
    </p>
  );
}

interface Props {
  readonly asked: HistoryQuery;
  readonly diff: Diff;
  readonly onConsent: (consent: Consent) => void;
  readonly onReverted: (outcome: Outcome) => void;
}

const plans = { set: 'restores it', delete: 'deletes it', skip: 'leaves it', refuse: 'cannot restore it' };

const side = (name: 'Then' | 'Now', value: KeptValue, ttlMs: number | null) => (
  <figure class={`value ${name.toLowerCase()}`}>
    <figcaption>
      {name}
      {ttlMs !== null && ` · TTL ${ttlMs === 0 ? 'ended' : duration(ttlMs)}`}
    </figcaption>
    <Kept value={value} />
  </figure>
);

export function Changes(props: Props) {
  const { since, terms, entries, total, plan, blocker, isTooLarge } = props.diff;
  return (
    <div>
      <p role="status">
        {counted(total, 'key')} changed from revision {since} to {terms.until}.
        {entries.length < total &&
          ` The first ${count(entries.length)} are shown; distributed history diff prints all.`}
      </p>
      <ol>
        {entries.map((entry) => (
          <li key={entry.key}>
            <p>
              <KeyLink prefix={props.asked.prefix} name={entry.key} />
              <Stamped {...entry} />
              <span class={entry.revert === 'refuse' ? 'badge down' : 'badge'}>revert {plans[entry.revert]}</span>
            </p>
            {entry.reason && <p class="muted small">This key {revertReasons[entry.reason]}.</p>}
            {side('Then', entry.previous, entry.previousTtlMs)}
            {side('Now', entry.value, entry.ttlMs)}
          </li>
        ))}
      </ol>
      {blocker || isTooLarge ? <Blocked {...props} /> : plan.set + plan.delete > 0 && <Revert {...props} />}
    </div>
  );
}

function Blocked({ diff: { blocker, terms, drops }, onConsent }: Props) {
  const reason = blocker ? (blocker.reason ?? 'not-kept') : null;
  const cause = reason ? `${quoted(blocker!.key)} ${revertReasons[reason]}` : 'the values are too large for one change';
  const offer = (label: string, consent: Consent) => (
    <button type="button" onClick={() => onConsent({ ...terms, ...consent })}>
      {label}
    </button>
  );
  return (
    <footer class="buttons">
      <Notice>{`No revert is possible: ${cause}.${reason === 'drops-index' ? '' : ' Try another prefix.'}`}</Notice>
      {reason === 'drops-index' && offer(`Plan to drop ${drops.map(quoted).join(' and ')}`, { dropIndexes: drops })}
      {isUnkept(reason) && !terms.skipUnkept && offer('Plan without such keys', { skipUnkept: true })}
    </footer>
  );
}

function Revert({ asked, diff: { since, date, terms, plan, drops, undo }, onReverted }: Props) {
  const [isAsking, setAsking] = useState(false);
  const { run, failure, isBusy } = useAction();
  useLeaveQuestion('History', () => (isBusy ? pendingQuestion : undefined));
  const revert = async (): Promise<void> => {
    const { changed } = await request('revert', { ...asked, ...terms, since });
    onReverted({ ...asked, since, until: terms.until!, changed, left: plan.skip, consent: undo });
  };
  return (
    <footer class="buttons">
      <Notice>{failure?.message}</Notice>
      <Notice isWarning>
        {!undo && 'This revert cannot be undone: the values that it replaces do not fit into the history.'}
      </Notice>
      {isAsking && !failure ? (
        <>
          <p role="status">
            Restore {counted(plan.set, 'key')} and delete {count(plan.delete)} in database {database}
            {drops.length > 0 && `, drop the index ${drops.map(quoted).join(' and ')}`}, back to revision {since} (
            {date === null ? 'date unknown' : dateTime(date)}), as one change?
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
