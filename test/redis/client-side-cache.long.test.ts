/** The program of docs/reference/notifications.md, with node-redis. */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { Cluster, until } from '../support/cluster.js';
import { assertPackages } from '../support/packages.js';
import { read, root } from '../support/sources.js';

it('node-redis keeps its client-side cache correct through a failover', async () => {
  assertPackages('test/redis');
  const { createClient } = createRequire(join(root, 'test/redis/package.json'))('redis');
  const cluster = await Cluster.start({ steady: true });
  const leader = await cluster.leader();
  const [near, far] = cluster.nodes.filter((node) => node !== leader);
  onTestFinished(() => cluster.stop());
  const program = /^```js\n.*?\n(.*?)^```/ms
    .exec(read('docs/reference/notifications.md'))![1]!
    .replace('127.0.0.1:8080', near!.address);
  const client = await new Function('createClient', `return (async () => {${program} return client; })()`)(
    createClient,
  );
  onTestFinished(() => client.destroy());
  const writer = await far!.connect();
  for (const theme of ['dark', 'light']) {
    const hits = client.clientSideCache.stats().hitCount;
    await until('a hit', 30_000, () => client.get('theme').then(() => client.clientSideCache.stats().hitCount > hits));
    if (theme === 'light') await leader.kill();
    await until('the write', 60_000, async () => (await writer.ask(`SET theme ${theme}`)) === 'OK');
    await until('the invalidation', 30_000, async () => (await client.get('theme')) === theme);
  }
  expect(await client.clientInfo()).toMatchObject({ flags: 't' });
});
