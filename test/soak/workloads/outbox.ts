/** Mixed transactions with an outbox, and a worker in `consume` that acknowledges an entry together with its effect. */
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../src/client/client.js';
import { timeoutMs, type Workload } from '../task.js';

export const start: Workload = async (task) => {
  const db = connect(task.scene.addresses, { timeoutMs });
  const acknowledged: string[] = [];
  let stopping = new AbortController();

  const ship = (id: string, order: string) =>
    db.transaction(async (tx) => {
      if ((await tx.xack('shop/outbox', 'shipping', [id])) === 0) return;
      await tx.hincrby('shop/shipped', order);
    });

  async function consume(): Promise<void> {
    stopping = new AbortController();
    const options = { group: 'shipping', claimAfterMs: 5_000, signal: stopping.signal };
    for await (const { id, fields } of db.consume('shop/outbox', options))
      await task.attempt(() => ship(id, fields.order!));
  }

  async function work(): Promise<void> {
    for (; task.scene.phase !== 'over'; await sleep(200))
      if (task.scene.phase !== 'quiet')
        await consume().catch((error) =>
          task.expect('consume ends only on request', stopping.signal.aborted, `${error}`),
        );
  }

  // An idle worker still writes, when it looks for entries to claim.
  const timer = setInterval(() => task.scene.phase === 'quiet' && stopping.abort(), 200);
  void work();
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
    stop() {
      clearInterval(timer);
      stopping.abort();
      return db.close();
    },
  };
};
