/** The first requests of a new cluster, and of a new leader. Every round starts new servers. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Address } from '../../../src/client/address.js';
import { type Fleet, leads, type ServiceName } from '../fleet.js';
import { medianRateText, spreadText } from '../text.js';
import { measureAlternately, type Scenario } from './scenario.js';
import { besideEtcd, type Figures, latencyText, smallWrites, writeWhile } from './writers.js';

/** The last of this many runs stands for a warm cluster. */
const runs = 5;
const electionMs = 20_000;

const oneClient = { command: 'SET', clients: 1, count: 1_500 } as const;
const manyClients = { command: 'HSET', clients: 50, count: 15_000 } as const;
type Load = typeof oneClient | typeof manyClients;

/** `share` is the rate of the first run, relative to that of the last. */
type ColdFigures = Figures & { readonly share: number };

async function runRepeatedly(server: ServiceName, targets: readonly Address[], load: Load): Promise<ColdFigures> {
  const writes = smallWrites(server, load.command);
  const all: Figures[] = [];
  while (all.length < runs) all.push(await writeWhile(targets, load.clients, writes, (sent) => sent < load.count));
  return { ...all[0]!, share: all[0]!.rate / all.at(-1)!.rate };
}

async function newLeader(server: ServiceName, survivors: readonly Address[]): Promise<Address> {
  for (const deadline = performance.now() + electionMs; performance.now() < deadline; await sleep(50))
    for (const survivor of survivors) if (await leads(server, survivor)) return survivor;
  throw new Error('no new leader was elected');
}

async function onNewCluster(fleet: Fleet, server: ServiceName, load: Load): Promise<ColdFigures> {
  await fleet.stopAllExcept(new Set());
  return runRepeatedly(server, (await fleet.get(server)).service.targets, load);
}

/** Uses the cluster of the row before. Its new leader has followed the same load, but has served no client. */
async function afterFailover(fleet: Fleet, server: ServiceName): Promise<ColdFigures> {
  const { targets, pids } = (await fleet.get(server)).service;
  process.kill(pids[0]!, 'SIGKILL');
  return runRepeatedly(server, [await newLeader(server, targets.slice(1))], oneClient);
}

const atOnce = async (fleet: Fleet, server: ServiceName, load: Load): Promise<ColdFigures> =>
  runRepeatedly(server, (await fleet.justStarted(server)).targets, load);

const rows: Readonly<Record<string, (fleet: Fleet, server: ServiceName) => Promise<ColdFigures>>> = {
  'new cluster: 1,500 SETs, 1 client': (fleet, server) => onNewCluster(fleet, server, oneClient),
  'new leader: 1,500 SETs, 1 client': afterFailover,
  'new cluster: 15,000 HSETs, 50 clients': (fleet, server) => onNewCluster(fleet, server, manyClients),
  'before the warm-up: 1,500 SETs, 1 client': (fleet, server) => atOnce(fleet, server, oneClient),
};

export const cold: Scenario = {
  name: 'cold',
  title: 'The first requests',
  programs: ['etcd'],
  async measure(fleet, { rounds }) {
    const sides = besideEtcd(fleet);
    const titles = sides.map(({ title }) => title);
    const firstRuns = [['the first run', ...titles]];
    const shares = [['its rate, relative to the fifth run', ...titles]];
    const names = Object.keys(rows);
    const cells = sides.flatMap(({ server, title }) =>
      names.map((row) => ({ server, row, title: `${title}: ${row}` })),
    );
    const all = await measureAlternately(cells, rounds, ({ server, row }) => rows[row]!(fleet, server));
    for (const title of names) {
      const medians = all.filter((_, i) => cells[i]!.row === title);
      firstRuns.push([title, ...medians.map((one) => `${medianRateText(one, 'rate')}, ${latencyText(one)}`)]);
      shares.push([title, ...medians.map(({ share, spread }) => share.toFixed(2) + spreadText(spread.share))]);
    }
    return [firstRuns, shares];
  },
};
