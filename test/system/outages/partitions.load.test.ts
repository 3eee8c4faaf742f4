/**
 * Partitions between real TCP stacks. Clients always reach every node, so a deposed leader could answer them.
 * A Node.js process cannot change its network namespace, so the test runs itself again inside a new one.
 */
import { readlinkSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, it, onTestFinished } from 'vitest';
import { checkLinearizable } from '../../../tools/sim/check/linearizability.js';
import { Cluster, type NodePlace, runProgram, until } from '../../support/cluster.js';
import { verifyAll, Writer } from '../../support/durability.js';
import { Recorder } from '../../support/recorder.js';
import { Gate, RoamingClient } from '../../support/roaming-client.js';
import { soak } from '../../support/soak.js';
import { root } from '../../support/sources.js';
import { requireRoot } from './namespace.js';
import { createHosts, drop, type Host, heal } from './network.js';

const args = ['--insecure', '--election', '1500-3000', '--request-timeout', '2s'];
const writesPerNode = 300;
const timeoutMs = 120_000;

const cuts: Record<string, (leader: Host[], followers: Host[]) => unknown> = {
  'the leader is isolated': (leader, followers) => [drop(leader, followers), drop(followers, leader)],
  'the leader cannot send': (leader, followers) => drop(leader, followers),
  'the leader cannot receive': (leader, followers) => drop(followers, leader),
  '10 % of packets are lost': (leader, followers) => drop([...leader, ...followers], [...leader, ...followers], 10),
};

/** `writers` and `hosts` have one element for each node. */
async function cutInTurn(cluster: Cluster, hosts: Host[], writers: Writer[], recorder: Recorder, gate: Gate) {
  const hostsOf = (nodes: NodePlace[]) => nodes.map(({ id }) => hosts[id - 1]!);
  const serve = (when: string, nodes: readonly NodePlace[]) => {
    const goals = writers.map(({ acknowledged }) => acknowledged + writesPerNode);
    const hasServed = ({ id }: NodePlace) => writers[id - 1]!.acknowledged >= goals[id - 1]!;
    return until(`writes succeed ${when}`, timeoutMs, () => nodes.every(hasServed));
  };
  await serve('at the start', cluster.nodes);
  for (const [name, cut] of Object.entries(cuts)) {
    const leader = await cluster.leader(timeoutMs);
    const followers = cluster.nodes.filter((node) => node !== leader);
    cut(hostsOf([leader]), hostsOf(followers));
    await serve(`while ${name}`, followers);
    // The majority has moved on, so these are the requests that could get stale replies.
    const goal = recorder.byNode[leader.id - 1]! + 10;
    await until('the old leader replies', timeoutMs, () => recorder.byNode[leader.id - 1]! >= goal);
    await gate.shut();
    expect(Math.max(...hosts.map(heal)), `packets dropped while ${name}`).toBeGreaterThan(0);
    await cluster.settled(timeoutMs);
    await verifyAll(cluster, writers);
    gate.open();
    await serve(`after ${name}`, cluster.nodes);
  }
}

async function checkPartitions(): Promise<void> {
  const hosts = await createHosts(3);
  const each = async (id: number) => ({ within: hosts[id - 1]!.within });
  const cluster = await Cluster.start({ hosts: hosts.map(({ ip }) => ip), each, args });
  onTestFinished(() => cluster.stop());
  const writers = cluster.nodes.map((node) => new Writer(`c${node.id}`, cluster, node));
  const clients = Array.from({ length: 9 }, (_, i) => new RoamingClient(cluster, cluster.nodes[i % 3]!));
  const [recorder, gate] = [new Recorder(), new Gate()];
  await Promise.all([
    cutInTurn(cluster, hosts, writers, recorder, gate).finally(() => gate.stop()),
    ...writers.map((writer) => gate.loop(() => writer.step())),
    ...clients.map((client, i) => gate.loop(() => recorder.step(i, client))),
  ]);
  const { history, unknown, refused } = recorder;
  console.log(`partitions: ${history.length} operations, ${unknown} unknown, ${refused} refused`);
  const verdict = checkLinearizable(history);
  expect(verdict.linearizable ? '' : verdict.story, 'the history is linearizable').toBe('');
  expect(history.length - unknown).toBeGreaterThan(1_000);
}

it('the majority serves, and stays durable and linearizable, through partitions', async () => {
  requireRoot('create network namespaces');
  const namespace = readlinkSync('/proc/self/ns/net');
  if (namespace !== (process.env.OUTER_NETWORK ?? namespace)) return checkPartitions();
  const { code, stdout, stderr } = await runProgram(['run', fileURLToPath(import.meta.url)], {
    program: 'node_modules/vitest/vitest.mjs',
    within: ['unshare', '--net', '--pid', '--fork', '--kill-child', '--mount-proc'],
    env: { OUTER_NETWORK: namespace },
    cwd: root,
    deadlineMs: soak.timeoutMs,
  });
  expect(code, stderr).toBe(0);
  console.log(/^partitions: .*/m.exec(stdout)?.[0]);
});
