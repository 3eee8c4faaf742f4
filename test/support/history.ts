/** Records what clients on all nodes see, for the linearizability checker, while leaders are killed and stopped. */
import type { Operation } from '../../tools/sim/check/linearizability.js';
import { type Cluster, hangMs, until } from './cluster.js';
import { Recorder } from './recorder.js';
import { Gate, RoamingClient, think } from './roaming-client.js';

const STOP_MS = 1200;

export interface HistoryOptions {
  readonly operations: number;
  readonly faults: number;
  readonly clients?: number;
  readonly log?: (text: string) => void;
}

export interface HistoryReport {
  readonly history: readonly Operation[];
  readonly kills: number;
  readonly stops: number;
  /** Number of operations by the node of their clients. */
  readonly byNode: readonly number[];
  readonly unknown: number;
  readonly refused: number;
}

/** Runs until there are enough operations and faults. Kills and stops leaders in turn. */
export async function recordHistory(cluster: Cluster, options: HistoryOptions): Promise<HistoryReport> {
  const { operations, faults, clients = 15, log = () => {} } = options;
  const recorder = new Recorder();
  const roaming = Array.from({ length: clients }, (_, i) => new RoamingClient(cluster, cluster.nodes[i % 3]!));
  const gate = new Gate();
  const work = Promise.all(roaming.map((client, i) => gate.loop(() => recorder.step(i, client))));
  work.catch(() => gate.stop());
  let [kills, stops] = [0, 0];
  try {
    while (!gate.stopped && kills + stops < faults) {
      if ((kills + stops) % 2 === 0) {
        await killLeader(cluster);
        kills++;
      } else {
        await stopLeader(cluster);
        stops++;
      }
      log(`${kills} kills, ${stops} stops, ${recorder.history.length} operations`);
    }
    await until('enough operations', 120_000, () => gate.stopped || recorder.history.length >= operations);
  } finally {
    gate.stop();
    await work;
    for (const client of roaming) client.close();
  }
  const { history, byNode, unknown, refused } = recorder;
  return { history, kills, stops, byNode, unknown, refused };
}

async function killLeader(cluster: Cluster): Promise<void> {
  const leader = await cluster.leader();
  await leader.kill();
  await cluster.leader();
  await leader.start();
}

/** The old leader continues after the others have gone on without it. Its answers must not be stale. */
async function stopLeader(cluster: Cluster): Promise<void> {
  const leader = await cluster.leader();
  leader.pause();
  try {
    await until('the others have another leader', hangMs, async () => {
      const rest = cluster.nodes.filter((node) => node !== leader);
      const statuses = await Promise.all(rest.map((node) => node.status(500)));
      return statuses.some((s) => s.role === 'leader');
    });
    await think(Math.random() * STOP_MS);
  } finally {
    leader.resume();
  }
}
