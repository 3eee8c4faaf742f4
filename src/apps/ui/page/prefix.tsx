/** The panes about all keys with a prefix: their memory, and their deletion. */
import type { ComponentChildren } from 'preact';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { Size } from '../../../client/usage.js';
import type { Bytes, Owner, Requests } from '../api.js';
import { useLeaveQuestion } from './address.js';
import { database, request, useAction, useQuery } from './connection.js';
import { pendingQuestion } from './editor.js';
import { counted, size } from './format.js';
import { Bar, Notice, Shortened, TableLink, Text, uncheckedWarning } from './parts.js';

/** Polls the memory usage of a prefix. Changing `epoch` restarts the scan. */
export function useUsage(prefix: Bytes, isActive: boolean, epoch = 0) {
  const scan = useMemo(() => String(Math.random()), [epoch]);
  return useQuery('usage', { prefix, scan }, { isActive, intervalMs: 400 });
}

type Sums = ReturnType<typeof useUsage>;

export function totalOf({ reply, failure }: Sums): string {
  if (!reply) return failure ? '' : 'Counting…';
  return `${counted(reply.keys, 'key')} · ${size(reply.bytes)}${reply.isComplete ? '' : ' so far…'}`;
}

/** A side pane. It takes the focus on opening if it has `onClose`. */
export function Pane({
  title,
  onClose,
  children,
}: {
  title: string;
  onClose?: () => void;
  children: ComponentChildren;
}) {
  const heading = useRef<HTMLHeadingElement>(null);
  useEffect(() => onClose && heading.current?.focus(), []);
  return (
    <section class="card pane" aria-label={title} onKeyDown={({ key }) => key === 'Escape' && onClose?.()}>
      <header>
        <h2 ref={heading} tabIndex={-1}>
          {title}
        </h2>
        {onClose && (
          <button type="button" class="quiet" onClick={onClose}>
            Close
          </button>
        )}
      </header>
      {children}
    </section>
  );
}

function Path({ prefix, onChoose }: Pick<MemoryProps, 'prefix' | 'onChoose'>) {
  const parts = prefix.split(/(?<=[/:])/);
  return (
    <nav class="folders" aria-label="Shorter prefixes">
      <button type="button" onClick={() => onChoose('')}>
        All keys
      </button>
      {parts.slice(0, -1).map((part, i) => (
        <button type="button" onClick={() => onChoose(parts.slice(0, i + 1).join(''))}>
          <Text bytes={part} />
        </button>
      ))}
      <Text bytes={parts.at(-1)!} />
    </nav>
  );
}

interface MemoryProps {
  readonly prefix: Bytes;
  readonly sums: Sums;
  readonly isCached: (prefix: Bytes) => boolean;
  readonly onChoose: (prefix: Bytes) => void;
  readonly onOpen: (key: Bytes, button: HTMLElement) => void;
  readonly onClose?: () => void;
}

export function Memory({ prefix, sums, isCached, onChoose, onOpen, onClose }: MemoryProps) {
  const { reply, failure } = sums;
  const figures = ({ keys, bytes }: Size) => (
    <>
      <span class="muted small">{counted(keys, 'key')}</span>
      <span class="amount">{size(bytes)}</span>
      <Bar share={bytes / reply!.bytes} />
    </>
  );
  return (
    <Pane title="Memory" onClose={onClose}>
      {prefix !== '' && <Path prefix={prefix} onChoose={onChoose} />}
      {(failure || !reply?.isComplete || reply.keys === 0) && <p class="muted">{failure?.message ?? totalOf(sums)}</p>}
      {reply && reply.prefixes.length > 0 && (
        <div>
          {reply.prefixes.map((one) => (
            <button key={one.name} type="button" class="share" onClick={() => onChoose(one.name)}>
              <Shortened bytes={one.name} />
              {isCached(one.name) && <span class="badge">cache</span>}
              {figures(one)}
            </button>
          ))}
          {reply.others.keys > 0 && (
            <p class="share others">
              <span class="muted">Others</span>
              {figures(reply.others)}
            </p>
          )}
        </div>
      )}
      {reply && reply.largest.length > 0 && (
        <div>
          <h3 class="muted small">Largest keys</h3>
          {reply.largest.map(({ name, bytes }) => (
            <button key={name} type="button" class="share" onClick={(event) => onOpen(name, event.currentTarget)}>
              <Shortened bytes={name} />
              <span class="amount">{size(bytes)}</span>
            </button>
          ))}
        </div>
      )}
    </Pane>
  );
}

interface DeleteProps {
  readonly prefix: Bytes;
  readonly isShown: boolean;
  readonly onDeleted: () => void;
  readonly onClose: () => void;
}

/** Recounts the keys, then asks for confirmation. Stop or Close ends the deletion after the current batch. */
export function DeletePrefix({ prefix, isShown, onDeleted, onClose }: DeleteProps) {
  const [deleted, setDeleted] = useState<number>();
  const { reply, failure } = useUsage(prefix, isShown && deleted === undefined);
  const [owners, setOwners] = useState<readonly Owner[]>([]);
  const [leased, setLeased] = useState(0);
  const [isFinished, setFinished] = useState(false);
  const action = useAction();
  useLeaveQuestion('Keys', () => (action.isBusy ? pendingQuestion : undefined));
  const stop = useMemo(() => new AbortController(), []);
  useEffect(() => () => stop.abort(), []);
  const deleteAll = async (): Promise<void> => {
    setDeleted((old) => old ?? 0);
    for (let from: Bytes | null = prefix; from !== null && !stop.signal.aborted; ) {
      const batch: Requests['deletePrefix']['reply'] = await request('deletePrefix', { prefix, from });
      setDeleted((old) => old! + batch.deleted);
      setOwners((old) => [...new Map([...old, ...batch.owners].map((owner) => [owner.table, owner])).values()]);
      setLeased((old) => old + batch.leased);
      from = batch.next;
      setFinished(from === null);
    }
  };
  const keys = reply?.isComplete ? reply.keys - reply.lockKeys : undefined;
  const isAsking = !action.isBusy && !stop.signal.aborted && (deleted === undefined || action.failure !== undefined);
  return (
    <Pane title="Delete by prefix" onClose={onClose}>
      <p class="value">
        <Text bytes={prefix} />
      </p>
      <p role="status">
        {deleted === undefined
          ? `This deletes all keys with this prefix in database ${database}, except those of locks and tables, ` +
            "and those with a lease of etcd's API. Only strings that have a history can be brought back."
          : `Deleted ${counted(deleted, 'key')}${action.isBusy ? ' so far…' : isFinished ? '.' : ', and stopped.'}`}
      </p>
      <Notice isWarning>
        {leased > 0 &&
          `Kept ${counted(leased, 'key')} with a lease of etcd's API. To end it, use etcdctl lease revoke.`}
      </Notice>
      {owners.map((owner) =>
        owner.isCertain ? (
          <Notice isWarning>
            The table <TableLink {...owner} /> was kept. To delete it, use <code>distributed table drop</code>.
          </Notice>
        ) : (
          <Notice isWarning>{uncheckedWarning(owner)}</Notice>
        ),
      )}
      <Notice>{(action.failure ?? failure)?.message}</Notice>
      <div class="buttons">
        <button
          type="button"
          class="danger primary"
          disabled={!keys || !isAsking}
          onClick={() => action.run(deleteAll).then(onDeleted)}
        >
          {keys === undefined ? 'Counting…' : `Delete ${action.failure ? 'the rest' : counted(keys, 'key')}`}
        </button>
        <button type="button" onClick={() => (action.isBusy ? stop.abort() : onClose())}>
          {isAsking ? 'Cancel' : action.isBusy ? 'Stop' : 'Done'}
        </button>
      </div>
    </Pane>
  );
}
