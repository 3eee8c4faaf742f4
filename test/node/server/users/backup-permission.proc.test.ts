/** Which rules open the administrative requests of a cluster, through the real commands. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Cluster, removeDirectory, runProgram, temporaryDirectory } from '../../../support/cluster.js';

const directory = temporaryDirectory();
let cluster: Cluster;

const asAdministrator = async (...args: string[]) => {
  const env = { DISTRIBUTED_DATA_DIR: cluster.node(1).directory };
  expect(await runProgram(args, { env, input: 'secret\n' })).toMatchObject({ code: 0 });
};
const asUser = (...args: string[]) =>
  runProgram([...args, '--at', cluster.node(1).address, '--user', 'u'], { env: { DISTRIBUTED_PASSWORD: 'secret' } });
const save = () => asUser('backup', 'save', join(directory, 'backup'));
const refused = { code: 1, stderr: expect.stringContaining('may not') };

beforeAll(async () => {
  cluster = await Cluster.start({ size: 1 });
  await asAdministrator('user', 'rules', 'default', 'off');
});
afterAll(async () => {
  await cluster?.stop();
  removeDirectory(directory);
});

it('a user created with --backup can take backups, but cannot access keys or administer the cluster', async () => {
  await asAdministrator('user', 'add', 'u', '--backup');
  expect(await save()).toMatchObject({ code: 0 });
  expect(await asUser('cluster', 'memory-limit', '100MiB')).toMatchObject(refused);
  expect((await asUser('get', 'key')).stderr).toContain('may not');
});

it.each([
  '--backup --commands -@admin',
  '--backup --commands -@dangerous',
  '--admin --commands -backup',
  '--commands +@slow,+@fast',
])('a user created with %s cannot take a backup', async (flags) => {
  await asAdministrator('user', 'add', 'u', ...flags.split(' '));
  expect(await save()).toMatchObject(refused);
});

it('a denied backup names the missing ACL rule, and appears in ACL LOG', async () => {
  await asAdministrator('user', 'add', 'u', '--keys', 'app:');
  expect((await save()).stderr).toContain('+backup');
  const log = await runProgram(['cli', '--data-dir', cluster.node(1).directory], { input: 'ACL LOG 1\n' });
  expect(JSON.parse(log.stdout)).toMatchObject([{ username: 'u', object: 'backup' }]);
});
