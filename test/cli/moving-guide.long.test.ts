import { execFileSync } from 'node:child_process';
import { expect, it, onTestFinished } from 'vitest';
import { withRedis } from '../redis/redis-server.js';
import { Cluster, freePort, runProgram } from '../support/cluster.js';
import { addGuideUser } from '../support/guide-user.js';
import { read } from '../support/sources.js';

it('the commands in the Redis migration guide first check, and then copy every database', async () => {
  const cluster = await Cluster.start({ size: 1 });
  onTestFinished(() => cluster.stop());
  const node = await cluster.leader();
  const inDatabase2 = (port: number, ...args: string[]) =>
    String(execFileSync('redis-cli', ['-p', `${port}`, '-n', '2', ...args]));
  const env = await addGuideUser('moving-from-redis', node.address);
  const [copyOnce] = read('docs/guides/moving-from-redis.md').split('## Follow a live Redis');
  const found: string[] = [];
  await withRedis(await freePort(), async ({ port }) => {
    inDatabase2(port, 'HSET', 'user', 'name', 'Ada');
    for (const line of copyOnce!.match(/(?<=^distributed ).*/gm)!) {
      const args = line.replace(':6379', `:${port}`).replace('127.0.0.1:8080', node.address).split(' ');
      expect(await runProgram(args, { env })).toMatchObject({ code: 0 });
      found.push(inDatabase2(node.port, 'HGET', 'user', 'name'));
    }
  });
  expect(found).toEqual(['\n', 'Ada\n']);
});
