/** Clients of 0.9, whose waiters keep their random keys, share locks with new ones. */
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect, it, onTestFinished } from 'vitest';
import { connect, type Db, type Lock } from '../../../src/client/client.js';
import { Cluster, hangMs, removeDirectory, temporaryDirectory, until } from '../../support/cluster.js';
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

it('clients of 0.9 and new ones never hold more than the permits, through a failover', async () => {
  const parent = temporaryDirectory();
  onTestFinished(() => removeDirectory(parent));
  const directory = join(parent, '0.9');
  unpack('d698220', 'program', directory);
  symlinkSync(join(root, 'node_modules'), join(directory, 'node_modules'));
  const oldClient = await import(pathToFileURL(join(directory, 'dist/client/client.js')).href);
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
