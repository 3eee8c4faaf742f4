/** Clients of 0.9, whose waiters keep their random keys, share locks and consumer groups with new ones. */
import { spawn } from 'node:child_process';
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect, it, onTestFinished } from 'vitest';
import { connect, type Db, type Lock } from '../../../src/client/client.js';
import { Cluster, hangMs, removeDirectory, temporaryDirectory, until, watchOver } from '../../support/cluster.js';
import { unpack } from '../../support/released.js';
import { root } from '../../support/sources.js';
import { together } from '../transactions/support.js';

/** Longer than any failover, so that no holder loses its key. */
const ttlMs = 2 * hangMs;

const kinds: [name: string, permits: number, acquire: (db: Db) => Promise<Lock | undefined>][] = [
  ['lock', 1, (db) => db.lock('lock', { ttlMs })],
  ['try', 1, (db) => db.tryLock('try', { ttlMs })],
  ['semaphore', 3, (db) => db.semaphore('semaphore', 3, { ttlMs }).acquire()],
  ['election', 1, (db) => db.election('election', { ttlMs }).campaign('candidate')],
];

/** Returns the path of 0.9's client module. */
function unpackOldClient(): string {
  const parent = temporaryDirectory();
  onTestFinished(() => removeDirectory(parent));
  const directory = join(parent, '0.9');
  unpack('0.9', 'program', directory);
  symlinkSync(join(root, 'node_modules'), join(directory, 'node_modules'));
  return join(directory, 'dist/client/client.js');
}

it('clients of 0.9 and new ones never hold more than the permits, through a failover', async () => {
  const oldClient = await import(pathToFileURL(unpackOldClient()).href);
  const cluster = await Cluster.start({ size: 3 });
  onTestFinished(() => cluster.stop());
  const clients = cluster.nodes.flatMap(({ address }) =>
    [oldClient.connect, connect].map((open): Db => open(address, { timeoutMs: hangMs })),
  );
  let isOver = false;
  const runs = kinds.map(([name, permits, acquire]) => {
    const run = { name, permits, tokens: [] as number[], holders: 0, peak: 0, winners: new Set<number>() };
    const done = together(name === 'try' ? 2 : 2 * clients.length, async (at) => {
      const db = clients[at % clients.length]!;
      while (!isOver) {
        const lock = await acquire(db);
        if (!lock) continue;
        run.peak = Math.max(run.peak, ++run.holders);
        run.tokens.push(lock.token);
        run.winners.add(at % 2);
        await db.set(`last/${name}`, `${lock.token}`, { fence: lock });
        run.holders--;
        await lock.release();
      }
    });
    return { run, done };
  });
  const progress = () => {
    const counts = runs.map(({ run }) => run.tokens.length);
    const hasProgressed = () => runs.every(({ run }, at) => run.tokens.length > counts[at]! + 30);
    return until('30 more holders of each kind', hangMs, hasProgressed);
  };
  await progress();
  await (await cluster.leader()).kill();
  await progress();
  isOver = true;
  await Promise.all(runs.map(({ done }) => done));
  for (const { name, permits, peak, tokens, winners } of runs.map(({ run }) => run)) {
    expect(peak, name).toBeLessThanOrEqual(permits);
    if (permits === 1) expect(tokens, name).toEqual([...new Set(tokens)].sort((a, b) => a - b));
    if (name !== 'try') expect(winners.size, name).toBe(2);
  }
  await Promise.all(clients.map((db) => db.close()));
});

/** The most holders that a list of `enter TOKEN` and `exit TOKEN` shows at once. One that has crashed has no exit. */
function peakOf(log: readonly string[][]): number {
  const exited = new Set(log.filter(([step]) => step === 'exit').map(([, token]) => token));
  let [holders, peak] = [0, 0];
  for (const [step, token] of log)
    if (exited.has(token)) peak = Math.max(peak, step === 'enter' ? ++holders : holders--);
  return peak;
}

it('processes of 0.9 and new ones share locks and a group through their crashes and failovers', async () => {
  const modules = [unpackOldClient(), join(root, 'dist/client/client.js')];
  const cluster = await Cluster.start({ size: 3 });
  onTestFinished(() => cluster.stop());
  const addresses = cluster.nodes.map(({ address }) => address).join();
  const db = connect(addresses, { timeoutMs: hangMs });
  onTestFinished(() => db.close());
  const start = (at: number) => {
    const args = [join(root, 'test/client/coordination/mixed-client.mjs'), modules[at % 2]!, addresses];
    const child = spawn(process.execPath, args, { stdio: 'ignore' });
    watchOver(child);
    onTestFinished(() => void child.kill('SIGKILL'));
    return child;
  };
  const children = [0, 1, 2, 3].map(start);
  const lists = ['log/lock', 'log/election', 'log/semaphore', 'done'];
  let added = 0;
  const progress = async () => {
    const before = await Promise.all(lists.map((key) => db.llen(key)));
    await until('both releases have added to each list', hangMs, async () => {
      if (added - (await db.llen('done')) < 50) await together(50, () => db.xadd('jobs', { n: `${added++}` }));
      const additions = await Promise.all(lists.map((key, at) => db.lrange(key, before[at]!, -1)));
      return additions.every((lines) => /old/.test(lines.join()) && /new/.test(lines.join()));
    });
  };
  for (const at of children.keys()) {
    await progress();
    children[at]!.kill('SIGKILL');
    children[at] = start(at);
    const leader = at % 2 === 0 ? await cluster.leader() : undefined;
    await leader?.kill();
    await leader?.start();
  }
  await progress();
  await until('all jobs are done', hangMs, async () => (await db.llen('done')) >= added);
  const [lock, election, semaphore, done] = await Promise.all(
    lists.map(async (key) => (await db.lrange(key)).map((line) => line.split(' '))),
  );
  expect(done!.map(([n]) => Number(n)).sort((a, b) => a - b)).toEqual([...Array(added).keys()]);
  expect(peakOf(semaphore!)).toBeLessThanOrEqual(3);
  for (const tokens of [lock!, election!].map((log) => log.map(([, token]) => Number(token))))
    expect(tokens).toEqual(tokens.toSorted((a, b) => a - b));
});
