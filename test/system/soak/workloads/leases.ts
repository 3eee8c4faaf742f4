/** Two programs meet inside the computation of `getOrSet`, where only its lease keeps the cache correct. */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../../src/client/client.js';
import type { Workload } from '../task.js';

export const start: Workload = async (task) => {
  const clients = [1, 2].map(() => connect(task.scene.addresses));
  const caches = clients.map((db) => db.cache<string>('cache/leases/', { ttlMs: 600_000, timeoutMs: 5_000 }));
  task.every(500, async (n) => {
    const [key, reader, writer] = [`deleted/${n}`, caches[0]!, caches[1]!];
    await reader.getOrSet(key, () => writer.delete(key).then(() => 'outdated'));
    task.expect('a delete discards a running computation', (await writer.get(key)) === undefined, key);
  });
  task.every(500, async (n) => {
    const values = await Promise.all(caches.map((cache, i) => cache.getOrSet(`shared/${n}`, () => sleep(100, `${i}`))));
    // This is allowed during an outage, so it is a failure and not a violation.
    if (values[0] !== values[1]) throw new Error('both programs computed the value');
  });
  return { stop: () => Promise.all(clients.map((db) => db.close())) };
};
