/** Faults of disks. A node may stop if it reports that its disk has failed, is full or is corrupt. */

import { equalBytes } from '../../../src/shared/base/bytes.js';
import { type CrashMode, type DiskStep, SIM_SECTOR, type SimDisk } from '../../../src/shared/env/sim-disk.js';
import { SimNode } from '../../../src/testing/sim/cluster.js';
import type { SeededRandom } from '../../../src/testing/sim/random.js';
import type { Stage } from '../stage.js';
import { type FaultKind, type Heal, nodeFault } from './fault.js';

const dataDir = '/data';

/**
 * Makes one of the next steps of this kind fail on one node. For steps that only recovery takes, it restarts the node.
 */
function diskErrorFault(name: string, ...steps: readonly DiskStep[]): FaultKind {
  return nodeFault(
    name,
    (stage, random, node) => {
      const step = random.pick(steps);
      const disallowFailure = stage.allowFailure(node, /ordered to fail/);
      const { disk } = node;
      const recovers = step === 'read' && random.chance(0.5);
      if (recovers) stage.crash(node, 'kill');
      disk.fail(step, random.integer(1, recovers ? 20 : 3), 'io');
      if (recovers) stage.revive(node);
      return () => {
        disk.forgetFaults();
        disallowFailure();
        stage.revive(node);
      };
    },
    { strikes: steps },
  );
}

function files(node: SimNode, pattern: RegExp): string[] {
  if (!node.disk.exists(dataDir)) return [];
  return node.disk
    .list(dataDir)
    .filter((name) => pattern.test(name))
    .map((name) => `${dataDir}/${name}`);
}

/** The interval at which to check whether a node has repaired its directory. */
const repairPollMs = 200;

function usedBytes(node: SimNode): number {
  return files(node, /^(?!damaged-)/).reduce((sum, path) => sum + node.disk.content(path).length, 0);
}

function fullDisk(stage: Stage, random: SeededRandom, node: SimNode): Heal {
  const disallowFailure = stage.allowFailure(node, /no space left/);
  const { disk } = node;
  disk.capacity = usedBytes(node) + random.integer(0, 40_000);
  disk.copies = random.chance(0.3);
  return () => {
    disk.capacity = Number.POSITIVE_INFINITY;
    disk.copies = false;
    disallowFailure();
    stage.revive(node);
  };
}

function stuckDisk(_stage: Stage, _random: SeededRandom, { disk }: SimNode): Heal {
  disk.hold();
  return () => disk.letGo();
}

/** All machines lose power while they write an entry of several sectors. */
function tearLargeWrite(stage: Stage): Heal | undefined {
  const leader = stage.nodes.find((node) => stage.leads(node));
  if (!leader) return undefined;
  const ends = stage.nodes.map((node) => node.slowDisk(200, 300));
  const client = stage.cluster.client(leader);
  client.send(`SET junk ${'x'.repeat(3_000)}`, () => client.close());
  const power = stage.world.schedule(150, undefined, 'power loss', () => {
    for (const node of stage.nodes) stage.crash(node, 'tear');
  });
  return () => {
    power.cancel();
    for (const end of ends) end();
    for (const node of stage.nodes) stage.revive(node);
  };
}

interface Bit {
  readonly path: string;
  readonly bit: number;
}

/** Selects a bit anywhere in one of these files, or in its first sectors. */
function randomBit(node: SimNode, pattern: RegExp, random: SeededRandom): Bit | undefined {
  const paths = files(node, pattern);
  const path = paths[random.integer(0, paths.length - 1)];
  if (path === undefined) return undefined;
  const { length } = node.disk.content(path);
  const end = random.chance(0.5) ? length : Math.min(length, 16 * SIM_SECTOR);
  return { path, bit: random.integer(0, end * 8 - 1) };
}

/** Selects a bit of the last write. There, a flipped bit looks most like a write that a crash has interrupted. */
function bitOfLastWrite(node: SimNode, pattern: RegExp, random: SeededRandom): Bit | undefined {
  if (random.chance(0.3)) return undefined;
  const present = files(node, pattern);
  const last = [...node.disk.lastWrites].findLast(([path]) => present.includes(path));
  if (!last) return undefined;
  const [path, { position, bytes }] = last;
  return { path, bit: (position + random.integer(0, bytes - 1)) * 8 + random.integer(0, 7) };
}

/**
 * Flips a bit of a file while its node is down. The node must then start without any loss, or repair itself from the
 * other members, or, if that is impossible, report the corruption and stay down. When the fault ends, the bit is
 * restored if it is still in the file.
 */
function bitFlip(name: string, pattern: RegExp): FaultKind {
  return nodeFault(name, (stage, random, node) => {
    if (files(node, pattern).length === 0 || !stage.mayDamage(node)) return undefined;
    stage.crash(node, random.chance(0.5) ? 'kill' : 'tear');
    const place = bitOfLastWrite(node, pattern, random) ?? randomBit(node, pattern, random);
    if (!place) return () => stage.revive(node);
    const { path, bit } = place;
    const before = node.disk.content(path);
    stage.damage(node);
    stage.tell(`node ${node.id}`, `bit ${bit} of ${path} flips`);
    node.disk.flipBit(path, bit);
    const corrupted = node.disk.content(path);
    const disallowFailure = stage.allowFailure(node, /corrupt|damaged|missing|unknown|is the data directory of/);
    stage.revive(node);
    return () => {
      if (node.disk.exists(path) && equalBytes(node.disk.content(path), corrupted)) {
        stage.crash(node, 'kill');
        if (equalBytes(node.disk.content(path), corrupted)) node.disk.plant(path, before);
      }
      awaitRepair(stage, node);
      disallowFailure();
      stage.revive(node);
    };
  });
}

/**
 * Calls `stage.repaired` once the node has repaired its directory. Until then the directory counts as damaged, and no
 * other disk may be damaged.
 */
function awaitRepair(stage: Stage, node: SimNode): void {
  if (files(node, /^damaged$/).length === 0) stage.repaired(node);
  else stage.world.schedule(repairPollMs, undefined, 'whole again?', () => awaitRepair(stage, node));
}

/** The time until the machine of a lying disk loses power, in ms. */
const powerLossDelayMs = [100, 2_000] as const;

/**
 * A disk reports writes as durable that are not, until its machine loses power. The node then cannot know what it has
 * forgotten, so it never returns to the cluster. Instead, a node that no other node can reach starts on a copy of the
 * disk. It must find an earlier valid state, or report what is wrong.
 */
function lyingDiskFault(name: string, what: string, begin: (disk: SimDisk, random: SeededRandom) => void): FaultKind {
  return nodeFault(
    name,
    (stage, random, node) => {
      if (!stage.mayDamage(node) || !random.chance(0.3)) return undefined;
      begin(node.disk, random);
      stage.damage(node);
      stage.hold(node, name);
      let leave: Heal | undefined;
      const mode = random.chance(0.5) ? 'drop' : 'tear';
      // Data from before the disk began to lie is still durable.
      const isWhole = what === 'lie' && mode === 'drop';
      const power = stage.world.schedule(random.between(...powerLossDelayMs), undefined, 'power loss', () => {
        losePower(stage, node, mode);
        leave = startIsolatedCopy(
          stage,
          node,
          isWhole ? undefined : /corrupt|damaged|missing|unknown|has forgotten what it had confirmed/,
        );
      });
      return () => {
        power.cancel();
        if (!stage.isLost(node)) losePower(stage, node, mode);
        leave?.();
      };
    },
    { strikes: [what] },
  );
}

function losePower(stage: Stage, node: SimNode, mode: CrashMode): void {
  if (node.host.up) stage.crash(node, mode);
  else node.disk.crash(mode);
  stage.lose(node);
}

/**
 * Starts a node on a copy of another node's disk, on a machine without connections. `excuse`: the errors with
 * which it may stop.
 */
function startIsolatedCopy(stage: Stage, lost: SimNode, excuse: RegExp | undefined): Heal | undefined {
  const { world, cluster } = stage;
  if (world.host('recluse')?.up) return undefined;
  const host = world.host('recluse') ?? world.addHost('recluse');
  if (!host.up) host.restart();
  world.network.partition([host], [...stage.nodes.map((node) => node.host), cluster.clients]);
  const node = new SimNode(lost.id, host, lost.store);
  node.disk = lost.disk.fork(node.diskOptions);
  // The fault that may have filled the original excuses only its own node, and never frees space on the copy.
  node.disk.capacity = Number.POSITIVE_INFINITY;
  if (excuse) stage.allowFailure(node, excuse);
  stage.tell('recluse', `starts on what is left on the disk of node ${lost.id}`);
  cluster.start(node);
  return () => {
    if (node.running) stage.count('up after its disk had lied');
    if (host.up) host.kill();
    cluster.forget(node);
  };
}

export const diskFaults: readonly FaultKind[] = [
  diskErrorFault('write error', 'write'),
  diskErrorFault('write cut short', 'complete'),
  diskErrorFault('sync error', 'sync', 'syncDir'),
  diskErrorFault('create error', 'create', 'rename'),
  diskErrorFault('read error', 'read'),
  lyingDiskFault('disk that lies', 'lie', (disk) => {
    disk.lying = () => true;
  }),
  lyingDiskFault('lost rename', 'lost rename', (disk, random) => disk.loseRename(random.integer(1, 2))),
  nodeFault('full disk', fullDisk, { strikes: ['full'] }),
  nodeFault('slow disk', (_stage, random, node) => node.slowDisk(5, random.between(20, 400))),
  {
    // Entries of the old leader are not on the disks yet when the next leader begins.
    name: 'slow disks at an election',
    inject: (stage, random) => {
      const ends = stage.nodes.map((node) => node.slowDisk(20, random.between(100, 900)));
      let leader: SimNode | undefined;
      let over = false;
      stage.world.schedule(random.between(200, 1_500), undefined, 'leader dies', () => {
        leader = over ? undefined : stage.nodes.find((node) => stage.leads(node));
        if (leader) stage.crash(leader, 'kill');
      });
      return () => {
        over = true;
        for (const end of ends) end();
        if (leader) stage.revive(leader);
      };
    },
  },
  { name: 'torn large write', inject: tearLargeWrite },
  nodeFault('stuck disk', stuckDisk, { strikes: ['stuck'] }),
  bitFlip('bit flip in the log', /^wal-/),
  bitFlip('bit flip in a snapshot', /\.snap$/),
  bitFlip('bit flip in the vote', /^vote-/),
  bitFlip('bit flip in the founding record', /^(founding|meta)$/),
];
