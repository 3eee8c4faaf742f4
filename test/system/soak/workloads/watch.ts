/** Optimistic locking: two clients on random nodes watch one key, and then both try to write it. */
import { ioredisAt, neverReconnect } from '../packages.js';
import { pick, type Workload } from '../task.js';

export const start: Workload = async (task) => {
  task.every(300, async (n) => {
    const key = `seat/${n % 50}`;
    const clients = [1, 2].map(() => ioredisAt(task, pick(task.scene.cluster.nodes), neverReconnect));
    try {
      await Promise.all(clients.map((client) => client.watch(key)));
      const replies = await Promise.all(clients.map((client) => client.multi().hincrby(key, 'sold', 1).exec()));
      const commits = replies.filter((reply) => reply !== null && reply[0][0] === null).length;
      task.expect('at most one of two transactions commits', commits <= 1, { key, replies });
      if (commits === 0) throw new Error('neither transaction committed');
    } finally {
      for (const client of clients) client.disconnect();
    }
  });
  return {};
};
