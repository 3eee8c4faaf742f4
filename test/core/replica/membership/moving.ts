/** Moves members of a simulated cluster to other machines, and copies their directories. */
import type { NodeOptions } from '../../../../src/core/config/options.js';
import { type SimCluster, SimNode } from '../../../../src/testing/sim/cluster.js';

/** A node with a copy of this one's directory, as it is now, on the machine `host`. It has not been started. */
export function copyOf(cluster: SimCluster, node: SimNode, host: string): SimNode {
  const copy = new SimNode(node.id, cluster.world.host(host) ?? cluster.world.addHost(host), node.store);
  copy.disk = node.disk.fork(copy.diskOptions);
  copy.disk.crash('kill');
  return copy;
}

/** Kills members, and puts their directories on these machines, by id. They have not been started. */
export function relocate(cluster: SimCluster, hosts: Readonly<Record<number, string>>): SimNode[] {
  const nodes = Object.keys(hosts).map((id) => cluster.node(Number(id)));
  for (const node of nodes) if (node.host.up) cluster.kill(node);
  const copies = nodes.map((node) => copyOf(cluster, node, hosts[node.id]!));
  for (const copy of copies) cluster.nodes[copy.id - 1] = copy;
  return copies;
}

/** Starts a node, after ending its process if it has one. */
export function startAgain(cluster: SimCluster, node: SimNode, options: Partial<NodeOptions>): void {
  if (node.host.up) cluster.kill(node);
  node.host.restart();
  cluster.start(node, options);
}

export const addressesOf = (nodes: readonly SimNode[]) =>
  nodes.map(({ id, host }) => ({ id, address: `${host.name}:8080` }));

/** The flags of a moved node, with the present addresses of these members as hints. */
export const movedAmong = (nodes: readonly SimNode[]) => ({ moved: true, peers: addressesOf(nodes) });

export const hasLogged = (node: SimNode, text: string): boolean => node.lines.some((line) => line.includes(text));
