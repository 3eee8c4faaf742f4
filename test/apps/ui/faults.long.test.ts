/** The server of the page while nodes fail, and for users with few permissions. */
import { execFileSync } from 'node:child_process';
import { afterEach, describe, expect, it } from 'vitest';
import { Client } from '../../../src/client/client.js';
import {
  Cluster,
  freePort,
  Program,
  removeDirectory,
  runProgram,
  temporaryDirectory,
  until,
} from '../../support/cluster.js';
import { Served, slowElections } from './served.js';

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

async function serve(...args: Parameters<typeof Served.start>) {
  const served = await Served.start(...args);
  cleanups.push(() => served.stop());
  return { served, events: await served.open() };
}

async function up(options = {}) {
  const folder = temporaryDirectory();
  cleanups.push(() => removeDirectory(folder));
  const ports = [await freePort(), await freePort(), await freePort()];
  const { served, events } = await serve(['up', '--ui', '--ports', ports.join(','), '--data-dir', folder], options);
  const { leader } = await events.cluster(({ leader, members }) => leader && members.every(({ status }) => status));
  /** The state of each node's process, as `ps` has it. */
  const states = () =>
    execFileSync('ps', ['-eo', 'stat=,args='], { encoding: 'utf8' })
      .split('\n')
      .flatMap((line) => (line.includes(`${folder}/node-`) ? [line[0]] : []));
  return { served, events, folder, ports, leader: leader!, states };
}

describe('up --ui', () => {
  it.each([
    ['kill', 'killed', 'restart'],
    ['freeze', 'frozen', 'continue'],
  ] as const)('shows a failover after a %s, and the load loses no write', async (fault, process, remedy) => {
    const { served, events, leader } = await up(slowElections);
    await served.post('watch', { tab: events.tab, prefix: 'demo/' });
    await served.post('demo', { run: true });
    await events.next('demo', ({ demo }) => demo.acknowledged > 20);
    const from = events.all.length;
    await served.post('node', { id: leader, action: fault });
    await events.next('election', ({ election }) => election.previous === leader && election.leader !== leader, from);
    const before = events.of('demo').at(-1)!.demo.acknowledged;
    await events.next('demo', ({ demo }) => demo.verified > before + 20);
    const { sample } = await events.next('sample', ({ sample }) =>
      Object.values(sample.nodes).some(({ commandsPerSecond, commitMs }) => commandsPerSecond > 0 && commitMs),
    );
    await events.next('changes', ({ changes }) => changes.length > 0);
    expect(sample.nodes[leader]).toBeUndefined();
    const { members } = await events.cluster(() => true);
    expect(members[leader - 1]).toMatchObject({ process, problem: expect.stringContaining('does not answer') });

    await served.post('node', { id: leader, action: remedy });
    await served.post('demo', { run: false });
    const { demo } = await events.next('demo', ({ demo }) => !demo.isRunning && demo.verified === demo.acknowledged);
    expect(demo.lost).toBe(0);
    await events.cluster(({ members }) =>
      members.every(
        ({ status, process }) => process === 'running' && status?.stateHash === members[0]!.status!.stateHash,
      ),
    );
  });

  it('counts a write as lost if it is missing when it is read back', async () => {
    const { served, events, ports } = await up();
    const client = await Client.connect(`127.0.0.1:${ports[0]}`);
    cleanups.push(() => client.close());
    await served.post('demo', { run: true });
    await until('a fresh key is deleted', 30_000, async () => {
      const [key] = JSON.parse(await client.line('RANGE demo/ demo0 REVERSE LIMIT 1')).keys as string[];
      return (await client.del(key!)) === 1;
    });
    await served.post('demo', { run: false });
    const { demo } = await events.next(
      'demo',
      ({ demo }) => demo.verified + demo.lost === Math.max(1, demo.acknowledged),
    );
    expect(demo.lost).toBe(1);
  });

  it('keeps administrator access to its nodes after the default user is disabled', async () => {
    const { served, events, folder } = await up();
    for (const words of [
      ['add', 'app', '--admin', '--data-dir', folder],
      ['rules', '--data-dir', folder, 'default', 'off'],
    ])
      expect(await runProgram(['user', ...words], { input: 'a long enough password\n' })).toMatchObject({ code: 0 });
    expect((await events.run('SADD s a')).reply).toBe('(integer) 1');
    const { value } = await until('it reads', 30_000, () => served.post('value', { key: 's' }));
    await served.post('write', { key: 's', revision: value!.revision, edit: { action: 'delete' } });
    expect(await served.post('value', { key: 's' })).toEqual({ value: null });
  });

  it.each(['SIGTERM', 'SIGKILL'] as const)('leaves no frozen node after %s', async (signal) => {
    const { served, states } = await up();
    await served.post('node', { id: 2, action: 'freeze' });
    await until('it is frozen', 10_000, () => states().includes('T'));
    served.program.signal(signal);
    await until('all nodes have ended', 15_000, () => states().length === 0);
    expect(await served.program.exited).toMatchObject(signal === 'SIGTERM' ? { code: 0 } : { signal });
  });
});

describe('ui', () => {
  it('says that no node answers, and recovers by itself', async () => {
    const cluster = await Cluster.start({ size: 1, idle: true });
    cleanups.push(() => cluster.stop());
    const node = cluster.node(1);
    const { served, events } = await serve(['ui'], { env: { DISTRIBUTED_AT: node.address } });
    const { tab } = events;
    await served.post('watch', { tab, prefix: '' });
    for (const round of ['before the first start', 'after a crash']) {
      await events.cluster(({ problem }) => problem?.startsWith(`No node answers at ${node.address}.`));
      await expect(served.post('keys', { prefix: '' }), round).rejects.toMatchObject({ code: 'unreachable' });
      const from = events.all.length;
      await node.start();
      await events.cluster(({ problem }) => problem === undefined);
      await events.next('changes', ({ hasGap }) => hasGap, from);
      await events.run('ROLLBACK');
      expect((await events.run('SET a 1')).reply).toBe('OK');
      expect((await served.post('keys', { prefix: '' })).rows).toHaveLength(1);
      await events.run('BEGIN');
      await node.kill();
    }
    await node.start();
    expect((await events.run('SET b 1')).reply).toMatch(/^ERR aborted/);
  });

  it('waits for its only node while that node is unresponsive', async () => {
    const cluster = await Cluster.start({ size: 1 });
    cleanups.push(() => cluster.stop());
    const node = cluster.node(1);
    const { served, events } = await serve(['ui', '--at', node.address]);
    await events.cluster(({ leader }) => leader === 1);
    node.pause();
    await events.cluster(({ problem }) => problem?.includes('frozen, overloaded or cut off'));
    const resumed = events.next('sample', () => true).then(() => events.next('sample', () => true));
    const [{ rows }] = await Promise.all([served.post('keys', { prefix: '' }), resumed.then(() => node.resume())]);
    expect(rows).toEqual([]);
  });

  it('reads and edits over TLS', async () => {
    const cwd = temporaryDirectory();
    cleanups.push(() => removeDirectory(cwd));
    for (const words of [['ca'], ['node', '1', '127.0.0.1']])
      expect(await runProgram(['cert', ...words], { cwd })).toMatchObject({ code: 0 });
    const ca = ['--tls-ca', 'certs/ca.pem'];
    const port = await freePort();
    const node = new Program(
      ['--port', `${port}`, ...ca, '--tls-cert', 'certs/node-1.pem', '--tls-key', 'certs/node-1.key'],
      { cwd },
    );
    cleanups.push(() => node.finish(0));
    const { served, events } = await serve(['ui', '--at', `127.0.0.1:${port}`, ...ca], { cwd });
    await events.cluster(({ leader }) => leader === 1);
    expect((await events.run('SADD s a b')).reply).toBe('(integer) 2');
    const { revision } = (await served.post('value', { key: 's' })).value!;
    await served.post('write', { key: 's', revision, edit: { action: 'remove', name: 'a' } });
    expect((await served.post('keys', { prefix: '' })).rows).toMatchObject([{ key: 's', size: 1 }]);
  });

  it('has the permissions of its user, and no others', async () => {
    const cluster = await Cluster.start({ size: 1 });
    cleanups.push(() => cluster.stop());
    const { address, directory } = cluster.node(1);
    const client = await Client.connect(address);
    await client.command('HSET', 'app:h', 'a', '1');
    await client.command('HSET', 'shared:h', 'a', '1');
    client.close();
    const password = 'a long enough password';
    for (const words of [
      ['add', 'app', '--keys', 'app:', '--read', 'shared:', '--data-dir', directory],
      ['rules', '--data-dir', directory, 'default', 'off'],
    ])
      expect(await runProgram(['user', ...words], { input: `${password}\n` })).toMatchObject({ code: 0 });
    const as = (given: string) =>
      serve(['ui', '--at', address, '--user', 'app'], { env: { DISTRIBUTED_PASSWORD: given } });

    const stranger = await serve(['ui', '--at', address]);
    await stranger.events.cluster(({ problem }) => problem?.includes('again with --user'));
    await (await as('wrong')).events.cluster(({ problem }) => problem?.startsWith('Access denied'));

    const { served, events } = await as(password);
    await events.cluster(({ leader }) => leader === 1);
    await expect(served.post('keys', { prefix: '' })).rejects.toMatchObject({ code: 'denied' });
    await expect(served.post('locks', { prefix: '' })).rejects.toMatchObject({ code: 'denied' });
    const remove = async (key: string) => {
      const { revision } = (await served.post('value', { key })).value!;
      return await served.post('write', { key, revision, edit: { action: 'delete' } });
    };
    await expect(remove('shared:h')).rejects.toMatchObject({ code: 'denied' });
    await remove('app:h');
    expect((await served.post('keys', { prefix: 'app:' })).rows).toEqual([]);
    await served.post('watch', { tab: events.tab, prefix: 'other:' });
    await events.next('changes', ({ problem }) => problem?.startsWith('Access denied'), 0);
  });
});
