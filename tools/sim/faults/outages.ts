/**
 * Long outages, during which the wall clock of node 1 jumps forward. Afterwards a key whose time has passed must be
 * gone at the first read, another must have lost neither more than the real time, nor much less, and a lease must be
 * there. That needs an otherwise healthy cluster, so only scenarios have these faults.
 */
import type { SimNode } from '../../../src/testing/sim/cluster.js';
import type { SeededRandom } from '../../../src/testing/sim/random.js';
import { Violation } from '../check/violation.js';
import type { Stage } from '../stage.js';
import type { FaultKind, Heal } from './fault.js';

const outageMs = [7_000, 10_000] as const;
const shortMs = 5_500;
const longMs = 600_000;
/** What a lease gets after an outage. A second leader adds the outage to that. */
const maxLeaseMs = 10_000;
const dayMs = 86_400_000;
const leaseId = 'a'.repeat(24);
/** A member's estimate lags by up to a second after a restart. */
const maxLagMs = 1_500;

type Outage = (stage: Stage, random: SeededRandom) => Heal;

export const sleep = ({ world }: Stage, ms: number) =>
  new Promise<void>((resolve) => world.schedule(ms, undefined, 'sleep', resolve));

/** A fault that runs to its end, and then counts as `counter`. */
export const episode = (
  name: string,
  counter: string,
  run: (stage: Stage, random: SeededRandom) => Promise<void>,
): FaultKind => ({
  name,
  inject(stage, random) {
    void run(stage, random)
      .then(() => stage.count(counter), stage.fail)
      .then(stage.await(name));
    return () => {};
  },
});

/** Kills the next leader as soon as its first entry has arrived. A promise would be noticed too late. */
function killNextLeader(stage: Stage, random: SeededRandom): void {
  const hasLogged = (text: string) => stage.nodes.find(({ lines }) => lines.some((line) => line.includes(text)));
  const look = (): void => {
    if (hasLogged('follows node')) stop(stage, random, [hasLogged('leader of term')!])();
    else stage.world.schedule(0.2, undefined, 'look for a leader', look);
  };
  for (const node of stage.nodes) node.lines.length = 0;
  look();
}

function stop(stage: Stage, random: SeededRandom, nodes: readonly SimNode[]): Heal {
  for (const node of nodes) stage.crash(node, random.pick(['kill', 'drop', 'tear'] as const));
  return () => {
    for (const node of nodes) stage.revive(node);
  };
}

const outages: Record<string, Outage> = {
  'all stopped': (stage, random) => stop(stage, random, stage.nodes),
  'all stopped, and then their leader': (stage, random) => {
    const start = stop(stage, random, stage.nodes);
    return () => {
      start();
      killNextLeader(stage, random);
    };
  },
  'all stopped, one clock behind and one member late': (stage) => {
    const [first, behind, late] = stage.nodes as [SimNode, SimNode, SimNode];
    for (const node of stage.nodes) stage.crash(node, 'drop');
    behind.host.jump(-dayMs);
    return () => {
      for (const node of [first, behind]) stage.revive(node);
      stage.world.schedule(2_000, undefined, 'late start', () => stage.revive(late));
    };
  },
  'majority stopped': (stage, random) => {
    const survivor = random.pick(stage.nodes);
    const others = stage.nodes.filter((node) => node !== survivor);
    return stop(stage, random, others);
  },
  'all suspended': ({ nodes }) => {
    for (const { host } of nodes) host.suspend();
    return () => {
      for (const { host } of nodes) host.resume();
    };
  },
};

async function checkOutage(stage: Stage, random: SeededRandom, outage: Outage): Promise<void> {
  const { cluster, world } = stage;
  const db = cluster.db({ nodes: [random.pick(stage.nodes)] });
  const key = `outage/${world.now}`;
  const sentAt = world.now;
  await Promise.all([shortMs, longMs].map((ttlMs) => db.set(`${key}/${ttlMs}`, 'v', { ttlMs })));
  await db.command('LEASE', `${key}/lease`, 'v', leaseId, `${shortMs}`);
  const acknowledgedAt = world.now;
  const heal = outage(stage, random);
  stage.nodes[0]!.host.jump(random.between(1_000, dayMs));
  await sleep(stage, random.between(...outageMs));
  heal();
  const askedAt = world.now;
  if ((await db.get(`${key}/${shortMs}`)) !== undefined)
    throw new Violation('expiry', `a key that lives ${shortMs} ms is there after ${askedAt - acknowledgedAt} ms`);
  const lostMs = longMs - (await db.command<number>('PTTL', `${key}/${longMs}`));
  if (lostMs > world.now - sentAt + 1 || lostMs < askedAt - acknowledgedAt - maxLagMs)
    throw new Violation('expiry', `a key has lost ${lostMs} ms of its TTL within ${world.now - sentAt} ms`);
  const leaseMs = await db.command<number>('PTTL', `${key}/lease`);
  if (leaseMs < 0 || leaseMs > maxLeaseMs + world.now - sentAt)
    throw new Violation('expiry', `a lease has a TTL of ${leaseMs} ms after an outage`);
  await db.close();
}

export const outageFaults = Object.entries(outages).map(([name, outage]) =>
  episode(name, 'outages measured', (stage, random) => checkOutage(stage, random, outage)),
);
