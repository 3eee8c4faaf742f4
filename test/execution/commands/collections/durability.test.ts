/** Collections with pages, and trash that is half freed, through all that copies or reloads a node's state. */
import { describe, expect, it } from 'vitest';
import { encodeBackup } from '../../../../src/core/replica/backup/file.js';
import type { SimCluster, SimNode } from '../../../../src/testing/sim/cluster.js';
import { BackupClient } from '../../../../tools/sim/backup-client.js';
import { lose, recover, restore, running, stop } from '../../../core/replica/restore/fixtures.js';
import { aloneOptions } from '../../../support/sim-clusters.js';
import { agreed, all, files, told } from '../../../support/snapshots.js';

const names = Array.from({ length: 60 }, (_, i) => `${i}`.padEnd(i % 20 === 0 ? 400 : 50, '.'));
const writes = [
  `RPUSH list ${names.join(' ')}`,
  `HSET hash ${names.map((name) => `${name} ${name}`).join(' ')}`,
  `SADD set ${names.join(' ')}`,
  `ZADD zset ${names.map((name, i) => `${i} ${name}`).join(' ')}`,
  `XADD stream 1 ${names.join(' ')}`,
  'XGROUP CREATE stream group 0',
  'XREADGROUP GROUP group one STREAMS stream >',
  'PEXPIRE hash 100000000',
];
const reads = ['LRANGE list 0 -1', 'HGETALL hash', 'SMEMBERS set', 'ZRANGE zset 0 -1 WITHSCORES', 'XRANGE stream - +'];
const keys = ['list', 'hash', 'set', 'zset', 'stream'];
/** Each element has a page of its own, so the list takes several rounds to free. */
const pushJunk = `RPUSH junk ${Array.from({ length: 600 }, () => 'v'.repeat(260)).join(' ')}`;

const bytesOf = (node: SimNode): number => node.running!.metrics().distributed_memory_logical_bytes as number;

async function ask(cluster: SimCluster, node: SimNode, lines: readonly string[]) {
  const client = cluster.client(node);
  const replies = await all(cluster, client, lines);
  client.close();
  expect(replies.filter((reply) => /^(ERR|UNKNOWN|undefined)/.test(`${reply}`))).toEqual([]);
  return replies;
}

const contentsAt = (cluster: SimCluster, node: SimNode) =>
  ask(cluster, node, [...reads, 'XPENDING stream group', 'EXISTS junk']);

/** `node` has the kernel, without which it would take no Redis commands. The node `cutOff` gets nothing. */
async function filled(seed: string, cutOff?: number) {
  const cluster = await running(seed, 3, (made) => {
    made.optionsOf = () => ({ snapshotLogBytes: 65_536 });
  });
  const node = cluster.node(1);
  if (cutOff) cluster.partition(cluster.node(cutOff));
  await cluster.sleep(3_000);
  await ask(cluster, node, writes);
  const contents = await contentsAt(cluster, node);
  expect(contents.slice(0, reads.length).filter((reply) => !reply!.includes(names[59]!))).toEqual([]);
  await ask(cluster, node, [pushJunk, pushJunk, pushJunk]);
  return { cluster, node, contents };
}

/** The node has the contents, goes on with their pages, and frees every page in the end. */
async function expectWhole(cluster: SimCluster, node: SimNode, contents: unknown): Promise<void> {
  await cluster.until(() => node.running !== undefined);
  await cluster.leader();
  expect(await contentsAt(cluster, node)).toEqual(contents);
  const replies = await ask(cluster, node, ['LSET list 30 new', 'LINDEX list 30', 'TTL hash']);
  expect(replies).toEqual(['OK', '"new"', expect.stringMatching(/ \d{5,6}$/)]);
  await ask(cluster, node, [`DEL ${keys.join(' ')}`]);
  await cluster.until(() => bytesOf(node) < 2_000);
}

describe('collections with pages', () => {
  it('survive a power loss on all nodes while trash is being freed', async () => {
    const { cluster, node, contents } = await filled('power');
    await cluster.until(() => cluster.nodes.every((one) => files(one, '.snap').length > 0));
    await ask(cluster, node, ['DEL junk']);
    expect(bytesOf(node)).toBeGreaterThan(200_000);
    for (const one of cluster.nodes) cluster.crash(one, 'drop');
    for (const one of cluster.nodes) cluster.restart(one);
    await cluster.until(() => cluster.nodes.every((one) => one.running !== undefined));
    await cluster.leader();
    await expectWhole(cluster, node, contents);
    await agreed(cluster);
    cluster.assertHealthy();
  });

  it.each([2, 3])('reach a follower in a snapshot (node %i)', async (id) => {
    const { cluster, node, contents } = await filled('far', id);
    await cluster.sleep(2_500);
    cluster.heal();
    await agreed(cluster);
    expect(told(cluster.node(id), 'in place of its log')).not.toEqual([]);
    await ask(cluster, node, ['DEL junk']);
    await expectWhole(cluster, cluster.node(3), contents);
    await agreed(cluster);
    cluster.assertHealthy();
  });

  it('are restored from a backup, unless they have expired since it was taken', async () => {
    const { cluster, node, contents } = await filled('backup');
    await ask(cluster, node, ['PEXPIRE junk 20000']);
    const client = new BackupClient(cluster, node);
    await cluster.until(() => client.isOver);
    const pieces: Uint8Array[] = [];
    for await (const piece of encodeBackup(await client.backup())) pieces.push(piece);
    for (const one of cluster.nodes) lose(cluster, one);
    await cluster.sleep(30_000);
    expect((await restore(cluster, node, Buffer.concat(pieces)))?.successor).toMatchObject({ keys: keys.length + 1 });
    cluster.start(node, aloneOptions);
    await expectWhole(cluster, node, contents);
  });

  it('are recovered from a data directory that holds partly freed trash', async () => {
    const { cluster, node, contents } = await filled('recover');
    await ask(cluster, node, ['DEL junk']);
    expect(bytesOf(node)).toBeGreaterThan(200_000);
    stop(cluster, ...cluster.nodes);
    await cluster.sleep(100);
    expect(await recover(cluster, node)).toMatchObject({ keys: keys.length + 1 });
    cluster.start(node, aloneOptions);
    await expectWhole(cluster, node, contents);
  });

  it('the change feed shows their keys but never their pages, even while trash is freed', async () => {
    const { cluster, node } = await filled('feed');
    await agreed(cluster);
    const { revision } = JSON.parse((await cluster.ask(node, 'STATUS'))!);
    await ask(cluster, node, ['LPOP junk 300', 'RENAME junk list', 'SET list text', 'PEXPIRE zset 5']);
    await cluster.until(() => bytesOf(node) < 30_000);
    await cluster.sleep(2_000);
    const { changes } = JSON.parse((await cluster.ask(node, `CHANGES AFTER ${revision} ""`))!);
    expect(changes.map((change: unknown[]) => change.slice(0, 3).join(' '))).toEqual([
      'modify junk list',
      'modify list list',
      'delete junk ',
      'set list text',
      'touch zset ',
      'expire zset ',
    ]);
  });
});
