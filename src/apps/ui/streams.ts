/** Finds streams, with their consumer groups and dead letters, and reads each backlog at a cost that does not grow. */
import { retryOwner } from '../../client/messaging/repeats.js';
import type { Bytes, DeadLetters, Requests, StreamGroup } from './api.js';
import { KeySearches, maxFound, type SearchPage, workPerCommand } from './key-search.js';
import { globOf, type Link } from './link.js';
import { hasReplyCode } from './problem.js';
import { isQueue } from './queue-search.js';
import { shortened } from './queues.js';
import { Schedules } from './schedules.js';

const pageKeys = 1_000;
const maxConsumers = 100;
const maxErrorLength = 1_000;

interface GroupInfo {
  readonly name: Bytes;
  readonly pending: number;
  readonly lag: number;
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
  if (groups.length > 0 || deadLetters) return { key, groups, deadLetters, backlog: undefined };
  const waiting = await link.read<number>('XLEN', key).catch(asEmpty);
  if (typeof waiting !== 'number' || waiting === 0 || (await isEventLog(link, key))) return undefined;
  const oldestWaitingMs = ageOf(await firstId(link, 'XRANGE', key, '-', '+', 'COUNT', '1'));
  const backlog = { key, name: null, waiting, oldestWaitingMs, pending: 0, retries: 0, oldestPendingMs: null };
  return { key, groups, deadLetters, backlog };
}

/** Whether this is the stream in which a BullMQ queue logs its events. */
const isEventLog = async (link: Link, key: Bytes): Promise<boolean> =>
  key.endsWith(':events') && (await isQueue(link, key.slice(0, -'events'.length)).catch(asEmpty)) === true;

const searchPage: SearchPage<string> = async (link, { prefix }, cursor = '0') => {
  const options = ['MATCH', `${globOf(prefix)}*`, 'COUNT', pageKeys, 'TYPE', 'stream'];
  const [next, keys] = await link.read<[string, Bytes[]]>('SCAN', cursor, ...options);
  const streams = await Promise.all(keys.map((key) => readStream(link, key)));
  return {
    found: keys.filter((_, i) => streams[i] && !streams[i].backlog),
    // Streams without a group may be logs that no worker will read.
    extras: keys.filter((_, i) => streams[i]?.backlog),
    work: pageKeys + workPerCommand * (1 + 4 * keys.length),
    next: next === '0' ? undefined : next,
  };
};

export class Streams {
  readonly #searches = new KeySearches(searchPage);
  readonly #schedules = new Schedules();

  async list(link: Link, prefix: Bytes): Promise<Requests['streams']['reply']> {
    const search = this.#searches.of(link, prefix);
    await search.advance(link);
    const keys = [...new Set([...search.found, ...search.extras])].sort();
    const streams = await Promise.all(keys.map((key) => readStream(link, key)));
    for (const [i, key] of keys.entries()) {
      if (!streams[i]) search.found.delete(key);
      if (!streams[i] || search.found.has(key)) search.extras.delete(key);
    }
    const shown = streams
      .flatMap((one) => one?.groups.map((info) => ({ key: one.key, info })) ?? [])
      .slice(0, maxFound);
    const deadLetters = streams.flatMap((one) => one?.deadLetters ?? []);
    const groups = await Promise.all(shown.map(({ key, info }) => readGroup(link, key, info)));
    const backlogs = streams.flatMap((one) => one?.backlog ?? []);
    groups.push(...backlogs);
    const { schedules, isComplete } = await this.#schedules.list(
      link,
      prefix,
      groups.map(({ key }) => key),
    );
    return {
      groups,
      schedules,
      deadLetters,
      isComplete: search.isComplete && isComplete,
      isCut: [shown.length, search.found.size, search.extras.size, schedules.length].includes(maxFound),
    };
  }
}

const firstId = async (link: Link, ...args: readonly Bytes[]) =>
  (await link.read<[string][]>(...args).catch(asEmpty))[0]?.[0];

async function readGroup(link: Link, key: Bytes, info: GroupInfo): Promise<StreamGroup> {
  const { name, lag } = info;
  const [waitingId, delivered] = await Promise.all([
    lag === 0 ? undefined : firstId(link, 'XRANGE', key, `(${info['last-delivered-id']}`, '+', 'COUNT', '1'),
    readPending(link, key, info),
  ]);
  return { key, name, waiting: lag, oldestWaitingMs: ageOf(waitingId), ...delivered };
}

type PendingSummary = [count: number, first: string | null, last: string | null, consumers: [Bytes, string][] | null];

/** Counts waiting retries separately, because an old pending entry suggests a stuck worker. */
async function readPending(link: Link, key: Bytes, { name, pending }: GroupInfo) {
  const [total = pending, oldestId, , consumers] =
    pending === 0 ? [] : await link.read<PendingSummary>('XPENDING', key, name).catch(asEmpty);
  const retries = Number(consumers?.find(([consumer]) => consumer === retryOwner)?.[1] ?? 0);
  if (retries === 0) return { pending: total, retries, oldestPendingMs: ageOf(oldestId ?? undefined) };
  const workers = consumers!.filter(([consumer]) => consumer !== retryOwner).slice(0, maxConsumers);
  const ids = await Promise.all(workers.map(([worker]) => firstId(link, 'XPENDING', key, name, '-', '+', '1', worker)));
  const ages = ids.flatMap((id) => ageOf(id) ?? []);
  return { pending: total - retries, retries, oldestPendingMs: ages.length === 0 ? null : Math.max(...ages) };
}

/** A worker appends `sourceKey` and `sourceGroup`, if any, `sourceId`, and perhaps `sourceError`, as text or JSON. */
async function readDeadLetters(link: Link, key: Bytes): Promise<DeadLetters | undefined> {
  const [newest] = await link.read<[string, Bytes[]][]>('XREVRANGE', key, '+', '-', 'COUNT', '1').catch(asEmpty);
  const sourceError = newest?.[1].at(-2) === 'sourceError' ? newest[1].splice(-2)[1] : undefined;
  const [sourceId = '', idName, group, groupName, sourceKey, keyName] = newest?.[1].slice(-6).reverse() ?? [];
  if (idName !== 'sourceId' || !/^"?\d+-\d+"?$/.test(sourceId)) return undefined;
  const text = (value: Bytes) => (sourceId.startsWith('"') ? unquoted(value) : value);
  const hasSource = keyName === 'sourceKey' && groupName === 'sourceGroup';
  const source = hasSource ? { key: text(sourceKey!), group: text(group!) } : null;
  const error = sourceError === undefined ? null : shortened(text(sourceError), maxErrorLength);
  const count = await link.read<number>('XLEN', key).catch(asEmpty);
  return typeof count === 'number' ? { key, count, newestMs: ageOf(newest![0]), source, error } : undefined;
}

/** The content of a JSON string. Any other text stays as it is. */
function unquoted(text: Bytes): Bytes {
  try {
    return text.startsWith('"') ? (JSON.parse(text) as Bytes) : text;
  } catch {
    return text;
  }
}

/** An id that the application has chosen, such as `1-1`, may be no date. */
function ageOf(id: string | undefined): number | null {
  const addedAtMs = Number(id?.split('-')[0]);
  return addedAtMs > Date.UTC(2001, 0) ? Math.max(0, Date.now() - addedAtMs) : null;
}
