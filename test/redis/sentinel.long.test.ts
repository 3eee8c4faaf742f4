/**
 * Every connection that the README, docs/ and examples/ show, on real processes whose leader is frozen or killed. The
 * programs in failover/ read the code from those files. secure.long.test.ts runs the connections with TLS.
 */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { Cluster, type NodePlace, runProgram } from '../support/cluster.js';
import { assertPackages } from '../support/packages.js';
import { filesUnder, read, root } from '../support/sources.js';
import { expectFailover, faults, javaScript, program, started } from './failover/documented.js';
import { newestVersion } from './server.js';

const run = promisify(execFile);
const aborted = 'Command aborted due to connection close';
const bun = join(
  root,
  `test/redis/node_modules/@oven/bun-linux-${process.arch === 'arm64' ? 'aarch64' : 'x64'}/bin/bun`,
);
let cluster: Cluster;

beforeAll(() => assertPackages('test/redis'));

function withCluster(size: number, ...args: readonly string[]): void {
  beforeAll(async () => {
    cluster = await Cluster.start({ size, args });
    await Promise.all(cluster.nodes.map(newestVersion));
  });
  afterAll(() => cluster?.stop());
}

/** Debian's python3-redis is installed for this interpreter alone. */
const redisPy = (nodes: readonly NodePlace[]) =>
  started('/usr/bin/python3', ['test/redis/failover/documented.py'], nodes);

describe('three nodes', () => {
  withCluster(3);

  it.each(
    faults,
  )('the documented client configurations keep working after the leader is %s, and apply no write twice', async (fault) => {
    const { titles } = await expectFailover(cluster, fault, (nodes) => [...javaScript(fault, nodes), redisPy(nodes)]);
    const pages = ['reference/client', 'reference/coordination', 'guides/job-queue', 'reference/redis'].map(
      (name) => `docs/${name}.md`,
    );
    const files = ['README.md', ...pages, ...filesUnder('examples', '.mjs')];
    expect(titles.map((title) => title.split(' ')[0])).toEqual(expect.arrayContaining(files));
  });
});

describe('one node', () => {
  withCluster(1, '--script-timeout', '5s');

  it('every connection snippet in the docs is covered by a test', async () => {
    expect(await started(process.execPath, [program], [])('untested')).toEqual([]);
    expect(filesUnder('docs', '.md').filter((page) => read(page).includes('```python'))).toEqual([
      // test/client/discovery-guide.long.test.ts runs the first three.
      'docs/guides/service-discovery.md',
      'docs/reference/commands.md',
      'docs/reference/locks.md',
      'docs/reference/redis.md',
    ]);
  });

  it('clients send a command again only where docs/reference/redis.md says so', async () => {
    const args = ['test/redis/failover/resending.mjs', String(cluster.node(1).port)];
    const { stdout } = await run(process.execPath, args, { cwd: root, timeout: 120_000 });
    const [refused, resent] = [
      ['TRYAGAIN', 'CLUSTERDOWN'],
      ['resent', 'resent'],
    ];
    const failed = expect.not.stringMatching(/^resent$/);
    expect(JSON.parse(stdout)).toEqual({
      'ioredis redis': [...refused, aborted],
      'ioredis-5 redis': [...refused, aborted],
      'ioredis-5 one': [...refused, failed],
      'ioredis cluster': [...resent, failed],
      'redis sentinel': [...refused, failed],
      'redis redisCluster': [...refused, failed],
      '@valkey/valkey-glide glide': [...resent, failed],
      '@valkey/valkey-glide glideOne': [...refused, failed],
    });
  });

  const runCase = (program: string, ...args: readonly string[]) =>
    run(program, ['test/redis/failover/resubscribe.mjs', ...args, String(cluster.node(1).port)], {
      cwd: root,
      timeout: 60_000,
    });
  const interrupt = async (...args: Parameters<typeof runCase>) => JSON.parse((await runCase(...args)).stdout);

  it.each([
    ['ioredis', 'ioredisOptions', 'a write of another client', `${aborted}; PONG`],
    ['ioredis', 'queue', 'a reset', 'nothing'],
    ['ioredis-5', 'queue', 'a reset', 'nothing'],
  ])('on Bun, %s with %s needs no hook for %s', async (version, form, name, outcome) => {
    expect(await interrupt(bun, version, form, name)).toEqual({ outcome, heard: ['n*', 'news'] });
  });

  it.each([
    ['ioredis', 'a reset'],
    ['ioredis-5', 'a write of another client'],
  ])('on Bun, %s with ioredisOptions names createIoredis after %s', async (version, name) => {
    // During a top-level await, Bun reports an uncaught error and goes on.
    const { stderr } = await runCase(bun, version, 'ioredisOptions', name).catch((failure) => failure);
    expect(stderr).toMatch(/^error: .*create it with createIoredis\(Redis, addresses\)/m);
  });

  it('the ioredis 5 of a queue reconnects after an announcement during its lookup', async () => {
    const { outcome } = await interrupt(process.execPath, 'ioredis-5', 'queue', 'an announcement during the lookup');
    expect(outcome).toBe('ready');
  });

  describe.each(
    ['ioredis-5', 'ioredis'].flatMap((version) => [
      [version, 'createIoredis', 'Node.js'],
      [version, 'createIoredis', 'Bun'],
      [version, 'ioredisOptions', 'Node.js'],
    ]),
  )('a subscriber of %s with %s on %s, whose connection breaks', (version, form, runtime) => {
    it.each([
      ['an announcement', 'nothing', ['n*', 'news']],
      ['an announcement, without retries', 'nothing', ['n*', 'news']],
      ['a reset', 'nothing', ['n*', 'news']],
      ['no retries and no ready check', 'nothing', ['n*', 'news']],
      ['a reset, with a waiting PING', aborted, ['n*', 'news']],
      ['a reset, with a waiting SUBSCRIBE', '3', ['more', 'n*', 'news']],
      ['a reset, with a waiting UNSUBSCRIBE', '1', ['n*']],
      ['a reset in the handshake, with a waiting SUBSCRIBE', '3', ['more', 'n*', 'news']],
      ['an announcement during the lookup', 'ready', ['n*', 'news']],
      ['a later UNSUBSCRIBE', '1', ['n*']],
      ['half of the replies to a SUBSCRIBE', '3', ['more', 'n*', 'news']],
      ['an unanswered write', `${aborted}; counted 1`, ['news']],
      ['the end of the client', 'Connection is closed.', []],
    ])('has the right subscriptions, and sends no write twice, after %s', async (name, outcome, heard) => {
      const program = runtime === 'Bun' ? bun : process.execPath;
      expect(await interrupt(program, version, form, name)).toEqual({ outcome, heard });
    });
  });

  it('the documented client settings work for a script that reaches its time limit, an idle subscriber and redis-py', async () => {
    const args = ['test/redis/failover/patient.mjs', String(cluster.node(1).port)];
    const { stdout } = await run(process.execPath, args, { cwd: root, timeout: 120_000 });
    expect(JSON.parse(stdout)).toEqual({ error: expect.stringContaining('took more than 5000 ms'), closes: 0 });
    expect(await redisPy(cluster.nodes)('work')).toEqual({ one: 'done', master: 'done' });
  });
});

describe('--master-name', () => {
  withCluster(1, '--master-name', 'shop');

  it('sets the Sentinel master name, and rejects spaces', async () => {
    const { port, directory } = cluster.node(1);
    const { stdout } = await run('redis-cli', ['-h', '127.0.0.1', '-p', String(port), 'SENTINEL', 'MASTERS']);
    expect(stdout.split('\n').slice(0, 2)).toEqual(['name', 'shop']);
    const { code, stderr } = await runProgram(['--master-name', 'my shop', '--port', '0', '--data-dir', directory]);
    expect([code, stderr]).toEqual([2, expect.stringContaining('without blanks')]);
  });
});
