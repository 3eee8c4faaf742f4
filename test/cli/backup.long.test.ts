/** `backup save` and `backup verify` on real processes. */
import { once } from 'node:events';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, watch, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { Client } from '../../src/client/client.js';
import { certificateOf, filesOf, issuer } from '../support/certificates.js';
import { Cluster, freePort, NodePlace, Program, runProgram, temporaryDirectory, until } from '../support/cluster.js';
import { released, releases, unpack } from '../support/released.js';
import { SmallDisk } from '../support/small-disk.js';

const deadlineMs = 120_000;
const verify = async (file: string) => JSON.parse((await runProgram(['backup', 'verify', '--json', file])).stdout);
const linesOf = (count: number, bytes: number): string =>
  Array.from({ length: count }, (_, i) => `{"key":"key${i}","value":"${'v'.repeat(bytes)}"}\n`).join('');

describe('with TLS and users', () => {
  const keys = 4_000;
  const folder = temporaryDirectory();
  let cluster: Cluster;
  let root: Record<string, string>;
  const run = (args: string[], env = root, input = '') => runProgram(args, { env, input, deadlineMs, cwd: folder });

  beforeAll(async () => {
    const { cert, key, ca } = filesOf(issuer, await certificateOf(issuer, { names: ['127.0.0.1'] }));
    const tls = ['--tls-cert', cert, '--tls-key', key, '--tls-ca', ca];
    cluster = await Cluster.start({ idle: true, args: (id) => [...tls, '--store', id === 3 ? 'js' : 'wasm'] });
    await Promise.all(cluster.nodes.map((node) => node.start()));
    const local = { DISTRIBUTED_DATA_DIR: cluster.node(1).directory };
    await until('root is added', deadlineMs, async () => {
      return (await run(['user', 'add', 'root', '--admin'], local, 'secret\n')).code === 0;
    });
    expect((await run(['user', 'add', 'app', '--keys', ''], local, 'secret\n')).code).toBe(0);
    expect((await run(['user', 'rules', 'default', 'off'], local)).code).toBe(0);
    root = { DISTRIBUTED_TLS_CA: ca, DISTRIBUTED_AT: cluster.node(1).address, DISTRIBUTED_TOKEN: 'root:secret' };
    expect(await run(['import', '-'], root, linesOf(keys, 5_000))).toMatchObject({ code: 0, stderr: '' });
  });
  afterAll(() => cluster.stop());

  it('every node can save a backup under load, and the backup has all previously acknowledged writes', async () => {
    const { port } = cluster.node(1);
    const login = { host: '127.0.0.1', port, tls: { ca: issuer.cert }, user: 'app', password: 'secret' };
    const client = await Client.connect(login);
    let written = 0;
    let isOver = false;
    const load = (async () => {
      for (; !isOver; written++) await client.set(`load${written}`, 'v');
    })();
    for (const { id, address } of cluster.nodes) {
      const before = written;
      expect(await run(['backup', 'save', `${id}.backup`, '--at', address])).toMatchObject({ code: 0, stderr: '' });
      const file = join(folder, `${id}.backup`);
      expect(statSync(file).mode & 0o777).toBe(0o600);
      expect((await verify(file)).keys).toBeGreaterThanOrEqual(keys + before);
    }
    isOver = true;
    await load;
    client.close();
  });

  it('allows the local administrator, and refuses a user without admin rights', async () => {
    expect((await run(['backup', 'save', 'local', '--data-dir', cluster.node(2).directory], {})).code).toBe(0);
    for (const args of [['backup', 'save', 'refused'], ['export']]) {
      const refused = await run(args, { ...root, DISTRIBUTED_TOKEN: 'app:secret' });
      expect(refused).toMatchObject({
        code: 1,
        stdout: '',
        stderr: expect.stringMatching(/^.*may not administer.*\n$/),
      });
    }
    expect(existsSync(join(folder, 'refused'))).toBe(false);
  });

  it('backup save leaves no file at the target path if killed midway, and can be repeated', async () => {
    const directory = join(folder, 'killed');
    mkdirSync(directory);
    const args = ['backup', 'save', join(directory, 'it')];
    // The kill may come too late on a fast machine, and then this begins again.
    for (let names = ['it']; names.includes('it'); names = readdirSync(directory)) {
      for (const name of readdirSync(directory)) rmSync(join(directory, name));
      const saving = new Program(args, { env: root });
      const watcher = watch(directory, () => saving.signal('SIGKILL'));
      await saving.finish(deadlineMs);
      watcher.close();
    }
    expect(readdirSync(directory)).toEqual([expect.stringMatching(/^it\.\w+\.part$/)]);
    expect((await run(args)).code).toBe(0);
    expect(readdirSync(directory)).toEqual(['it']);
  });

  it('reports a damaged, truncated or foreign file, or a wrong target, in one line', async () => {
    await run(['backup', 'save', 'good']);
    const good = readFileSync(join(folder, 'good'));
    writeFileSync(join(folder, 'cut'), good.subarray(0, -1));
    writeFileSync(join(folder, 'damaged'), good.fill(0, 100_000, 100_512));
    writeFileSync(join(folder, 'text'), 'SET a b\n');
    const cases = [
      ['verify', 'cut', 'is cut short'],
      ['verify', 'damaged', 'is damaged'],
      ['verify', 'text', 'is not a backup'],
      ['verify', 'absent', 'no such file'],
      ['save', '.', 'is a directory'],
      ['save', 'absent/file', 'no such file or directory'],
    ] as const;
    for (const [command, file, cause] of cases) {
      const stderr = expect.stringMatching(new RegExp(`^distributed: .*${cause}.*\n$`));
      expect(await run(['backup', command, file])).toMatchObject({ code: 1, stdout: '', stderr });
    }
  });

  it('backup save prints one error line if its node dies midway, and a second attempt uses the next node', async () => {
    const args = ['backup', 'save', '-', '--at', `${cluster.node(2).address},${cluster.node(1).address}`];
    const saving = new Program(args, { env: root });
    await once(saving.child.stdout!, 'data');
    saving.child.stdout!.pause();
    await cluster.node(2).kill();
    saving.child.stdout!.resume();
    expect((await saving.finish(deadlineMs)).code).toBe(1);
    expect(saving.stderr).toMatch(/^distributed: .* did not send the whole backup: .*\n$/);
    expect((await run(args)).code).toBe(0);
  });
});

it('saves from a node whose disk is full', async () => {
  const [mount, file] = [temporaryDirectory(), join(temporaryDirectory(), 'backup')];
  const disk = await SmallDisk.mount(mount, 32 * 1024);
  const node = new NodePlace({ id: 1, port: await freePort(), directory: join(mount, 'node'), within: disk.within });
  const run = (args: string[], input = '') => runProgram([...args, '--at', node.address], { input, deadlineMs });
  try {
    await node.start();
    await run(['import', '-'], linesOf(500, 1_000));
    await run(['backup', 'save', file]);
    await run(['import', '-'], linesOf(700, 100));
    disk.fill();
    expect(await run(['backup', 'save', file])).toMatchObject({ code: 0, stderr: '' });
    expect(await verify(file)).toMatchObject({ keys: 700, revision: (await node.status()).revision });
    expect(node.run!.stderr.match(/took a snapshot/g)).toHaveLength(1);
  } finally {
    await node.kill();
    await disk.close();
  }
});

it.each(releases)('backs up a node started on a data directory that %s wrote', async (release) => {
  const folder = temporaryDirectory();
  const node = new NodePlace({ id: 1, port: await freePort(), directory: join(folder, 'node') });
  unpack(release, 'folder', node.directory);
  try {
    await node.start();
    const file = join(folder, 'backup');
    expect((await runProgram(['backup', 'save', file, '--data-dir', node.directory], { deadlineMs })).code).toBe(0);
    const expected = JSON.parse(readFileSync(join(released, release, 'expected.json'), 'utf8'));
    expect((await verify(file)).keys).toBe(expected.keys);
  } finally {
    await node.kill();
  }
});
