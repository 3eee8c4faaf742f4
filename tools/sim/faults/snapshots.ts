/**
 * Faults during the transfer of a snapshot. A member stays down until the others have shortened their logs. When it
 * returns, it needs a snapshot, and a node crashes while that is sent, received or installed. The fault counts only if
 * that crash happens.
 */

import type { CrashMode } from '../../../src/shared/env/sim-disk.js';
import type { SimNode } from '../../../src/testing/sim/cluster.js';
import type { SeededRandom } from '../../../src/testing/sim/random.js';
import type { Stage } from '../stage.js';
import { type FaultKind, type Heal, nodeFault, pollUntil } from './fault.js';

const dataDir = '/data';
/** The longest time for which the node stays down, and for which its return is observed. */
const maxDownMs = 10_000;
const watchedMs = 5_000;
/** Writes that make the logs grow while the node is down: the interval, the size of each value, and the keys. */
const fillEveryMs = 100;
const smallFill = { bytes: 6_000, keys: ['junk'] };
/** Enough data for a snapshot with several chunks. It takes most of a cache run's memory limit, so it is evictable. */
const largeFill = { bytes: 60_000, keys: Array.from({ length: 12 }, (_, n) => `cache/junk-${n}`) };
const modes: readonly CrashMode[] = ['kill', 'tear', 'drop'];

function files(node: SimNode, pattern: RegExp): string[] {
  return node.disk.exists(dataDir) ? node.disk.list(dataDir).filter((name) => pattern.test(name)) : [];
}

/** The runs in which a node is down for one of these faults. There is only one at a time. */
const stagesWithNodeDown = new WeakSet<Stage>();

/** The newest generation of log files in the directory of a node. */
function generation(node: SimNode): number {
  return Math.max(0, ...files(node, /^wal-/).map((name) => Number(name.slice(4, 14))));
}

/**
 * A crash at a certain moment after the return of the node. `begin` returns a function that is called repeatedly. As
 * soon as that returns a node, the node crashes.
 */
interface Trap {
  readonly name: string;
  begin(stage: Stage, node: SimNode): () => SimNode | undefined;
}

function laggingNodeFault({ name, begin }: Trap): FaultKind {
  return nodeFault(name, (stage, random, node) => keepDownUntilCompacted(stage, random, node, name, begin), {
    countsItself: true,
  });
}

function keepDownUntilCompacted(
  stage: Stage,
  random: SeededRandom,
  node: SimNode,
  name: string,
  begin: Trap['begin'],
): Heal | undefined {
  if (stage.nodes.length < 3 || stage.leads(node) || stagesWithNodeDown.has(stage)) return undefined;
  const others = stage.nodes.filter((each) => each !== node);
  if (others.every((each) => files(each, /\.snap$/).length === 0)) return undefined;
  stagesWithNodeDown.add(stage);
  const over = stage.await(name);
  stage.crash(node, random.pick(modes));
  stage.hold(node, name);
  // The log files of the others at this moment. Once they are deleted, the node needs a snapshot.
  const segments = others.map((each) => new Set(files(each, /^wal-/)));
  const gone = (): boolean =>
    others.every((each, at) => files(each, /^wal-/).every((file) => !segments[at]!.has(file)));
  const what = random.chance(0.4) ? largeFill : smallFill;
  let back = false;
  const comeBack = (): void => {
    if (back) return;
    back = true;
    stagesWithNodeDown.delete(stage);
    stage.releaseHold(node, name);
    stage.revive(node);
    crashWhenTriggered(stage, random, name, begin(stage, node), over);
    stage.world.schedule(watchedMs, undefined, 'tidy', () => write(stage, `DEL ${what.keys.join(' ')}`));
  };
  fill(stage, what, () => back);
  pollUntil(stage, 20, maxDownMs, () => back || gone(), comeBack);
  // The node stays down until the others have shortened their logs, even if the fault was planned to be shorter.
  return () => void stage.world.schedule(maxDownMs, undefined, 'come back', comeBack);
}

/** Sends a write to the leader, if there is one. */
function write(stage: Stage, line: string): void {
  const node = stage.nodes.find((each) => stage.leads(each) && each.host.state === 'running');
  if (!node) return;
  const client = stage.cluster.client(node);
  client.send(line, () => client.close());
}

function fill(stage: Stage, what: typeof smallFill, over: () => boolean, count = 0): void {
  if (over()) return;
  const { bytes, keys } = what;
  write(stage, `SET ${keys[count % keys.length]} ${'x'.repeat(bytes)}`);
  stage.world.schedule(fillEveryMs, undefined, 'fill', () => fill(stage, what, over, count + 1));
}

function crashWhenTriggered(
  stage: Stage,
  random: SeededRandom,
  name: string,
  findVictim: () => SimNode | undefined,
  over: () => void,
): void {
  let caught: SimNode | undefined;
  const look = (): boolean => {
    caught = findVictim();
    return caught !== undefined;
  };
  pollUntil(stage, 2, watchedMs, look, () => {
    const victim = caught;
    if (!victim?.host.up) return over();
    const later = random.chance(0.6) ? random.between(0, 3) : random.between(0, 200);
    stage.world.schedule(later, undefined, name, () => {
      stage.count(name);
      stage.tell('fault', `${name}: node ${victim.id}`);
      stage.crash(victim, random.pick(modes));
      stage.world.schedule(random.between(20, 500), undefined, 'revive', () => {
        stage.revive(victim);
        over();
      });
    });
  });
}

/** Returns a function that tells whether the node has logged a line with this text since this call. */
function logs(node: SimNode, text: string): () => boolean {
  const before = node.lines.length;
  return () => node.lines.slice(before).some((line) => line.includes(text));
}

function crashDuringSnapshot(stage: Stage, random: SeededRandom, node: SimNode): Heal {
  let over = false;
  const taking = (): boolean => over || files(node, /\.snap\.tmp$/).length > 0;
  pollUntil(stage, 1, watchedMs, taking, (held) => {
    if (!held || over || !node.host.up) return;
    stage.count('crash while a snapshot is taken');
    stage.crash(node, random.pick(modes));
  });
  return () => {
    over = true;
    stage.revive(node);
  };
}

/** A follower misses a few large entries, which the others may drop from their logs. No crash follows its return. */
function leaveBehind(stage: Stage, random: SeededRandom): Heal | undefined {
  const leader = stage.nodes.find((node) => stage.leads(node));
  const follower = leader && stage.other(random, leader);
  if (!follower) return undefined;
  stage.crash(follower, 'kill');
  let left = random.integer(6, 12);
  fill(stage, smallFill, () => left-- <= 0);
  return () => {
    left = 0;
    stage.revive(follower);
  };
}

const traps: readonly Trap[] = [
  {
    name: 'crash while a snapshot arrives',
    begin: (_stage, node) => () => (files(node, /\.part$/).length > 0 ? node : undefined),
  },
  {
    name: 'crash while a snapshot is installed',
    begin: (_stage, node) => {
      const before = generation(node);
      return () => (generation(node) > before ? node : undefined);
    },
  },
  {
    name: 'crash while a snapshot is loaded',
    begin: (_stage, node) => {
      const installed = logs(node, 'in place of its log');
      return () => (installed() ? node : undefined);
    },
  },
  {
    name: 'leader dies while it sends a snapshot',
    begin: (stage, node) => {
      const senders = stage.nodes.map((each) => [each, logs(each, `node ${node.id} gets the snapshot`)] as const);
      return () => senders.find(([, sends]) => sends())?.[0];
    },
  },
];

export const snapshotFaults: readonly FaultKind[] = [
  ...traps.map(laggingNodeFault),
  { name: 'follower left behind', inject: leaveBehind },
  nodeFault('crash while a snapshot is taken', crashDuringSnapshot, { countsItself: true }),
];
