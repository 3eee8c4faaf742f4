import { describe, expect, it } from 'vitest';
import type { SimCluster, SimNode } from '../../../../src/testing/sim/cluster.js';
import { change } from '../../../support/sim-clusters.js';
import { agreed, all, directory, files, overwrite, started, told } from '../../../support/snapshots.js';

const stores = ['wasm', 'js', 'wasm'] as const;
/** Slow enough for much to happen while a snapshot is in progress. */
const bytesPerMs = 3_000;

interface Scene {
  readonly cluster: SimCluster;
  readonly leader: SimNode;
  /** The follower is cut off until the log of the others begins after the end of its own. */
  readonly far: SimNode;
  readonly third: SimNode;
}

/** A cluster with a follower that needs a snapshot; with `large`, of about 2.5 MB. */
async function scene(seed: string, { large = false, options = {} } = {}): Promise<Scene> {
  const log = large ? { snapshotLogBytes: 1_048_576, segmentBytes: 262_144 } : {};
  const cluster = await started(seed, stores, { ...log, ...options });
  const leader = await cluster.leader();
  const [far, third] = cluster.nodes.filter((node) => node !== leader) as [SimNode, SimNode];
  cluster.partition(far);
  await fill(cluster, leader, large);
  await cluster.sleep(2_500);
  expect([files(leader, '.snap').length, files(third, '.snap').length]).toEqual([1, 1]);
  return { cluster, leader, far, third };
}

async function fill(cluster: SimCluster, node: SimNode, large: boolean, from = 0): Promise<void> {
  if (!large) {
    await overwrite(cluster, node, 400, from);
    return;
  }
  const client = cluster.client(node);
  for (let n = from; n < from + 8; n++)
    expect(await all(cluster, client, [`SET large${n % 4} ${String(n).padEnd(600_000, '.')}`])).toEqual(['OK']);
  client.close();
}

/** Bytes of the snapshot that a node is receiving. */
function arrived(node: SimNode): number {
  const [name] = files(node, '.part');
  return name === undefined ? 0 : node.disk.content(`${directory}/${name}`).length;
}

/** Waits until all nodes have the same state, and checks the cluster. */
async function allIsWell(cluster: SimCluster): Promise<void> {
  const nodes = cluster.nodes.filter((node) => node.host.state === 'running');
  for (const [at, node] of nodes.entries()) {
    await cluster.until(() => node.running !== undefined);
    await cluster.leader();
    expect(await cluster.ask(node, `SET well${at} 1`)).toBe('OK');
  }
  await agreed(cluster);
  for (const node of cluster.nodes) expect(files(node, '.part')).toEqual([]);
  cluster.assertHealthy();
}

describe('a follower that needs entries which the log no longer has', () => {
  it('catches up by a snapshot, without an election, while it answers heartbeats', async () => {
    const { cluster, leader, far } = await scene('far', { large: true });
    cluster.world.network.conditions = { ...cluster.world.network.conditions, bytesPerMs };
    const { term } = JSON.parse((await cluster.ask(leader, 'STATUS'))!);
    cluster.heal();
    await cluster.until(() => told(far, 'loaded the snapshot').length === 1);
    expect(told(leader, `node ${far.id} gets the snapshot`).length).toBe(1);
    expect(await cluster.ask(far, 'GET large3')).toBe(`"${'7'.padEnd(600_000, '.')}"`);
    await allIsWell(cluster);
    expect(JSON.parse((await cluster.ask(leader, 'STATUS'))!)).toMatchObject({ term, role: 'leader' });
    // It continues from there, and so does its next start.
    cluster.kill(far);
    cluster.restart(far);
    await allIsWell(cluster);
  });

  it('a pending write gets UNKNOWN if the snapshot covers it, while later writes and reads get their results', async () => {
    const cluster = await started('clients', stores, { requestTimeoutMs: 60_000 });
    const leader = await cluster.leader();
    const far = cluster.nodes.find((node) => node !== leader)!;
    const { network } = cluster.world;
    const replies: Record<string, string | undefined> = {};
    const clients = ['first', 'second', 'reader', 'stale'].map((name) => {
      const client = cluster.client(far);
      return (line: string) => client.send(line, (reply) => (replies[name] = reply));
    });
    const [first, second, reader, stale] = clients as [(line: string) => void, ...((line: string) => void)[]];
    // The write reaches the leader, and the follower gets no answer.
    for (const { host } of cluster.nodes) if (host !== far.host) network.cut(host, far.host);
    first('INCR counter');
    await cluster.sleep(300);
    for (const { host } of cluster.nodes) if (host !== far.host) network.cut(far.host, host);
    await overwrite(cluster, leader, 400);
    await cluster.sleep(2_500);
    expect(await cluster.ask(leader, 'GET counter')).toBe('"1"');
    second!('INCR counter');
    reader!('GET key5');
    const before = await cluster.ask(far, 'GET ready STALE');
    expect(before).toContain('"1"');
    cluster.heal();
    await cluster.until(() => told(far, 'in place of its log').length > 0);
    stale!('GET ready STALE');
    await cluster.until(() => Object.keys(replies).length === 4);
    expect(replies.first).toMatch(/^UNKNOWN lost /);
    expect(replies.second).toBe('(integer) 2');
    expect(replies.reader).toBe(`"${'375'.padEnd(1_000, '.')}"`);
    // No read sees a store that is only half full.
    expect(JSON.parse(replies.stale!).value).toBe('1');
    await allIsWell(cluster);
  });

  it('serves no read while it loads the snapshot, not even GET STALE', async () => {
    const { cluster, leader, far } = await scene('stale', { large: true });
    const keys = Array.from({ length: 40 }, (_, n) => `small${n}`);
    await all(
      cluster,
      cluster.client(leader),
      keys.map((key) => `SET ${key} ${key}`),
    );
    await fill(cluster, leader, true, 8);
    await cluster.sleep(2_500);
    const client = cluster.client(far);
    expect(await client.ask('GET ready STALE')).toContain('"value":"1"');
    // Input arrives at once, in the middle of the load.
    const { network } = cluster.world;
    const atOnce = { ...network.conditions, delayMs: [0, 0] as const, splitChance: 0, joinChance: 0 };
    network.between(cluster.clients, far.host, atOnce);
    const replies: (string | undefined)[] = [];
    let sent = 0;
    cluster.world.observe = () => {
      const loading = told(far, 'in place of its log').length > 0 && told(far, 'loaded the snapshot').length === 0;
      if (!loading || ++sent > 2) return;
      const some = sent === 1 ? client : cluster.client(far);
      for (const key of keys) some.send(`GET ${key} STALE`, (reply) => replies.push(reply));
    };
    cluster.heal();
    await cluster.until(() => replies.length === 2 * keys.length);
    cluster.world.observe = undefined;
    for (const key of keys) expect(replies.filter((reply) => reply?.includes(`"value":"${key}"`)).length).toBe(2);
    await allIsWell(cluster);
  });

  it('continues a transfer after the link broke', async () => {
    const { cluster, leader, far } = await scene('link', { large: true });
    cluster.world.network.conditions = { ...cluster.world.network.conditions, bytesPerMs };
    cluster.heal();
    await cluster.until(() => arrived(far) > 1_000_000);
    cluster.partition(far);
    await cluster.sleep(6_000);
    expect(told(far, 'in place of its log')).toEqual([]);
    cluster.heal();
    await allIsWell(cluster);
    const [line] = told(far, 'resumes at byte') as [string];
    expect(Number(/resumes at byte (\d+)/.exec(line)![1])).toBeGreaterThan(700_000);
    expect(told(leader, `node ${far.id} gets the snapshot`).length).toBeGreaterThan(1);
  });

  it('resumes the transfer from its stored chunks after a power loss', async () => {
    const { cluster, far } = await scene('power', { large: true });
    cluster.world.network.conditions = { ...cluster.world.network.conditions, bytesPerMs };
    cluster.heal();
    await cluster.until(() => arrived(far) > 1_000_000);
    cluster.powerOff(far);
    await cluster.sleep(1_000);
    cluster.restart(far);
    await allIsWell(cluster);
    expect(told(far, 'resumes at byte').length).toBe(1);
  });

  it('gets a snapshot from the next leader if the sending leader dies', async () => {
    const { cluster, leader, far, third } = await scene('leader', { large: true });
    cluster.world.network.conditions = { ...cluster.world.network.conditions, bytesPerMs };
    cluster.heal();
    await cluster.until(() => arrived(far) > 500_000);
    cluster.kill(leader);
    await cluster.until(() => told(far, 'loaded the snapshot').length === 1);
    expect(told(third, `node ${far.id} gets the snapshot`).length).toBeGreaterThan(0);
    cluster.restart(leader);
    await allIsWell(cluster);
  });

  it.each([
    false,
    true,
  ])('deletes its partial snapshot if the next leader sends entries instead (restart: %s)', async (restarts) => {
    const cluster = await started('entries', stores, { snapshotLogBytes: 64 * 1024 ** 2, segmentBytes: 262_144 });
    const [leader, far] = [cluster.node(1), cluster.node(2)];
    cluster.kill(leader);
    leader.host.restart();
    cluster.start(leader, { snapshotLogBytes: 1_048_576 });
    await cluster.sleep(2_000);
    expect(await change(cluster, { request: 'transfer', to: 1 })).toEqual({ leader: 1 });
    cluster.partition(far);
    await fill(cluster, leader, true);
    await cluster.sleep(2_500);
    cluster.world.network.conditions = { ...cluster.world.network.conditions, bytesPerMs };
    cluster.heal();
    await cluster.until(() => arrived(far) > 500_000);
    cluster.kill(leader);
    if (restarts) cluster.kill(far);
    if (restarts) cluster.restart(far);
    await cluster.sleep(10_000);
    expect(told(far, 'loaded the snapshot')).toEqual([]);
    cluster.restart(leader);
    await allIsWell(cluster);
  });

  it('votes for another leader while a snapshot replaces its log', async () => {
    const { cluster, leader, far, third } = await scene('frozen');
    cluster.heal();
    await cluster.until(() => files(far, '.part').length > 0);
    far.diskDelayMs = [900, 1_000];
    const begun = () => files(far, '.seg').some((name) => name.startsWith('wal-0000000002'));
    await cluster.until(() => begun() || files(far, '.tmp').some((name) => name.startsWith('wal-0000000002')));
    cluster.kill(leader);
    // No node can lead without its vote, and the new leader sends it entries at once.
    await cluster.until(() => told(third, 'leader of term').length > 0);
    expect(told(far, 'in place of its log')).toEqual([]);
    await cluster.until(() => told(far, 'loaded the snapshot').length > 0);
    far.diskDelayMs = [0.1, 0.5];
    cluster.restart(leader);
    await allIsWell(cluster);
  });

  it("gets a fresh snapshot if the leader's snapshot file is damaged", async () => {
    const { cluster, leader } = await scene('rot');
    const [name] = files(leader, '.snap');
    const { length } = leader.disk.content(`${directory}/${name}`);
    leader.disk.flipBit(`${directory}/${name}`, 4 * length);
    cluster.heal();
    await cluster.until(() => told(leader, 'takes another snapshot').length > 0);
    await allIsWell(cluster);
  });

  it('is sent the snapshot again after a disk-full error', async () => {
    const { cluster, far } = await scene('full');
    far.disk.fail('write', 1, 'full', (path) => path.endsWith('.part'));
    cluster.heal();
    await cluster.until(() => told(far, 'cannot take the snapshot').length > 0);
    await allIsWell(cluster);
  });

  it('catches up from a snapshot after each long partition, and from entries after a short one', async () => {
    const { cluster, leader, far } = await scene('often');
    const back = async (): Promise<number> => {
      cluster.heal();
      await allIsWell(cluster);
      return told(far, 'loaded the snapshot').length;
    };
    expect(await back()).toBe(1);
    // The leader keeps the log after the snapshot for a while.
    cluster.partition(far);
    await overwrite(cluster, leader, 400, 400);
    await cluster.sleep(2_000);
    expect(await back()).toBe(1);
    for (let round = 2; round <= 4; round++) {
      await cluster.sleep(12_000);
      cluster.partition(far);
      await overwrite(cluster, leader, 400, 400 * round);
      // Until the link was found dead, the messages on it wait in the network.
      await cluster.sleep(4_000);
      expect(await back()).toBe(round);
    }
  });
});

describe('a node that crashes while it gets a snapshot', () => {
  it('restarts and catches up, wherever the crash falls between the first chunk and the end of the load', async () => {
    const order = ['on its way', 'begun', 'installed', 'loaded'];
    for (const [number, phase] of order.entries()) {
      for (const later of [0, 2, 7]) {
        const { cluster, far } = await scene(`crash ${phase} ${later}`);
        cluster.heal();
        const now = (): number => {
          if (told(far, 'loaded the snapshot').length > 0) return 3;
          if (files(far, '.snap').some((name) => name.startsWith('snapshot-0000000002'))) return 2;
          if (files(far, '.seg').some((name) => name.startsWith('wal-0000000002'))) return 1;
          return files(far, '.part').length > 0 ? 0 : -1;
        };
        let events = 0;
        await cluster.until(() => now() >= number && events++ >= later);
        if (later === 0) expect(order[now()]).toBe(phase);
        cluster.crash(far, (['kill', 'tear', 'drop'] as const)[(number + later) % 3]!);
        cluster.restart(far);
        await allIsWell(cluster);
        expect(files(far, '.snap').length).toBe(1);
      }
    }
  });
});

describe('A leader that sends a snapshot from a small disk', () => {
  const value = 'v'.repeat(10_000);
  /** Logical bytes of 240 such values, roughly, and the size of their snapshot. */
  const dataBytes = 2_400_000;

  /**
   * A follower with a slow disk needs a snapshot, which takes it half a minute, while a client goes on writing. `small`
   * tells which of the others have disks of 3.5 times the data: too little for the old snapshot, which is being sent,
   * beside the newest and the next one.
   */
  async function sending(seed: string, small: (node: SimNode, leader: SimNode) => boolean) {
    const cluster = await started(seed, stores, { snapshotLogBytes: 1_048_576, segmentBytes: 262_144 });
    const leader = await cluster.leader();
    const [far, third] = cluster.nodes.filter((node) => node !== leader) as [SimNode, SimNode];
    const client = cluster.client(third);
    const replies = new Set<string | undefined>();
    let written = 0;
    const write = async (): Promise<void> => {
      replies.add(await client.ask(`SET key${written % 240} ${written++}${value}`, 20_000));
    };
    while (written < 240) await write();
    cluster.partition(far);
    while (written < 640) await write();
    await cluster.sleep(2_000);
    for (const node of [leader, third]) if (small(node, leader)) node.disk.capacity = 3.5 * dataBytes;
    cluster.world.network.conditions = { ...cluster.world.network.conditions, bytesPerMs: 5_000 };
    far.diskDelayMs = [2_000, 2_000];
    cluster.heal();
    const from = cluster.now;
    const isLoaded = (): boolean => told(far, 'loaded the snapshot').length > 0;
    while (!isLoaded() && cluster.now < from + 60_000) {
      await write();
      await cluster.sleep(20);
    }
    return { cluster, leader, far, third, replies: [...replies], isLoaded };
  }

  it('transfers leadership to an up-to-date member, without client errors, and the snapshot still arrives', async () => {
    const { cluster, leader, third, replies, isLoaded } = await sending('one small', (node, first) => node === first);
    expect([replies, isLoaded()]).toEqual([['OK'], true]);
    expect([await cluster.leader(), told(leader, 'is full').length]).toEqual([third, 1]);
    await allIsWell(cluster);
  });

  it('switches to a newer snapshot, without client errors, if the other members are also short of space', async () => {
    const { cluster, leader, far, third, replies } = await sending('all small', () => true);
    expect(replies).toEqual(['OK']);
    expect([...told(leader, 'gets a newer snapshot'), ...told(third, 'gets a newer snapshot')]).not.toEqual([]);
    expect(JSON.parse((await cluster.ask(leader, 'STATUS'))!).term).toBeLessThan(5);
    // Without writes, there is time for a whole snapshot.
    await cluster.until(() => told(far, 'loaded the snapshot').length > 0, 120_000);
    far.diskDelayMs = [0.1, 0.5];
    await allIsWell(cluster);
  });
});
