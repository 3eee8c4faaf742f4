import { expect, it, onTestFinished } from 'vitest';
import { Client } from '../../../src/client/client.js';
import { Cluster } from '../../support/cluster.js';

it('a node that cannot measure its memory continues serving large values and long scripts', async () => {
  const failing = `const fail = () => { throw new Error('EMFILE') }; process.memoryUsage = Object.assign(fail, { rss: fail })`;
  const cluster = await Cluster.start({ size: 1, nodeArgs: ['--import', `data:text/javascript,${failing}`] });
  onTestFinished(() => cluster.stop());
  const client = await Client.connect(cluster.node(1).address);
  onTestFinished(() => client.close());
  for (let i = 0; i < 50; i++) await client.command('HSET', 'hash', 'field', `${i}`.padEnd(1_000_000));
  expect(await client.command('EVAL', 'for i = 1, 5e6 do end return 1', '0')).toMatchObject({ integer: 1n });
  expect(cluster.node(1).run!.exit).toBeUndefined();
});
