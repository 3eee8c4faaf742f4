/** TLS as users meet it: certificates from `distributed cert`, a real cluster, and the commands that connect to it. */
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { Client } from '../../src/client/client.js';
import {
  Cluster,
  hangMs,
  Program,
  removeDirectory,
  runProgram,
  temporaryDirectory,
  until,
} from '../support/cluster.js';

const folder = temporaryDirectory();
const certs = join(folder, 'certs');
const at = (file: string): string => join(certs, file);
const flagsOf = (name: string): string[] => [
  ...['--tls-cert', at(`${name}.pem`)],
  ...['--tls-key', at(`${name}.key`)],
  ...['--tls-ca', at('ca.pem')],
];
const cert = (...args: string[]) => runProgram(['cert', ...args, '--dir', certs]);
let cluster: Cluster;

beforeAll(async () => {
  expect(await cert('node', '1', '127.0.0.1')).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/has no CA yet; make one with: .* cert ca --dir/),
  });
  expect(await cert('ca')).toMatchObject({ code: 0, stderr: '' });
  const made = await Promise.all([
    ...['1', '2', '3'].map((id) => cert('node', id, '127.0.0.1', 'localhost')),
    cert('client', 'app'),
  ]);
  expect(made.map(({ code }) => code)).toEqual([0, 0, 0, 0]);
  cluster = await Cluster.start({ idle: true, args: (id) => flagsOf(`node-${id}`) });
  await Promise.all(cluster.nodes.map((node) => node.start()));
});
afterAll(async () => {
  await cluster?.stop();
  removeDirectory(folder);
});

describe('distributed cert', () => {
  it('makes private keys readable only by their owner, and overwrites no file', async () => {
    const files = readdirSync(certs);
    expect(files.filter((name) => name.endsWith('.pem'))).toEqual(
      ['app', 'ca', 'node-1', 'node-2', 'node-3'].map((name) => `${name}.pem`),
    );
    for (const key of files.filter((name) => name.endsWith('.key'))) expect(statSync(at(key)).mode & 0o777).toBe(0o600);
    const before = readFileSync(at('ca.key'), 'utf8');
    expect(await cert('ca')).toMatchObject({ code: 1, stderr: expect.stringContaining('ca.key exists already') });
    expect(readFileSync(at('ca.key'), 'utf8')).toBe(before);
  });
});

describe('a cluster with TLS', () => {
  it('serves the CLI and the other commands with --tls-ca', async () => {
    const ca = ['--tls-ca', at('ca.pem')];
    const [first, second] = cluster.nodes.map(({ address }) => address) as [string, string];
    const input = 'SET a "b c"\nGET a\n';
    expect(await runProgram(['cli', first, ...ca], { input })).toMatchObject({ stdout: 'OK\n"b c"\n', code: 0 });
    expect((await runProgram(['status', second, ...ca])).stdout).toMatch(/leader/);
    expect((await runProgram(['cluster', 'status', '--at', second, ...ca])).stdout).toContain(first);
  });

  it('status --data-dir opens no plaintext connections to the other members', async () => {
    const { stdout } = await runProgram(['status', '--data-dir', cluster.node(1).directory]);
    expect(stdout.match(/:\d+ +(leader|follower)/g)).toHaveLength(3);
    for (const node of cluster.nodes) expect(node.run!.stderr).not.toContain('was refused');
  });

  it('serves the client library', async () => {
    const { port } = cluster.nodes[1]!;
    const ca = readFileSync(at('ca.pem'), 'utf8');
    const client = await Client.connect({ host: 'localhost', port, tls: { ca } });
    expect(await client.set('lib', 'x')).toBe(true);
    client.close();
    await expect(Client.connect({ host: '127.0.0.1', port, tls: {} })).rejects.toThrow(
      "the server's certificate comes from an authority that is not trusted here",
    );
    await expect(Client.connect({ host: '127.0.0.1', port, tls: { ca, serverName: 'other' } })).rejects.toThrow(
      "the server's certificate is not for other",
    );
  });

  it('the CLI says which of its TLS files is invalid', async () => {
    const { address } = cluster.nodes[0]!;
    const run = (...args: string[]) => runProgram(['status', address, ...args]);
    const [noCa, noPair] = await Promise.all([
      run('--tls-ca', at('app.key')),
      run('--tls-ca', at('ca.pem'), '--tls-cert', at('app.pem'), '--tls-key', at('ca.key')),
    ]);
    expect(noCa.stderr).toContain('app.key does not hold CA certificates in PEM format');
    expect(noPair.stderr).toMatch(/ca\.key is not the key of the certificate in .*app\.pem/);
  });

  it('explains the mismatch to a plain client of a TLS node, and to a TLS client of a plain node', async () => {
    const { address } = cluster.nodes[0]!;
    const plain = await runProgram(['cli', address, '--reconnect', '0'], { input: 'GET a\n' });
    expect(plain).toMatchObject({ code: 1, stdout: '' });
    expect(plain.stderr).toContain('this node takes connections with TLS only; the CLI needs --tls-ca for that');
    const alone = await Cluster.start({ size: 1 });
    try {
      const there = alone.nodes[0]!.address;
      const { stderr } = await runProgram(['cli', there, '--reconnect', '0', '--tls-ca', at('ca.pem')], {
        input: 'GET a\n',
      });
      expect(stderr).toContain(`${there}: the server does not speak TLS`);
    } finally {
      await alone.stop();
    }
  });
});

describe('the flags of a node', () => {
  it.each<[string, string[], RegExp]>([
    ['one file is missing', flagsOf('node-1').slice(0, 4), /belong together; pass --tls-ca/],
    ['there is a mode and no file', ['--tls', 'accept'], /--tls accept needs --tls-cert, --tls-key and --tls-ca/],
    [
      'a file does not exist',
      [...flagsOf('node-1'), '--tls-key', at('none')],
      /cannot read .*none: there is no such file/,
    ],
    [
      'the certificate is that of another node',
      [...flagsOf('node-2'), '--id', '1'],
      /node-2\.pem is the certificate of node 2; make one with: .* cert node 1 HOST/,
    ],
    [
      'the certificate is that of a client',
      [...flagsOf('app'), '--id', '1'],
      /app\.pem is the certificate of client app; make one with/,
    ],
    [
      'others could connect without a certificate',
      [...flagsOf('node-1'), '--tls', 'dial', '--host', '0.0.0.0'],
      /--host 0\.0\.0\.0 can be reached from other machines/,
    ],
  ])('are refused in one line if %s', async (_, args, message) => {
    const { code, stderr } = await runProgram([...args, '--data-dir', join(folder, 'unused')]);
    expect(stderr.trimEnd()).toMatch(message);
    expect(stderr.trimEnd()).not.toContain('\n');
    expect(code).toBeGreaterThan(0);
  });
});

it('speaks TLS to a URL with rediss://', async () => {
  const args = ['set', 'url', '1', '--at', `rediss://${cluster.node(1).address}`];
  expect(await runProgram(args)).toMatchObject({ code: 3, stderr: expect.stringContaining('certificate') });
  expect(await runProgram([...args, ...flagsOf('app')])).toMatchObject({ code: 0 });
});

it('cli --data-dir goes on at another member when its node stops', async () => {
  const cli = new Program(['cli', '--data-dir', cluster.node(3).directory], { keepsInputOpen: true });
  cli.child.stdin!.write('INCR moved\n');
  await until('the first reply', hangMs, () => cli.stdout !== '' || cli.exit !== undefined);
  await cluster.node(3).terminate();
  cli.child.stdin!.end('INCR moved\n');
  expect([await cli.finish(), cli.stdout], cli.stderr).toMatchObject([{ code: 0 }, '(integer) 1\n(integer) 2\n']);
});
