/**
 * Whether the server at the source's address is still the one that was copied. If Redis has restarted without its data,
 * the cluster has the only copy, and making it equal to Redis would destroy it.
 *
 * A managed service changes `run_id` at each failover, so a new one alone proves nothing. Nor does it help to look for
 * an empty server, because an application writes its first session at once. So the guard compares key counts.
 */
import { counted } from '../streams.js';
import { Stop } from './errors.js';
import { type Position, wayToKeep } from './position-record.js';
import { type Info, keyCountIn, knowsHistory } from './source-info.js';

/** A position of 0.7 has no `runId`, and some servers have no `run_id`. */
const isSameServer = (info: Info, { runId, id }: Position): boolean =>
  runId === undefined ? knowsHistory(info, id) : runId === info.run_id;

/** Returns why the keys of the copy must not be deleted to match this server; undefined: they may. */
export function distrust(info: Info, position: Position, copyKeys: number): string | undefined {
  const keys = keyCountIn(info);
  const wasRefused = info.run_id !== undefined && info.run_id === position.refusedRunId;
  if (!wasRefused && (isSameServer(info, position) || keys >= copyKeys / 2)) return undefined;
  const event = position.runId === undefined ? 'may have lost its data' : 'has restarted or is another server';
  return `Redis ${event}: it has ${counted(keys, 'key')}, and the copy has ${copyKeys.toLocaleString('en')}`;
}

/** For a scan, which would delete the keys without being told to. FLUSHALL empties a server that keeps its identity. */
export function distrustForScan(info: Info, position: Position, copyKeys: number): string | undefined {
  const isEmptied = copyKeys > 0 && keyCountIn(info) === 0;
  const emptied = isEmptied ? `Redis has no keys, and the copy has ${copyKeys.toLocaleString('en')}` : undefined;
  return distrust(info, position, copyKeys) ?? emptied;
}

export const untrusted = (reason: string, position: Position): Stop =>
  new Stop(`${reason}. ${wayToKeep(position)}; --yes trusts this Redis, and deletes the keys that it lacks`);

/** Why PSYNC cannot continue from the position. */
export function whyNoResume(info: Info, { id, runId }: Pick<Position, 'id' | 'runId'>): string {
  const keys = counted(keyCountIn(info), 'key');
  const lacks = 'Redis no longer has the writes that the copy lacks';
  if (runId !== undefined && runId !== info.run_id) return `Redis has restarted or is another server, and has ${keys}`;
  if (knowsHistory(info, id) && info.repl_backlog_active === '1') return `${lacks}; raise its repl-backlog-size`;
  const restart = runId === undefined ? `, or it has restarted; it has ${keys}` : '; raise its repl-backlog-ttl';
  return `${lacks}: its replication id has changed, usually because its backlog has expired${restart}`;
}
