/**
 * Nodes with a false identity: with an old copy of their disk, with the id of another node, unknown to the cluster, or
 * from another cluster. The members must refuse all of them.
 */

import type { NodeObserver } from '../../../src/core/config/observer.js';
import { openLog } from '../../../src/core/log/log.js';
import { crc32c } from '../../../src/core/store/crc32c.js';
import { SimDisk } from '../../../src/shared/env/sim-disk.js';
import { SimNode } from '../../../src/testing/sim/cluster.js';
import type { SeededRandom } from '../../../src/testing/sim/random.js';
import type { Stage } from '../stage.js';
import { type FaultKind, type Heal, nodeFault } from './fault.js';

/** Observes a node that the members must refuse. It must never lead, learn of a commit or receive a snapshot. */
function rejectedNodeObserver(stage: Stage, what: string): NodeObserver {
  // The commit index from its own snapshot.
  let known = 0;
  return {
    began: (raft) => {
      known = raft.commit;
    },
    ready: (raft) => {
      if (raft.role === 'leader' || raft.commit > known)
        stage.fail(new Error(`${what} takes part: it is ${raft.role} of term ${raft.term} with commit ${raft.commit}`));
    },
    saved: () => {},
    persisted: () => {},
    installed: () => stage.fail(new Error(`${what} takes part: it gets a snapshot`)),
    received: () => {},
    applied: () => {},
  };
}

/** Calls `then` once, when the node logs a line that matches the pattern. */
export function onLine(stage: Stage, node: SimNode, pattern: RegExp, then: () => void): void {
  const before = stage.cluster.onLine;
  let hasFired = false;
  stage.cluster.onLine = (source, level, text) => {
    before(source, level, text);
    if (source !== node || hasFired || !pattern.test(text)) return;
    hasFired = true;
    then();
  };
}

/**
 * Replaces a disk by an old copy, from before the last start of its node. The start counter of the copy is too low, so
 * the members that have met the newer process must refuse the node. They must not forget that process meanwhile, so the
 * right disk returns before any member goes down.
 */
function staleDisk(stage: Stage, random: SeededRandom, node: SimNode): Heal | undefined {
  const peers = stage.nodes.filter((each) => each !== node);
  if (peers.length === 0 || !stage.mayDamage(node)) return undefined;
  const old = node.disk.fork(node.diskOptions);
  old.crash('drop');
  const currentDisk = node.disk;
  let over = false;
  // Each start on the old disk increments its start counter. So it may start only once, or the counter becomes valid.
  const watch = (crashed: SimNode): void => {
    if (crashed !== node || node.disk === old) putBack();
  };
  const putBack = (): void => {
    if (over) return;
    over = true;
    stage.onCrash.delete(watch);
    if (node.disk !== old) return;
    stage.crash(node, 'kill');
    stage.watch(node, undefined);
    node.disk = currentDisk;
    stage.repaired(node);
    stage.releaseHold(node, 'stale disk');
    stage.tell(`node ${node.id}`, 'gets its right disk back');
    stage.revive(node);
  };
  const swap = (): void => {
    if (
      over ||
      node.disk !== currentDisk ||
      !node.host.up ||
      !linkedToAll(stage, node, peers) ||
      !stage.mayDamage(node)
    ) {
      putBack();
      return;
    }
    stage.crash(node, 'kill');
    stage.damage(node);
    node.disk = old;
    stage.watch(node, rejectedNodeObserver(stage, `node ${node.id} with an old disk`));
    stage.tell(`node ${node.id}`, 'is given an old copy of its disk');
    onLine(stage, node, /refused by .*an old copy of its directory/, () => stage.count('stale disk'));
    stage.revive(node);
  };
  stage.crash(node, 'kill');
  stage.revive(node);
  stage.onCrash.add(watch);
  stage.world.schedule(random.between(800, 2_000), undefined, 'stale disk', swap);
  // The old disk stays for a while, even if the fault was planned to be shorter.
  return () => void stage.world.schedule(1_500, undefined, 'right disk', putBack);
}

/** Whether each peer has had a link to the node since the node last started. */
function linkedToAll(stage: Stage, node: SimNode, peers: readonly SimNode[]): boolean {
  return peers.every((peer) => peer.host.state === 'running' && stage.hasMet(peer, node));
}

/** A node on a machine that does not belong to the cluster. */
function intruder(stage: Stage, name: string, id: number): SimNode {
  const { world } = stage;
  const host = world.host(name) ?? world.addHost(name);
  if (!host.up) host.restart();
  const node = new SimNode(id, host, 'js');
  stage.watch(node, rejectedNodeObserver(stage, name));
  return node;
}

function leave(stage: Stage, node: SimNode): Heal {
  return () => {
    if (node.host.up) node.host.kill();
    stage.cluster.forget(node);
    stage.watch(node, undefined);
  };
}

/** Starts a second process with the id of a member and a data directory of its own. */
function startDuplicateId(stage: Stage, random: SeededRandom): Heal | undefined {
  if (stage.nodes.length < 2 || stage.world.host('twin')?.up) return undefined;
  const member = random.pick(stage.nodes);
  const node = intruder(stage, 'twin', member.id);
  stage.allowFailure(node, /the data directory is new|was not let into the cluster/);
  onLine(stage, node, /refused by .*not the one that joined/, () => stage.count('two nodes of one id'));
  stage.cluster.start(node);
  return leave(stage, node);
}

/** Starts a node with an id that the cluster does not know. */
function startUnknownNode(stage: Stage): Heal | undefined {
  if (stage.nodes.length < 2 || stage.world.host('stranger')?.up) return undefined;
  const node = intruder(stage, 'stranger', 77);
  onLine(stage, node, /refused by .*no member 77/, () => stage.count('stranger'));
  stage.cluster.start(node, { peers: [{ id: 77, address: 'stranger:8080' }, ...stage.cluster.peers] });
  return leave(stage, node);
}

/** Starts a member of another cluster, with the addresses of this cluster as its peers. */
function startForeignNode(stage: Stage, random: SeededRandom): Heal | undefined {
  if (stage.nodes.length < 2 || stage.world.host('foreigner')?.up) return undefined;
  const member = random.pick(stage.nodes);
  const node = intruder(stage, 'foreigner', member.id);
  const address = (id: number): string => (id === member.id ? 'foreigner:8080' : `node${id}:8080`);
  const peers = stage.nodes.map(({ id }) => ({ id, address: address(id) }));
  onLine(stage, node, /refused by .*another cluster/, () => stage.count('foreigner'));
  let gone = false;
  stage.world.unsettled++;
  void bootstrapOtherCluster(node, peers, random).then(() => {
    stage.world.unsettled--;
    if (!gone) stage.cluster.start(node, { peers });
  });
  return () => {
    gone = true;
    leave(stage, node)();
  };
}

async function bootstrapOtherCluster(
  node: SimNode,
  peers: readonly { readonly id: number; readonly address: string }[],
  random: SeededRandom,
): Promise<void> {
  // These writes take no simulated time, because the process of this host does not run yet.
  node.disk = new SimDisk({ ...node.diskOptions, schedule: (callback) => queueMicrotask(callback) });
  const log = await openLog({
    disk: node.disk,
    random,
    crc32c,
    directory: '/data',
    nodeId: node.id,
    segmentBytes: 8_192,
  });
  const members = peers.map((peer) => ({
    ...peer,
    identity: peer.id === node.id ? log.dataDir.identity : random.bytes(16),
  }));
  log.found({ clusterId: random.bytes(16), members });
  await log.close();
}

export const identityFaults: readonly FaultKind[] = [
  nodeFault('stale disk', staleDisk, { countsItself: true }),
  { name: 'two nodes of one id', countsItself: true, inject: startDuplicateId },
  { name: 'stranger', countsItself: true, inject: startUnknownNode },
  { name: 'foreigner', countsItself: true, inject: startForeignNode },
];
