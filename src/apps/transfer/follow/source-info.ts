/** Queries the source Redis about itself. Each query uses a new connection, as Redis may close an idle one. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Address } from '../../../client/address.js';
import { formatBytes } from '../../../shared/base/sizes.js';
import { foreignWrites, replicatedExpiries } from '../../../shared/protocol/command-sets/import.js';
import { isDatabase } from '../../../shared/protocol/databases.js';
import { redisRows } from '../../../shared/protocol/redis-commands.js';
import { Failure, type RespValue } from '../../../shared/protocol/resp-client.js';
import { CliError } from '../../terminal/report.js';
import { Redis, Unreachable } from '../redis.js';
import type { Args } from '../source.js';
import { FatalError } from './errors.js';

/** Connects, and with `runId` makes sure that the server which answers on this connection has that identity. */
export async function openSource(url: Address, runId?: string): Promise<Redis> {
  const redis = await Redis.open(url);
  if (runId === undefined || `${await redis.ask([['INFO', 'SERVER']])}`.includes(`run_id:${runId}`)) return redis;
  redis.close();
  throw new Unreachable('Redis has just restarted, or another server has taken its address');
}

export async function askSource(url: Address, command: Args, runId?: string): Promise<RespValue> {
  const redis = await openSource(url, runId);
  const [reply] = await redis.ask([command]).finally(() => redis.close());
  return reply!;
}

/** The fields of one INFO reply. */
export type Info = Readonly<Record<string, string | undefined>>;

export async function infoOf(url: Address): Promise<Info> {
  const reply = await askSource(url, ['INFO', 'ALL']);
  if (reply instanceof Failure) throw new CliError(`following needs INFO (+info), which Redis refuses: ${reply.text}`);
  const info: Info = Object.fromEntries([...`${reply}`.matchAll(/^([^:\s]+):(.*)/gm)].map((found) => found.slice(1)));
  if (info.cluster_enabled === '1')
    throw new FatalError('cannot follow a Redis Cluster; import each of its masters once');
  if (info.master_link_status === 'down') throw new Unreachable('Redis is a replica, and has no link to its primary');
  const unsupportedDatabase = [...sizesIn(info).keys()].find((database) => !isDatabase(database));
  if (unsupportedDatabase === undefined) return info;
  throw new FatalError(
    `Redis has keys in database ${unsupportedDatabase}, and a cluster has 0 to 15; move them to another database`,
  );
}

/** Whether Redis is in the middle of a SHUTDOWN. False if it does not answer. */
export const isShuttingDown = async (url: Address): Promise<boolean> =>
  /^shutdown_in_milliseconds:/m.test(`${await askSource(url, ['INFO', 'SERVER']).catch(() => '')}`);

/** The number of keys by database. */
export function sizesIn(info: Info): Map<number, number> {
  const databases = Object.keys(info).filter((name) => /^db\d+$/.test(name));
  return new Map(databases.map((name) => [Number(name.slice(2)), Number(/keys=(\d+)/.exec(info[name]!)?.[1])]));
}

export const keyCountIn = (info: Info): number => [...sizesIn(info).values()].reduce((sum, size) => sum + size, 0);

export const knowsHistory = (info: Info, id: string): boolean =>
  id === info.master_replid || id === info.master_replid2;

/** Whether PSYNC can resume from this id and offset. Otherwise a PSYNC would make Redis fork for a snapshot. */
export function canResume(info: Info, id: string, offset: number): boolean {
  const isKnownHistory =
    id === info.master_replid || (id === info.master_replid2 && offset < Number(info.second_repl_offset));
  const isInBacklog = info.repl_backlog_active === '1' && offset + 1 >= Number(info.repl_backlog_first_byte_offset);
  return isKnownHistory && isInBacklog && offset <= Number(info.master_repl_offset);
}

/** Names the write commands called between two INFO replies. Ignores deletions on a replica: they may be expiries. */
export function writesBetween(before: Info, after: Info): string[] {
  return Object.keys(after)
    .filter((field) => field.startsWith('cmdstat_') && before[field]?.split(',')[0] !== after[field]!.split(',')[0])
    .filter((field) => !after[field]!.startsWith('calls=0,'))
    .map((field) => field.slice('cmdstat_'.length))
    .filter((name) => redisRows.get(name)?.flags.includes('write') ?? foreignWrites.has(name))
    .filter((name) => after.role !== 'slave' || !replicatedExpiries.has(name));
}

/** The sources of the function libraries, by name. */
export async function librariesOf(url: Address, runId?: string): Promise<Map<string, string>> {
  const reply = await askSource(url, ['FUNCTION', 'LIST', 'WITHCODE'], runId);
  if (Array.isArray(reply)) return new Map((reply as Args[]).map((library) => [library[1]!, library.at(-1)!]));
  if (reply instanceof Failure && /^ERR unknown command/i.test(reply.text)) return new Map();
  const text = reply instanceof Failure ? reply.text : reply;
  throw new FatalError(`following needs FUNCTION LIST (+function|list), which Redis refuses: ${text}`);
}

/** Describes what PSYNC would cost the source. Without a replica, the write rate is estimated from network input. */
export async function replicationCosts(url: Address): Promise<string> {
  const before = await infoOf(url);
  await sleep(1_000);
  const info = await infoOf(url);
  const counter = info.repl_backlog_active === '1' ? 'master_repl_offset' : 'total_net_input_bytes';
  const [backlog, rate] = [Number(info.repl_backlog_size), Number(info[counter]) - Number(before[counter])];
  const durationText =
    rate > 1_000 ? `lasts about ${Math.floor(backlog / rate).toLocaleString('en')} s` : 'hardly fills';
  const setting = await askSource(url, ['CONFIG', 'GET', 'min-replicas-to-write']);
  const minReplicas = Array.isArray(setting) ? setting[1] : 'unknown (reading it needs +config|get)';
  return [
    `the backlog of ${formatBytes(backlog)} ${durationText} at the present load; a longer interruption needs a new copy\n`,
    `Redis would fork once, which can take up to ${formatBytes(Number(info.used_memory))} of further memory\n`,
    minReplicas === '0' ? '' : `min-replicas-to-write is ${minReplicas}, and the import would count as a replica\n`,
  ].join('');
}
