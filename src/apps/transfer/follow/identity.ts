/**
 * Whether the server at the source's address is still the one that was copied. If Redis has restarted without its data,
 * the cluster has the only copy, and synchronizing with Redis would destroy that copy.
 *
 * A managed service changes `run_id` at each failover, so a new one alone proves nothing. Nor does it help to look for
 * an empty server, because an application writes its first session at once. So the guard compares key counts.
 *
 * A replica keeps its `run_id` when its primary restarts, and then loads that empty data set. So its replication id
 * is part of its identity.
 */
import { pluralize } from '../streams.js';
import { FatalError } from './errors.js';
import { type Position, wayToKeep } from './position-record.js';
import { type Info, keyCountIn, knowsHistory } from './source-info.js';

type Identity = Pick<Position, 'id' | 'runId'>;

export const hasOtherPrimary = (info: Info, id: string): boolean => info.role === 'slave' && !knowsHistory(info, id);

/**
 * Whether `info` comes from the server that was copied. Uses the replication id if the position has no `runId`: release
 * 0.7 stored none, and some servers report none.
 */
export const isSameServer = (info: Info, { runId, id }: Identity): boolean =>
  runId === undefined ? knowsHistory(info, id) : runId === info.run_id && !hasOtherPrimary(info, id);

function changeOf(info: Info, { runId }: Identity): string {
  if (runId === undefined) return 'Redis may have lost its data';
  return `Redis ${runId === info.run_id ? 'is a replica whose primary ' : ''}has restarted or is another server`;
}

export const identityOf = (info: Info): Identity => ({ id: info.master_replid ?? '', runId: info.run_id });

/** Returns why the copy's keys must not be deleted to match this server, or undefined if that is safe. */
export function distrustReason(info: Info, position: Position, copyKeys: number): string | undefined {
  const keys = keyCountIn(info);
  const wasRefused = info.run_id !== undefined && info.run_id === position.refusedRunId;
  if (!wasRefused && (isSameServer(info, position) || keys >= copyKeys / 2)) return undefined;
  return `${changeOf(info, position)}: it has ${pluralize(keys, 'key')}, and the copy has ${copyKeys.toLocaleString('en')}`;
}

/**
 * Like `distrustReason`, but also rejects an empty server. FLUSHALL does not change a server's identity, and a scan
 * would then delete the whole copy without asking.
 */
export function scanDistrustReason(info: Info, position: Position, copyKeys: number): string | undefined {
  const isEmptied = copyKeys > 0 && keyCountIn(info) === 0;
  const emptySourceReason = isEmptied
    ? `Redis has no keys, and the copy has ${copyKeys.toLocaleString('en')}`
    : undefined;
  return distrustReason(info, position, copyKeys) ?? emptySourceReason;
}

export const untrustedError = (reason: string, position: Position): FatalError =>
  new FatalError(`${reason}. ${wayToKeep(position)}; --yes trusts this Redis, and deletes the keys that it lacks`);

/** Why PSYNC cannot continue from the position. */
export function whyNoResume(info: Info, identity: Identity): string {
  const { id, runId } = identity;
  const keys = pluralize(keyCountIn(info), 'key');
  const lostWritesText = 'Redis no longer has the writes that the copy lacks';
  if (runId !== undefined && !isSameServer(info, identity)) return `${changeOf(info, identity)}, and has ${keys}`;
  if (knowsHistory(info, id) && info.repl_backlog_active === '1')
    return `${lostWritesText}; raise its repl-backlog-size`;
  const restartHint = runId === undefined ? `, or it has restarted; it has ${keys}` : '; raise its repl-backlog-ttl';
  return `${lostWritesText}: its replication id has changed, usually because its backlog has expired${restartHint}`;
}
