/** The Locks view: each lock with its holders and its queue. */
import type { Lock, LockAttempt } from '../api.js';
import type { ViewProps } from './address.js';
import { useQuery } from './connection.js';
import { count, fromInput } from './format.js';
import { Empty, Loading, Notice, PrefixInput, Text, Ttl } from './parts.js';

export function LocksView({ isShown, place: { typed }, go }: ViewProps) {
  const options = { isActive: isShown, intervalMs: 1000 };
  const { reply, time, failure } = useQuery('locks', { prefix: fromInput(typed) }, options);
  return (
    <section class="card locks" aria-label="Locks">
      <h1 class="hidden">Locks</h1>
      <div class="toolbar">
        <PrefixInput value={typed} onInput={(text) => go({ typed: text }, 'replaceState')} />
      </div>
      {typeof reply?.searched === 'number' && (
        <p class="muted">
          Searching{reply.isComplete && ' again'}: {count(reply.searched)} keys so far. A lock appears when the search
          reaches it; a prefix shortens the search.
        </p>
      )}
      {reply?.isCut && <p class="muted">There may be more locks than these. Type a prefix to see others.</p>}
      <Notice>{failure?.message}</Notice>
      <Loading reply={reply} failure={failure} />
      {failure?.code === 'denied' && <Empty title="No permission">Type a prefix that your user may list.</Empty>}
      {reply?.isComplete && reply.locks.length === 0 && (
        <Empty title={reply.searched === null ? 'No lock is held' : 'No lock was found'}>
          <span>Run this in two terminals, and see one wait for the other:</span>
          <code>npx distributed lock report -- sleep 30</code>
        </Empty>
      )}
      {reply && reply.locks.length > 0 && (
        <>
          <ul>
            {reply.locks.map((lock) => (
              <LockRow key={lock.name} lock={lock} time={time} />
            ))}
          </ul>
          <p class="muted small">The lowest tokens hold, and their clients renew the TTLs.</p>
        </>
      )}
    </section>
  );
}

function LockRow({ lock, time }: { readonly lock: Lock; readonly time: number }) {
  const attemptRow = ({ token, ttlMs, value, host, pid, label }: LockAttempt, place: number) => (
    <li key={token} class={place === 0 ? 'holder' : undefined}>
      <span class="small muted place">{place === 0 ? 'Holder' : `Waiter ${place}`}</span>
      <strong>Token {token}</strong>
      <span class="small muted">
        {ttlMs === null ? (
          'no TTL'
        ) : (
          <>
            expires in <Ttl ttlMs={ttlMs} time={time} />
          </>
        )}
      </span>
      {value !== '' && <Text bytes={value} />}
      {host && (
        <span class="small muted process">
          <Text bytes={host} /> {pid !== undefined && <span>· pid&nbsp;{pid}</span>}
        </span>
      )}
      {label && <Text bytes={label} />}
    </li>
  );
  const moreRow = (n: number, state: string) => n > 0 && <li class="muted">{`and ${count(n)} more ${state}`}</li>;
  const { permits } = lock;
  return (
    <li>
      <div>
        <h2>
          <Text bytes={lock.name} />
        </h2>
        {permits !== undefined && <p class="muted">{`${count(lock.holding)} of ${count(permits)} permits taken`}</p>}
        <span class="muted">{lock.waiting === 0 ? 'No waiters' : `${count(lock.waiting)} waiting`}</span>
      </div>
      <ol>
        {lock.holders.map((one) => attemptRow(one, 0))}
        {moreRow(lock.holding - lock.holders.length, 'holding')}
        {lock.waiters.map((one, i) => attemptRow(one, i + 1))}
        {moreRow(lock.waiting - lock.waiters.length, 'waiting')}
      </ol>
    </li>
  );
}
