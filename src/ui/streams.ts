/** Finds the streams that have consumer groups or dead letters, and reads each backlog at a cost that does not grow. */
import type { Bytes, DeadLetters, Requests, StreamGroup } from './api.js';
import { KeySearches, maxFound, type SearchPage, workPerCommand } from './key-search.js';
import { globOf, type Link } from './link.js';
import { hasReplyCode } from './problem.js';

const pageKeys = 1_000;

interface GroupInfo {
  readonly name: Bytes;
  readonly pending: number;
  readonly lag: number | null;
  readonly 'last-delivered-id': string;
}

/** A `catch` handler for one stream, which may be gone, replaced, unreadable for this user, or have a huge entry. */
const asEmpty = (error: unknown): never[] | Promise<never> =>
  ['failed', 'wrong-type', 'denied', 'too-large'].some((code) => hasReplyCode(error, code))
    ? []
    : Promise.reject(error);

const groupsOf = (link: Link, key: Bytes) => link.read<GroupInfo[]>('XINFO', 'GROUPS', key).catch(asEmpty);

/** What a stream has to show; undefined if that is nothing. */
async function readStream(link: Link, key: Bytes) {
  const [groups, deadLetters] = await Promise.all([groupsOf(link, key), readDeadLetters(link, key)]);
  return groups.length > 0 || deadLetters ? { key, groups, deadLetters } : undefined;
}

const searchPage: SearchPage<string> = async (link, { prefix }, cursor = '0') => {
  const options = ['MATCH', `${globOf(prefix)}*`, 'COUNT', pageKeys, 'TYPE', 'stream'];
  const [next, keys] = await link.read<[string, Bytes[]]>('SCAN', cursor, ...options);
  const streams = await Promise.all(keys.map((key) => readStream(link, key)));
  return {
    found: keys.filter((_, i) => streams[i]),
    work: pageKeys + workPerCommand * (1 + 2 * keys.length),
    next: next === '0' ? undefined : next,
  };
};

export class Streams {
  readonly #searches = new KeySearches(searchPage);

  async list(link: Link, prefix: Bytes): Promise<Requests['streams']['reply']> {
    const search = this.#searches.of(link, prefix);
    await search.advance(link);
    const keys = [...search.found].sort();
    const streams = await Promise.all(keys.map((key) => readStream(link, key)));
    for (const [i, key] of keys.entries()) if (!streams[i]) search.found.delete(key);
    const shown = streams
      .flatMap((one) => one?.groups.map((info) => ({ key: one.key, info })) ?? [])
      .slice(0, maxFound);
    const deadLetters = streams.flatMap((one) => one?.deadLetters ?? []);
    const groups = await Promise.all(shown.map(({ key, info }) => readGroup(link, key, info)));
    return {
      groups,
      deadLetters,
      isComplete: search.isComplete,
      isCut: [shown.length, keys.length].includes(maxFound),
    };
  }
}

async function readGroup(link: Link, key: Bytes, info: GroupInfo): Promise<StreamGroup> {
  const { name, pending, lag } = info;
  const firstId = async (...args: readonly Bytes[]) => (await link.read<[string][]>(...args).catch(asEmpty))[0]?.[0];
  const [length, waitingId, pendingId] = await Promise.all([
    link.read<number>('XLEN', key).catch(asEmpty),
    lag === 0 ? undefined : firstId('XRANGE', key, `(${info['last-delivered-id']}`, '+', 'COUNT', '1'),
    pending === 0 ? undefined : firstId('XPENDING', key, name, '-', '+', '1'),
  ]);
  // The lag also counts entries that were trimmed before the group had read them.
  const waiting = lag === null ? (waitingId ? null : 0) : Math.min(lag, typeof length === 'number' ? length : lag);
  return { key, name, waiting, pending, oldestWaitingMs: ageOf(waitingId), oldestPendingMs: ageOf(pendingId) };
}

/** A worker appends `sourceKey` and `sourceGroup`, if any, `sourceId`, and perhaps `sourceError`, as text or JSON. */
async function readDeadLetters(link: Link, key: Bytes): Promise<DeadLetters | undefined> {
  const [newest] = await link.read<[string, Bytes[]][]>('XREVRANGE', key, '+', '-', 'COUNT', '1').catch(asEmpty);
  if (newest?.[1].at(-2) === 'sourceError') newest[1].length -= 2;
  const [sourceId = '', idName, group, groupName, sourceKey, keyName] = newest?.[1].slice(-6).reverse() ?? [];
  if (idName !== 'sourceId' || !/^"?\d+-\d+"?$/.test(sourceId)) return undefined;
  const text = (value: Bytes) => (sourceId.startsWith('"') ? value.slice(1, -1) : value);
  const hasSource = keyName === 'sourceKey' && groupName === 'sourceGroup';
  const source = hasSource ? { key: text(sourceKey!), group: text(group!) } : null;
  const count = await link.read<number>('XLEN', key).catch(asEmpty);
  return typeof count === 'number' ? { key, count, newestMs: ageOf(newest![0]), source } : undefined;
}

/** An id that the application has chosen, such as `1-1`, may be no date. */
function ageOf(id: string | undefined): number | null {
  const addedAtMs = Number(id?.split('-')[0]);
  return addedAtMs > Date.UTC(2001, 0) ? Math.max(0, Date.now() - addedAtMs) : null;
}
