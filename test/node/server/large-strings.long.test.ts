/** Large strings in a cluster, for the clients of both protocols. */
import { expect, it } from 'vitest';
import type { NodeOptions } from '../../../src/core/config/options.js';
import { versions } from '../../../src/core/store/store.js';
import { SimCluster } from '../../../src/testing/sim/cluster.js';

/** Node 1 has the TypeScript store. */
async function start(name: string, options: Partial<NodeOptions> = {}): Promise<SimCluster> {
  const cluster = new SimCluster(name, ['js', 'wasm', 'wasm'], options);
  cluster.startAll();
  for (const node of cluster.nodes)
    while (!(await cluster.ask(node, 'STATUS'))?.includes(`"version":{"active":${versions.newest}`))
      await cluster.sleep(50);
  return cluster;
}

const tiny = { thresholds: { inlineBytes: 32 } };

it('keeps the order of a pipeline in which a string grows large and small again', async () => {
  const cluster = await start('order', tiny);
  const client = cluster.client(cluster.node(2), 'resp');
  const more = 'x'.repeat(40);
  const steps = Array.from({ length: 20 }, (_, i) => [
    [`SET k ${i % 10}`, 'OK'],
    [`APPEND k ${more}`, '(integer) 41'],
    ['PING', '"PONG"'],
    ['GET k', `"${i % 10}${more}"`],
    ['GETRANGE k 0 1', `"${i % 10}x"`],
    ['EXISTS k', '(integer) 1'],
    ['EXPIRE k 100', '(integer) 1'],
    ['STRLEN k', '(integer) 41'],
    ['GETSET k small', `"${i % 10}${more}"`],
    ['GET k', '"small"'],
  ]).flat();
  expect(await Promise.all(steps.map(([line]) => client.ask(line!)))).toEqual(steps.map(([, reply]) => reply));
  cluster.assertHealthy();
});

it('a line-protocol SET above 1 MiB applies exactly once, but is refused in a transaction', async () => {
  const cluster = await start('line');
  const client = cluster.client(cluster.node(2));
  const value = 'v'.repeat(1024 ** 2 + 1);
  await client.ask('SESSION');
  const lines = [`SEQ 1 SET k ${value} NX PX 900000`, `SEQ 1 SET k ${value} NX`, `SEQ 2 SET k ${value} NX`, 'TTL k'];
  expect(await Promise.all(lines.map((line) => client.ask(line)))).toEqual(['OK', 'OK', '(nil)', '(integer) 900']);
  for (const node of cluster.nodes) expect((await cluster.ask(node, 'GET k')) === `"${value}"`).toBe(true);
  await client.ask('BEGIN');
  expect(await client.ask(`SET k ${value}`)).toMatch(/^ERR too-large value of 1048577 bytes/);
  cluster.assertHealthy();
});

it('list(), watch() and a mirror report a large string instead of skipping it', async () => {
  const cluster = await start('watch');
  const db = cluster.db({ nodes: [cluster.node(2)] });
  const resp = cluster.client(cluster.node(3), 'resp');
  await resp.ask('SETRANGE huge 8400000 x');
  const run = async <T>(work: Promise<T>): Promise<T> => {
    let isDone = false;
    const settled = work.finally(() => (isDone = true));
    settled.catch(() => {});
    await cluster.until(() => isDone);
    return settled;
  };
  await expect(run(db.list().next())).rejects.toThrow('the value of "huge" is too large');
  expect((await run(db.watch('').next())).value).toMatchObject({ type: 'modify', key: 'huge', valueType: 'string' });
  const mirror = await run(db.mirror(''));
  await resp.ask('SETRANGE other 2000000 x');
  await cluster.until(() => mirror.errors.size === 2);
  expect([...mirror.errors.keys(), mirror.size]).toEqual(['huge', 'other', 0]);
  db.close();
});

it('APPEND to a large string works in a MULTI that was queued before the node knew the data version', async () => {
  const cluster = new SimCluster('early', ['wasm', 'wasm', 'wasm'], tiny);
  cluster.startAll();
  await cluster.until(() => cluster.node(2).running !== undefined, 1_000);
  const client = cluster.client(cluster.node(2), 'resp');
  expect([await client.ask('MULTI'), await client.ask('APPEND k x')]).toEqual(['OK', 'QUEUED']);
  expect(await cluster.ask(cluster.node(2), 'STATUS')).not.toContain(`"active":${versions.newest}`);
  await cluster.leader();
  expect(await cluster.ask(cluster.node(2), `APPEND k ${'v'.repeat(40)}`)).toBe('(integer) 40');
  expect(await client.ask('EXEC')).toBe('["(integer) 41"]');
});
