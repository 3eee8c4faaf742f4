import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { expect, it, onTestFinished } from 'vitest';
import { freePort, hangMs, program, temporaryDirectory, until, watchOver } from '../../../support/cluster.js';
import { addGuideUser } from '../../../support/guide-user.js';
import { read } from '../../../support/sources.js';
import { Client, startCluster, startRedis } from './servers.js';

it("the migration guide's steps to follow Redis, compare, switch and roll back all work", async () => {
  const [cluster, redis, newPort] = await Promise.all([startCluster(1), startRedis(), freePort()]);
  const [node, cwd] = [await cluster.leader(), temporaryDirectory()];
  const env = { ...process.env, ...(await addGuideUser('moving-from-redis', node.address, 1)) };
  const [, following] = read('docs/guides/moving-from-redis.md').split('## Follow a live Redis');
  const lines = following!.match(/^(distributed|redis-server) .*/gm)!;
  const startNext = () => {
    const line = lines
      .shift()!
      .replace(
        /:6379|127.0.0.1:8080|6380/g,
        (found) => ({ ':6379': `:${redis.port}`, 6380: `${newPort} --bind 127.0.0.1` })[found] ?? node.address,
      )
      .replace(/^distributed/, `"${process.execPath}" "${program}"`);
    const child = spawn('sh', ['-c', `exec ${line}`], { cwd, env });
    watchOver(child);
    onTestFinished(() => void child.kill('SIGKILL'));
    const run = { output: '', code: once(child, 'close').then(([code]) => code as number) };
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (bytes) => (run.output += bytes));
    return run;
  };
  const runNext = async (): Promise<string> => {
    const run = startNext();
    expect(await run.code, run.output).toBe(0);
    return run.output;
  };
  const target = new Client(node.port);
  await redis.call('SET', 'session', 'Ada', 'EX', 3_600);
  expect(await runNext()).toMatch(/backlog of 256.*would fork.*would copy 1 key/s);
  expect(await target.call('DBSIZE')).toBe(0);

  const importer = startNext();
  await until('the import follows', hangMs, () => importer.output.includes('now following'));
  expect(importer.output).toMatch(/^.*owns the cluster until --finish/);
  await redis.call('RPUSH', 'jobs', 'in Redis');
  await until('the write arrives', hangMs, async () => (await target.call('LLEN', 'jobs')) === 1);
  expect(await runNext()).toContain('0 missing, 0 extra, 0 different');
  expect(await runNext()).toContain('finished: the cluster has 2 keys');
  await target.call('RPUSH', 'jobs', 'in Distributed');

  await runNext();
  const server = startNext();
  await until('the new Redis starts', hangMs, () => server.output.includes('Ready to accept connections'));
  const [jobs, ttl] = await new Client(newPort).all([
    ['LRANGE', 'jobs', 0, -1],
    ['TTL', 'session'],
  ]);
  expect([jobs, lines]).toEqual([['in Redis', 'in Distributed'], []]);
  expect(ttl).toSatisfy((seconds: number) => seconds > 0 && seconds <= 3_600);
});
