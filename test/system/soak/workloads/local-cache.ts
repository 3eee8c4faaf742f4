/** Two programs cache database rows with `db.cache`, inside the full cache. A writer deletes what it changes. */
import { connect } from '../../../../src/client/client.js';
import { pick, type Workload } from '../task.js';

const maxStaleMs = 1_000;

export const start: Workload = async (task) => {
  const clients = [1, 2].map(() => connect(task.scene.addresses));
  const caches = clients.map((db) => db.cache<number>('cache/rows/', { ttlMs: 600_000, maxStaleMs, timeoutMs: 5_000 }));
  const rows = [...'abcde'].map((key) => ({ key, version: 0, deletions: [] as { version: number; at: number }[] }));
  task.every(1_000, async () => {
    const row = pick(rows);
    const version = ++row.version;
    await pick(caches).delete(row.key);
    row.deletions.push({ version, at: performance.now() });
  });
  for (const cache of caches)
    task.every(100, async () => {
      const row = pick(rows);
      const oldest = row.deletions.findLast(({ at }) => at < performance.now() - maxStaleMs)?.version ?? 0;
      const fallbacks = () => cache.stats.unavailable + cache.stats.refused;
      const before = fallbacks();
      const found = await cache.getOrSet(row.key, () => row.version).catch(String);
      task.expect('each call answers within the bound on staleness', Number(found) >= oldest, { oldest, found });
      task.peak('local hits of one program', cache.stats.localHits);
      if (fallbacks() > before) throw new Error('the cache answered without the cluster');
    });
  return { stop: () => Promise.all(clients.map((db) => db.close())) };
};
