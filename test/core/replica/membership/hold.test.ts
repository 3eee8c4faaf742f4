/** `--max-data-version`, with a program that supports one data version more than the held one. */
import { expect, it } from 'vitest';
import type { NodeOptions } from '../../../../src/core/config/options.js';
import type { NodeStatus } from '../../../../src/node/server/clients/status.js';
import { NEWEST_VERSION } from '../../../../src/shared/protocol/data-versions.js';
import { describeHolds } from '../../../../src/shared/protocol/version-hold.js';
import { SimCluster } from '../../../../src/testing/sim/cluster.js';
import { NextStore, nextVersion } from '../../../support/next-store.js';

const held = { maxDataVersion: NEWEST_VERSION };

/** Starts a cluster with one member for each set of options. Further nodes can join it. */
function start(...members: Partial<NodeOptions>[]): SimCluster {
  const makeStore: NodeOptions['makeStore'] = (options) => new NextStore(options);
  const cluster = new SimCluster('hold', ['js', 'js', 'js'], { makeStore });
  const peers = cluster.peers.slice(0, members.length);
  for (const [i, options] of members.entries()) cluster.start(cluster.node(i + 1), { peers, ...options });
  return cluster;
}

/** Gives the leader simulated time to raise the version, and checks that the node serves. */
async function statusOf(cluster: SimCluster, id: number): Promise<NodeStatus> {
  await cluster.sleep(5_000);
  expect(await cluster.ask(cluster.node(id), 'SET k v')).toBe('OK');
  return JSON.parse((await cluster.ask(cluster.node(id), 'STATUS'))!) as NodeStatus;
}

it.each([
  1, 2, 3,
])("--max-data-version on node %i caps the whole cluster's data version, even while that node is down", async (id) => {
  const cluster = start(...[1, 2, 3].map((member) => (member === id ? held : {})));
  const other = (id % 3) + 1;
  expect((await statusOf(cluster, id)).version).toMatchObject({ active: NEWEST_VERSION, max: NEWEST_VERSION });
  cluster.kill(cluster.node(id));
  expect((await statusOf(cluster, other)).dataVersion).toBe(NEWEST_VERSION);
  cluster.restart(cluster.node(id));
  const status = await statusOf(cluster, id);
  expect([status.dataVersion, describeHolds([status])]).toEqual([nextVersion, []]);
});

it('a node that joins without --max-data-version does not lift the cap', async () => {
  const cluster = start(held);
  cluster.start(cluster.node(2), { peers: undefined, join: [cluster.peers[0]!.address] });
  expect((await statusOf(cluster, 2)).dataVersion).toBe(NEWEST_VERSION);
});

it.each([
  'restarts',
  'joins',
])('a node that %s with --max-data-version below the active data version still serves, with a warning', async (how) => {
  const cluster = how === 'joins' ? start({}, {}) : start({}, {}, {});
  const node = cluster.node(3);
  expect((await statusOf(cluster, 1)).dataVersion).toBe(nextVersion);
  cluster.kill(node);
  node.host.restart();
  cluster.start(node, { ...held, peers: undefined, join: [cluster.peers[0]!.address] });
  expect(describeHolds([await statusOf(cluster, 3)])).toEqual([
    expect.stringContaining(`held at ${nextVersion} by --max-data-version on node 3`),
    expect.stringContaining(`cannot be rolled back to ${NEWEST_VERSION}`),
  ]);
  expect(node.lines.filter((line) => line.includes('cannot be rolled back'))).toHaveLength(1);
});
