/** Clients with one URL, through HAProxy with deploy/haproxy.cfg, on real processes. */
import { execFile } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { faults, started } from '../../redis/failover/documented.js';
import { Cluster, freePort, runProgram, until } from '../../support/cluster.js';
import { networkOf, ownNetwork } from '../../support/containers.js';
import { LineClient } from '../../support/line-client.js';
import { assertPackages } from '../../support/packages.js';
import { idOf, preferredLeader, startProxy } from './haproxy.js';
import type { Process } from './programs.js';

let cluster: Cluster;
let proxy: Process;
const port = await freePort();
const httpPorts = [await freePort(), await freePort(), await freePort()];

beforeAll(async () => {
  assertPackages('test/redis');
  cluster = await Cluster.start({ args: (id) => ['--http-port', String(httpPorts[id - 1])] });
  const backends = cluster.nodes.map(({ address }, at) => ({ address, httpPort: httpPorts[at]! }));
  proxy = await startProxy(cluster.directory, port, backends);
});
afterAll(async () => {
  await proxy?.kill();
  await cluster?.stop();
});

it('sends new connections to the leader, and keeps open ones when another node leads', async () => {
  await preferredLeader(cluster, proxy, port);
  const client = await LineClient.connect(port, 60_000);
  const id = await idOf(client);
  await until('another node leads', 120_000, async () => {
    await runProgram(['cluster', 'transfer', '--at', cluster.node(id).address]);
    return (await preferredLeader(cluster, proxy, port)).id !== id;
  });
  expect(await idOf(client)).toBe(id);
  client.close();
});

it.each([
  [undefined, '127.0.0.1'],
  ['', '127.0.0.1'],
  ['0.0.0.0', '0.0.0.0'],
])('with DISTRIBUTED_PROXY_HOST=%s, both listeners are on %s', async (variable, host) => {
  const backends = [1, 2, 3].map((id) => ({ address: `127.0.0.1:${8079 + id}`, httpPort: 9091 }));
  const env = { DISTRIBUTED_PROXY_HOST: variable, DISTRIBUTED_REST_PORT: '8079' };
  const withoutNames = (config: string) => config.replace(/"node-\d:/g, '"127.0.0.2:');
  const other = await startProxy(cluster.directory, 6379, backends, withoutNames, { within: ownNetwork(), env });
  onTestFinished(async () => void (await other.kill()));
  const [command, ...args] = [...networkOf(other.child.pid!), 'ss', '-Hltn'];
  const listeners = await until('it listens', 30_000, async () => {
    const found = (await promisify(execFile)(command!, args)).stdout.match(/\S+:(6379|8079)\b/g);
    return found?.length === 2 && found.sort();
  });
  expect(listeners).toEqual([`${host}:6379`, `${host}:8079`]);
});

/** Another proxy, which knows the nodes by a name from /etc/hosts. Returns a function that waits until it serves. */
async function proxyByName(edit: (config: string) => string): Promise<() => Promise<unknown>> {
  const own = await freePort();
  const backends = cluster.nodes.map((node, at) => ({
    address: `ipv4@localhost:${node.port}`,
    httpPort: httpPorts[at]!,
  }));
  const other = await startProxy(cluster.directory, own, backends, edit);
  onTestFinished(async () => void (await other.kill()));
  return () =>
    until('the proxy serves', 30_000, async () => {
      const client = await LineClient.connect(own, 5_000);
      return idOf(client).finally(() => client.close());
    });
}

const dnsErrors = { nx: 3, refused: 5, other: 2, timeout: undefined };

it.each(Object.entries(dnsErrors))('keeps serving while DNS fails with the status %s', async (status, code) => {
  let queries = 0;
  const dns = createSocket('udp4', (query, from) => {
    queries++;
    if (code === undefined) return;
    query.writeUInt16BE(0x8180 | code, 2);
    dns.send(query, from.port, from.address);
  });
  await once(dns.bind(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void dns.close());
  // These stand for HAProxy's defaults, such as a hold period of 30 s. The file's own lines follow, and override them.
  const quick = `timeout resolve 20ms\ntimeout retry 20ms\nhold ${status} 20ms`;
  const serves = await proxyByName((config) =>
    config.replace('parse-resolv-conf', `nameserver failing 127.0.0.1:${dns.address().port}\n${quick}`),
  );
  await until('several resolutions have failed', 60_000, () => queries > 40);
  await serves();
});

it.each(
  faults,
)('ioredis and node-redis continue after the leader is %s, and apply no increment twice', async (fault) => {
  const leader = await preferredLeader(cluster, proxy, port);
  const step = started(process.execPath, ['test/redis/failover/proxied.mjs', String(port)], []);
  await step('write');
  if (fault === 'frozen') leader.pause();
  else await leader.kill();
  // The first step may count a reply that was on its way.
  await step('write');
  await step('write');
  if (fault === 'frozen') leader.resume();
  else await leader.start(120_000);
  // A resumed node forwards the commands that it had received.
  const back = await leader.connect(60_000);
  await until('the node serves again', 60_000, async () => (await back.ask('SET back 1')) === 'OK');
  back.close();
  const exact = { lost: 0, twice: 0 };
  expect(await step('count')).toMatchObject({ 'ioredis, bare': { lost: 0 }, ioredis: exact, 'node-redis': exact });
});
