/** Compares two servers with plain commands, and without the code of `distributed compare`. */
import { isDeepStrictEqual } from 'node:util';
import type { RespValue } from '../../../../src/shared/protocol/resp-client.js';
import type { Client } from './servers.js';

interface Content {
  readonly value: unknown;
  /** Of the key, and of its fields. */
  readonly dates: readonly number[];
}

const pairs = (list: readonly string[]) => list.flatMap((name, i) => (i % 2 ? [] : [[name, list[i + 1]!] as const]));
const named = (list: RespValue, name: string) => (list as RespValue[])[(list as RespValue[]).indexOf(name) + 1]!;

async function streamOf(server: Client, key: string): Promise<unknown> {
  const entries = await server.call<[string, string[]][]>('XRANGE', key, '-', '+');
  const ids = new Set(entries.map(([id]) => id));
  const groups: unknown[] = [];
  for (const group of await server.call<RespValue[]>('XINFO', 'GROUPS', key)) {
    const name = String(named(group, 'name'));
    const pending = await server.call<string[][]>('XPENDING', key, name, '-', '+', 1e6);
    // Only a command stream brings the pending ids of deleted entries.
    const live = pending.filter(([id]) => ids.has(id!)).map(([id, consumer]) => [id, consumer]);
    groups.push([name, named(group, 'last-delivered-id'), live]);
  }
  return [entries, named(await server.call('XINFO', 'STREAM', key), 'last-generated-id'), groups];
}

async function contentOf(server: Client, key: string): Promise<Content> {
  const [type, date] = (await server.all([
    ['TYPE', key],
    ['PEXPIRETIME', key],
  ])) as [string, number];
  const call = (name: string, ...args: string[]) => server.call<string[]>(name, key, ...args);
  const dates = [date];
  let value: unknown;
  // A HyperLogLog caches its count in bytes 8 to 15.
  if (type === 'string') value = (await server.call<string | null>('GET', key))?.replace(/^(HYLL.{4}).{8}/s, '$1');
  else if (type === 'list') value = await call('LRANGE', '0', '-1');
  else if (type === 'set') value = (await call('SMEMBERS')).sort();
  else if (type === 'stream') value = await streamOf(server, key);
  else if (type === 'zset')
    value = pairs(await call('ZRANGE', '0', '-1', 'WITHSCORES')).map(([member, score]) => [
      member,
      // The last digits of a stored distance differ between the two.
      (Number(score.replace('inf', 'Infinity')) + 0).toPrecision(key.startsWith('geo') ? 9 : 17),
    ]);
  else if (type === 'hash') {
    const fields = pairs(await call('HGETALL')).sort(([a], [b]) => (a < b ? -1 : 1));
    const [found] = await server.all([['HPEXPIRETIME', key, 'FIELDS', fields.length, ...fields.map(([name]) => name)]]);
    dates.push(...(Array.isArray(found) ? found : fields.map(() => -1)));
    value = fields;
  }
  return { value: [type, value], dates };
}

/** Dates here grow by the time without a leader. */
const toleranceMs = 120_000;
const yearMs = 365 * 24 * 3_600_000;

/** Names the keys that differ, and counts those that it has compared. It leaves out keys that are about to expire. */
export async function differences(source: Client, copy: Client): Promise<{ keys: number; different: string[] }> {
  const different: string[] = [];
  let keys = 0;
  const isClose = (a: number, b: number) =>
    a < 0 || b < 0 ? a === b : Math.abs(Math.min(a, Date.now() + 40 * yearMs) - b) < toleranceMs * (a > 3e12 ? 10 : 1);
  for (let database = 15; database >= 0; database--) {
    const names = await Promise.all(
      [source, copy].map((one) =>
        one.all([
          ['SELECT', database],
          ['KEYS', '*'],
        ]),
      ),
    );
    for (const key of new Set(names.flatMap(([, found]) => found as string[]))) {
      const [a, b] = await Promise.all([contentOf(source, key), contentOf(copy, key)]);
      if ([a, b].some(({ dates: [date] }) => date! > 0 && date! < Date.now() + toleranceMs)) continue;
      keys++;
      if (isDeepStrictEqual(a.value, b.value) && a.dates.every((date, i) => isClose(date, b.dates[i]!))) continue;
      different.push(`${database} ${key}: ${[a, b].map((one) => JSON.stringify(one).slice(0, 400)).join(' and ')}`);
    }
  }
  return { keys, different };
}
