/**
 * Finds the queues of BullMQ under a prefix. All keys of a queue begin with its base, `PREFIX:NAME:`, where PREFIX may
 * have colons, and the hash `meta` among them marks it.
 *
 * Invariant: the search jumps over the rest of a queue that a page ends in, so a queue costs at most one page, however
 * many jobs it has.
 */
import type { Bytes } from './api.js';
import { type SearchPage, workPerCommand } from './key-search.js';
import { type KeyPage, type Link, prefixEnd } from './link.js';

const maxBaseParts = 8;
/** Bounds of the page size, which grows while no queue is found. */
const minPageKeys = 16;
const maxPageKeys = 2_000;

export const searchQueues: SearchPage<{ from: Bytes; limit: number }> = async (link, search, cursor) => {
  const { prefix, found: known } = search;
  const { from = prefix, limit = minPageKeys } = cursor ?? {};
  const { keys, next } = await link.read<KeyPage>('RANGE', from, prefixEnd(prefix), 'LIMIT', limit);
  const parts = next?.split(':').slice(0, -1).slice(0, maxBaseParts) ?? [];
  const enclosingBases = parts.map((_, i) => `${parts.slice(0, i + 1).join(':')}:`).slice(1);
  const listedBases = keys.filter((key) => key.endsWith(':meta')).map((key) => key.slice(0, -'meta'.length));
  const candidates = [...listedBases, ...enclosingBases].filter((base) => base.startsWith(prefix) && !known.has(base));
  const areQueues = await Promise.all(candidates.map((base) => isQueue(link, base)));
  const found = candidates.filter((_, i) => areQueues[i]);
  const work = keys.length + workPerCommand * (1 + candidates.length);
  const queue = enclosingBases.find((base) => known.has(base) || found.includes(base));
  if (next === null || queue === prefix) return { found, work, next: undefined };
  if (queue) return { found, work, next: { from: prefixEnd(queue), limit: minPageKeys } };
  return { found, work, next: { from: next, limit: Math.min(maxPageKeys, 4 * limit) } };
};

/** The `meta` field that identifies a queue. BullMQ writes it when the queue is opened or gets its first job. */
export const markField = 'opts.maxLenEvents';

export const isQueue = async (link: Link, base: Bytes): Promise<boolean> =>
  (await link.read('TYPE', `${base}meta`)) === 'hash' && (await link.read('HEXISTS', `${base}meta`, markField)) === 1;
