/** The Queues view: BullMQ's jobs by state, each group's backlog, scheduled jobs and dead letters. It only reads. */
import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { DeadLetters, JobState, Queue, Requests, Schedule, StreamGroup } from '../api.js';
import { hashOf, type View, type ViewProps } from './address.js';
import { useQuery } from './connection.js';
import { count, duration, fromInput, size, toInput } from './format.js';
import { Disclosure, Empty, Loading, Notice, PrefixInput, Text } from './parts.js';

const columns: readonly (readonly [label: string, ...JobState[]])[] = [
  ['Waiting', 'wait', 'paused'],
  ['Prioritized', 'prioritized'],
  ['Active', 'active'],
  ['Delayed', 'delayed'],
  ['Waiting children', 'waiting-children'],
  ['Completed', 'completed'],
  ['Failed', 'failed'],
];

const age = (ms: number | null) => (ms === null ? <span class="muted">–</span> : duration(ms));

const groupColumns: readonly (readonly [label: string, (group: StreamGroup) => VNode | string])[] = [
  ['Oldest waiting', ({ oldestWaitingMs }) => age(oldestWaitingMs)],
  ['Waiting', ({ waiting }) => count(waiting)],
  ['Oldest pending', ({ oldestPendingMs }) => age(oldestPendingMs)],
  ['Pending', ({ pending }) => count(pending)],
  ['Waiting to retry', ({ retries }) => count(retries)],
];

const hasStreams = (reply: Requests['streams']['reply'] | undefined): boolean =>
  Boolean(reply?.groups.length || reply?.schedules.length || reply?.deadLetters.length);

/** Whether to show the Queues tab: if a queue exists, or if the search is denied, so the user can type a prefix. */
export function useHasQueues(view: View): boolean {
  const [isFound, setFound] = useState(false);
  const { reply, failure, refresh } = useQuery('queues', { prefix: '' }, { isActive: !isFound, intervalMs: 30_000 });
  const streams = useQuery('streams', { prefix: '' }, { isActive: !isFound, intervalMs: 30_000 });
  useEffect(refresh, [view]);
  useEffect(streams.refresh, [view]);
  useEffect(() => {
    if (hasStreams(streams.reply)) setFound(true);
    else if (streams.reply?.isComplete === false) streams.refresh();
  }, [streams.reply]);
  useEffect(() => {
    if (view === 'Queues' || reply?.queues.length || failure?.code === 'denied') setFound(true);
    else if (reply?.isComplete === false) refresh();
  }, [view, reply, failure]);
  return isFound;
}

export function QueuesView({ place: { typed }, go }: ViewProps) {
  const { reply, failure } = useQuery('queues', { prefix: fromInput(typed) }, { isActive: true, intervalMs: 2000 });
  const streams = useQuery('streams', { prefix: fromInput(typed) }, { isActive: true, intervalMs: 2000 });
  const replies = [reply, streams.reply];
  return (
    <section class="card queues" aria-label="Queues">
      <h1 class="hidden">Queues</h1>
      <div class="toolbar">
        <PrefixInput value={typed} onInput={(text) => go({ typed: text }, 'replaceState')} />
      </div>
      <Notice>{(failure ?? streams.failure)?.message}</Notice>
      <Loading reply={reply} failure={failure} />
      {failure?.code === 'denied' && <Empty title="No permission">Type a prefix that your user may list.</Empty>}
      {replies.every((one) => one?.isComplete) && !reply?.queues.length && !hasStreams(streams.reply) && (
        <Empty title="No queue was found">
          This view shows streams, scheduled jobs, and BullMQ queues, whose keys begin like bull:mail:
        </Empty>
      )}
      <Table labels={['Queue', 'Oldest waiting', ...columns.map(([label]) => label)]} rows={reply?.queues.map(row)} />
      {reply?.queues
        .filter(({ jobs }) => jobs.failed > 0)
        .map(({ base }) => (
          <Disclosure
            key={base}
            summary={
              <>
                Latest failed jobs of <Text bytes={base.slice(0, -1)} />
              </>
            }
          >
            <FailedJobs base={base} />
          </Disclosure>
        ))}
      <Table
        labels={['Stream and group', ...groupColumns.map(([label]) => label)]}
        rows={streams.reply?.groups.map(groupRow)}
      />
      <Table labels={['Scheduled jobs', 'Count', 'Next due']} rows={streams.reply?.schedules.map(scheduleRow)} />
      {streams.reply?.schedules.map(({ key }) => (
        <Disclosure
          key={key}
          summary={
            <>
              Next scheduled jobs of <Text bytes={key} />
            </>
          }
        >
          <ScheduledJobs stream={key} />
        </Disclosure>
      ))}
      <Table
        labels={['Dead letters', 'Count', 'Newest', 'Newest from']}
        rows={streams.reply?.deadLetters.map(deadLettersRow)}
      />
      {replies.some((one) => one?.isComplete === false) && (
        <p class="muted">Searching the other keys. A prefix shortens the search.</p>
      )}
      {replies.some((one) => one?.isCut) && (
        <p class="muted">There may be more queues than these. Type a prefix to see others.</p>
      )}
    </section>
  );
}

function Table({ labels, rows = [] }: { labels: readonly string[]; rows: VNode[] | undefined }) {
  return rows.length === 0 ? null : (
    <table>
      <thead>
        <tr>
          {labels.map((label) => (
            <th key={label}>{label}</th>
          ))}
        </tr>
      </thead>
      <tbody>{rows}</tbody>
    </table>
  );
}

function groupRow(group: StreamGroup) {
  const { key, name } = group;
  return (
    <tr key={JSON.stringify([key, name])}>
      <td>
        <a href={hashOf('Keys', { typed: toInput(key), key })}>
          <Text bytes={key} />
        </a>{' '}
        <span class="muted">{name === null ? <i>no group yet</i> : <Text bytes={name} />}</span>
      </td>
      {groupColumns.map(([label, content]) => (
        <td key={label} data-label={label}>
          {content(group)}
        </td>
      ))}
    </tr>
  );
}

function Due({ time }: { readonly time: number | null }) {
  if (time === null) return <span class="muted">–</span>;
  const leftMs = time - Date.now();
  return (
    <time dateTime={new Date(time).toISOString()}>
      {leftMs > 0 ? `in ${duration(leftMs)}` : `${duration(-leftMs)} overdue`}{' '}
      <span class="muted small">
        {new Date(time).toLocaleString('en-GB', { dateStyle: 'medium', timeStyle: 'long' })}
      </span>
    </time>
  );
}

function scheduleRow({ key, count: length, nextTime, missingKey }: Schedule) {
  return (
    <tr key={key}>
      <td>
        <a href={hashOf('Keys', { typed: toInput(`${key}(`) })}>
          <Text bytes={key} />
        </a>
        {missingKey !== null && (
          <p class="bad">
            These jobs cannot run, because <Text bytes={missingKey} /> is missing.
          </p>
        )}
      </td>
      <td data-label="Scheduled jobs">{count(length)}</td>
      <td data-label="Next due" class="due">
        <Due time={nextTime} />
      </td>
    </tr>
  );
}

function ScheduledJobs({ stream }: { readonly stream: Schedule['key'] }) {
  const { reply, failure } = useQuery('scheduledJobs', { key: stream }, { isActive: true, intervalMs: 2000 });
  return (
    <>
      <Notice>{failure?.message}</Notice>
      <Loading reply={reply} failure={failure} />
      <ol>
        {reply?.jobs.map(({ name, time, fields, bytes, isCut }, i) => (
          <li key={i}>
            <b>
              <Text bytes={name} />
            </b>{' '}
            <Due time={time} />
            <p class="job-fields">
              {fields.map(([field, value], j) => (
                <span key={j}>
                  <span class="muted">
                    <Text bytes={field} />:
                  </span>{' '}
                  <Text bytes={value} />
                </span>
              ))}
              {isCut && <span class="muted">… {size(bytes)} in all</span>}
              {!isCut && fields.length === 0 && <span class="muted">Its fields are missing or unreadable.</span>}
            </p>
          </li>
        ))}
      </ol>
    </>
  );
}

function deadLettersRow({ key, count: length, newestMs, source, error }: DeadLetters) {
  return (
    <tr key={key}>
      <td>
        <a href={hashOf('Keys', { typed: toInput(key), key })}>
          <Text bytes={key} />
        </a>
        {error?.split(/\n(?=caused by: )/).map((part) => (
          <p class="bad" key={part}>
            <Text bytes={part} />
          </p>
        ))}
      </td>
      <td data-label="Count" class="bad">
        {count(length)}
      </td>
      <td data-label="Newest">{age(newestMs)}</td>
      <td data-label="Newest from">
        {source ? <Text bytes={`${source.key} ${source.group}`} /> : <span class="muted">–</span>}
      </td>
    </tr>
  );
}

function FailedJobs({ base }: Pick<Queue, 'base'>) {
  const { reply, failure } = useQuery('failedJobs', { base }, { isActive: true, intervalMs: 2000 });
  return (
    <>
      <Notice>{failure?.message}</Notice>
      <Loading reply={reply} failure={failure} />
      <ol>
        {reply?.jobs.map(({ id, name, reason, time }) => (
          <li key={id}>
            <a href={hashOf('Keys', { typed: toInput(base), key: base + id })}>
              <Text bytes={`${name} #${id}`} />
            </a>{' '}
            <span class="muted small">{duration(Math.max(0, Date.now() - time))} ago</span>
            <p class="bad">
              <Text bytes={reason} />
            </p>
          </li>
        ))}
      </ol>
    </>
  );
}

function row({ base, isPaused, jobs, oldestMs }: Queue) {
  const typed = toInput(base);
  const nameStart = base.lastIndexOf(':', base.length - 2) + 1;
  const cell = ([label, ...states]: (typeof columns)[number]) => {
    const nonEmptyState = states.find((state) => jobs[state] > 0);
    const total = count(states.reduce((sum, state) => sum + jobs[state], 0));
    return (
      <td data-label={label} class={nonEmptyState === 'failed' ? 'bad' : nonEmptyState ? undefined : 'muted'}>
        {nonEmptyState ? <a href={hashOf('Keys', { typed, key: base + nonEmptyState })}>{total}</a> : total}
      </td>
    );
  };
  return (
    <tr key={base}>
      <td>
        <a href={hashOf('Keys', { typed })}>
          <span class="muted">{nameStart > 0 && <Text bytes={base.slice(0, nameStart)} />}</span>
          <Text bytes={base.slice(nameStart, -1)} />
        </a>{' '}
        {isPaused && <span class="badge frozen">paused</span>}
      </td>
      <td data-label="Oldest waiting">{age(oldestMs)}</td>
      {columns.map(cell)}
    </tr>
  );
}
