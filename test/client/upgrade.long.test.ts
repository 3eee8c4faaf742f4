/** Transactions of `connect` in a cluster whose members run release 0.7 and this program. */
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { parseAddress } from '../../src/client/address.js';
import type { Transaction } from '../../src/client/client.js';
import { Connection } from '../../src/client/connection.js';
import type { Platform } from '../../src/client/core/platform.js';
import { realPlatform } from '../../src/client/core/real-platform.js';
import { Db, startEngine } from '../../src/client/db/db.js';
import { Cluster, hangMs, type NodePlace, removeDirectory, temporaryDirectory } from '../support/cluster.js';
import { unpack } from '../support/released.js';
import { root } from '../support/sources.js';

const folder = temporaryDirectory();
/** In each cluster, node 1 leads and node 2 follows. */
const clusters = {} as Record<'oldLeader' | 'oldFollower', Cluster>;

beforeAll(async () => {
  const directory = join(folder, 'released');
  unpack('0.7', 'program', directory);
  symlinkSync(join(root, 'node_modules'), join(directory, 'node_modules'));
  const program = join(directory, 'dist/cli/main.js');
  const start = (oldId: number) =>
    Cluster.start({ size: 2, steady: true, each: async (id) => (id === oldId ? { program } : {}) });
  clusters.oldLeader = await start(1);
  clusters.oldFollower = await start(2);
}, 2 * hangMs);

afterAll(async () => {
  await Promise.all(Object.values(clusters).map((cluster) => cluster.stop()));
  removeDirectory(folder);
});

/** A client that stays with this node. With `losesReply`, its connection breaks at the first refusal of a COMMIT. */
function open({ address }: NodePlace, losesReply = false): { db: Db; hasLost(): boolean } {
  const real = realPlatform(Connection.open);
  let hasLost = false;
  const openWire: Platform['open'] = async (...args) => {
    const wire = await real.open(...args);
    const on = wire.on.bind(wire);
    wire.on = ({ reply, closed }) =>
      on({
        closed,
        reply(line) {
          if (!losesReply || hasLost || !/^(\d+ )?ERR unsupported/.test(String(line))) return reply(line);
          hasLost = true;
          on({ reply() {}, closed() {} });
          wire.close();
          closed('the connection broke');
        },
      });
    return wire;
  };
  const place = { platform: { ...real, open: openWire }, addresses: [parseAddress(address)], isAlone: true } as const;
  const db = new Db(startEngine('db', place, { timeoutMs: hangMs }));
  onTestFinished(() => db.close());
  return { db, hasLost: () => hasLost };
}

// This test comes first, so that the node has not yet learned that its leader is old.
it('a transaction that reads a collection and writes a string commits with a 0.7 leader', async () => {
  const { db } = open(clusters.oldLeader.node(2));
  await db.hset('prices', { apple: '3' });
  await db.transaction(async (tx) => tx.set('price', (await tx.hget('prices', 'apple'))!));
  expect(await db.get('price')).toBe('3');
});

const write = (tx: Transaction) => Promise.all([tx.set('text', 'a'), tx.hset('hash', { a: '1' })]);

it.each([
  ['the leader', 'oldLeader', 2, false],
  ['the leader, whose refusal is lost once,', 'oldLeader', 2, true],
  ["the client's node", 'oldFollower', 2, false],
  ["the leader, which is the client's node,", 'oldLeader', 1, false],
] as const)('if %s runs 0.7, a transaction commits only if it writes no collection', async (name, cluster, id, losesReply) => {
  const { db, hasLost } = open(clusters[cluster].node(id), losesReply);
  const refusal = { code: 'unsupported', definite: true, message: expect.stringContaining('finish the upgrade') };
  // The client sends its second COMMIT in another form.
  for (let round = 0; round < 2; round++) await expect(db.transaction(write)).rejects.toMatchObject(refusal);
  expect([hasLost(), await db.get('text'), await db.hlen('hash')]).toEqual([losesReply, undefined, 0]);
  expect([await db.transaction((tx) => tx.increment(name)), await db.get(name)]).toEqual([1, '1']);
});

it('a transaction on collections commits if neither its node nor the leader runs 0.7', async () => {
  const { db } = open(clusters.oldFollower.node(1));
  await db.transaction((tx) => tx.rpush('list', ['a']));
  expect(await open(clusters.oldFollower.node(2)).db.lrange('list')).toEqual(['a']);
});
