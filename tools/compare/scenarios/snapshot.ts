/**
 * The latency of SET at a fixed rate, while all three members write a snapshot to the disk that has their logs.
 *
 * Our nodes take their first one when the log is a little larger than the data. The second would need twice the data
 * in new entries, so every round starts a new cluster.
 */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Service } from '../../../src/apps/bench/program.js';
import { requestOf } from '../../../src/apps/bench/protocols/protocol.js';
import { Values } from '../../../src/apps/bench/workload.js';
import { type Fleet, type ServiceName, serviceNames } from '../fleet.js';
import { figure } from '../text.js';
import { measureAlternately, type Scenario } from './scenario.js';
import { latencyText, smallWrites, type Writes, writeAtRate, writeWhile } from './writers.js';

const rate = 2_000;
const clients = 100;
const valueBytes = 16_384;
const loadingClients = 32;
/** The measured load runs this long before the snapshot, so that new nodes are warm. */
const leadMs = 5_000;
const pollMs = 20;
/** The log size that causes our snapshot, relative to the size of the values. */
const logShare = 1.125;
/** Room in the log for the writes before the snapshot. On a fast disk, each is padded to whole sectors by itself. */
const leadBytes = ((rate * leadMs) / 1_000) * 1_024;

function largeWrites(keys: number): Writes {
  const protocol = 'line';
  const values = new Values(valueBytes, 12);
  let sent = 0;
  return {
    protocol,
    next: () => ({ bytes: requestOf(protocol, `large:${sent++ % keys}`, values.next()), count: 1, gets: 0 }),
  };
}

const load = ({ targets }: Service, writes: Writes, shouldSend: (sent: number) => boolean) =>
  writeWhile(targets.slice(0, 1), loadingClients, writes, shouldSend);

const countFiles = ({ directory, targets }: Service, suffix: string): number =>
  targets.flatMap((_, i) => readdirSync(join(directory, `node-${i + 1}`))).filter((name) => name.endsWith(suffix))
    .length;

/** Overwrites values until a snapshot begins. Resolves when every node has finished one. */
async function causeSnapshots(service: Service, writes: Writes, begin: () => void): Promise<void> {
  const hasBegun = () => countFiles(service, '.snap') + countFiles(service, '.snap.tmp') > 0;
  if (hasBegun()) throw new Error('a node has begun its snapshot before the measurement');
  await load(service, writes, () => !hasBegun());
  begin();
  while (countFiles(service, '.snap') < service.targets.length) await sleep(pollMs);
}

async function measureRound(fleet: Fleet, server: ServiceName, keys: number) {
  await fleet.stopAllExcept(new Set());
  const flags = ['--snapshot-log-bytes', `${logShare * keys * valueBytes + leadBytes}`];
  const service = await fleet.withFlags(server, flags);
  await load(service, largeWrites(keys), (sent) => sent < keys);
  let startedAt = 0;
  const figures = await writeAtRate(service.targets, clients, smallWrites(server, 'SET'), rate, async (measure) => {
    const begin = (): void => {
      startedAt = performance.now();
      measure();
    };
    await sleep(leadMs);
    await causeSnapshots(service, largeWrites(keys), begin);
  });
  return { ...figures, seconds: (performance.now() - startedAt) / 1_000 };
}

export const snapshot: Scenario = {
  name: 'snapshot',
  title: `SET at ${figure(rate)} a second, during a snapshot`,
  programs: [],
  async measure(fleet, { rounds, snapshotMebibytes }) {
    const sides = fleet.withBaseline(['three']).map((server) => ({ server, title: serviceNames[server] }));
    const keys = (snapshotMebibytes * 2 ** 20) / valueBytes;
    const medians = await measureAlternately(sides, rounds, ({ server }) => measureRound(fleet, server, keys));
    return [
      [
        [`${figure(snapshotMebibytes)} MiB of data`, ...sides.map(({ title }) => title)],
        ['latency', ...medians.map(latencyText)],
        ['the snapshots take', ...medians.map(({ seconds }) => `${figure(seconds)} s`)],
      ],
    ];
  },
};
