/** The Cluster view: the members, the demo load, elections and metrics. */
import { useState } from 'preact/hooks';
import type { Cluster, Demo, Election, Member, NodeAction } from '../api.js';
import { Caches, cachedBytes } from './caches.js';
import { type Live, request, useAction } from './connection.js';
import { clock, count, counted, duration, rounded, size } from './format.js';
import { conditionOf, healthOf, isUp, leaderOf, roleOf } from './health.js';
import { Card, Empty, Figure, Notice } from './parts.js';
import { Picture } from './picture.js';
import { Plot } from './plot.js';

export function ClusterView({ live }: { readonly live: Live }) {
  const { cluster, demo } = live;
  const { headline, detail } = healthOf(live);
  return (
    <>
      <div class="heading" role="status">
        <h1>{headline}</h1>
        <p>{detail}</p>
      </div>
      {cluster.members.length === 0 ? (
        <div class="card">
          <Empty title="No members yet">The page keeps trying, and shows the cluster as soon as a node answers.</Empty>
        </div>
      ) : (
        <div class={`cluster ${live.connection}`}>
          <section class="card members" aria-label="Members">
            <Picture cluster={cluster} label={`${headline}. ${detail}`} />
            <ul>
              {cluster.members.map((member) => (
                <MemberRow key={member.id} member={member} cluster={cluster} />
              ))}
            </ul>
          </section>
          <div class="side">
            {demo && <DemoCard demo={demo} cluster={cluster} />}
            {cluster.archiveAgeMs !== undefined && <ArchiveCard ageMs={cluster.archiveAgeMs} />}
            <Elections elections={live.elections} />
          </div>
          <Plots live={live} />
          <Caches live={live} />
        </div>
      )}
    </>
  );
}

const revivalOf = (member?: Member): [NodeAction, string] =>
  member?.process === 'frozen' ? ['continue', 'Resume'] : ['restart', 'Restart'];

function MemberRow({ member, cluster }: { readonly member: Member; readonly cluster: Cluster }) {
  const { id, process } = member;
  const status = isUp(member) ? member.status : undefined;
  const { run, failure } = useAction();
  const button = (action: NodeAction, label: string, isDisabled: boolean) => (
    <button
      type="button"
      aria-label={`${label} node ${id}`}
      disabled={isDisabled}
      onClick={() => run(() => request('node', { id, action }))}
    >
      {label}
    </button>
  );
  const unresponsiveText = {
    killed: 'The process has ended. Its data stays on disk.',
    frozen: 'The process is stopped, but its connections stay open.',
    running: member.problem,
  };
  return (
    <li aria-label={`Node ${id}`}>
      <div class="title">
        <h3>Node {id}</h3>
        <span class={`badge ${conditionOf(member, cluster)}`}>{roleOf(member)}</span>
        <span class="muted address">{member.address}</span>
        {process && (
          <div class="buttons">
            {button('freeze', 'Freeze', process !== 'running')}
            {button('kill', 'Kill', process === 'killed')}
            {button(...revivalOf(member), process === 'running')}
          </div>
        )}
      </div>
      {status ? (
        <dl>
          <Figure label="Term">{count(status.term)}</Figure>
          <Figure label="Applied">{count(status.applied)}</Figure>
          <Figure label="Lag">{count(status.lag)}</Figure>
          <Figure label="Keys">{count(status.keys)}</Figure>
          <Figure label="State hash">
            <code title={`${status.stateHash}: equal on members that have applied the same entries`}>
              {status.stateHash.slice(0, 8)}
            </code>
          </Figure>
          <Figure label="Release">{status.release}</Figure>
        </dl>
      ) : (
        <p class="silence">{unresponsiveText[process ?? 'running']}</p>
      )}
      <Notice>{failure?.message}</Notice>
    </li>
  );
}

/** A newcomer's tour: start the load, kill the leader, bring the node back. Each step has a button of its own. */
function DemoCard({ demo, cluster }: { readonly demo: Demo; readonly cluster: Cluster }) {
  const { run, failure } = useAction();
  const stopped = cluster.members.find(({ process }) => process === 'killed' || process === 'frozen');
  const victim = demo.isRunning && !stopped && leaderOf(cluster);
  const [revival, verb] = revivalOf(stopped);
  const hint = demo.isRunning
    ? 'Now kill the leader. No write may be lost.'
    : 'First start a load of expiring keys under demo/.';
  const step = (label: string, act: (() => Promise<unknown>) | false | undefined, isNext = Boolean(act)) => (
    <button type="button" class={isNext ? 'primary' : ''} aria-disabled={!act} onClick={() => act && run(act)}>
      {label}
    </button>
  );
  const pause =
    demo.longestPauseMs < 1000 ? `${count(demo.longestPauseMs)} ms` : `${rounded(demo.longestPauseMs / 1000)} s`;
  return (
    <Card title="Try a failover" class="demo" aside={demo.isRunning && <span class="status good">Load running</span>}>
      <dl>
        <Figure label="Acknowledged">{count(demo.acknowledged)}</Figure>
        <Figure label="Lost" tone={demo.lost > 0 ? 'bad' : demo.verified > 0 ? 'good' : undefined}>
          {count(demo.lost)}
        </Figure>
        <Figure label="Longest pause">{pause}</Figure>
      </dl>
      <p class="muted small">
        {counted(demo.verified, 'write')} read back · {count(demo.failed)} not acknowledged
      </p>
      <div class="steps">
        {step('Start the load', !demo.isRunning && (() => request('demo', { run: true })), !demo.isRunning && !stopped)}
        {step('Stop the load', demo.isRunning && (() => request('demo', { run: false })), false)}
        {step('Kill the leader', victim && (() => request('node', { id: victim.id, action: 'kill' })))}
        {step(`${verb} the node`, stopped && (() => request('node', { id: stopped.id, action: revival })))}
      </div>
      <p class="hint">{stopped ? `Bring node ${stopped.id} back, and watch it catch up.` : hint}</p>
      {/* Without a leader, the headline says why the load waits. */}
      <Notice>{failure?.message ?? (leaderOf(cluster) && demo.problem)}</Notice>
    </Card>
  );
}

/** Age at which the continuous backup is shown as stale, as in the alert DistributedArchiveTooOld. */
const staleArchiveMs = 600_000;

function ArchiveCard({ ageMs }: { readonly ageMs: number }) {
  const isStale = ageMs > staleArchiveMs;
  return (
    <Card title="Continuous backup">
      <dl>
        <Figure label="Stored up to" tone={isStale ? 'bad' : undefined}>
          {duration(ageMs)} ago
        </Figure>
      </dl>
      <Notice>{isStale ? 'Later writes cannot be restored. Read the log of backup follow.' : undefined}</Notice>
    </Card>
  );
}

function describeElection({ leader, previous }: Election): string {
  if (previous === null) return `Node ${leader} was already leading`;
  return previous === leader ? `Node ${leader} was elected again` : `Node ${leader} took over from node ${previous}`;
}

function Elections({ elections }: { readonly elections: readonly Election[] }) {
  return (
    <Card title="Elections" class="elections" aside={<span class="muted">by time first seen</span>}>
      {elections.length === 0 && <p class="muted">No leader has been seen yet.</p>}
      <ol>
        {elections.toReversed().map((election) => (
          <li key={election.time} class={election.previous === null ? undefined : 'elected'}>
            <time class="muted">{clock(election.time)}</time>
            <span>{describeElection(election)}</span>
            <span class="muted">term {election.term}</span>
          </li>
        ))}
      </ol>
    </Card>
  );
}

function Plots({ live }: { readonly live: Live }) {
  const [showsReads, setShowsReads] = useState(false);
  const { memoryLimit, evictions } = live.cluster;
  const evictionsText = evictions ? `${rounded(evictions)} evicted, ` : '';
  const limitLabel = memoryLimit ? (
    <span class="muted small">
      {evictionsText}limit {size(memoryLimit)}
    </span>
  ) : undefined;
  const toggle = (
    <button type="button" class="quiet" onClick={() => setShowsReads(!showsReads)}>
      Show {showsReads ? 'writes' : 'reads'}
    </button>
  );
  return (
    <div class="plots">
      <Notice>{live.metricsProblem}</Notice>
      <Plot title="Commands a second" live={live} metric="commandsPerSecond" format={rounded} />
      <Plot
        title={showsReads ? 'Read latency' : 'Write latency'}
        live={live}
        metric={showsReads ? 'readMs' : 'commitMs'}
        format={(ms) => `${rounded(ms)} ms`}
        aside={toggle}
      />
      <Plot
        title="Memory"
        live={live}
        metric="memoryBytes"
        format={size}
        limit={memoryLimit}
        part={{ name: 'Caches', of: cachedBytes }}
        aside={limitLabel}
      />
      <Plot title="Disk" live={live} metric="diskBytes" format={size} />
    </div>
  );
}
