/** An archive with the histories of several clusters never passes an empty replacement off as the lost cluster. */
import { beforeAll, expect, it } from 'vitest';
import { type FeedPart, putBase, putSegment } from '../../../src/apps/archive/objects.js';
import type { Target } from '../../../src/apps/archive/plan.js';
import { successorId } from '../../../src/core/replica/membership/lineage.js';
import { realEnv } from '../../../src/shared/env/real.js';
import { SimCluster } from '../../../src/testing/sim/cluster.js';
import { BackupClient } from '../../../tools/sim/backup-client.js';
import { FeedClient } from '../../../tools/sim/feed-client.js';
import { MemoryStorage } from './memory-storage.js';
import { valuesAt } from './states.js';

/** Like a young cluster, it has an empty base and all its keys in a segment. Returns a function that archives it. */
async function record(keys: number, valueBytes = 1, rounds = 1) {
  const cluster = new SimCluster(`${keys}`, ['wasm']);
  cluster.startAll();
  const node = await cluster.leader();
  const parts: FeedPart[] = [];
  const feed = new FeedClient(cluster, node, { onMark: (mark, entries) => parts.push({ mark, entries }) });
  await cluster.until(() => parts.length > 0);
  const saver = new BackupClient(cluster, node);
  await cluster.until(() => saver.isOver);
  for (let i = 0; i < keys * rounds; i++) await cluster.ask(node, `SET key${i % keys} ${'v'.repeat(valueBytes)}`);
  await cluster.sleep(2_500);
  return async (storage: MemoryStorage, id: string, laterMs: number) => {
    const { header, chunks } = await saver.backup();
    await putBase({ storage, keys: {} }, { header: { ...header, cluster: id, savedMs: laterMs }, chunks });
    const dated = parts.map((part) => ({ ...part, mark: { ...part.mark, dateMs: laterMs + 1_000 } }));
    await putSegment({ storage, keys: {} }, id, feed.answer!.after!, dated);
  };
}

const kinds = {
  full: [40],
  similar: [25],
  empty: [0],
  /** A health check makes its objects larger than those of `full`. */
  busy: [1, 1, 200],
  fewLargeKeys: [1, 50_000],
} as const;
type Kind = keyof typeof kinds;
const recorded = new Map<string, Awaited<ReturnType<typeof record>>>();
beforeAll(async () => {
  for (const [kind, [keys, bytes, rounds]] of Object.entries(kinds))
    recorded.set(kind, await record(keys, bytes, rounds));
});

const [a, b, c] = ['a', 'b', 'c'].map((digit) => digit.repeat(32)) as [string, string, string];
const childOf = (id: string): string => successorId(id, realEnv().random);
const dayMs = 86_400_000;
const startMs = Date.UTC(2100, 0);

/** Each history lies a day after the one before. */
async function archiveOf(...histories: readonly (readonly [string, Kind])[]) {
  const storage = new MemoryStorage();
  for (const [day, [id, kind]] of histories.entries()) await recorded.get(kind)!(storage, id, startMs + day * dayMs);
  const told: string[] = [];
  const keysAt = async (target: Target = {}) => Object.keys(await valuesAt({ storage, keys: {} }, target, told)).length;
  return { storage, told, keysAt };
}

it.each([
  ['full', 'empty'],
  ['full', 'busy'],
  ['full', 'fewLargeKeys'],
  ['fewLargeKeys', 'busy'],
] as const)('asks for --cluster if the archive holds an earlier cluster (%s) and its replacement (%s)', async (lost, replacement) => {
  const { keysAt } = await archiveOf([a, lost], [b, replacement]);
  const error = new RegExp(`pass --cluster ${a} for the earlier cluster \\(${kinds[lost][0]} key.*--cluster ${b}`);
  await expect(keysAt()).rejects.toThrow(error);
  await expect(keysAt({ until: startMs + dayMs })).rejects.toThrow(error);
  expect([await keysAt({ cluster: 'a' }), await keysAt({ until: startMs + 1_000 })]).toEqual(
    Array(2).fill(kinds[lost][0]),
  );
  expect(await keysAt({ cluster: 'b' })).toBe(kinds[replacement][0]);
});

it('suggests the lost cluster even after several empty or restored replacements', async () => {
  for (const id of [c, childOf(b)]) {
    const { keysAt } = await archiveOf([a, 'full'], [b, 'empty'], [id, 'empty']);
    await expect(keysAt()).rejects.toThrow(`pass --cluster ${a} for the earlier`);
  }
});

it('asks for --cluster if the lost cluster cannot be read', async () => {
  const { storage, keysAt } = await archiveOf([a, 'fewLargeKeys'], [b, 'empty']);
  for (const key of storage.objects.keys()) if (key.startsWith(a)) storage.objects.set(key, Buffer.alloc(10_000));
  await expect(keysAt()).rejects.toThrow(new RegExp(`--cluster ${a} .*could not be read`));
});

it('chooses the later of two clusters of similar size, and mentions the earlier cluster', async () => {
  const { keysAt, told } = await archiveOf([a, 'full'], [b, 'similar']);
  expect(await keysAt()).toBe(25);
  expect(told[0]).toMatch(new RegExp(`also holds cluster ${a}, up to 2100-01-01T00:00:01.000Z \\(\\d.*B\\)`));
  expect(await keysAt({ cluster: a })).toBe(40);
  expect(told[2]).toContain(`also holds cluster ${b}`);
});

it('chooses a small cluster over a large cluster from which it descends through restores', async () => {
  const ids = [a];
  while (ids.length < 5) ids.push(childOf(ids.at(-1)!));
  const { keysAt } = await archiveOf(...ids.map((id) => [id, id === a ? 'full' : 'empty'] as const));
  expect(await keysAt()).toBe(0);
});

it('mentions the lost cluster if its replacement has no base yet', async () => {
  const { storage, keysAt, told } = await archiveOf([a, 'full'], [b, 'empty']);
  for (const key of storage.objects.keys()) if (key.startsWith(`${b}/base`)) storage.objects.delete(key);
  await expect(keysAt()).rejects.toThrow('it has no base');
  expect(told[0]).toContain(`holds cluster ${a}`);
});
