/** Transactions and workers in every combination of an older release and this program as client, node and leader. */
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { connect, type Db } from '../../../src/client/client.js';
import { Cluster, hangMs, removeDirectory, runProgram, temporaryDirectory, until } from '../../support/cluster.js';
import { unpack } from '../../support/released.js';
import { root } from '../../support/sources.js';
import { rejectionOf, together } from './support.js';

const directory = temporaryDirectory();
const old = join(directory, '0.8');
const previous = join(directory, '0.9');

beforeAll(() => {
  unpack('0.8', 'program', old);
  unpack('0.9', 'program', previous);
  for (const program of [old, previous]) symlinkSync(join(root, 'node_modules'), join(program, 'node_modules'));
});

afterAll(() => removeDirectory(directory));

/** Tries to sell 40 items of 30, and waits for the calls that the functions did not await. */
async function sellOut(db: Db, prefix: string): Promise<void> {
  const shop = db.space<number>(prefix);
  const unawaited: Promise<unknown>[] = [];
  await shop.hset('stock', { 0: 15, 1: 15 });
  await together(8, async (caller) => {
    for (let n = 0; n < 5; n++)
      await db.transaction(async (transaction) => {
        const [tx, item] = [transaction.space<number>(prefix), String(caller % 2)];
        if ((await tx.hget('stock', item)) === 0) return;
        await tx.rpush('outbox', [caller]);
        unawaited.push(tx.hincrby('stock', item, -1), tx.increment('sold'));
      });
  });
  await Promise.allSettled(unawaited);
  const error = await rejectionOf(db.transaction((tx) => tx.rpush(`${prefix}sold`, ['a'])));
  const totals = [await shop.hgetall('stock'), await shop.llen('outbox'), await shop.get('sold'), error.code];
  expect(totals, prefix).toEqual([{ 0: 0, 1: 0 }, 30, 30, 'wrong-type']);
}

/** Relays 40 long entries from a stream through a list, with loops of all clients under the same consumer name. */
async function relay(clients: readonly Db[], key: string): Promise<void> {
  const stop = new AbortController();
  const loops = clients.map((db) =>
    together(4, async () => {
      for await (const { id, fields } of db.consume(key, { group: 'g', signal: stop.signal }))
        await db.transaction(async (tx) => (await tx.xack(key, 'g', [id])) && tx.rpush(`${key}/list`, [fields.n!]));
    }),
  );
  await together(40, (n) => clients[0]!.xadd(key, { n: String(n).padEnd(2_000) }));
  const popped = await together(40, (n) => clients[n % clients.length]!.blpop(`${key}/list`));
  stop.abort();
  expect(await Promise.all(loops.map(rejectionOf))).toMatchObject(clients.map(() => ({ code: 'cancelled' })));
  expect([new Set(popped).size, await clients[0]!.llen(`${key}/list`)]).toEqual([40, 0]);
}

it.each([
  ['the leader', 1],
  ['the follower', 2],
])('old and new clients get exact totals on both nodes if %s runs 0.8', async (_, oldId) => {
  const program = join(old, 'dist/cli/main.js');
  const cluster = await Cluster.start({ size: 2, steady: true, each: async (id) => (id === oldId ? { program } : {}) });
  onTestFinished(() => cluster.stop());
  const oldClient = await import(pathToFileURL(join(old, 'dist/client/client.js')).href);
  for (const { id, address } of cluster.nodes) {
    const clients = [oldClient.connect, connect].map((open): Db => open(address, { timeoutMs: hangMs }));
    for (const [at, db] of clients.entries()) await sellOut(db, `${['old', 'new'][at]} client, node ${id}/`);
    await relay(clients, `stream ${id}`);
    await Promise.all(clients.map((db) => db.close()));
  }
});

it.each([
  ['0.9', [1]],
  ['this release', [2, 3]],
])('clients of 0.9 and new ones get exact totals on all nodes when a leader of %s is killed', async (_, oldIds) => {
  const program = join(previous, 'dist/cli/main.js');
  const cluster = await Cluster.start({ size: 3, each: async (id) => (oldIds.includes(id) ? { program } : {}) });
  onTestFinished(() => cluster.stop());
  const oldClient = await import(pathToFileURL(join(previous, 'dist/client/client.js')).href);
  const clients = cluster.nodes.flatMap(({ address }) =>
    [oldClient.connect, connect].map((open): Db => open(address, { timeoutMs: hangMs })),
  );
  await until('node 1 to lead', hangMs, async () => {
    const leader = await cluster.leader();
    if (leader.id !== 1) await runProgram(['cluster', 'transfer', '1', '--at', leader.address]);
    return leader.id === 1;
  });
  let commits = 0;
  let endsAt = Number.POSITIVE_INFINITY;
  const order = (db: Db, item: string) =>
    db.transaction(async (tx) => {
      const sold = Number((await tx.hget('sold', item)) ?? 0);
      expect(await tx.hincrby('sold', item)).toBe(sold + 1);
      await tx.rpush('orders', [`${item}/${sold}`]);
    });
  const load = together(4 * clients.length, async (caller) => {
    for (; commits < endsAt; commits++) await order(clients[caller % clients.length]!, String(caller % 5));
  });
  await until('orders', hangMs, () => commits > 100);
  await cluster.node(1).kill();
  endsAt = commits + 200;
  await load;
  const [orders, sold] = [await clients[0]!.lrange('orders'), Object.values(await clients[0]!.hgetall('sold'))];
  const total = sold.reduce((sum, count) => sum + Number(count), 0);
  expect([orders.length, new Set(orders).size, total]).toEqual([commits, commits, commits]);
  await Promise.all(clients.map((db) => db.close()));
});
