/**
 * Finds and reads the jobs of `schedule`, whose two keys src/client/messaging/schedule.ts describes. It searches for
 * those keys, because their stream may not exist yet. It reads only sizes and the first jobs, however many wait.
 */
import { scheduleKeys } from '../../client/messaging/schedule.js';
import type { Bytes, Schedule, ScheduledJob } from './api.js';
import { KeySearches, maxFound, type SearchPage, workPerCommand } from './key-search.js';
import { globOf, type Link, toBuffer } from './link.js';
import { hasReplyCode } from './problem.js';
import { shortened } from './queues.js';

const pageKeys = 1_000;
const maxJobs = 10;
const maxFields = 20;
const maxJobBytes = 16 * 1024;
const maxDateMs = 8.64e15;

/** A key of another type counts as `empty`. Undefined if the user may not read it, or the reply is too large. */
function readOr<T>(empty: T, reply: Promise<T>): Promise<T | undefined> {
  return reply.catch((error: unknown) => {
    if (hasReplyCode(error, 'wrong-type')) return empty;
    if (hasReplyCode(error, 'denied') || hasReplyCode(error, 'too-large')) return undefined;
    throw error;
  });
}

function readSizes(link: Link, key: Bytes) {
  const [due, jobs] = scheduleKeys(key);
  return Promise.all([readOr(0, link.read<number>('ZCARD', due)), readOr(0, link.read<number>('HLEN', jobs))]);
}

const searchPage: SearchPage<string> = async (link, { prefix }, cursor = '0') => {
  const options = ['MATCH', `${globOf(prefix)}*([ds]*)`, 'COUNT', pageKeys];
  const [next, keys] = await link.read<[string, Bytes[]]>('SCAN', cursor, ...options);
  const streams = [...new Set(keys.flatMap((key) => /^(.*)\((?:due|scheduled)\)$/s.exec(key)?.[1] ?? []))];
  const sizes = await Promise.all(streams.map((key) => readSizes(link, key)));
  return {
    found: streams.filter((_, i) => sizes[i]!.some(Boolean)),
    work: pageKeys + workPerCommand * (1 + 2 * streams.length),
    next: next === '0' ? undefined : next,
  };
};

export class Schedules {
  readonly #searches = new KeySearches(searchPage);

  /** The keys vanish whenever no job waits, so those of `knownStreams` are read without waiting for the search. */
  async list(link: Link, prefix: Bytes, knownStreams: readonly Bytes[]) {
    const search = this.#searches.of(link, prefix);
    await search.advance(link);
    const keys = [...new Set([...search.found, ...knownStreams])].sort();
    const all = await Promise.all(keys.map((key) => readSchedule(link, key)));
    for (const [i, key] of keys.entries()) if (!all[i]) search.found.delete(key);
    const schedules = all.filter((one) => one !== undefined).slice(0, maxFound);
    return { schedules, isComplete: search.isComplete };
  }
}

async function readSchedule(link: Link, key: Bytes): Promise<Schedule | undefined> {
  const sizes = await readSizes(link, key);
  if (!sizes.some(Boolean)) return undefined;
  // The first job may have come between the two reads, or the last one gone.
  const [times, jobs] = sizes.includes(0) ? await readSizes(link, key) : sizes;
  const count = times || jobs;
  if (!count) return undefined;
  const [dueKey, jobsKey] = scheduleKeys(key);
  const [first] = (await readOr([], readEarliest(link, dueKey, 1))) ?? [];
  const missingKey = times === 0 ? dueKey : jobs === 0 ? jobsKey : null;
  return { key, count, nextTime: first?.time ?? null, missingKey };
}

async function readEarliest(link: Link, dueKey: Bytes, count: number) {
  const rows = await link.read<[Bytes, string][]>('ZRANGE', dueKey, 0, count - 1, 'WITHSCORES');
  return rows.map(([name, score]) => ({ name, time: Math.abs(Number(score)) <= maxDateMs ? Number(score) : null }));
}

async function readUntimed(link: Link, jobsKey: Bytes) {
  const [, names] = await link.read<[string, Bytes[]]>('HSCAN', jobsKey, 0, 'COUNT', maxJobs, 'NOVALUES');
  return names.slice(0, maxJobs).map((name) => ({ name, time: null }));
}

/** Reads the jobs that are due first, or any jobs if their times are missing. */
export async function readScheduledJobs(link: Link, key: Bytes): Promise<ScheduledJob[]> {
  const [dueKey, jobsKey] = scheduleKeys(key);
  const earliest = await readOr([], readEarliest(link, dueKey, maxJobs));
  const jobs = earliest?.length ? earliest : await readOr([], readUntimed(link, jobsKey));
  return Promise.all(
    (jobs ?? []).map(async ({ name, time }) => {
      const bytes = (await readOr(0, link.read<number>('HSTRLEN', jobsKey, name))) ?? 0;
      const isLarge = bytes > maxJobBytes;
      const job = isLarge ? null : await readOr(null, link.read<Bytes | null>('HGET', jobsKey, name));
      const fields = fieldsOf(job ?? '');
      const isCut = isLarge || fields.length > maxFields;
      return { name: shortened(name), time, fields: fields.slice(0, maxFields), bytes, isCut };
    }),
  );
}

/** Splits a job into fields and values, whose lengths count bytes. A damaged job has none. */
function fieldsOf(job: Bytes): [Bytes, Bytes][] {
  const texts: Bytes[] = [];
  for (let rest = job; rest !== ''; ) {
    const header = /^(\d+):/.exec(rest);
    if (!header) return [];
    let end = header[0].length;
    let bytesLeft = Number(header[1]);
    for (const character of rest.slice(end)) {
      if (bytesLeft <= 0) break;
      bytesLeft -= character < '\x80' ? 1 : toBuffer(character).length;
      end += character.length;
    }
    if (bytesLeft !== 0) return [];
    texts.push(shortened(rest.slice(header[0].length, end)));
    rest = rest.slice(end);
  }
  return texts.length % 2 ? [] : texts.flatMap((text, i) => (i % 2 ? [] : [[text, texts[i + 1]!]]));
}
