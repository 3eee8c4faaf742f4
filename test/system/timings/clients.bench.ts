/** How long Redis clients wait during a failover, beside large requests, and for a contended key. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { beforeAll, it, onTestFinished } from 'vitest';
import { expectFailover, faults, javaScript, started } from '../../redis/failover/documented.js';
import { Load, programs } from '../../redis/failover/writers.js';
import { largeCases } from '../../redis/large-cases.js';
import { newestVersion } from '../../redis/server.js';
import { type ClusterOptions, freePort } from '../../support/cluster.js';
import { preferredLeader, startProxy } from '../deploy/haproxy.js';
import { report, startCluster } from './measure.js';

const node = async (...args: readonly string[]) => (await promisify(execFile)(process.execPath, args)).stdout;
beforeAll(async () => void (await node('scripts/packages.mjs', 'test/redis')));

async function ready(options: ClusterOptions = {}) {
  const cluster = await startCluster(options);
  await Promise.all(cluster.nodes.map(newestVersion));
  return { cluster, addresses: cluster.nodes.map(({ address }) => address) };
}

it('client libraries, leader killed', async () => {
  const { cluster, addresses } = await ready();
  const loads = programs.map((titles) => new Load(titles, addresses));
  for (const load of loads) onTestFinished(() => load.kill());
  const outages = async () => (await Promise.all(loads.map((load) => load.wentOn()))).flat();
  await outages();
  await (await cluster.leader()).kill();
  for (const [title, ms] of await outages()) report(`${title}: outage, ms`, ms, 2_000);
});

it.each(faults)('documented connections, leader %s', async (fault) => {
  const { outages } = await expectFailover((await ready()).cluster, fault, (nodes) => javaScript(fault, nodes));
  for (const [title, ms] of outages) report(`${title}, ${fault}: outage, ms`, ms, fault === 'frozen' ? 13_000 : 4_000);
});

it.each(faults)('HAProxy, leader %s', async (fault) => {
  const [port, ...httpPorts] = await Promise.all([freePort(), freePort(), freePort(), freePort()]);
  const { cluster, addresses } = await ready({ args: (id) => ['--http-port', `${httpPorts[id - 1]}`] });
  const backends = addresses.map((address, i) => ({ address, httpPort: httpPorts[i]! }));
  const proxy = await startProxy(cluster.directory, port, backends);
  onTestFinished(async () => void (await proxy.kill()));
  const leader = await preferredLeader(cluster, proxy, port);
  const step = started(process.execPath, ['test/redis/failover/proxied.mjs', `${port}`], []);
  await step('write');
  await (fault === 'frozen' ? leader.pause() : leader.kill());
  // The first step may count a reply that was already in flight.
  for (const [title, ms] of [await step('write'), await step('write')].flatMap(Object.entries))
    report(`${title} through HAProxy, ${fault}: outage, ms`, ms, fault === 'frozen' ? 6_000 : 2_000);
});

it.each(largeCases)('latency beside %s of size %i', async (name, size) => {
  const { addresses } = await ready({ args: ['--script-timeout', '300s'] });
  const { ping, get, set } = JSON.parse(
    await node('test/redis/programs/large.mjs', addresses.join(), `${name}=${size}`),
  );
  report(`slowest read beside ${name}, ms`, Math.max(ping, get), 250);
  report(`slowest write beside ${name}, ms`, set, 1_000);
});

it('rate limiter with 100 clients on one key', async () => {
  const { p99Ms } = JSON.parse(await node('test/redis/programs/limiter.mjs', ...(await ready()).addresses));
  report('p99 of the rate limiter, ms', p99Ms, 250);
});
