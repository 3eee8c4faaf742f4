/** Patroni, `etcdctl lock`, BullMQ, a cache and an audit trail on one cluster whose memory is full. */
import { chmodSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { queueWith } from '../../../apps/ui/bullmq.js';
import { hangMs, runProgram } from '../../../support/cluster.js';
import { startPatroni, ttlSeconds } from '../support/patroni.js';
import { background, installed, whileRunning } from '../support/programs.js';
import { workplace } from '../support/workplace.js';

const page = 'p'.repeat(20_000);
const job = { name: 'mail', data: { text: 'j'.repeat(4_000) }, opts: {} };

it.each([
  ['nothing declared for the queue', []],
  ['the queue as an exception', ['history add --all --except bull:']],
])('keeps the primary, a waiter and an audit trail while a backlog fills 64 MiB, with %s', async (_, declarations) => {
  installed('patroni');
  const place = await workplace();
  const { members, cwd, withEndpoints, runUntilDone } = place;
  const cluster = members.ours!;
  chmodSync(cwd, 0o777);
  async function cli(line: string) {
    const at = cluster.nodes.map(({ address }) => address).join();
    const result = await runProgram([...line.split(' '), '--at', at]);
    expect(result.code, `${line}: ${result.stderr}`).toBe(0);
    return result;
  }
  for (const line of ['cluster memory-limit 64MiB', 'history add config/ --keep 90d', 'cache add pages/'])
    await cli(line);
  for (const line of declarations) await cli(line);
  const settings = ['1', '2', '3'];
  for (const value of settings) await cli(`set config/rate ${value}`);

  const primary = await startPatroni(place, 'first');
  const { postmaster_start_time, timeline, role } = await primary.becomes(/master|primary/);
  const leaderKey = async () => JSON.parse(await runUntilDone('etcdctl get /service/shop/leader -w json')).kvs;
  const firstKey = await primary.waitFor('the leader key', leaderKey);
  const lock = () => background(['etcdctl', 'lock', '--ttl', `${ttlSeconds}`, 'nightly'], cwd, withEndpoints);
  const holder = lock();
  await whileRunning(holder, 'the lock is held', () => holder.stdout !== '');
  const waiter = lock();
  await whileRunning(waiter, 'the waiter has its key', async () =>
    (await runUntilDone('etcdctl get --prefix nightly/ -w fields --count-only')).includes('"Count" : 2'),
  );

  // The queue's node stays, so that each failure of the queue is one of memory.
  const [own, restarted] = [cluster.node(1), cluster.node(2)];
  const { queue, worker } = await queueWith(own.address, 'mail', []);
  const client = await own.connect(hangMs);
  let pages = 0;
  const cachePages = (count: number) =>
    Promise.all(Array.from({ length: count }, () => client.ask(`SET pages/${pages++} ${page}`)));
  const addJobs = (count: number) =>
    queue.addBulk(Array(count).fill(job)).then(
      () => true,
      (error: Error) => (/OOM/.test(error.message) ? false : Promise.reject(error)),
    );
  while (pages < 4_000) expect(new Set(await cachePages(100))).toEqual(new Set(['OK']));
  while (await addJobs(200)) await cachePages(10);
  while (await addJobs(1));

  const { stderr } = await cli('status');
  expect(stderr).toMatch(/the memory limit is reached: .* keys outside caches take 6\d\.\d MiB.*"config\/"/);
  await restarted.terminate();
  await restarted.start();

  // The store stays full for longer than the leases last, while Patroni passes settings through it.
  const consumer = worker();
  const fullAt = performance.now();
  for (let round = 0; performance.now() - fullAt < (ttlSeconds + 5) * 1_000; round++) {
    const value = `${5_000 + round}kB`;
    const body = JSON.stringify({ postgresql: { parameters: { work_mem: value } } });
    await primary.waitFor('a change of settings', () => primary.ask('/config', { method: 'PATCH', body }));
    await primary.waitFor('the setting', async () => readFileSync(join(cwd, 'first/postgresql.conf')).includes(value));
    await (await consumer.getNextJob('token')).moveToCompleted('done', 'token', false);
    while (await addJobs(1));
    await cachePages(1);
    settings.push(`${settings.length + 1}`);
    expect(await place.run(`etcdctl put config/rate ${settings.at(-1)}; etcdctl alarm list`)).toBe('OK\n');
  }
  client.close();

  expect(await primary.state()).toMatchObject({ postmaster_start_time, timeline, role });
  expect(await leaderKey()).toEqual(firstKey);
  expect(primary.log()).not.toMatch(/demot|space exceeded|failsafe/i);
  expect([holder.code, waiter.code, waiter.stdout], waiter.log).toEqual([undefined, undefined, '']);
  holder.child.kill('SIGINT');
  await whileRunning(waiter, 'the waiter has the lock', () => waiter.stdout.startsWith('nightly/'));
  const versions = (await cli('history show config/rate --json --limit 1000')).stdout.trim().split('\n');
  expect(versions.map((line) => JSON.parse(line).value)).toEqual(settings.reverse());
  for (const { run } of cluster.nodes) expect(run!.stderr).not.toMatch(/the history of "config\/" now begins/);
  await cluster.settled();
});
