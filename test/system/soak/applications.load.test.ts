/**
 * The soak test of applications: three real nodes with little memory serve all workloads at once, under faults. It
 * looks for bugs where features meet. Verdicts rest on counts and generous bounds; pauses and rates are only printed.
 *
 * Each file in workloads/ exports `start`, a `Workload`. Each step of `task.every` is one attempt, and must reject
 * unless it was served. `npm run soak -- --help` describes the faults and the verdict.
 */
import { spawnSync } from 'node:child_process';
import { appendFileSync, readdirSync, renameSync } from 'node:fs';
import { basename, join } from 'node:path';
import { expect, it } from 'vitest';
import { newestVersion } from '../../redis/server.js';
import { Cluster, freePort } from '../../support/cluster.js';
import { assertPackages } from '../../support/packages.js';
import { soak } from '../../support/soak.js';
import { causeFaults } from './faults.js';
import { clusterOptions, Nodes } from './nodes.js';
import { type Running, type Scene, Task, type Workload } from './task.js';

const runMs = soak.applicationMinutes * 60_000;
const maxRunMs = runMs + 900_000;

function sceneOf(cluster: Cluster, restPorts: readonly number[]): Scene {
  const addresses = cluster.nodes.map(({ address }) => address).join(',');
  const log = (line: string): void => {
    if (scene.phase !== 'over')
      appendFileSync(join(cluster.directory, 'driver.log'), `${new Date().toISOString()} ${line}\n`);
  };
  const scene: Scene = {
    cluster,
    addresses,
    restPorts,
    phase: 'setup',
    required: undefined,
    servedAt: 0,
    outages: [],
    restarts: [],
    log,
  };
  return scene;
}

async function run(driver: Task, workloads: Map<Task, Running>): Promise<void> {
  const { scene } = driver;
  const nodes = new Nodes(driver);
  for (const node of scene.cluster.nodes) nodes.start(node);
  await nodes.healthy();
  await Promise.all(scene.cluster.nodes.map(newestVersion));
  nodes.watchOutages();
  for (const file of readdirSync(new URL('workloads', import.meta.url))) {
    const task = new Task(basename(file, '.ts'), scene);
    const start: Workload = (await import(`./workloads/${task.name}.ts`)).start;
    workloads.set(task, await start(task));
  }
  scene.phase = 'busy';
  // The start counts as a fault window: all clients connect at once, to nodes that have not compiled their code yet.
  await Promise.all([...workloads.keys()].map((task) => task.eventually('works before the faults', () => task.isWarm)));
  const bursts = [...workloads.values()].flatMap(({ burst }) => (burst ? [burst] : []));
  await causeFaults(driver, nodes, bursts, runMs);
  scene.phase = 'last';
  const checks = [...workloads].map(async ([task, { check }]) => {
    await task.eventually('works after the faults', () => task.isIdle);
    task.checkService();
    await check?.();
  });
  await Promise.all(checks);
  await nodes.check();
}

/** Node.js accepts one connection a loop iteration, so a slow node seems dead behind a long accept queue (Recv-Q). */
async function logLastState({ cluster, log }: Scene): Promise<void> {
  const filter = cluster.nodes.map(({ port }) => `sport = :${port}`).join(' or ');
  log(`listening sockets:\n${spawnSync('ss', ['-ltn', filter]).stdout}`);
  log(`statuses: ${JSON.stringify(await cluster.statuses())}`);
}

function tableOf(tasks: readonly Task[]): string {
  const rows = tasks.flatMap(({ name, counts, checks }) => {
    const row = (what: string, count: number, verdict = '') =>
      `${name.padEnd(14)}${what.padEnd(52)}${count.toLocaleString('en').padStart(9)}  ${verdict}`.trimEnd();
    const verdicts = [...checks].map(([rule, { count, failures }]) =>
      row(rule, count, failures.length === 0 ? 'ok' : `FAILED ${failures.length}`),
    );
    return [...[...counts].map(([what, count]) => row(what, count)), ...verdicts];
  });
  return rows.join('\n');
}

const violationsOf = ({ name, checks }: Task): string[] =>
  [...checks].flatMap(([rule, { failures }]) => failures.slice(0, 3).map((one) => `${name}: ${rule}: ${one}`));

it('all application workloads keep their invariants through faults', { timeout: maxRunMs + 300_000 }, async () => {
  assertPackages('test/redis');
  const restPorts = await Promise.all([1, 2, 3].map(freePort));
  const cluster = await Cluster.start(clusterOptions(restPorts));
  console.log(`logs and data folders: ${cluster.directory}`);
  const driver = new Task('nodes', sceneOf(cluster, restPorts));
  const workloads = new Map<Task, Running>();
  await driver.completes('the run comes to its end', run(driver, workloads), maxRunMs);
  const tasks = [driver, ...workloads.keys()];
  await logLastState(driver.scene);
  driver.scene.phase = 'over';
  await driver.completes('the clients close', Promise.all([...workloads.values()].map(async ({ stop }) => stop?.())));
  await Promise.all(cluster.nodes.map((node) => node.kill()));
  console.log(tableOf(tasks));
  const violations = tasks.flatMap(violationsOf);
  const kept = `${cluster.directory}-failed`;
  if (violations.length > 0) renameSync(cluster.directory, kept);
  await cluster.stop();
  expect(violations, `logs and data folders are kept in ${kept}`).toEqual([]);
});
