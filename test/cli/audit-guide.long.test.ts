/** Runs docs/guides/audit-and-roll-back.md as it is written, with the users that it adds. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect, it, onTestFinished } from 'vitest';
import { newestVersion } from '../redis/server.js';
import { Cluster, hangMs, until } from '../support/cluster.js';
import { addGuideUser } from '../support/guide-user.js';
import { read, root } from '../support/sources.js';
import { installProgram, pathWith, shell } from '../system/deploy/programs.js';

const guide = read('docs/guides/audit-and-roll-back.md');
const blocksOf = (language: string): string[] =>
  [...guide.matchAll(/^```(\w*)\n(.*?)^```/gms)].flatMap(([, name, block]) => (name === language ? [block!] : []));
const withoutStamps = (text: string): string => text.replace(/\d+\t\d{4}-\S+Z\t/g, '');

it('the guide finds who changed the settings, and rolls them back', async () => {
  expect(blocksOf('sh')).toHaveLength(7);
  const [declare, write, spoil, show, diff, list, revert] = blocksOf('sh');
  const cluster = await Cluster.start();
  onTestFinished(() => cluster.stop());
  await Promise.all(cluster.nodes.map(newestVersion));
  const { address } = await cluster.leader();
  const cwd = cluster.directory;
  installProgram(join(cwd, 'bin'));
  const env = { PATH: pathWith(join(cwd, 'bin')), HOME: cwd, DISTRIBUTED_AT: address };
  const user = async (at: number) => ({
    cwd,
    env: { ...env, ...(await addGuideUser('audit-and-roll-back', address, at)) },
  });
  const administrator = { cwd, env: { ...env, DISTRIBUTED_DATA_DIR: cwd } };
  await shell(declare!, administrator);
  const alice = await user(0);
  const deploy = await user(1);
  const auditor = await user(2);
  await shell(/distributed user rules [^`]+/.exec(guide)![0], administrator);

  await shell(write!, alice);
  const before = new Date();
  await until('the clock moves', hangMs, () => Date.now() > before.getTime() + 1);
  await shell(spoil!, deploy);
  const dated = (block: string) => block.replace('2030-01-31T14:04Z', before.toISOString());
  const audit = [await shell(show!, auditor), await shell(dated(diff!), auditor)];
  expect(audit.map(withoutStamps)).toEqual(blocksOf('').map(withoutStamps));
  const good = 'config/checkout\t{"provider":"stripe"}\nconfig/pageSize\t20\n';
  expect(await shell(dated(list!), auditor)).toBe(good);

  const confirmed = `${dated(revert!).trim()} --yes`;
  await expect(shell(confirmed, auditor)).rejects.toThrow(/code 3.*permission/s);
  await shell(confirmed, alice);
  expect(await shell('distributed list config/ --values', auditor)).toBe(good);

  const source = blocksOf('js')[0]!
    .replace('distributed/client', `${pathToFileURL(join(root, 'dist/client/client.js'))}`)
    .replace(/127\.0\.0\.1:808([012])/g, (_, at) => cluster.nodes[at]!.address);
  writeFileSync(join(cwd, 'deploy.mjs'), source);
  expect(await shell(`"${process.execPath}" deploy.mjs`, deploy)).toBe('deploy 20\ndeploy 5000\n');

  const trim = `${/distributed history trim [^`]+/.exec(guide)![0]} --yes`.replace('password', 'checkout');
  await expect(shell(trim, alice)).rejects.toThrow(/code 3.*may not administer/s);
  await shell(trim, administrator);
  expect(await shell(show!, auditor)).toMatch(/deploy\tset\t\(erased\)/);
});
