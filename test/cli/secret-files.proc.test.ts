/** Passwords, tokens and the files of a CA work as people save them. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { connect } from '../../src/client/client.js';
import { Cluster, runProgram } from '../support/cluster.js';
import { savedForms } from '../support/saved-forms.js';

let cluster: Cluster;
let address: string;
let directory: string;
beforeAll(async () => {
  cluster = await Cluster.start({ size: 1 });
  ({ address, directory } = await cluster.leader());
});
afterAll(() => cluster.stop());

const password = 'pässwörd 密';
const add = (user: string, input: Buffer) =>
  runProgram(['user', 'add', user, '--keys', '', '--data-dir', directory], { input });

async function expectLogin(options: Parameters<typeof connect>[1]): Promise<void> {
  const db = connect(address, options);
  onTestFinished(() => db.close());
  await db.set('key', 'value');
  expect(await db.get('key')).toBe('value');
}

it.each(Object.entries(savedForms))('reads a new password from a file saved as %s', async (name, save) => {
  const user = name.replaceAll(' ', '-');
  expect(await add(user, save(`${password}\n`))).toMatchObject({ code: 0 });
  await expectLogin({ user, password });
});

it('the raw contents of a password file work for a login, even with a byte-order mark', async () => {
  const file = '\ufeffsecret\n';
  await add('marked', Buffer.from(file));
  const env = { DISTRIBUTED_USER: 'marked', DISTRIBUTED_PASSWORD: file };
  expect(await runProgram(['set', 'key', 'value', '--at', address], { env })).toMatchObject({ code: 0 });
  expect(await add('empty', Buffer.from('\ufeff\n'))).toMatchObject({ code: 2 });
});

it('keeps white space around a password, and warns of it', async () => {
  const added = await add('spaced', Buffer.from('secret \r\n'));
  expect(added).toMatchObject({ code: 0, stderr: expect.stringContaining('white space') });
  await expectLogin({ user: 'spaced', password: 'secret ' });
});

it('refuses a password file in Latin-1, UTF-32, or UTF-16 without a byte-order mark', async () => {
  const unmarked = ['secret\n', '中\n'].map((text) => Buffer.from(text, 'utf16le'));
  for (const input of [
    Buffer.from('pässword\n', 'latin1'),
    Buffer.from('fffe0000700000000a000000', 'hex'),
    ...unmarked,
  ])
    expect(await add('other', input)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining('save the file as UTF-8'),
    });
});

it.each<Record<string, string>>([
  { DISTRIBUTED_USER: 'app', DISTRIBUTED_PASSWORD: 'secret\r\n' },
  { DISTRIBUTED_TOKEN: '\ufeffapp:secret\n' },
])("logs in with the environment variables %j, which hold a secret file's raw contents", async (env) => {
  await add('app', Buffer.from('secret'));
  expect(await runProgram(['set', 'key', 'value', '--at', address], { env })).toMatchObject({ code: 0 });
  onTestFinished(() => void vi.unstubAllEnvs());
  for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
  await expectLogin({});
});

it('issues a certificate with a CA whose files are UTF-16', async () => {
  const dir = join(cluster.directory, 'certs');
  await runProgram(['cert', 'ca', '--dir', dir]);
  for (const path of [join(dir, 'ca.pem'), join(dir, 'ca.key')])
    writeFileSync(path, savedForms['UTF-16LE with a byte-order mark']!(readFileSync(path, 'utf8')));
  expect(await runProgram(['cert', 'client', 'app', '--dir', dir])).toMatchObject({ code: 0 });
});
