/** Three real processes lock, lead, watch and count, while nodes are killed and frozen, and they are frozen too. */
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../src/client/client.js';
import { Cluster, Program, until } from '../../support/cluster.js';

const faultsMs = 30_000;
const program = fileURLToPath(new URL('./contender.mjs', import.meta.url));

interface Report {
  readonly writes: Record<'lock' | 'election', { revision: number; token: number }[]>;
  readonly counted: number;
  readonly unknown: number;
  readonly watched: readonly string[];
  readonly leaders: readonly number[];
  readonly halves: readonly unknown[];
  readonly pairs: Record<string, string>;
}

const ascending = (numbers: readonly number[]): number[] => numbers.toSorted((a, b) => a - b);

async function allPrint(processes: readonly Program[], line: string): Promise<void> {
  await until(line, 120_000, () => processes.every(({ stdout, exit }) => stdout.includes(line) || exit !== undefined));
  expect(processes.map(({ stderr }) => stderr)).toEqual(['', '', '']);
}

/** Each kind of fault strikes at least once, however slow the machine is. */
async function disturb(cluster: Cluster, processes: readonly Program[]): Promise<void> {
  const end = performance.now() + faultsMs;
  for (let round = 0; round < 4 || performance.now() < end; round++) {
    const leader = await cluster.leader(60_000);
    const node = round % 4 < 2 ? leader : cluster.nodes.find((node) => node !== leader)!;
    const contender = processes[round % processes.length]!;
    if (round % 2 === 0) await node.kill();
    else node.pause();
    await sleep(2_000);
    if (round % 2 === 0) await node.start(60_000);
    else node.resume();
    contender.signal('SIGSTOP');
    await sleep(2_000);
    contender.signal('SIGCONT');
  }
}

it('fenced writes never overlap, tokens rise, counts are exact, and watches and mirrors miss nothing', async () => {
  const cluster = await Cluster.start();
  onTestFinished(() => cluster.stop());
  const addresses = cluster.nodes.map(({ address }) => address).join(',');
  const processes = ['a', 'b', 'c'].map((name) => new Program([addresses, name], { program }));
  const db = connect(addresses, { timeoutMs: 60_000 });
  onTestFinished(async () => {
    for (const process of processes) process.signal('SIGKILL');
    await db.close();
  });
  await allPrint(processes, 'started');
  await disturb(cluster, processes);
  for (const process of processes) process.signal('SIGTERM');
  await allPrint(processes, 'stopped');

  await db.atomic().set('count', 'end').set('pairs/end', '').commit();
  for (const process of processes) expect(await process.finish(60_000), process.stderr).toMatchObject({ code: 0 });
  const reports = processes.map(({ stdout }) => JSON.parse(stdout.trim().split('\n').at(-1)!) as Report);
  const count = Number(reports[0]!.watched.at(-2));
  const sum = (field: 'counted' | 'unknown') => reports.reduce((sum, report) => sum + report[field], 0);
  expect(sum('counted')).toBeGreaterThan(20);
  expect(count).toBeGreaterThanOrEqual(sum('counted'));
  expect(count).toBeLessThanOrEqual(sum('counted') + sum('unknown'));

  for (const kind of ['lock', 'election'] as const) {
    const writes = reports.flatMap(({ writes }) => writes[kind]).sort((a, b) => a.revision - b.revision);
    const tokens = writes.map(({ token }) => token);
    expect(new Set(tokens).size, kind).toBeGreaterThan(3);
    expect(tokens, kind).toEqual(ascending(tokens));
  }
  const pairs: Record<string, string> = {};
  for await (const { key, value } of db.list('pairs/')) pairs[key] = value;
  for (const report of reports) {
    const first = Number(report.watched[0]);
    expect(report.watched).toEqual([...Array.from({ length: count - first + 1 }, (_, i) => `${first + i}`), 'end']);
    expect(report.leaders.length).toBeGreaterThan(1);
    expect(report.leaders).toEqual(ascending([...new Set(report.leaders)]));
    expect(report.halves).toEqual([]);
    expect(report.pairs).toEqual(pairs);
  }
});
