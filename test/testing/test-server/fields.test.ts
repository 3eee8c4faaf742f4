import { expect, it, onTestFinished } from 'vitest';
import { parseAddress } from '../../../src/client/address.js';
import { TestCluster } from '../../../src/testing/test-server/cluster.js';
import { request } from '../../redis/fixtures.js';
import { RespConnection } from '../../redis/play.js';

it('advanceTime resolves only when the hash fields that it expired are deleted', async () => {
  const cluster = new TestCluster();
  await cluster.start({ nodes: 1, caches: [], rest: false, memoryLimitBytes: undefined });
  onTestFinished(() => cluster.stop());
  const connection = new RespConnection(parseAddress(cluster.addresses[0]!).port);
  const ask = (...args: string[]) => {
    connection.send(request(...args));
    return connection.reply();
  };
  const fill = "for i = 1, 500 do redis.call('hsetex', ARGV[1] .. i, 'EX', ARGV[1], 'FIELDS', 1, 'f', 'v') end";
  for (const seconds of [1, 2, 3, 4, 5, 9]) await ask('EVAL', fill, '0', `${1_000 * seconds}`);
  await cluster.advanceTime(5_000_000);
  expect(await ask('DBSIZE')).toBe(':500\r\n');
  connection.close();
});
