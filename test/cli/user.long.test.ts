/** Users as an operator meets them: the commands, on a real cluster with TLS. */
import { X509Certificate } from 'node:crypto';
import { copyFileSync, mkdirSync, readFileSync, renameSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Client } from '../../src/client/client.js';
import { askCluster } from '../../src/client/cluster.js';
import { Cluster, hangMs, removeDirectory, runProgram, temporaryDirectory, until } from '../support/cluster.js';
import { PseudoTerminal } from './pseudo-terminal.js';

const folder = temporaryDirectory();
const at = (file: string): string => join(folder, file);
const flagsOf = (name: string): string[] => [
  ...['--tls-cert', at(`${name}.pem`)],
  ...['--tls-key', at(`${name}.key`)],
  ...['--tls-ca', at('ca.pem')],
];
let cluster: Cluster;
let [first, second] = ['', ''];

beforeAll(async () => {
  for (const words of [['ca'], ...['1', '2', '3'].map((id) => ['node', id, '127.0.0.1'])])
    expect(await runProgram(['cert', ...words, '--dir', folder])).toMatchObject({ code: 0 });
  cluster = await Cluster.start({ idle: true, args: (id) => flagsOf(`node-${id}`) });
  await Promise.all(cluster.nodes.map((node) => node.start()));
  [first, second] = cluster.nodes.map(({ address }) => address) as [string, string];
  // Node 1 gets the changes of users, and needs a leader and its links to both others for them.
  const via = { host: '127.0.0.1', port: cluster.node(1).port, tls: { ca: readFileSync(at('ca.pem')) } };
  for (const { id } of cluster.nodes)
    await until(`node 1 hears that node ${id} has a leader`, hangMs, async () => {
      return !(await askCluster([via], { request: 'report', id }, 0)).isNull('leader');
    });
});
afterAll(async () => {
  await cluster?.stop();
  removeDirectory(folder);
});

/** Runs a command on the machine of node 1, whose data directory it may read. */
const here = (args: readonly string[], input = '') =>
  runProgram([...args], { input, env: { DISTRIBUTED_DATA_DIR: cluster.nodes[0]!.directory } });

it("users are created on a node's machine, and can log in remotely", async () => {
  expect(await here(['user', 'token', 'app', '--at', first])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('there is no user app'),
  });
  expect(await here(['user', 'add', 'app', '--keys', 'app:', '--at', first], 'secret\n')).toMatchObject({
    stdout: 'added app\n',
    code: 0,
  });
  expect(await here(['user', 'add', 'app', '--keys', 'app:', '--at', first], 'secret\n')).toMatchObject({
    stdout: 'gave app these permissions; its password and tokens stay valid\n',
  });
  expect(await here(['user', 'rules', '--at', first, 'default', '-@all'])).toMatchObject({
    stdout: 'changed default\n',
  });
  expect(await here(['user', 'rules', 'default', 'off', '--at', first])).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('put flags first'),
  });
  expect(await here(['user', 'rules', '--at', first, 'defualt', 'off'])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('there is no user defualt'),
  });
  expect(await here(['user', 'add', 'app', '--keys', 'app:*', '--at', first], 'secret\n')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('without a star: app:'),
  });
  expect(await here(['user', 'add', 'app', '--admin', '--at', first])).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('there is no password: type one'),
  });
  expect((await here(['user', 'list', '--at', first])).stdout).toMatch(/^default +on +nopass ~\* &\* -@all$/m);
  const token = (await here(['user', 'token', 'app', '--at', first])).stdout.trim();
  const ca = ['--tls-ca', at('ca.pem')];
  const input = 'SET app:a 1\nGET other\n';
  const replies = 'OK\nERR denied this user may not do that with one of the keys\n';
  const password = { DISTRIBUTED_USER: 'app', DISTRIBUTED_PASSWORD: 'secret' };
  for (const env of [password, { DISTRIBUTED_TOKEN: token }])
    expect(await runProgram(['cli', second, ...ca], { input, env })).toMatchObject({ stdout: replies });
  const denied = await runProgram(['get', 'other', '--at', second, ...ca], { env: password });
  expect(denied.stderr).toContain('this user lacks a permission for the key "other"');
  expect(await runProgram(['user', 'list', '--at', second, ...ca], { env: password })).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('only an administrator sees and changes users: pass --user'),
  });
  const wrong = { ...password, DISTRIBUTED_PASSWORD: 'wrong' };
  for (const command of ['cli', 'status'])
    expect(await runProgram([command, second, ...ca], { input, env: wrong })).toMatchObject({
      code: 1,
      stderr: expect.stringMatching(
        /^distributed: no node serves this user: .*: ERR denied user or password are wrong/,
      ),
    });
  expect(await runProgram(['cli', second, ...ca, '--user', 'app'], { input })).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('set DISTRIBUTED_PASSWORD'),
  });
});

it('users can log in through the client library', async () => {
  const port = Number(second.split(':')[1]);
  const address = { host: '127.0.0.1', port, tls: { ca: readFileSync(at('ca.pem')) }, user: 'app' };
  const client = await Client.connect({ ...address, password: 'secret' });
  expect(String(await client.get('app:a'))).toBe('1');
  await expect(client.get('other')).rejects.toMatchObject({ code: 'denied', definite: true });
  client.close();
  await expect(Client.connect({ ...address, password: 'wrong' })).rejects.toThrow('user or password are wrong');
  await expect(Client.connect(address)).rejects.toThrow('the address has no password');
});

it('a user can have two passwords during a rotation', async () => {
  const log = (password: string) =>
    runProgram(['cli', second, '--tls-ca', at('ca.pem')], {
      input: 'GET app:a\n',
      env: { DISTRIBUTED_USER: 'app', DISTRIBUTED_PASSWORD: password },
    });
  expect(await here(['user', 'password', 'app', '--keep', '--at', first], 'next\n')).toMatchObject({
    stdout: 'added a password of app\n',
  });
  for (const password of ['secret', 'next']) expect(await log(password)).toMatchObject({ code: 0 });
  expect(await here(['user', 'password', 'app', '--at', first], 'next\n')).toMatchObject({
    stdout: 'changed the password of app\n',
  });
  expect([(await log('secret')).code, (await log('next')).code]).toEqual([1, 0]);
});

it('setting a password on a terminal requires typing it twice', async () => {
  const type = async (...words: readonly string[]) => {
    const terminal = new PseudoTerminal(['user', 'add', 'typed', '--keys', 't:', '--at', first], {
      DISTRIBUTED_DATA_DIR: cluster.nodes[0]!.directory,
    });
    for (const [i, word] of words.entries()) {
      await terminal.shows(i === 0 ? 'new password of typed:' : 'the same again:');
      terminal.type(`${word}\r`);
    }
    return { code: await terminal.exited, screen: terminal.screen };
  };
  expect(await type('one', 'other')).toEqual({ code: 2, screen: expect.stringContaining('passwords do not match') });
  const typed = await type('typed', 'typed');
  expect(typed).toEqual({ code: 0, screen: expect.stringContaining('added typed') });
  expect(typed.screen).not.toMatch(/: *typed/);
});

it("the `status` and `cluster` commands need no login on a node's machine", async () => {
  // On a busy machine a member may answer too late for the command, or an election may be in progress.
  await until('status shows a leader and two followers', hangMs, async () => {
    const status = await here(['status', first]);
    expect(status).toMatchObject({ code: 0, stderr: '' });
    expect(status.stdout.match(/leader|follower/g)).toHaveLength(4);
    return true;
  });
  expect(await here(['cluster', 'memory-limit', '1GiB', '--at', first])).toMatchObject({ code: 0 });
  const elsewhere = await runProgram(['cluster', 'memory-limit', '2GiB', '--at', first, '--tls-ca', at('ca.pem')]);
  expect(elsewhere).toMatchObject({ code: 1, stderr: expect.stringContaining('log in first') });
  expect(await here(['user', 'rules', '--at', first, 'default', 'off'])).toMatchObject({ code: 0 });
  for (const command of [
    ['cli', first],
    ['status', first],
    ['user', 'list', '--at', first],
  ])
    expect(await runProgram([...command, '--tls-ca', at('ca.pem')])).toMatchObject({
      code: 1,
      stderr: expect.stringContaining('log in first: pass --user'),
    });
});

it.each([
  ['127.0.0.2', 'runs at another address of this machine, on the same port'],
  ['127.0.0.1', 'was killed, and had this address before'],
])('local credentials are found even beside the data directory of a node at %s that %s', async (host) => {
  const places = at(`beside-${host}`);
  for (const name of ['node-1', 'node-2']) mkdirSync(join(places, name), { recursive: true });
  const other = join(places, 'node-1', 'administrator');
  const address = `${host}:${first.split(':')[1]}`;
  writeFileSync(other, JSON.stringify({ address, secret: '00'.repeat(32), fingerprint: 'another' }));
  if (host === '127.0.0.1') utimesSync(other, 1, 1);
  copyFileSync(join(cluster.nodes[0]!.directory, 'administrator'), join(places, 'node-2', 'administrator'));
  const list = await runProgram(['user', 'list', '--at', first], { env: { DISTRIBUTED_DATA_DIR: places } });
  expect(list).toMatchObject({ code: 0, stderr: '', stdout: expect.stringContaining('default') });
});

it('local credentials are found through --data-dir, which overrides the environment', async () => {
  const dataDir = ['--data-dir', cluster.nodes[0]!.directory];
  const env = { DISTRIBUTED_DATA_DIR: at('ca.pem'), DISTRIBUTED_PEERS: `1=${second}` };
  for (const command of [['user', 'list'], ['cluster', 'status'], ['status'], ['du']])
    await until(`${command.join(' ')} succeeds`, hangMs, async () => {
      const { code, stderr } = await runProgram([...command, ...dataDir], { env });
      expect(stderr).not.toMatch(/unknown option|log in first|TLS/);
      return code === 0;
    });
  // A mistyped directory must not lead to the nodes of another cluster.
  expect(await here(['user', 'list', '--data-dir', at('nowhere')])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining(`no node runs on ${at('nowhere')}`),
  });
});

it('local credentials in the data directory still work after a certificate rotation', async () => {
  for (const kind of ['pem', 'key']) renameSync(at(`node-1.${kind}`), at(`old-1.${kind}`));
  expect(await runProgram(['cert', 'node', '1', '127.0.0.1', '--dir', folder])).toMatchObject({ code: 0 });
  const { fingerprint256 } = new X509Certificate(readFileSync(at('node-1.pem')));
  const file = join(cluster.nodes[0]!.directory, 'administrator');
  await until('the directory names the new certificate', hangMs, () =>
    readFileSync(file, 'utf8').includes(fingerprint256),
  );
  expect(await here(['user', 'list', '--at', first])).toMatchObject({ code: 0 });
});

it('changing or removing a user reports the nodes that have not confirmed it', async () => {
  expect(await here(['user', 'add', 'gone', '--admin', '--at', first], 'secret\n')).toMatchObject({ code: 0 });
  await cluster.nodes[2]!.kill();
  const note = 'but node 3 has not confirmed this yet\n';
  expect(await here(['user', 'token', 'gone', '--at', first])).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/^gone:[0-9a-f]{64}\n$/),
    stderr: `made a token of gone, ${note}`,
  });
  const remove = () => here(['user', 'remove', 'gone', '--at', first]);
  expect(await remove()).toMatchObject({ code: 0, stdout: `removed gone, ${note}` });
  expect(await remove()).toMatchObject({ code: 1, stderr: expect.stringContaining('there is no user gone') });
});
