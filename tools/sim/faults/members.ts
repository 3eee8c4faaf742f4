/**
 * Faults of the membership: lost data directories, members that are removed and return, and transfers of leadership.
 */

import { SimDisk } from '../../../src/shared/env/sim-disk.js';
import type { SimNode } from '../../../src/testing/sim/cluster.js';
import type { SeededRandom } from '../../../src/testing/sim/random.js';
import type { Stage } from '../stage.js';
import { type FaultKind, type Heal, nodeFault, pollUntil } from './fault.js';
import { onLine } from './identity.js';

/**
 * A node loses its data directory while it is down. It starts as before, and the cluster replaces the old directory by
 * the new one, which knows nothing of the old one's promises. There is only one such node at a time: with two out of
 * five, the majority of the remaining members is smaller than the one that the checker of commits requires.
 */
function lostDataDir(stage: Stage, random: SeededRandom, node: SimNode): Heal | undefined {
  if (stage.nodes.length < 3 || stage.damagedCount > 0 || !stage.mayDamage(node)) return undefined;
  stage.crash(node, random.chance(0.5) ? 'kill' : 'drop');
  stage.damage(node);
  node.disk = new SimDisk(node.diskOptions);
  stage.renew(node, () => {
    stage.repaired(node);
    stage.count('lost folder');
  });
  stage.tell(`node ${node.id}`, 'has lost its data directory');
  stage.revive(node);
  if (random.chance(0.5)) killInJoint(stage, random);
  return () => stage.revive(node);
}

/** Asks the leader to transfer leadership to a member of its choice. */
function transferLeadership(stage: Stage): Heal | undefined {
  const leader = stage.nodes.find((node) => stage.leads(node));
  if (!leader || stage.nodes.length < 2) return undefined;
  const client = stage.cluster.client(leader);
  client.send('@cluster {"request":"transfer"}', (reply) => {
    if (reply?.startsWith('{"leader"')) stage.count('leadership handed over');
  });
  return () => client.close();
}

/** The pause before another request, or another search for the leader. */
const retryMs = 200;

/** Asks the leader for a change of the members, and repeats that until it is done. */
function request(stage: Stage, what: object, done: () => void): void {
  const again = (): void =>
    void stage.world.schedule(retryMs, undefined, 'ask again', () => request(stage, what, done));
  const leader = stage.nodes.find((node) => stage.leads(node) && node.host.state === 'running');
  if (!leader) {
    again();
    return;
  }
  const client = stage.cluster.client(leader);
  let over = false;
  const finish = (next: () => void): void => {
    if (over) return;
    over = true;
    client.close();
    next();
  };
  client.send(`@cluster ${JSON.stringify(what)}`, (reply) => finish(reply?.startsWith('{"done"') ? done : again));
  // The node may never reply, because it is cut off or has stopped.
  stage.world.schedule(timeoutMs, undefined, 'ask again', () => finish(again));
}

/** A request without a reply after this time is sent again. The change may have happened already. */
const timeoutMs = 5_000;

/** Kills the leader while the membership is joint. The next leader needs a majority of both memberships. */
function killInJoint(stage: Stage, random: SeededRandom): void {
  const name = 'leader dies in a joint membership';
  const over = stage.await(name);
  const found = (): SimNode | undefined => [...stage.joint].find((node) => node.host.up);
  pollUntil(
    stage,
    1,
    jointMs,
    () => found() !== undefined,
    () => {
      const leader = found();
      if (leader) {
        stage.count(name);
        stage.tell('fault', `${name}: node ${leader.id}`);
        stage.crash(leader, 'kill');
        stage.world.schedule(random.between(300, 3_000), undefined, 'revive', () => stage.revive(leader));
      }
      over();
    },
  );
}

/** The longest time to wait until a returning member makes the membership joint. */
const jointMs = 10_000;

/**
 * Removes a member, whether it is up or not. It stops, starts again with its old directory, and is refused. Then it is
 * invited, and returns with a new directory. Until it has a vote again, no other disk is damaged, because fewer voters
 * hold the committed entries.
 */
function removeAndReadd(stage: Stage, random: SeededRandom, node: SimNode): Heal | undefined {
  if (stage.nodes.length < 3 || stage.damagedCount > 0 || !stage.mayDamage(node)) return undefined;
  const name = 'removed node returns';
  const over = stage.await(name);
  const disallowFailure = stage.allowFailure(
    node,
    /was removed from the cluster|another data directory|was not let into the cluster/,
  );
  stage.damage(node);
  if (random.chance(0.3)) stage.crash(node, 'kill');
  let seen = false;
  onLine(stage, node, /refused by .* was removed from the cluster/, () => {
    if (!seen) stage.count(name);
    seen = true;
  });
  const comeBack = (): void => {
    stage.crash(node, 'kill');
    node.disk = new SimDisk(node.diskOptions);
    stage.renew(node, () => {
      stage.repaired(node);
      disallowFailure();
      over();
    });
    stage.tell(`node ${node.id}`, 'is invited to come back, with an empty directory');
    stage.revive(node);
    if (random.chance(0.5)) killInJoint(stage, random);
  };
  const invite = (): void => request(stage, { request: 'add', id: node.id, address: `node${node.id}:8080` }, comeBack);
  const outMs = random.between(200, 4_000);
  request(stage, { request: 'remove', id: node.id }, () => {
    stage.tell(`node ${node.id}`, 'is removed from the cluster');
    stage.count('member removed');
    stage.revive(node);
    stage.world.schedule(outMs, undefined, 'invite', invite);
  });
  return () => stage.revive(node);
}

export const memberFaults: readonly FaultKind[] = [
  nodeFault('lost folder', lostDataDir, { countsItself: true }),
  nodeFault('member removed', removeAndReadd, { countsItself: true }),
  { name: 'leadership handed over', countsItself: true, inject: transferLeadership },
];
