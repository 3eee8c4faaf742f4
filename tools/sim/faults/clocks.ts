/**
 * Wall clocks that are set wrong and corrected, on running and on stopped nodes. A key must never lose more of its TTL
 * than real time has passed. The faults leave out only what no member can decide: that the clocks of a majority move
 * forward across a reboot, or just before it, without having been set back as far.
 */
import type { SimNode } from '../../../src/testing/sim/cluster.js';
import type { SeededRandom } from '../../../src/testing/sim/random.js';
import { Violation } from '../check/violation.js';
import type { Stage } from '../stage.js';
import { episode, sleep } from './outages.js';

const dayMs = 86_400_000;
const ttlMs = 100 * dayMs;
/** In this time, every running member notes that its clock was set. */
const noticeMs = 2_500;

/** `check` waits until the cluster serves, and every member has noted an entry. */
type Story = (stage: Stage, random: SeededRandom, check: () => Promise<void>) => Promise<void>;

/** Reboots all machines, and moves their clocks meanwhile. */
async function reboot(stage: Stage, random: SeededRandom, jumpMs: number): Promise<void> {
  for (const node of stage.nodes) {
    stage.crash(node, 'drop');
    node.host.jump(jumpMs);
  }
  await sleep(stage, random.between(100, 6_000));
  for (const node of stage.nodes) stage.revive(node);
}

/** Sets a clock wrong, or corrects it. */
function setClock(stage: Stage, random: SeededRandom, { host }: SimNode, mayGain: boolean): void {
  const correctionMs = stage.cluster.clients.clock.wall() - host.clock.wall();
  const ms = random.chance(0.5) ? correctionMs : random.between(-10 * dayMs, 10 * dayMs);
  if (mayGain || ms < 0) host.jump(ms);
}

const stories: Record<string, Story> = {
  async 'clocks behind for one run'(stage, random, check) {
    const behindMs = random.between(3_600_000, 10 * dayMs);
    await reboot(stage, random, -behindMs);
    await check();
    await reboot(stage, random, behindMs);
  },

  async 'clocks ahead at the start'(stage, random) {
    const aheadMs = random.between(3_600_000, 10 * dayMs);
    for (const node of stage.nodes) stage.cluster.partition(node);
    await reboot(stage, random, aheadMs);
    await sleep(stage, 1_000);
    for (const { host } of stage.nodes) host.jump(-aheadMs);
    stage.cluster.heal();
  },

  async 'clocks set at random'(stage, random) {
    const unlucky = random.pick(stage.nodes);
    for (const node of stage.nodes) setClock(stage, random, node, true);
    await sleep(stage, noticeMs);
    for (const node of stage.nodes) {
      const mode = random.pick(['kill', 'kill', 'drop', 'tear', undefined] as const);
      const mayGain = node === unlucky || mode === undefined || mode === 'kill';
      setClock(stage, random, node, mayGain);
      if (mode) stage.crash(node, mode);
      setClock(stage, random, node, mayGain);
    }
    await sleep(stage, random.between(100, 8_000));
    for (const node of stage.nodes)
      stage.world.schedule(random.between(0, 4_000), undefined, 'start', () => stage.revive(node));
    await sleep(stage, 4_000);
  },
};

export const clockFaults = Object.entries(stories).map(([name, story]) =>
  episode(name, 'wrong clocks survived', async (stage, random) => {
    const { cluster, world } = stage;
    const db = cluster.db({ timeoutMs: 30_000 });
    const key = `clock/${world.now}`;
    const sentAt = world.now;
    const check = async (): Promise<void> => {
      const lostMs = ttlMs - (await db.command<number>('PTTL', key));
      if (lostMs > world.now - sentAt + 1)
        throw new Violation('expiry', `a key has lost ${lostMs} ms of its TTL within ${world.now - sentAt} ms`);
      await sleep(stage, noticeMs);
    };
    await db.set(key, 'v', { ttlMs });
    await check();
    await story(stage, random, check);
    await check();
    await db.close();
  }),
);
