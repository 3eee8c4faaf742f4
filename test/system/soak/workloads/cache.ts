/** A full cache beside keys that must stay. Values are numbered. */
import { until } from '../../../support/cluster.js';
import { limitsMiB } from '../nodes.js';
import { ioredis } from '../packages.js';
import { pick, timeoutMs, type Workload } from '../task.js';

/** `value` 0: absent. A write whose outcome is unknown may take effect at any time, once. */
const ledger = (prefix: string, length: number) =>
  Array.from({ length }, (_, n) => ({ key: `${prefix}${n}`, value: 0, unknown: new Set<number>() }));
type Entry = ReturnType<typeof ledger>[number];

export const start: Workload = async (task) => {
  const redis = ioredis(task);
  const [cached, kept] = [ledger('cache/', 1_500), ledger('kept/', 200)];
  let last = 0;

  async function write(entry: Entry, bytes: number): Promise<boolean> {
    const value = ++last;
    entry.unknown.add(value);
    await redis.set(entry.key, `${value}`.padEnd(bytes));
    entry.value = value;
    return entry.unknown.delete(value);
  }

  async function read(entry: Entry): Promise<void> {
    const found = Number(await redis.get(entry.key));
    const isRight = found === entry.value || entry.unknown.delete(found);
    const observed = { key: entry.key, expected: entry.value, found };
    if (kept.includes(entry)) task.expect('keys outside the cache stay', isRight, observed);
    else task.expect('no older value comes back', isRight || found === 0, observed);
    if (!isRight && found === 0) task.count('found evicted');
    entry.value = found;
  }

  const filling = cached.slice(0, 2 * limitsMiB[0]);
  for (const entry of filling) await until('the cache fills', timeoutMs, () => write(entry, 520_000));
  task.every(100, async (n) => {
    await write(pick(cached), n % 100 === 0 ? 3_000_000 : pick([1_000, 20_000, 200_000]));
    await Promise.all([read(pick(cached)), read(pick(kept))]);
    await write(pick(kept), 1_000);
  });
  return {
    async check() {
      for (const entry of [...kept, ...filling]) await until('a read', timeoutMs, () => read(entry).then(() => true));
      task.expect('the cache was full', task.counts.has('found evicted'), 'no eviction');
    },
    stop: () => redis.disconnect(),
  };
};
