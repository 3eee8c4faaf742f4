/** Counts the jobs of BullMQ's queues. It reads the sizes and the ends of collections, so a backlog costs nothing. */
import type { Bytes, FailedJob, JobState, Queue, Requests } from './api.js';
import { KeySearches, maxFound } from './key-search.js';
import type { Link } from './link.js';
import { hasReplyCode } from './problem.js';
import { markField, searchQueues } from './queue-search.js';

const defaultPrefix = 'bull:';
const maxFailedJobs = 10;
const maxTextLength = 500;
const maxPriorities = 16;
/** The score of a prioritized job is its priority times this, plus a counter. */
const priorityStep = 2 ** 32;
const listStates: readonly JobState[] = ['wait', 'paused', 'active'];
const states: readonly JobState[] = [
  ...listStates,
  'prioritized',
  'delayed',
  'waiting-children',
  'completed',
  'failed',
];

export class Queues {
  readonly #searches = new KeySearches(searchQueues);

  async list(link: Link, prefix: Bytes): Promise<Requests['queues']['reply']> {
    // Search `defaultPrefix` separately, so its queues appear at once, even if the user may read nothing else.
    const searches = (prefix === '' ? [defaultPrefix, ''] : [prefix]).map((searched) =>
      this.#searches.of(link, searched),
    );
    await Promise.all(searches.map((search) => search.advance(link)));
    const bases = [...new Set(searches.flatMap((search) => [...search.found]))].sort().slice(0, maxFound);
    const { denial, isComplete } = searches.at(-1)!;
    if (denial && bases.length === 0) throw denial;
    const skipForeign = (error: unknown) => (hasReplyCode(error, 'wrong-type') ? undefined : Promise.reject(error));
    const queues = await Promise.all(bases.map((base) => readQueue(link, base).catch(skipForeign)));
    for (const removedBase of bases.filter((_, i) => !queues[i]))
      for (const search of searches) search.found.delete(removedBase);
    const isCut = bases.length === maxFound || denial !== undefined;
    return { queues: queues.filter((queue) => queue !== undefined), isComplete, isCut };
  }
}

/** Reads a queue's job counts and oldest age. Returns undefined if the queue is gone. */
async function readQueue(link: Link, base: Bytes): Promise<Queue | undefined> {
  const [[mark, paused], ...sizes] = await Promise.all([
    link.read<(Bytes | null)[]>('HMGET', `${base}meta`, markField, 'paused'),
    ...states.map((state) => link.read<number>(listStates.includes(state) ? 'LLEN' : 'ZCARD', base + state)),
  ]);
  if (mark === null) return undefined;
  const jobs = Object.fromEntries(states.map((state, i) => [state, sizes[i]])) as Queue['jobs'];
  const firstPrioritizedIds = jobs.prioritized > 0 ? await firstOfEachPriority(link, base) : [];
  // Check both ends of each list for the oldest job, because `lifo` jobs are added at the opposite end.
  const listEndIds = (['wait', 'paused'] as const)
    .filter((state) => jobs[state] > 0)
    .flatMap((state) => [0, -1].map((index) => link.read<Bytes | null>('LINDEX', base + state, index)));
  const ids = [...firstPrioritizedIds, ...(await Promise.all(listEndIds))].filter((id) => id !== null);
  const ages = (await Promise.all(ids.map((id) => ageOf(link, base + id)))).filter((age) => age !== undefined);
  return { base, isPaused: paused !== null, jobs, oldestMs: ages.length === 0 ? null : Math.max(...ages) };
}

export const shortened = (text: Bytes, maxLength = maxTextLength): Bytes =>
  text.length <= maxLength ? text : `${text.slice(0, maxLength).replace(/[\ud800-\udbff]$/, '')}…`;

/** Reads a queue's most recently failed jobs. A job's score is the time of its failure. */
export async function readFailedJobs(link: Link, base: Bytes): Promise<FailedJob[]> {
  const newestFailures = await link.read<[Bytes, string][]>(
    'ZREVRANGE',
    `${base}failed`,
    0,
    maxFailedJobs - 1,
    'WITHSCORES',
  );
  return Promise.all(
    newestFailures.map(async ([id, score]) => {
      const [name, reason] = await link.read<(Bytes | null)[]>('HMGET', base + id, 'name', 'failedReason');
      return { id, name: shortened(name ?? ''), reason: shortened(reason ?? ''), time: Number(score) };
    }),
  );
}

/** Returns the first job id of each priority, starting with the least urgent, whose jobs starve first. */
async function firstOfEachPriority(link: Link, base: Bytes): Promise<Bytes[]> {
  const firstInRange = async (command: string, from: string | number, to: string) =>
    (await link.read<[Bytes, string][]>(command, `${base}prioritized`, from, to, 'WITHSCORES', 'LIMIT', 0, 1))[0];
  const ids: Bytes[] = [];
  for (let last = await firstInRange('ZREVRANGEBYSCORE', '+inf', '-inf'); last && ids.length < maxPriorities; ) {
    const start = Math.floor(Number(last[1]) / priorityStep) * priorityStep || 0;
    const [first, lastOfNextPriority] = await Promise.all([
      firstInRange('ZRANGEBYSCORE', start, '+inf'),
      firstInRange('ZREVRANGEBYSCORE', `(${start}`, '-inf'),
    ]);
    ids.push((first ?? last)[0]);
    last = lastOfNextPriority;
  }
  return ids;
}

/** Returns a job's age, excluding its scheduled delay. Otherwise a nightly job would always look a day old. */
async function ageOf(link: Link, job: Bytes): Promise<number | undefined> {
  const [addedAtMs, options] = await link.read<(Bytes | null)[]>('HMGET', job, 'timestamp', 'opts');
  return Number(addedAtMs) > 0 ? Math.max(0, Date.now() - Number(addedAtMs) - delayOf(options)) : undefined;
}

function delayOf(options: Bytes | null | undefined): number {
  try {
    return Number((JSON.parse(options ?? '{}') as { delay?: unknown }).delay) || 0;
  } catch {
    return 0;
  }
}
