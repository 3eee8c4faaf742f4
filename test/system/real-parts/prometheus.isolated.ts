/** The manual's configuration, the alerts and the dashboard's queries, in real time. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { Cluster, until } from '../../support/cluster.js';
import { read } from '../../support/sources.js';
import { workplace } from './support.js';

type Panel = { title: string; targets: { expr: string }[] };
const panels: Panel[] = JSON.parse(read('deploy/monitoring/dashboard.json')).panels;
const readyNodes = panels.find(({ title }) => title === 'Ready nodes')!.targets[0]!.expr;

async function valueOfQuery(expression: string): Promise<number> {
  const query = expression.replaceAll('$job', 'distributed').replaceAll('$__rate_interval', '1m');
  const response = await fetch(`http://127.0.0.1:9090/api/v1/query?${new URLSearchParams({ query })}`);
  expect(response.status, query).toBe(200);
  return Number(JSON.parse(await response.text()).data.result[0]?.value[1]);
}

const reaches = (query: string, value: number) =>
  until(
    query,
    270_000,
    async () =>
      (await sleep(1_000, query)
        .then(valueOfQuery)
        .catch(() => {})) === value,
  );

it('alerts fire as nodes crash and die, and the dashboard follows', async () => {
  const { cwd, start } = workplace();
  const cluster = await Cluster.start({ args: (id) => ['--http-port', `${9_090 + id}`] });
  onTestFinished(() => cluster.stop());
  writeFileSync(join(cwd, 'alerts.yml'), read('deploy/monitoring/alerts.yml'));
  writeFileSync(join(cwd, 'prometheus.yml'), /^rule_files:[^`]*/m.exec(read('docs/operating/monitoring.md'))![0]);
  start(['prometheus', '--config.file=prometheus.yml', '--storage.tsdb.path=metrics']);
  await reaches(readyNodes, 3);
  for (const starts of [2, 3, 4]) {
    await cluster.node(1).kill();
    await cluster.node(1).start();
    await reaches('max(distributed_starts_total)', starts);
  }
  const fires = (alert: string) => reaches(`ALERTS{alertname="Distributed${alert}",alertstate="firing"}`, 1);
  for (const [at, alert] of ['NodeDown', 'NoLeader', 'ClusterDown'].entries()) {
    await cluster.nodes[at]!.kill();
    await fires(alert);
    for (const { expr } of panels.flatMap(({ targets }) => targets)) await valueOfQuery(expr);
    expect(await valueOfQuery(readyNodes)).toBe(at === 0 ? 2 : 0);
  }
  await fires('NodeRestarting');
});
