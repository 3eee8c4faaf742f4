/** A node sends its state for a backup: from any member, on a full disk, to slow readers, to administrators only. */
import { describe, expect, it, vi } from 'vitest';
import type { NodeOptions } from '../../../../src/core/config/options.js';
import { corrupt } from '../../../../src/core/log/files.js';
import { maxTransfers } from '../../../../src/core/replica/backup/backups.js';
import type { NodeRuntime } from '../../../../src/node/server/main.js';
import { SimDisk } from '../../../../src/shared/env/sim-disk.js';
import type { Login } from '../../../../src/shared/protocol/cluster.js';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';
import { BackupClient } from '../../../../tools/sim/backup-client.js';

async function start(seed: string, options: Partial<NodeOptions> = {}): Promise<SimCluster> {
  const cluster = new SimCluster(seed, ['wasm', 'js', 'wasm'], { segmentBytes: 65_536, ...options });
  cluster.startAll();
  await set(cluster, 'begun', '1');
  return cluster;
}

async function set(cluster: SimCluster, key: string, value: string): Promise<void> {
  expect(await cluster.ask(await cluster.leader(), `SET ${key} ${value}`)).toBe('OK');
}

async function save(cluster: SimCluster, node: SimNode, login?: Login): Promise<BackupClient> {
  const client = new BackupClient(cluster, node, undefined, login);
  await cluster.until(() => client.isOver);
  return client;
}

const partsOf = (node: SimNode) => (node.running as NodeRuntime).node;

describe('a backup', () => {
  it('can be taken from any member, and counts as saved once the client confirms it', async () => {
    const cluster = await start('any');
    for (const node of cluster.nodes) {
      await set(cluster, 'last', `${node.id}`);
      expect(partsOf(node).replica.backups.lastSavedMs).toBeUndefined();
      const { values } = await (await save(cluster, node)).state();
      expect(Object.fromEntries(values)).toEqual({ begun: '1', last: `${node.id}` });
      await cluster.until(() => partsOf(node).replica.backups.lastSavedMs !== undefined);
    }
  });

  it('is refused by a partitioned member, even if stale reads are allowed', async () => {
    const cluster = await start('cut off', { read: 'stale' });
    const old = await cluster.leader();
    cluster.partition(old);
    const { answer, isComplete } = await save(cluster, old);
    expect([JSON.parse(answer!), isComplete]).toEqual([
      { error: 'it reaches no leader with a majority', leader: null, again: true },
      false,
    ]);
  });

  it('is dated by log time, which does not advance in an idle cluster', async () => {
    const cluster = await start('idle');
    await cluster.sleep(2_000);
    await set(cluster, 'last', '1');
    await cluster.sleep(20_000);
    for (const node of cluster.nodes) {
      const { header } = await (await save(cluster, node)).state();
      expect(Math.abs(header.savedMs! - header.dateMs - 20_000)).toBeLessThan(1_000);
    }
  });

  it('succeeds even if the last log entry is damaged', async () => {
    const cluster = await start('damaged entry');
    await set(cluster, 'last', '1');
    await cluster.sleep(2_000);
    const node = await cluster.leader();
    const read = vi.spyOn((node.running as NodeRuntime).node.replica.log, 'entries').mockImplementation(() => {
      throw corrupt('segment', 0, 'its checksum is wrong');
    });
    const { header } = await (await save(cluster, node)).state();
    expect(read).toHaveBeenCalled();
    expect(header.state.keys).toBe(2);
  });

  it.each([
    ['no snapshot', false],
    ['an older snapshot', true],
  ])('can be taken when disks are full, with %s', async (seed, hasSnapshot) => {
    const cluster = await start(seed);
    await set(cluster, 'large', 'v'.repeat(600_000));
    await set(cluster, 'gone', '1');
    if (hasSnapshot) for (const node of cluster.nodes) await save(cluster, node);
    await cluster.ask(cluster.node(1), 'DEL gone');
    await set(cluster, 'last', '2');
    for (const node of cluster.nodes) node.disk.capacity = 0;
    for (const node of cluster.nodes) {
      const { values } = await (await save(cluster, node)).state();
      expect([[...values.keys()].sort(), values.get('large')!.length]).toEqual([['begun', 'large', 'last'], 600_000]);
      expect(partsOf(node).replica.snapshots.pinned).toBe(false);
    }
    cluster.assertHealthy();
  });

  it.each([
    ['waits for a snapshot that takes minutes', 30_000, true],
    ['fails if the snapshot is stuck', 500_000, false],
  ])('%s', async (seed, writeMs, isComplete) => {
    const cluster = new SimCluster(seed, ['wasm']);
    const { diskOptions, host } = cluster.node(1);
    cluster.node(1).disk = new SimDisk({ ...diskOptions, after: (ms, done) => void host.timers.after(ms, done) });
    cluster.startAll();
    await set(cluster, 'large', 'v'.repeat(600_000));
    await set(cluster, 'other', 'v'.repeat(600_000));
    cluster.node(1).disk.latency = (path) => (path.includes('.snap') ? writeMs : 0);
    const client = new BackupClient(cluster, cluster.node(1));
    await cluster.until(() => client.isOver, 300_000);
    expect(cluster.now).toBeGreaterThan(120_000);
    if (isComplete) await client.state();
    else await expect(client.state()).rejects.toThrow(/has written nothing/);
  });
});

describe('a backup reader that stalls', () => {
  async function stalled(seed: string) {
    const cluster = await start(seed, { snapshotLogBytes: 65_536 });
    for (let i = 0; i < 6; i++) await set(cluster, `key${i}`, 'a'.repeat(500_000));
    const node = cluster.node(1);
    const client = new BackupClient(cluster, node);
    client.socket.pause();
    await cluster.sleep(1_000);
    return { cluster, node, client };
  }

  it('pins no revision and retains no log, and still gets a consistent state', async () => {
    const { cluster, node, client } = await stalled('stall');
    const { log, snapshots, store } = partsOf(node).replica;
    const { applied } = store;
    expect(snapshots.pinned).toBe(false);
    for (let i = 0; log.firstIndex() <= applied + 1 && i < 100; i++) await set(cluster, 'key0', 'b'.repeat(500_000));
    expect(log.firstIndex()).toBeGreaterThan(applied + 1);
    client.socket.resume();
    await cluster.until(() => client.isOver);
    expect((await client.state()).values.get('key0')![0]).toBe('a');
  });

  async function stalledOnFullDisk(seed: string) {
    const cluster = new SimCluster(seed, ['wasm']);
    cluster.startAll();
    const node = cluster.node(1);
    // This backup leaves a snapshot on the disk, which is too old for the next one.
    await set(cluster, 'key0', 'old');
    await save(cluster, node);
    for (let i = 0; i < 6; i++) await set(cluster, `key${i}`, 'a'.repeat(500_000));
    node.disk.capacity = 0;
    const client = new BackupClient(cluster, node);
    client.socket.pause();
    await cluster.until(() => partsOf(node).replica.snapshots.pinned);
    const finish = async () => {
      client.socket.resume();
      await cluster.until(() => client.isOver);
      return client.state();
    };
    return { cluster, node, finish };
  }

  it('still gets a consistent state when the disk is full', async () => {
    const { cluster, node, finish } = await stalledOnFullDisk('moment');
    for (let i = 0; i < 6; i++) expect(await cluster.ask(node, `DEL key${i}`)).not.toMatch(/ERR/);
    expect((await finish()).values.size).toBe(6);
  });

  it('is disconnected when another backup starts on a full disk', async () => {
    const { cluster, node, finish } = await stalledOnFullDisk('next');
    await cluster.sleep(10_000);
    expect((await save(cluster, node)).isComplete).toBe(true);
    await expect(finish()).rejects.toThrow(/read nothing for 30 s/);
  });

  it('is disconnected when writes need the memory that its backup holds', async () => {
    const { cluster, node, finish } = await stalledOnFullDisk('memory');
    vi.spyOn(partsOf(node).replica.store, 'apply').mockReturnValueOnce('no-memory');
    expect(await cluster.ask(node, 'DEL key0')).not.toMatch(/ERR|UNKNOWN/);
    await expect(finish()).rejects.toThrow(/writes need the memory/);
  });

  it('is disconnected in favour of new backups, and reports an incomplete backup', async () => {
    const { cluster, node, client } = await stalled('many');
    for (let i = 1; i < maxTransfers; i++) new BackupClient(cluster, node).socket.pause();
    await cluster.sleep(1_000);
    expect((await save(cluster, node)).isComplete).toBe(true);
    client.socket.resume();
    await cluster.until(() => client.isOver);
    await expect(client.state()).rejects.toThrow(/did not send the whole backup/);
  });
});

describe('the permission for a backup', () => {
  async function addUsers(cluster: SimCluster, node: SimNode): Promise<void> {
    const admin = cluster.client(node, 'resp');
    for (const rules of ['root on >secret ~* &* +@all', 'app on >secret ~* +@all -@admin', 'default off'])
      expect(await admin.ask(`ACL SETUSER ${rules}`)).toMatch(/OK/);
  }

  it('only an administrator may take a backup, with either store implementation', async () => {
    const cluster = await start('users');
    await addUsers(cluster, cluster.node(1));
    for (const node of [cluster.node(1), cluster.node(2)]) {
      expect((await save(cluster, node)).answer).toMatch(/log in first/);
      expect((await save(cluster, node, { user: 'app', password: 'secret' })).answer).toMatch(/may not administer/);
      expect((await save(cluster, node, { user: 'root', password: 'secret' })).isComplete).toBe(true);
    }
    expect((await save(cluster, cluster.node(1), { user: 'root', password: 'typo' })).answer).toMatch(/are wrong/);
  });

  it('is checked again after a lagging member has caught up and learned of the users', async () => {
    const cluster = await start('behind');
    await cluster.sleep(2_000);
    cluster.partition(cluster.node(3));
    await cluster.sleep(3_000);
    await addUsers(cluster, cluster.node(1));
    const client = new BackupClient(cluster, cluster.node(3));
    await cluster.sleep(100);
    cluster.heal();
    await cluster.until(() => client.isOver);
    expect(client.answer).toMatch(/log in first/);
  });
});
