/**
 * The page of `distributed ui`: nine views over one event stream and the requests of `../api.ts`.
 *
 * - Keys and values reach the document only as text nodes, with invisible characters as escapes (`parts.tsx`).
 * - The Content-Security-Policy allows only the page's own files: no inline script or style, and no font.
 * - Whatever fails is tried again, except writes. A view keeps its last state, and says in a sentence what is wrong.
 */
import { render } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import 'uplot/dist/uPlot.min.css';
import './style.css';
import './views.css';
import './console.css';
import './queues.css';
import './clients.css';
import './tables.css';
import './history.css';
import { DATABASE_COUNT, databaseForm } from '../../../shared/protocol/databases.js';
import { ActivityView, ReservationNotice } from './activity.js';
import { hashOf, useAddress, views } from './address.js';
import { isCached } from './caches.js';
import { ClientsView } from './clients.js';
import { ClusterView } from './cluster.js';
import { database, useLive, useQuery } from './connection.js';
import { ConsoleView } from './console.js';
import { healthOf } from './health.js';
import { HistoryView } from './history.js';
import { KeysView } from './keys.js';
import { LocksView } from './locks.js';
import { ignoreRepeatedPresses, Notice, Text } from './parts.js';
import { QueuesView, useHasQueues } from './queues.js';
import { TablesView } from './tables.js';

const icon = document.querySelector<HTMLLinkElement>('link[rel=icon]')!.href;

/** Switches database. Replaces the history entry, as a page restored by Back would show the wrong selection. */
function chooseDatabase(select: HTMLSelectElement): void {
  location.replace(`?db=${select.value}${location.hash}`);
  // The user may choose to stay, for the sake of an unsaved edit.
  select.value = String(database);
}

function User() {
  const [isDenied, setDenied] = useState(false);
  const { reply, failure } = useQuery('user', {}, { isActive: !isDenied });
  if (failure?.code === 'denied' && !isDenied) setDenied(true);
  if (!reply) return null;
  return (
    <span class="user" title={`Logged in as ${reply.user}`}>
      <span class="muted">User</span> <Text bytes={reply.user} />
    </span>
  );
}

function App() {
  const [live, listeners] = useLive();
  const [view, propsOf] = useAddress();
  const [inTransaction, setInTransaction] = useState(false);
  const hasQueues = useHasQueues(view);
  const offeredViews = views.filter((name) => name !== 'Queues' || hasQueues);
  const { tone, word } = healthOf(live);
  useEffect(() => {
    document.title = `${view} · ${word} · Distributed`;
  }, [view, word]);
  // Hidden views stay mounted, and so keep their drafts and their history.
  return (
    <>
      <header class="top">
        <span class="brand">
          <img src={icon} alt="" width="22" height="22" />
          Distributed
        </span>
        <nav aria-label="Views">
          {offeredViews.map((name) => (
            <a key={name} href={hashOf(name, propsOf(name).place)} aria-current={name === view ? 'page' : undefined}>
              {name}
              {name === 'Console' && inTransaction && <span class="dot" role="img" aria-label="(open transaction)" />}
            </a>
          ))}
        </nav>
        {/* Requests go to the leader, where the page may be another user. */}
        <User key={live.cluster.leader} />
        <select
          aria-label="Database"
          autocomplete="off"
          onChange={({ currentTarget }) => chooseDatabase(currentTarget)}
        >
          {Array.from({ length: DATABASE_COUNT }, (_, n) => (
            <option key={n} value={n} selected={n === database}>
              db {n}
            </option>
          ))}
        </select>
        <span class={`status ${tone}`}>{word}</span>
      </header>
      <main>
        <Notice>
          {live.connection === 'lost' &&
            'The connection to the server of this page is lost. The page keeps trying. If you have started the program again, open the new address that it printed.'}
        </Notice>
        {live.cluster.shortages?.map(({ title, text, refusesWrites }) => (
          <Notice key={title} isWarning={!refusesWrites}>
            {text[0]!.toUpperCase() + text.slice(1)}
          </Notice>
        ))}
        {live.cluster.memberWarnings?.map((text) => (
          <Notice key={text.split(':')[0]} isWarning>
            {text[0]!.toUpperCase() + text.slice(1)}
          </Notice>
        ))}
        {view === 'Activity' ? <ActivityView /> : <ReservationNotice live={live} />}
        {view === 'Cluster' && <ClusterView live={live} />}
        {view === 'Clients' && <ClientsView />}
        <HistoryView {...propsOf('History')} />
        {view === 'Queues' && <QueuesView {...propsOf('Queues')} />}
        <div class="view" hidden={view !== 'Keys'}>
          <KeysView
            tab={live.tab}
            listeners={listeners}
            {...propsOf('Keys')}
            isCached={(prefix) => isCached(live, prefix)}
          />
        </div>
        <div class="view" hidden={view !== 'Tables'}>
          <TablesView {...propsOf('Tables')} />
        </div>
        <div class="view" hidden={view !== 'Locks'}>
          <LocksView {...propsOf('Locks')} />
        </div>
        <div class="view" hidden={view !== 'Console'}>
          <ConsoleView isShown={view === 'Console'} onTransaction={setInTransaction} />
        </div>
      </main>
    </>
  );
}

const requestedDatabase = new URLSearchParams(location.search).get('db') ?? '0';
const noSuchDatabase = (
  <main>
    <Notice>
      There is no database <Text bytes={requestedDatabase} />: db must be {databaseForm}.{' '}
      <a href={`?db=0${location.hash}`}>Open database 0</a>
    </Notice>
  </main>
);

ignoreRepeatedPresses();
render(requestedDatabase === String(database) ? <App /> : noSuchDatabase, document.body);
