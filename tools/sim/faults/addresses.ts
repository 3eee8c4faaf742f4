/** Members that restart at new addresses with `--moved`. */
import type { SimNode } from '../../../src/testing/sim/cluster.js';
import type { SeededRandom } from '../../../src/testing/sim/random.js';
import type { Stage } from '../stage.js';
import type { FaultKind, Heal } from './fault.js';
import { onLine } from './identity.js';

const name = 'members move';

/**
 * Some members or all move to new names, perhaps swap these, and move back, while other faults go on. A move may need
 * every voter, so no disk is damaged until it is over.
 */
function membersMove(stage: Stage, random: SeededRandom): Heal | undefined {
  const { cluster, nodes, world } = stage;
  if (nodes.length < 3 || stage.damagedCount > 0 || !stage.mayDamage(nodes[0]!)) return undefined;
  const first = random.pick(nodes);
  const share = random.pick([0, 0.5, 1]);
  const movers = nodes.filter((node) => node === first || random.chance(share));
  const away = movers.map(({ id }) => `away${id}`);
  const swapped = movers.length > 1 && random.chance(0.5) ? [[...away.slice(1), away[0]!]] : [];
  const steps = [away, ...swapped, movers.map(({ host }) => host.name)];
  const finishFault = stage.await(name);
  const defaultOptionsOf = cluster.optionsOf;
  for (const node of nodes) stage.damage(node);
  const next = (): void => {
    const hosts = steps.shift();
    if (hosts) {
      move(stage, random, new Map(movers.map((node, i) => [node, hosts[i]!])), defaultOptionsOf, next);
      return;
    }
    cluster.optionsOf = defaultOptionsOf;
    world.network.aliases.clear();
    for (const node of nodes) stage.repaired(node);
    stage.count(name);
    finishFault();
  };
  next();
  return () => {};
}

/** Restarts these members under new names. Calls `done` when each has seen its address recorded. */
function move(
  stage: Stage,
  random: SeededRandom,
  hosts: ReadonlyMap<SimNode, string>,
  defaultOptionsOf: Stage['cluster']['optionsOf'],
  done: () => void,
): void {
  const { cluster, world } = stage;
  const addressOf = (node: SimNode): string => `${hosts.get(node) ?? node.host.name}:8080`;
  const peers = stage.nodes.map((node) => ({ id: node.id, address: addressOf(node) }));
  // No moved node is linked to a member that stayed unless one of them has it as a hint.
  const stayed = stage.nodes.find((node) => !hosts.has(node));
  const some = [...stage.nodes.slice(0, 2), ...(stayed ? [stayed] : [])];
  const hints = random.chance(0.5) ? { peers, join: undefined } : { peers: undefined, join: some.map(addressOf) };
  cluster.optionsOf = (node) =>
    hosts.has(node)
      ? { ...hints, moved: true, advertise: addressOf(node), makeStore: defaultOptionsOf(node).makeStore! }
      : defaultOptionsOf(node);
  world.network.aliases.clear();
  let open = hosts.size;
  for (const [node, host] of hosts) {
    stage.crash(node, 'kill');
    stage.tell(`node ${node.id}`, `moves to ${addressOf(node)}`);
    world.network.aliases.set(host, node.host);
    world.schedule(random.between(0, 500), undefined, 'revive', () => stage.revive(node));
    onLine(stage, node, new RegExp(`has recorded node ${node.id} at ${addressOf(node)}`), () => {
      if (--open === 0) world.schedule(0, undefined, 'moved', done);
    });
  }
}

export const addressFaults: readonly FaultKind[] = [{ name, countsItself: true, inject: membersMove }];
