/** Faults that make one member slow. Their checker needs an otherwise healthy cluster, so only scenarios have them. */
import type { SimCluster, SimNode } from '../../../src/testing/sim/cluster.js';
import type { SimHost } from '../../../src/testing/sim/world.js';
import { checkRecovery } from '../recovery.js';
import type { FaultKind, Heal } from './fault.js';

export type Slowdown = (cluster: SimCluster, node: SimNode) => Heal;

const peersOf = ({ nodes }: SimCluster, node: SimNode): SimHost[] =>
  nodes.filter((other) => other !== node).map(({ host }) => host);

/** Repeats a fault of `onMs` with pauses of `offMs`. */
const periodic =
  (onMs: number, offMs: number, begin: Slowdown): Slowdown =>
  (cluster, node) => {
    let end: Heal | undefined;
    const toggle = (): void => {
      end = end ? void end() : begin(cluster, node);
      timer = cluster.world.schedule(end ? onMs : offMs, undefined, 'slow member', toggle);
    };
    let timer = cluster.world.schedule(0, undefined, 'slow member', toggle);
    return () => {
      timer.cancel();
      end?.();
    };
  };

const pause: Slowdown = (_, { host }) => {
  host.pause();
  return () => host.resume();
};

export const latePackets =
  (ms: number): Slowdown =>
  (cluster, node) => {
    const { network } = cluster.world;
    const others = [...peersOf(cluster, node), cluster.clients];
    for (const to of others) network.between(node.host, to, { ...network.conditions, delayMs: [ms, ms] });
    return () => {
      for (const to of others) network.between(node.host, to, undefined);
    };
  };

export const slowdowns = {
  'late packets': latePackets(200),
  'a tenth of the CPU': periodic(270, 30, pause),
  'a twentieth of the CPU': periodic(950, 50, pause),
  'a slow disk': (_, node) => node.slowDisk(1_000, 1_000),
  'a hung disk': (_, node) => node.slowDisk(13_000, 13_000),
  // The simulated TCP has no backoff. A real one resends after 200 and 600 ms, so a cut of 300 ms lasts this long.
  'flapping links': periodic(600, 400, (cluster, node) => {
    cluster.partition(node);
    return () => cluster.heal();
  }),
} satisfies Record<string, Slowdown>;

export const slowMemberFaults: readonly FaultKind[] = ['leader', 'follower'].map((role) => ({
  name: `slow ${role}`,
  inject(stage, random) {
    const node = stage.nodes.find((one) => stage.leads(one) === (role === 'leader'));
    if (!node) return undefined;
    const [name, slowdown] = random.pick(Object.entries(slowdowns));
    stage.tell('fault', `node ${node.id} gets ${name}`);
    void checkRecovery(stage.cluster, node, () => slowdown(stage.cluster, node))
      .then(() => stage.count('slow members survived'), stage.fail)
      .then(stage.await('the slow member'));
    return () => {};
  },
}));
