/** `backup follow` begins anew when the log has moved on without it, and when the cluster is restored. */
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { listHistories } from '../../../src/apps/archive/catalog.js';
import { openStorage } from '../../../src/apps/archive/storage.js';
import { Client } from '../../../src/client/client.js';
import { Cluster, hangMs, NodePlace, Program, runProgram, until } from '../../support/cluster.js';

it("the archive reports a gap and refuses times within it, and keeps a restored cluster's history separate", async () => {
  const cluster = await Cluster.start({ size: 1, args: ['--snapshot-log-bytes', '1MiB'] });
  onTestFinished(() => cluster.stop());
  const node = await cluster.leader();
  const folder = join(cluster.directory, 'archive');
  const storage = await openStorage(folder);
  const restorable = (count: number) =>
    until(`${count} runs have a base and segments`, hangMs, async () => {
      const runs = (await listHistories(storage)).flatMap((history) => history.runs);
      return runs.filter(({ bases, end }) => bases.length > 0 && end.kind === 'segment').length === count;
    });
  const follower = new Program(['backup', 'follow', folder, '--at', node.address, '--interval', '1s']);
  onTestFinished(() => follower.signal('SIGKILL'));
  await restorable(1);

  follower.signal('SIGSTOP');
  const client = await Client.connect(node.address);
  const write = async (mebibytes: number): Promise<void> => {
    for (let i = 0; i < mebibytes; i++) await client.set('large', 'v'.repeat(1_000_000));
  };
  await write(40);
  const inGap = new Date().toISOString();
  await write(60);
  client.close();
  follower.signal('SIGCONT');
  await restorable(2);
  expect(follower.stderr).toContain('so the archive has a gap');
  expect((await runProgram(['backup', 'list', folder])).stdout).toMatch(/\n {2}gap: entries \d+ to \d+ are missing/);
  const refused = await runProgram(['backup', 'verify', folder, '--until', inGap]);
  expect(refused).toMatchObject({ code: 1, stderr: expect.stringContaining('it has a gap') });

  await node.kill();
  const directory = join(cluster.directory, 'restored');
  expect(await runProgram(['backup', 'restore', folder, '--data-dir', directory])).toMatchObject({ code: 0 });
  const restored = new NodePlace({ id: 1, port: node.port, directory });
  onTestFinished(() => restored.kill());
  await restored.start();
  await restorable(3);
  const { clusters } = JSON.parse((await runProgram(['backup', 'list', folder, '--json'])).stdout);
  expect(clusters).toMatchObject([{ ranges: [{ gap: null }, { bases: 1 }] }, { ranges: [{ gap: null }] }]);
  const newest = JSON.parse((await runProgram(['backup', 'verify', folder, '--json'])).stdout);
  expect(newest).toMatchObject({ cluster: clusters[1].cluster, keys: 1 });
}, 300_000);
