/** Sentinel clients with the manual's settings. Each prints a line for each success; a pusher prints its number. */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../src/client/client.js';
import { Cluster, hangMs, runProgram, until } from '../../support/cluster.js';
import { read, root } from '../../support/sources.js';
import { system, workplace } from './support.js';

const pushers = ['redis-py', 'redis-rb', 'predis', 'phpredis', 'ioredis', 'node-redis'];
const maxPauseMs = 15_000;

/** Each node runs under the group 6000 + id. This cuts node 1 off from its peers, but not from clients. */
const partition = `table inet partition {
  chain output {
    type filter hook output priority 0
    meta skgid 6001 tcp dport { 8081, 8082 } drop
    meta skgid { 6002, 6003 } tcp dport 8080 drop
  }
}`;

function startClients(start: ReturnType<typeof workplace>['start'], password: string) {
  const inSystem = (file: string, ...command: string[]) => ({
    command: ['chroot', system, ...command],
    input: read(`test/system/real-parts/clients/${file}`),
  });
  const python = inSystem('redis-py.py', 'python3', '-');
  const php = inSystem('php.php', 'php', '--');
  const node = { command: [process.execPath, join(root, 'test/system/real-parts/clients/node.mjs')], input: '' };
  const programs = {
    ...{ 'redis-py': python, subscriber: python, blpop: python, 'redis-rb': inSystem('redis-rb.rb', 'ruby', '-') },
    ...{ predis: php, phpredis: php, ioredis: node, 'node-redis': node, bullmq: node },
  };
  return Object.entries(programs).map(([name, { command, input }]) => {
    const client = { name, run: start([...command, name, password], input), lastMs: 0, longestPauseMs: 0 };
    client.run.child.stdout!.on('data', () => {
      if (client.lastMs) client.longestPauseMs = Math.max(client.longestPauseMs, Date.now() - client.lastMs);
      client.lastMs = Date.now();
    });
    return client;
  });
}

it('clients go on through kills, restarts, a freeze and a partition, and push no number twice', async () => {
  const { start, run } = workplace();
  const each = async (id: number) => ({ within: ['setpriv', '--clear-groups', `--regid=${6_000 + id}`] });
  const cluster = await Cluster.start({ ports: [8080, 8081, 8082], each });
  onTestFinished(() => cluster.stop());
  const first = cluster.node(1);
  const administer = async (command: string) => {
    const { code, stdout, stderr } = await runProgram(
      command.split(' ').toSpliced(2, 0, '--data-dir', first.directory),
      {
        input: 'an example password',
      },
    );
    expect(code, stderr).toBe(0);
    return stdout.trim();
  };
  await administer('user add app --keys= --channels=');
  const token = await administer('user token app');
  await administer(/`distributed (user rules default .*?)`/.exec(read('docs/reference/redis.md'))![1]!);
  const db = connect(cluster.node(2).address, { token, timeoutMs: hangMs });
  const tick = () => Promise.allSettled([db.publish('ticks', ''), db.rpush('ticks', [''])]);
  const ticker = setInterval(tick, 250);
  onTestFinished(() => db.close().finally(() => clearInterval(ticker)));
  const clients = startClients(start, token.slice('app:'.length));
  const allGoOn = async () => {
    const sinceMs = Date.now() + 1_000;
    for (const client of clients)
      await until(client.name, hangMs, () => client.lastMs > sinceMs).catch(() =>
        expect.fail(`${client.name}: ${JSON.stringify(client.run.log.slice(-600))}`),
      );
  };
  const letFirstLead = () =>
    allGoOn()
      .then(() => administer('cluster transfer 1'))
      .then(allGoOn);

  await letFirstLead();
  await first.kill().then(allGoOn);
  await first.start();
  for (const node of cluster.nodes)
    await node
      .terminate()
      .then(() => node.start())
      .then(allGoOn);
  await letFirstLead();
  first.pause();
  await allGoOn();
  first.resume();
  await letFirstLead();
  // Any node serves a client, so the clients come to the first only when they have to look for the leader.
  for (const node of cluster.nodes.slice(1))
    await node
      .terminate()
      .then(() => node.start())
      .then(allGoOn);
  for (const client of clients) client.longestPauseMs = 0;
  await run(`nft '${partition}'`);
  await sleep(60_000);
  await run('nft delete table inet partition');
  await allGoOn();

  console.table(clients, ['name', 'longestPauseMs']);
  for (const { name, run: program, longestPauseMs } of clients) {
    await program.kill();
    expect.soft(longestPauseMs, name).toBeLessThan(maxPauseMs);
    if (!pushers.includes(name)) continue;
    const stored = await db.lrange(name);
    const acknowledged = program.stdout.match(/^\d+$/gm)!;
    expect
      .soft([new Set(stored).size, acknowledged.filter((n) => !stored.includes(n))], name)
      .toEqual([stored.length, []]);
    expect.soft(acknowledged.length, name).toBeGreaterThan(500);
  }
});
