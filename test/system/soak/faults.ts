/** The faults of the soak test. They come one at a time, so a majority always keeps its data. */
import { rmSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseAddress } from '../../../src/client/address.js';
import { askCluster } from '../../../src/client/cluster.js';
import type { NodePlace } from '../../support/cluster.js';
import { limitsMiB, type Nodes } from './nodes.js';
import { type Fault, MIB, pick, slowdown, type Task, timeoutMs } from './task.js';

/** A fault window lasts this long after all nodes serve again, because clients back off before they reconnect. */
const reconnectMs = 4_000;

function faultsOf({ scene }: Task, nodes: Nodes): { repeated: Fault[]; once: Fault } {
  const all = scene.cluster.nodes;
  let limitChanges = 0;
  const kill = async (node: NodePlace, empties = false) => {
    await nodes.stop(node, 'kill');
    if (empties) rmSync(node.directory, { recursive: true });
    await sleep(pick([0, 500, 3_000]));
    nodes.start(node);
  };
  const freeze = async (node: NodePlace) => {
    node.pause();
    await sleep(pick([1_000, 4_000, 7_000]));
    node.resume();
  };
  const roll = async (last: NodePlace) => {
    for (const node of [...all.filter((other) => other !== last), last]) {
      await nodes.stop(node, 'terminate');
      nodes.start(node);
      await nodes.healthy();
    }
  };
  const changeLimit = ({ address }: NodePlace) => {
    const bytes = limitsMiB[++limitChanges % limitsMiB.length]! * MIB;
    return askCluster([parseAddress(address)], { request: 'limit', bytes }, timeoutMs);
  };
  // With the leader last, no process that has seen the quiet time is left to lead.
  const rollQuietly = async () => {
    scene.phase = 'quiet';
    await sleep(30_000);
    await roll(await scene.cluster.leader(timeoutMs));
    scene.phase = 'busy';
  };
  const repeated: Fault[] = [
    ['kills', kill],
    ['changes of the memory limit', changeLimit],
    ['freezes', freeze],
    ['rolling restarts', roll],
    ['emptied members', (node) => kill(node, true)],
  ];
  return { repeated, once: ['rolling restarts after 30 quiet seconds', rollQuietly] };
}

/** The next fault waits for the attempts of this period, so that it cannot excuse one that hangs. */
async function requireService(task: Task, period: () => Promise<unknown>): Promise<void> {
  const attempts: Promise<unknown>[] = [];
  task.scene.required = attempts;
  task.scene.log(`${task.name}: service is required`);
  task.peak('highest slowdown of the workloads', slowdown());
  await period();
  task.scene.required = undefined;
  await task.completes('no attempt hangs outside fault windows', Promise.all(attempts));
}

/** Causes each fault once on the leader, however long that takes, and then random ones until the time is over. */
export async function causeFaults(task: Task, nodes: Nodes, bursts: readonly Fault[], ms: number): Promise<void> {
  const { cluster, log } = task.scene;
  const { repeated, once } = faultsOf(task, nodes);
  repeated.push(...bursts);
  const due = [...repeated, once];
  for (const end = performance.now() + ms; due.length > 0 || performance.now() < end; ) {
    await requireService(task, () => sleep(pick([5_000, 8_000])));
    const leader = await cluster.leader(timeoutMs);
    const victim = due.length > 0 ? leader : pick([leader, ...cluster.nodes]);
    const next = due.shift() ?? pick(repeated);
    const [name, cause] = next;
    log(`${task.name}: ${name}: node ${victim.id}, while node ${leader.id} leads`);
    if (bursts.includes(next)) await requireService(task, () => cause(victim));
    else {
      await cause(victim);
      await nodes.healthy();
      await sleep(reconnectMs);
    }
    task.count(name);
  }
  task.scene.required = [];
}
