/**
 * Long outages, during which the wall clock of node 1 jumps forward. Afterwards a key whose time has passed must be
 * gone at the first read, and another must have lost neither more than the real time, nor much less. That needs an
 * otherwise healthy cluster, so only scenarios have these faults.
 */
import type { SimNode } from '../../../src/sim/cluster.js';
import type { SeededRandom } from '../../../src/sim/random.js';
import { Violation } from '../check/violation.js';
import type { Stage } from '../stage.js';
import type { FaultKind, Heal } from './fault.js';

const outageMs = [7_000, 10_000] as const;
const shortMs = 5_500;
const longMs = 600_000;
/** A member's estimate lags by up to a second after a restart. */
const maxLagMs = 1_500;

type Outage = (stage: Stage, random: SeededRandom) => Heal;

function stop(stage: Stage, random: SeededRandom, nodes: readonly SimNode[]): Heal {
  for (const node of nodes) stage.crash(node, random.pick(['kill', 'drop', 'tear'] as const));
  return () => {
    for (const node of nodes) stage.revive(node);
  };
}

const outages: Record<string, Outage> = {
  'all stopped': (stage, random) => stop(stage, random, stage.nodes),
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
  const sleep = (ms: number) => new Promise<void>((resolve) => world.schedule(ms, undefined, 'sleep', resolve));
  const db = cluster.db({ nodes: [random.pick(stage.nodes)] });
  const key = `outage/${world.now}`;
  const sentAt = world.now;
  await Promise.all([shortMs, longMs].map((ttlMs) => db.set(`${key}/${ttlMs}`, 'v', { ttlMs })));
  const acknowledgedAt = world.now;
  const heal = outage(stage, random);
  stage.nodes[0]!.host.jump(random.between(1_000, 86_400_000));
  await sleep(random.between(...outageMs));
  heal();
  const askedAt = world.now;
  if ((await db.get(`${key}/${shortMs}`)) !== undefined)
    throw new Violation('expiry', `a key that lives ${shortMs} ms is there after ${askedAt - acknowledgedAt} ms`);
  const lostMs = longMs - (await db.command<number>('PTTL', `${key}/${longMs}`));
  if (lostMs > world.now - sentAt + 1 || lostMs < askedAt - acknowledgedAt - maxLagMs)
    throw new Violation('expiry', `a key has lost ${lostMs} ms of its TTL within ${world.now - sentAt} ms`);
  await db.close();
}

export const outageFaults: readonly FaultKind[] = Object.entries(outages).map(([name, outage]) => ({
  name,
  inject(stage, random) {
    void checkOutage(stage, random, outage)
      .then(() => stage.count('outages measured'), stage.fail)
      .then(stage.await('the outage'));
    return () => {};
  },
}));
