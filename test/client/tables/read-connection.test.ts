/** Pages beside the pending writes of their own client. */
import { expect, it } from 'vitest';
import { inCluster, type Tapped, tapped } from '../coordination/support.js';
import { asUser, onOneNode, untilArrived } from '../messaging/support.js';
import { idsOf, Users, userOf } from './support.js';

type Cluster = Parameters<typeof tapped>[0];

/** Calls `before`, and reads a page, while an insert awaits its commit. Returns whether the page has the record. */
async function seesInsert(cluster: Cluster, client: Tapped, n: number, before = () => {}) {
  const users = client.db.table(Users);
  const inserted = users.insert(userOf(n));
  await untilArrived(cluster, client, 'ATOMIC');
  before();
  const ids = idsOf(await users.page('email'));
  await inserted;
  expect(ids).toContain(`u${n - 1}`);
  return ids.includes(`u${n}`);
}

/** Makes the client open its second connection. */
async function prepared(cluster: Cluster, client = tapped(cluster)): Promise<Tapped> {
  for (const n of [0, 1]) await client.db.table(Users).insert(userOf(n));
  await client.db.table(Users).page('email');
  const connections = client.wires.length;
  expect(await seesInsert(cluster, client, 2)).toBe(true);
  await cluster.sleep(100);
  expect(client.wires).toHaveLength(connections + 1);
  return client;
}

it('a page overtakes a pending write to a table, but no other write', () =>
  inCluster(async (cluster) => {
    const client = await prepared(cluster);
    expect(await seesInsert(cluster, client, 3)).toBe(false);
    expect(await seesInsert(cluster, client, 4, () => void client.db.set('a', 'b'))).toBe(true);
    expect(await seesInsert(cluster, client, 5)).toBe(false);
    const connections = async () =>
      `${await Promise.all(cluster.nodes.map((node) => cluster.ask(node, 'CLIENT LIST')))}`;
    expect(await connections()).toContain(client.host.name);
    await client.db.close();
    await cluster.sleep(1_000);
    expect(await connections()).not.toContain(client.host.name);
  }));

it('the second connection has the login and the database of its client', () =>
  onOneNode(async ({ db }, cluster) => {
    await asUser(cluster, db, 'resetkeys ~app/* -@admin');
    const client = await prepared(
      cluster,
      tapped(cluster, { user: 'app', password: 'an example password', database: 2 }),
    );
    expect(await seesInsert(cluster, client, 3)).toBe(false);
  }));

it.each(['kill', 'partition'] as const)('a page on the second connection survives a %s of its node', (fault) =>
  inCluster(async (cluster) => {
    const client = await prepared(cluster);
    const node = cluster.nodes.find(({ host }) => host.name === client.wires.at(-1)!.address.host)!;
    await seesInsert(cluster, client, 3, () => cluster[fault](node));
    await cluster.sleep(10_000);
    await seesInsert(cluster, client, 4);
    await cluster.sleep(1_000);
    expect(await seesInsert(cluster, client, 5)).toBe(false);
  }));

it('with stale reads, a page stays on the connection of the writes', () =>
  inCluster(
    async (cluster) => {
      const client = tapped(cluster);
      for (const n of [0, 1]) await client.db.table(Users).insert(userOf(n));
      for (const n of [2, 3, 4]) expect(await seesInsert(cluster, client, n)).toBe(true);
    },
    { options: { read: 'stale' } },
  ));
