/** The client-side cache of node-redis, on each node. */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../../src/client/client.js';
import { load } from '../packages.js';
import type { Workload } from '../task.js';

const maxStaleReads = 100;

export const start: Workload = async (task) => {
  const db = connect(task.scene.addresses);
  const clients = task.scene.cluster.nodes.map(({ port }) => {
    const socket = { host: '127.0.0.1', port, reconnectStrategy: 200 };
    const options = { socket, RESP: 3, clientSideCache: { maxEntries: 100 }, disableOfflineQueue: true };
    return load('redis').createClient(options).on('error', task.failed);
  });
  await Promise.all(clients.map((client) => client.connect()));
  for (const [i, client] of clients.entries())
    task.every(300, async (n) => {
      const key = `setting/${i}/${n % 5}`;
      // The write races with the read that fills the cache.
      await Promise.all([db.set(key, `${n}`), client.get(key).catch(() => {})]);
      // An uncached read shows that the node has applied the write. So the bound is a count, and holds during faults.
      const isStale = async () =>
        (await client.sendCommand(['EXISTS', 'nothing']).then(() => client.get(key))) !== `${n}`;
      let staleReads = 0;
      for (; staleReads < maxStaleReads && (await isStale()); staleReads++) await sleep(20);
      task.expect('the cache converges', staleReads < maxStaleReads, { key, expected: n });
    });
  return { stop: () => Promise.all([db.close(), ...clients.map((client) => client.destroy())]) };
};
