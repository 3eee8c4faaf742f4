/** What `backup restore` and `recover` make of a directory, and what they refuse. */
import { describe, expect, it } from 'vitest';
import { writeAtomically } from '../../../../src/core/log/files.js';
import { encodeBackup } from '../../../../src/core/replica/backup/file.js';
import { decodeBackup } from '../../../../src/core/replica/backup/transfer.js';
import type { SimDisk } from '../../../../src/shared/env/sim-disk.js';
import type { SimCluster, SimNode } from '../../../../src/testing/sim/cluster.js';
import { aloneOptions, change, statusOf } from '../../../support/sim-clusters.js';
import { backupOf, dataDir, filesIn, lose, recover, restore, revisionAt, running, stop } from './fixtures.js';

async function savedAndLost(seed: string, ...commands: readonly string[]) {
  const cluster = await running(seed);
  for (const command of commands) await cluster.ask(cluster.node(1), command);
  const backup = await backupOf(cluster, cluster.node(1));
  const old = (await statusOf(cluster, cluster.node(1))).cluster;
  for (const node of cluster.nodes) lose(cluster, node);
  return { cluster, backup, old };
}

/** Node 3 has the only directory that is left. */
async function survivor(seed: string): Promise<{ cluster: SimCluster; node: SimNode }> {
  const cluster = await running(seed);
  for (const id of [1, 2]) lose(cluster, cluster.node(id));
  stop(cluster, cluster.node(3));
  await cluster.sleep(100);
  return { cluster, node: cluster.node(3) };
}

describe('a restore', () => {
  it.each([
    1, 2,
  ])('gives a new cluster id and higher revisions, and counts the time since the backup against TTLs (node %i)', async (id) => {
    const { cluster, backup, old } = await savedAndLost('restore', 'SET lock 1 EX 60', 'SET lease 1 EX 1000');
    await cluster.sleep(100_000);
    const node = cluster.node(id);
    const since2025 = cluster.now * 1_000;
    expect((await restore(cluster, node, backup))?.successor).toMatchObject({ id, keys: 2 });
    cluster.start(node, aloneOptions);
    expect(await cluster.ask(node, 'MGET begun lock lease')).toBe('["1",null,"1"]');
    expect(await cluster.ask(node, 'TTL lease')).toMatch(/^\(integer\) 89\d$/);
    expect(await cluster.ask(node, 'SET new 1')).toBe('OK');
    expect(await revisionAt(cluster, node)).toBeGreaterThan(since2025 - 1_000);
    const status = await statusOf(cluster, node);
    expect(status.cluster).not.toBe(old);
    expect(status.members).toMatchObject([{ id, address: `node${id}:8080` }]);
  });

  it('counts the time until its node starts against TTLs', async () => {
    const { cluster, backup } = await savedAndLost('late start', 'SET code 1 EX 300', 'SET offer 1 EX 7200');
    const node = cluster.node(1);
    await restore(cluster, node, backup);
    await cluster.sleep(3_600_000);
    cluster.start(node, aloneOptions);
    expect(await cluster.ask(node, 'GET code')).toBe('(nil)');
    expect(await cluster.ask(node, 'TTL offer')).toMatch(/^\(integer\) (3600|359\d)$/);
  });

  it('dials no address from the backup, and does not disturb the original cluster', async () => {
    const cluster = await running('drill', 4, (made) => {
      made.optionsOf = ({ id }) => ({
        peers: id < 4 ? made.peers.slice(0, 3) : undefined,
        join: id < 4 ? undefined : ['none:1'],
      });
    });
    const drill = cluster.node(4);
    lose(cluster, drill);
    await restore(cluster, drill, await backupOf(cluster, cluster.node(1)), { id: 1 });
    expect(Buffer.from(Object.values(filesIn(drill.disk)).join(''), 'hex').includes(':8080')).toBe(false);
    cluster.start(drill, { id: 1, join: undefined });
    expect(await cluster.ask(drill, 'SET begun drill')).toBe('OK');
    await cluster.sleep(5_000);
    expect(await cluster.ask(cluster.node(1), 'GET begun')).toBe('"1"');
    cluster.assertHealthy();
  });

  it('refuses bad input, and leaves no directory', async () => {
    const { cluster, backup } = await savedAndLost('bad input');
    const node = cluster.node(1);
    const damaged = backup.map((byte, at) => (at === backup.length - 30 ? byte ^ 1 : byte));
    await expect(restore(cluster, node, damaged)).rejects.toThrow(/is damaged/);
    await expect(restore(cluster, node, backup.subarray(0, -1))).rejects.toThrow(/is cut short/);
    node.host.jump(-1_000);
    await expect(restore(cluster, node, backup)).rejects.toThrow(/the clock of this machine .* before the date/);
    expect(node.disk.exists(dataDir)).toBe(false);
    node.host.jump(1_000);
    await restore(cluster, node, backup);
    const files = filesIn(node.disk);
    await expect(restore(cluster, node, backup)).rejects.toThrow(/is not empty/);
    expect(filesIn(node.disk)).toEqual(files);
  });

  it('refuses a backup that does not fit in memory, and lowers a memory limit that is too high', async () => {
    const { cluster, backup } = await savedAndLost('memory');
    const node = cluster.node(1);
    const memoryBytes = 200 * 1024 ** 2;
    expect((await restore(cluster, node, backup, { memoryBytes }))?.limitBytes).toBe(32 * 1024 ** 2);
    cluster.start(node, aloneOptions);
    await cluster.ask(node, 'GET begun');
    expect(await cluster.ask(node, 'STATUS')).toContain(`"limit":${32 * 1024 ** 2}`);

    const { header } = await decodeBackup([backup], 'it');
    const large = { ...header, state: { ...header.state, logicalBytes: 2 ** 30 } };
    const pieces: Uint8Array[] = [];
    for await (const piece of encodeBackup({ header: large, chunks: [] })) pieces.push(piece);
    await expect(restore(cluster, cluster.node(2), Buffer.concat(pieces), { memoryBytes })).rejects.toThrow(
      /does not fit in memory: it holds 1024MiB/,
    );
  });
});

describe('a recovery', () => {
  it('applies the whole log, counts the downtime against TTLs, and keeps the old files', async () => {
    const cluster = await running('whole log');
    const node = await cluster.leader();
    await cluster.ask(node, 'SET lock 1 EX 30');
    for (const other of cluster.nodes) if (other !== node) lose(cluster, other);
    expect(await cluster.ask(node, 'SET unknown 1')).toMatch(/^UNKNOWN/);
    await cluster.sleep(65_000);
    expect(node.lines.filter((line) => line.includes('distributed recover --data-dir'))).toHaveLength(1);
    await expect(recover(cluster, node)).rejects.toThrow(/is in use/);
    const files = filesIn(node.disk);
    const successor = await recover(cluster, node);
    expect(filesIn(node.disk, successor!.kept)).toEqual(files);
    expect(await recover(cluster, node)).toBeUndefined();
    cluster.start(node, aloneOptions);
    expect(await cluster.ask(node, 'MGET begun unknown lock')).toBe('["1","1",null]');
  });

  it('loads the snapshot and applies the log after it', async () => {
    const cluster = await running('snapshot', 3, (made) => {
      made.optionsOf = () => ({ snapshotLogBytes: 65_536 });
    });
    for (let i = 0; i < 30; i++) await cluster.ask(cluster.node(3), `SET key${i} ${'x'.repeat(10_000)}`);
    await cluster.sleep(2_000);
    await cluster.ask(cluster.node(3), 'SET last 1');
    stop(cluster, ...cluster.nodes);
    await cluster.sleep(100);
    expect(Object.keys(filesIn(cluster.node(3).disk)).join()).toContain('snapshot');
    await expect(recover(cluster, cluster.node(3), { memoryBytes: 1_000 })).rejects.toThrow(/does not fit in memory/);
    expect(await recover(cluster, cluster.node(3))).toMatchObject({ keys: 32 });
  });

  it('is refused without --force while a majority of the cluster is reachable', async () => {
    const cluster = await running('majority');
    const node = cluster.node(3);
    stop(cluster, cluster.node(1), node);
    await cluster.sleep(3_000);
    const files = filesIn(node.disk);
    await expect(recover(cluster, node)).rejects.toThrow(/a majority is there, because node 2 .* --force/);
    expect(filesIn(node.disk)).toEqual(files);
    expect(await recover(cluster, node, { force: true })).toMatchObject({ id: 3 });
  });

  it('does not count a member that repairs its log towards a majority', async () => {
    const cluster = await running('abstains');
    stop(cluster, ...cluster.nodes);
    writeAtomically(cluster.node(2).disk, dataDir, 'damaged', Buffer.from('a test'));
    cluster.start(cluster.node(2));
    await cluster.sleep(1_000);
    expect(await recover(cluster, cluster.node(3))).toMatchObject({ id: 3 });
  });

  it('refuses if a member with a newer log answers, or the cluster was already recovered', async () => {
    const cluster = await running('newer', 5);
    const [behind, ahead] = [cluster.node(5), cluster.node(4)];
    stop(cluster, behind);
    expect(await cluster.ask(ahead, 'SET late 1')).toBe('OK');
    for (const id of [1, 2, 3]) lose(cluster, cluster.node(id));
    await cluster.sleep(3_000);
    await expect(recover(cluster, behind)).rejects.toThrow(/node 4 at node4:8080 has a newer log/);
    stop(cluster, ahead);
    await recover(cluster, ahead);
    cluster.start(ahead);
    await cluster.sleep(500);
    await expect(recover(cluster, behind)).rejects.toThrow(/node 4 .* was recovered or restored already/);
  });

  it.each(['damaged', 'diverged'])('refuses a directory that is marked as %s, even by force', async (mark) => {
    const { cluster, node } = await survivor(mark);
    writeAtomically(node.disk, dataDir, mark, Buffer.from('{}'));
    await expect(recover(cluster, node, { force: true })).rejects.toThrow(new RegExp(`^/data (is|has) ${mark}`));
  });

  it('changes nothing if the operator declines, or the disk is full', async () => {
    const { cluster, node } = await survivor('declined');
    const before = { names: node.disk.list(dataDir), files: filesIn(node.disk) };
    await expect(recover(cluster, node, { confirm: () => Promise.reject(new Error('no')) })).rejects.toThrow('no');
    node.disk.capacity = 0;
    await expect(recover(cluster, node)).rejects.toThrow(/the disk is too full/);
    expect({ names: node.disk.list(dataDir), files: filesIn(node.disk) }).toEqual(before);
    await expect(recover(cluster, cluster.node(1))).rejects.toThrow(/is not the data directory of a node/);
  });

  it('keeps the ACL users', async () => {
    const cluster = await running('users', 1);
    const node = cluster.node(1);
    await change(cluster, { request: 'user', name: 'default', rules: ['-@write'] });
    stop(cluster, node);
    await cluster.sleep(100);
    await recover(cluster, node);
    cluster.start(node);
    expect(await cluster.ask(node, 'SET a b')).toMatch(/^ERR denied/);
  });
});

describe('a crash at any step', () => {
  /** Copies of the disk as a crash before each step of the command leaves it. */
  async function crashes(node: SimNode, command: () => Promise<unknown>): Promise<SimDisk[]> {
    const disks: SimDisk[] = [];
    node.disk.onStep = (_, path) => {
      if (!path.startsWith(dataDir)) return;
      const copy = node.disk.fork(node.diskOptions);
      copy.crash((['tear', 'kill', 'drop'] as const)[disks.length % 3]!);
      disks.push(copy);
    };
    await command();
    expect(disks.length).toBeGreaterThan(40);
    return disks;
  }

  it('an interrupted recovery loses no file, and can be run again', async () => {
    const { cluster, node } = await survivor('crash');
    const files = filesIn(node.disk);
    for (const disk of await crashes(node, () => recover(cluster, node))) {
      node.disk = disk;
      await recover(cluster, node);
      expect(filesIn(disk, `${dataDir}/before-recovery-1`)).toEqual(files);
      cluster.start(node, aloneOptions);
      expect(await cluster.ask(node, 'GET begun')).toBe('"1"');
      stop(cluster, node);
    }
  });

  it('an interrupted restore never serves incomplete data, and can be run again', async () => {
    const { cluster, backup } = await savedAndLost('crash');
    const node = cluster.node(1);
    for (const disk of await crashes(node, () => restore(cluster, node, backup))) {
      node.disk = disk.fork(node.diskOptions);
      cluster.start(node, aloneOptions);
      await cluster.until(() => node.running !== undefined || node.failure !== undefined);
      if (node.failure) expect(node.failure).toMatch(/the restore of \/data was interrupted/);
      else expect(await cluster.ask(node, 'GET begun')).toBe('"1"');
      stop(cluster, node);

      node.disk = disk;
      // A restore that had finished is not repeated.
      await restore(cluster, node, backup).catch((error: Error) => expect(error.message).toMatch(/is not empty/));
      cluster.start(node, aloneOptions);
      expect(await cluster.ask(node, 'GET begun')).toBe('"1"');
      stop(cluster, node);
    }
  });
});
