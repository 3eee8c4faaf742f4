/** Faults of processes, machines and clocks. */

import type { CrashMode } from '../../../src/shared/env/sim-disk.js';
import type { SimNode } from '../../../src/testing/sim/cluster.js';
import type { SeededRandom } from '../../../src/testing/sim/random.js';
import type { Stage } from '../stage.js';
import { type FaultKind, type Heal, nodeFault } from './fault.js';

/** Crashes the nodes that `choose` selects. They start again when the fault ends. */
function crash(
  name: string,
  choose: (stage: Stage, random: SeededRandom) => SimNode[],
  ...modes: CrashMode[]
): FaultKind {
  return {
    name,
    inject: (stage, random) => {
      const nodes = choose(stage, random).filter(({ host }) => host.up);
      if (nodes.length === 0) return undefined;
      for (const node of nodes) stage.crash(node, random.pick(modes));
      return () => {
        for (const node of nodes) stage.revive(node);
      };
    },
  };
}

const one = (stage: Stage, random: SeededRandom): SimNode[] =>
  [stage.running(random)].filter((node) => node !== undefined);
const all = (stage: Stage): SimNode[] => [...stage.nodes];
const leader = (stage: Stage): SimNode[] => stage.nodes.filter((node) => stage.leads(node));
const some = (stage: Stage, random: SeededRandom): SimNode[] => stage.nodes.filter(() => random.chance(0.5));

function freeze(node: SimNode | undefined, how: 'pause' | 'suspend'): Heal | undefined {
  if (node?.host.state !== 'running') return undefined;
  node.host[how]();
  return () => node.host.resume();
}

/**
 * A crash corrects a jump forward. If it came before the node had noted the jump, the node would take that for an
 * outage, and only a minority may be wrong about one (outages.ts).
 */
function jump(stage: Stage, node: SimNode, ms: number): Heal {
  const correct = (crashed: SimNode): void => {
    if (crashed === node && stage.onCrash.delete(correct)) node.host.jump(-ms);
  };
  node.host.jump(ms);
  if (ms > 0) stage.onCrash.add(correct);
  return () => {};
}

/** Crashes a node several times while it recovers. */
function crashInRecovery(stage: Stage, random: SeededRandom, node: SimNode): Heal {
  let times = random.integer(1, 4);
  let over = false;
  const again = (): void => {
    if (over) return;
    stage.crash(node, random.chance(0.5) ? 'tear' : 'drop');
    stage.world.schedule(random.between(1, 50), undefined, 'recover', () => {
      stage.revive(node);
      if (times-- > 0) stage.world.schedule(random.between(0, 8), undefined, 'crash in recovery', again);
    });
  };
  again();
  return () => {
    over = true;
    stage.revive(node);
  };
}

/** Stops a node on request, as SIGTERM does. */
function stop(stage: Stage, _random: SeededRandom, node: SimNode): Heal | undefined {
  const { running } = node;
  if (!running) return undefined;
  const { life } = node.host;
  stage.world.unsettled++;
  let ended = false;
  const end = (): void => {
    if (!ended) stage.world.unsettled--;
    ended = true;
  };
  const release = (): void => {
    end();
    if (node.host.life === life) stage.crash(node, 'kill');
  };
  void running.stop().then(release);
  return () => {
    release();
    stage.revive(node);
  };
}

/** Pauses a node again and again. */
function stalls(stage: Stage, random: SeededRandom, node: SimNode): Heal {
  let over = false;
  const stall = (): void => {
    if (over) return;
    const resume = freeze(node, 'pause');
    stage.world.schedule(random.between(10, 150), undefined, 'stall ends', () => {
      resume?.();
      stage.world.schedule(random.between(10, 300), undefined, 'stall', stall);
    });
  };
  stall();
  return () => {
    over = true;
    node.host.resume();
  };
}

function drift(stage: Stage, random: SeededRandom, { host }: SimNode): Heal {
  host.drift(random.between(-stage.maxDrift, stage.maxDrift));
  return () => host.drift(0);
}

export const processFaults: readonly FaultKind[] = [
  crash('kill', one, 'kill'),
  crash('power loss', one, 'drop'),
  crash('power loss, some survives', one, 'tear'),
  crash('kill of the leader', leader, 'kill', 'tear'),
  crash('kill of some', some, 'kill'),
  crash('power loss of some', some, 'tear', 'drop'),
  crash('kill of all', all, 'kill'),
  crash('power loss of all', all, 'drop', 'tear'),
  nodeFault('crash in recovery', crashInRecovery),
  nodeFault('stop', stop),
  nodeFault('pause', (_stage, _random, node) => freeze(node, 'pause')),
  { name: 'pause of the leader', risksStaleReads: true, inject: (stage) => freeze(leader(stage)[0], 'pause') },
  { name: 'leader suspended', risksStaleReads: true, inject: (stage) => freeze(leader(stage)[0], 'suspend') },
  nodeFault('stalls', stalls),
  nodeFault('clock jumps forward', (stage, random, node) => jump(stage, node, random.between(1_000, 86_400_000))),
  nodeFault('clock jumps back', (stage, random, node) => jump(stage, node, -random.between(1_000, 86_400_000))),
  nodeFault('clock drifts', drift),
];
