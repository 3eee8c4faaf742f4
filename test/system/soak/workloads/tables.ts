/** Two releases of an application write one table, while the newer one builds and the older one drops an index. */
import { connect, type DistributedError, defineTable, unchecked } from '../../../../src/client/client.js';
import { timeoutMs, type Workload } from '../task.js';

const options = { schema: unchecked<{ id: string; seat: number; row: number }>(), unique: { seat: ['seat'] } } as const;
const Old = defineTable('tables/tickets', options);
const New = defineTable('tables/tickets', { ...options, indexes: { byRow: ['row'] } });

export const start: Workload = async (task) => {
  const db = connect(task.scene.addresses, { timeoutMs });
  for (const [at, tickets] of [db.table(Old), db.table(New)].entries())
    task.every(300, async (n) => {
      const ticket = { id: `${n % 40}`, seat: (7 * n + at) % 60, row: n % 5 };
      await tickets.put(ticket, n % 3 ? {} : { ttlMs: 5_000 }).catch((error: DistributedError) => {
        if (error.code !== 'duplicate') throw error;
        task.count('duplicates');
      });
    });
  task.every(10_000, async () => {
    await db.table(Old).sync({ prune: ['byRow'] });
    await db.table(New).sync();
  });
  return {
    async check() {
      await db.table(New).sync();
      const { records, ...damage } = await db.table(New).verify();
      const isExact = records > 0 && damage.missing + damage.extra + damage.invalid.length === 0;
      task.expect('the indexes match the records', isExact, damage);
      const seats = (await db.table(New).page('byRow')).items.map(({ seat }) => seat);
      task.expect('no seat has two tickets', new Set(seats).size === seats.length, seats);
    },
    stop: () => db.close(),
  };
};
