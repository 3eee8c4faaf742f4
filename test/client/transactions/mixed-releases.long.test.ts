/** Transactions and workers in every combination of release 0.8 and this program as client, node and leader. */
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { connect, type Db } from '../../../src/client/client.js';
import { Cluster, hangMs, removeDirectory, temporaryDirectory } from '../../support/cluster.js';
import { unpack } from '../../support/released.js';
import { root } from '../../support/sources.js';
import { rejectionOf, together } from './support.js';

const directory = temporaryDirectory();
const old = join(directory, 'released');

beforeAll(() => {
  unpack('920fb33', 'program', old);
  symlinkSync(join(root, 'node_modules'), join(old, 'node_modules'));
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
