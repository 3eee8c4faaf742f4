/** The files in deploy/monitoring, with Prometheus itself and three real nodes. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { startNode } from '../../../dist/node/embed/embed.js';
import { metricTable } from '../../../src/core/replica/metrics/table.js';
import { certificateOf, filesOf, issuer } from '../../support/certificates.js';
import {
  Cluster,
  freePort,
  Program,
  removeDirectory,
  runProgram,
  temporaryDirectory,
  until,
  watchOver,
} from '../../support/cluster.js';
import { read, root } from '../../support/sources.js';

const folder = join(root, 'deploy/monitoring');
const rules = read('deploy/monitoring/alerts.yml');
const page = read('docs/operating/monitoring.md');
const get = async (port: number, path: string): Promise<string> =>
  (await fetch(`http://127.0.0.1:${port}${path}`)).text();

it('each alert passes its test, uses metrics that exist, and is explained', () => {
  execFileSync('promtool', ['test', 'rules', 'alerts.test.yml'], { cwd: folder });
  const found = (text: string, pattern: RegExp): string[] => text.match(pattern) ?? [];
  const alerts = found(rules, /(?<=alert: Distributed)\w+/g);
  const tested = found(read('deploy/monitoring/alerts.test.yml'), /(?<=alertname: Distributed)\w+/g);
  expect([...new Set(tested)]).toEqual(alerts);
  expect(found(page, /(?<=^\| `)[A-Z][a-z]\w+/gm)).toEqual(alerts);
  const used = found(rules, /distributed_\w+/g).map((name) => name.replace(/_bucket$/, ''));
  expect(metricTable.map(({ name }) => name)).toEqual(expect.arrayContaining([...new Set(used)]));
});

it("the recording rules for etcd's alerts pass their test, and use metrics that exist", () => {
  execFileSync('promtool', ['test', 'rules', 'etcd-rules.test.yml'], { cwd: folder });
  const used = read('deploy/monitoring/etcd-rules.yml').match(/distributed_\w+/g)!;
  const names = new Set(used.map((name) => name.replace(/_bucket$/, '')));
  expect(metricTable.map(({ name }) => name)).toEqual(expect.arrayContaining([...names]));
});

/** Starts Prometheus with the configuration in the docs, for these ports. Resolves with its own port. */
async function startPrometheus(directory: string, targets: readonly number[]): Promise<number> {
  const config = /```yaml\n([\s\S]*?)```/.exec(page)![1]!;
  const own = config.replace('15s', '500ms').replace(/:909(\d)/g, (_, id) => `:${targets[id - 1]}`);
  writeFileSync(join(directory, 'prometheus.yml'), own);
  copyFileSync(join(folder, 'alerts.yml'), join(directory, 'alerts.yml'));
  const port = await freePort();
  const flags = ['--config.file=prometheus.yml', '--storage.tsdb.path=tsdb', `--web.listen-address=127.0.0.1:${port}`];
  const child = spawn('prometheus', flags, { cwd: directory, stdio: 'ignore' });
  const exited = once(child, 'exit');
  watchOver(child);
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await exited;
  });
  return port;
}

it('Prometheus scrapes three nodes, and every query of the dashboard returns data', async () => {
  const ports = [await freePort(), await freePort(), await freePort()];
  const { cert, key, ca } = filesOf(issuer, await certificateOf(issuer, { names: ['127.0.0.1'] }));
  const tls = ['--tls', 'accept', '--tls-cert', cert, '--tls-key', key, '--tls-ca', ca];
  const cluster = await Cluster.start({ args: (id) => ['--http-port', `${ports[id - 1]}`, ...tls] });
  onTestFinished(() => cluster.stop());
  const prometheus = await startPrometheus(cluster.directory, ports);
  const clients = await Promise.all(cluster.nodes.map((node) => node.connect(30_000)));
  const valuesOf = async (query: string): Promise<number[]> => {
    await Promise.all(clients.map((client) => client.askAll(['SET a x', 'INCR a']).then(() => client.ask('GET a'))));
    const { data } = JSON.parse(await get(prometheus, `/api/v1/query?query=${encodeURIComponent(query)}`));
    return data.result.map(({ value }: { value: [number, string] }) => Number(value[1]));
  };
  await until('all are ready', 120_000, async () => (await valuesOf('sum(distributed_ready)'))[0] === 3);
  const saved = await runProgram([
    'backup',
    'save',
    join(cluster.directory, 'backup'),
    '--at',
    cluster.node(1).address,
  ]);
  expect(saved.code, saved.stderr).toBe(0);
  const follower = new Program([
    'backup',
    'follow',
    join(cluster.directory, 'archive'),
    '--at',
    cluster.node(1).address,
  ]);
  onTestFinished(() => follower.finish(0).then(() => {}));

  const { panels } = JSON.parse(read('deploy/monitoring/dashboard.json')) as {
    panels: { targets: { expr: string }[] }[];
  };
  const queries = panels.flatMap(({ targets }) => targets.map(({ expr }) => expr));
  expect(queries.length).toBeGreaterThan(20);
  expect(queries).toContainEqual(expect.stringMatching(/^time\(\) - .*distributed_archived_timestamp_seconds/));
  for (const expr of queries) {
    const query = expr.replaceAll('$job', 'distributed').replaceAll('$__rate_interval', '1m');
    await until(query, 60_000, async () => (await valuesOf(query)).some(Number.isFinite));
  }
  for (const port of ports) execFileSync('promtool', ['check', 'metrics'], { input: await get(port, '/metrics') });
  for (const client of clients) client.close();
});

it('an embedded node gives the same figures by metrics(), METRICS and HTTP, and closes its port', async () => {
  const [dataDir, httpPort] = [temporaryDirectory(), await freePort()];
  const node = await startNode({ dataDir, port: 0, httpPort });
  onTestFinished(() => node.stop().then(() => removeDirectory(dataDir)));
  const client = node.client();
  await client.set('a', '1');
  const metrics = await node.metrics();
  expect(metrics).toMatchObject({ distributed_keys: 1, distributed_commands_total: { set: 1 } });
  expect(Object.keys(JSON.parse(String(await client.line('METRICS'))))).toEqual(Object.keys(metrics));
  const text = await get(httpPort, '/metrics');
  expect(text.match(/(?<=^# TYPE )\w+/gm)).toEqual(Object.keys(metrics));
  expect(text).toContain('\ndistributed_keys 1\n');
  await node.stop();
  await expect(node.metrics()).rejects.toThrow('the node has stopped');
  await expect(get(httpPort, '/livez')).rejects.toThrow();
});
