/** The Queues view: the jobs of each queue of BullMQ, by state. It only reads. */
import { useEffect, useState } from 'preact/hooks';
import type { JobState, Queue } from '../api.js';
import { hashOf, type View, type ViewProps } from './address.js';
import { useQuery } from './connection.js';
import { count, duration, fromInput, toInput } from './format.js';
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

/** Whether to show the Queues tab: if a queue exists, or if the search is denied, so the user can type a prefix. */
export function useHasQueues(view: View): boolean {
  const [isFound, setFound] = useState(false);
  const { reply, failure, refresh } = useQuery('queues', { prefix: '' }, { isActive: !isFound, intervalMs: 30_000 });
  useEffect(refresh, [view]);
  useEffect(() => {
    if (view === 'Queues' || reply?.queues.length || failure?.code === 'denied') setFound(true);
    else if (reply?.isComplete === false) refresh();
  }, [view, reply, failure]);
  return isFound;
}

export function QueuesView({ place: { typed }, go }: ViewProps) {
  const { reply, failure } = useQuery('queues', { prefix: fromInput(typed) }, { isActive: true, intervalMs: 2000 });
  return (
    <section class="card queues" aria-label="Queues">
      <h1 class="hidden">Queues</h1>
      <div class="toolbar">
        <PrefixInput value={typed} onInput={(text) => go({ typed: text }, 'replaceState')} />
      </div>
      <Notice>{failure?.message}</Notice>
      <Loading reply={reply} failure={failure} />
      {failure?.code === 'denied' && <Empty title="No permission">Type a prefix that your user may list.</Empty>}
      {reply?.isComplete && reply.queues.length === 0 && (
        <Empty title="No queue was found">The keys of a BullMQ queue begin with a prefix such as bull:mail:</Empty>
      )}
      {reply && reply.queues.length > 0 && (
        <table>
          <thead>
            <tr>
              {['Queue', 'Oldest waiting', ...columns.map(([label]) => label)].map((label) => (
                <th key={label}>{label}</th>
              ))}
            </tr>
          </thead>
          <tbody>{reply.queues.map(row)}</tbody>
        </table>
      )}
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
      {reply?.isComplete === false && <p class="muted">Searching the other keys. A prefix shortens the search.</p>}
      {reply?.isCut && <p class="muted">There may be more queues than these. Type a prefix to see others.</p>}
    </section>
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
      <td data-label="Oldest waiting">{oldestMs === null ? <span class="muted">–</span> : duration(oldestMs)}</td>
      {columns.map(cell)}
    </tr>
  );
}
