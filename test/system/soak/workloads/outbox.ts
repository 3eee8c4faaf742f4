/** Mixed transactions with an outbox, and a worker in `consume` that acknowledges an entry together with its effect. */
import { connect } from '../../../../src/client/client.js';
import { timeoutMs, type Workload } from '../task.js';

export const start: Workload = async (task) => {
  const db = connect(task.scene.addresses, { timeoutMs });
  const acknowledged: string[] = [];

  const ship = (id: string, order: string) =>
    db.transaction(async (tx) => {
      if ((await tx.xack('shop/outbox', 'shipping', [id])) === 0) return;
      await tx.hincrby('shop/shipped', order);
    });

  task.worker(async (signal) => {
    for await (const { id, fields } of db.consume('shop/outbox', { group: 'shipping', claimAfterMs: 5_000, signal }))
      await task.attempt(() => ship(id, fields.order!));
  });
  for (const buyer of ['ann', 'bob'])
    task.every(500, async (n) => {
      const order = `${buyer}-${n}`;
      await db.transaction(async (tx) => {
        await tx.set('shop/sold', `${Number((await tx.get('shop/sold')) ?? 0) + 1}`);
        await tx.rpush('shop/orders', [order]);
        await tx.xadd('shop/outbox', { order });
      });
      acknowledged.push(order);
    });
  return {
    async check() {
      const orders = await db.lrange('shop/orders');
      const [stored, sold] = [new Set(orders), Number(await db.get('shop/sold'))];
      task.expect('each order is counted and stored once', sold === orders.length && sold === stored.size, sold);
      for (const order of acknowledged) task.expect('no acknowledged order is lost', stored.has(order), order);
      const shipped = async () => Object.entries(await db.hgetall('shop/shipped'));
      await task.eventually('the worker empties the outbox', async () => (await shipped()).length >= sold);
      for (const [order, times] of await shipped())
        task.expect('each order is shipped once', stored.has(order) && times === '1', { order, times });
    },
    stop: () => db.close(),
  };
};
