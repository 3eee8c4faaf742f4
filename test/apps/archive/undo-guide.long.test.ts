/** Runs docs/guides/undo.md as it is written, with a real node, S3 server and `age`. */

import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { Monitor } from '../../../src/apps/ui/monitor.js';
import { parseAddress } from '../../../src/client/address.js';
import { Client } from '../../../src/client/client.js';
import { Cluster, hangMs, removeDirectory, temporaryDirectory, until } from '../../support/cluster.js';
import { addGuideUser } from '../../support/guide-user.js';
import { read } from '../../support/sources.js';
import { installProgram, Process, pathWith, shell } from '../../system/deploy/programs.js';
import { startS3 } from './s3-server.js';

const blocks = [...read('docs/guides/undo.md').matchAll(/^```sh\n([\s\S]*?)\n```/gm)].map(([, block]) => block!);

it('the guide brings deleted keys back from an encrypted archive in S3', async () => {
  expect(blocks).toHaveLength(5);
  const [makeKeys, follow, find, bringBack, restore] = blocks as [string, string, string, string, string];
  const folder = temporaryDirectory();
  onTestFinished(() => removeDirectory(folder));
  const s3 = await startS3(join(folder, 's3'));
  onTestFinished(s3.stop);
  const cluster = await Cluster.start({ size: 1 });
  onTestFinished(() => cluster.stop());
  const { address } = await cluster.leader();
  const client = await Client.connect(address);
  onTestFinished(() => client.close());
  installProgram(join(folder, 'bin'));
  const env = { ...s3.env, PATH: pathWith(join(folder, 'bin')), HOME: folder, DISTRIBUTED_AT: address };
  const asUser = async (at: number) => ({ cwd: folder, env: { ...env, ...(await addGuideUser('undo', address, at)) } });
  const [backupPlace, place] = [await asUser(0), await asUser(1)];
  const objects = join(folder, 's3/bucket');

  await shell(makeKeys, place);
  await expect(shell(follow.replace('backup.pub', 'backup.key'), place)).rejects.toThrow(
    /code 2.*not an age public key/s,
  );
  expect(readdirSync(objects)).toEqual([]);
  await client.set('cart:1', 'apples');
  const follower = new Process(['bash', '-c', `exec ${follow} --interval 1s`], backupPlace);
  onTestFinished(() => follower.kill());
  const page = new Monitor(
    [parseAddress(address)],
    () => {},
    () => undefined,
  );
  onTestFinished(() => page.close());
  await page.start();
  await until('the page shows a backup', hangMs, () => {
    expect(follower.code, follower.log).toBeUndefined();
    return page.cluster.archiveAgeMs !== undefined;
  });

  await client.set('cart:2', 'pears');
  await client.set('cart:3', 'plums');
  const before = new Date();
  await until('the clock moves', hangMs, () => Date.now() > before.getTime() + 1);
  await client.del('cart:1', 'cart:2', 'cart:3');
  await client.set('cart:3', 'newer');
  const run = (block: string) => shell(block.replaceAll('2030-01-31T14:04Z', before.toISOString()), place);

  expect(await until('that moment is stored', hangMs, () => run(find))).toMatch(/^keys +3$/m);
  await run(bringBack);
  expect((await client.mget('cart:1', 'cart:2', 'cart:3')).map(String)).toEqual(['apples', 'pears', 'newer']);
  expect(await run(restore)).toContain(': 3 keys');

  const byHand = `age -d -i backup.key ${objects}/prod/*/base-*.gz.age | gunzip > base; head -c 11 base`;
  expect(await shell(`${byHand}; distributed backup verify base`, place)).toMatch(/^DISTRIBUTEDbase is a complete/);
  expect(await shell(`find ${objects} -name '*.gz'`, place)).toBe('');
});
