/** Three programs compete for a lock and in an election. Each winner moves money in a fenced transaction. */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, type Lock } from '../../../../src/client/client.js';
import { pick, slowdown, type Workload } from '../task.js';

const accounts = ['a', 'b', 'c', 'd'].map((name) => `account/${name}`);
/** It expires in a long freeze, unless the machine is so busy that it would also expire without one. */
const lease = () => ({ ttlMs: Math.max(4_000, 1_000 * Math.round(slowdown())) });

export const start: Workload = async (task) => {
  const clients = [1, 2, 3].map(() => connect(task.scene.addresses));
  const holders = new Map<string, Lock>();

  async function hold(rule: string, db: (typeof clients)[number], lock: Lock): Promise<void> {
    try {
      if (!lock.held) return;
      const previous = holders.get(rule);
      task.expect(rule, !previous || (!previous.held && previous.token < lock.token), [previous?.token, lock.token]);
      holders.set(rule, lock);
      await db.transaction(
        async (tx) => {
          for (const amount of [-7, 7]) await tx.increment(pick(accounts), amount);
        },
        { fence: lock },
      );
      await sleep(200);
    } finally {
      await lock.release();
    }
  }

  for (const [i, db] of clients.entries()) {
    const election = () => db.election('scheduler', lease());
    task.every(300, async () => hold('a lock has one holder', db, await db.lock('report', lease())));
    task.every(300, async () => hold('an election has one leader', db, await election().campaign(`${i}`)));
  }
  task.every(300, async () => {
    const balances = (await pick(clients).getMany(accounts)).map((text) => Number(text ?? 0));
    task.expect('transfers keep their sum', balances.reduce((sum, one) => sum + one) === 0, balances);
  });
  return { stop: () => Promise.all(clients.map((db) => db.close())) };
};
