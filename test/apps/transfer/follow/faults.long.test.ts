import { createRequire } from 'node:module';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { Dice } from '../../../core/store/dice.js';
import { families } from '../../../redis/generators/families.js';
import { dataCommand } from '../../../redis/random-requests.js';
import { hangMs, until } from '../../../support/cluster.js';
import { assertPackages } from '../../../support/packages.js';
import { root } from '../../../support/sources.js';
import { differences } from './contents.js';
import { type Args, Client, Migration, start, startCluster, startRedis, withEvents } from './servers.js';

interface Bull {
  Queue: new (...args: unknown[]) => { add(...args: unknown[]): Promise<unknown>; close(): Promise<void> };
  Worker: new (...args: unknown[]) => { close(): Promise<void> };
}

// The random commands flush and swap the databases 0, 1 and 15.
const [jobDatabase, sessionDatabase, resultDatabase] = [3, 4, 5];
const seed = Number(process.env.SEED ?? 91);
const [sessionCount, sessionMs] = [50, 3_000];
const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** The commands of one family on a few keys, which then move out of the way, so that no later case hides a fault. */
function randomCase(dice: Dice, number: number, isKept = true): Args[] {
  const name = dice.of('strings', ...Object.keys(families).filter((one) => one !== 'blocking'));
  const family = families[name];
  const one = (): Args => {
    if (!family) {
      const args = dataCommand(dice);
      return /^flushall$/i.test(args[0]!) ? one() : args;
    }
    const command = dice.of(...Object.keys(family.commands));
    const args = [...command.split(' '), ...family.commands[command]!(dice)];
    // Newer servers cut the index of LSET to 32 bits, where a node refuses it and so stops the import.
    const overflows = command === 'lset' && Math.abs(Number(args[2])) >= 2 ** 31;
    // A BITFIELD that fails still extends its key, which Redis does not replicate.
    const isUnreplicated = command === 'bitfield' && args.some((arg) => /^fail$/i.test(arg));
    return !overflows && !isUnreplicated && (family.admits?.(args) ?? true) ? args : one();
  };
  const step = (): Args[] => {
    if (dice.once(8)) return [['MULTI'], ...dice.many(1, 4, one), ['EXEC']];
    return [dice.once(8) ? ['EVAL', 'return redis.pcall(unpack(ARGV))', 0, ...one()] : one()];
  };
  const moves = ['a', 'b', 'c', 'text', 'none'].flatMap((key) => [
    ['COPY', key, `${name}:${number}:${key}`, 'DB', resultDatabase],
    ['DEL', key],
  ]);
  const steps = [...dice.many(10, 30, step).flat(), ['SELECT', 0]];
  if (isKept) return [...(family?.fill(dice) ?? []), ...steps, ...moves];
  // After another case's APPEND, Redis still adds to the damaged counter, where a node refuses it and stops the import.
  const clear = ['DEL', 'a', 'b', 'c', 'text', 'none'];
  return name === 'hyperloglog' ? [clear, ...steps, clear] : steps;
}

/** Programs on Redis. `stop` resolves when they write no more. */
async function startPrograms(port: number) {
  assertPackages('test/redis');
  const bull: Bull = createRequire(join(root, 'test/redis/package.json'))('bullmq');
  const options = (at: number) => ({ connection: { host: '127.0.0.1', port: at, db: jobDatabase } });
  const runs: number[] = [];
  const work = (at: number) =>
    new bull.Worker('mail', async ({ data }: { data: number }) => runs[data]!++, options(at));
  const [queue, worker] = [new bull.Queue('mail', options(port)), work(port)];
  const addJob = (delay: number) => queue.add('job', runs.push(0) - 1, { delay, removeOnComplete: 20 });
  const [random, sessions, dice] = [new Client(port), new Client(port), new Dice(seed)];
  const names = Array.from({ length: sessionCount }, (_, i) => `session:${i}`);
  await sessions.call('SELECT', sessionDatabase);
  // Redis replicates the SET only if the session is missing there: at first, and if this process was stalled.
  const renew = (ms: number) =>
    sessions.all(
      names.flatMap((name) => [
        ['SET', name, 'Ada', 'NX', 'PX', ms],
        ['PEXPIRE', name, ms],
      ]),
    );
  let [isRunning, cases] = [true, 0];
  const repeat = async (ms: number, step: () => Promise<unknown>) => {
    for (; isRunning; await pause(ms)) await step();
  };
  const loops = Promise.all([
    repeat(50, () => addJob(runs.length % 5 ? 0 : 500)),
    repeat(200, () => renew(sessionMs)),
    // The data must not grow without bound on a slow machine, so later cases stay in their few keys.
    repeat(300, () => random.all(randomCase(dice, cases, cases++ < 150))),
    // A batch that is applied twice, or never, shows in a counter.
    repeat(10, () => sessions.call('INCR', 'visits')),
  ]);
  onTestFinished(async () => {
    isRunning = false;
    await Promise.allSettled([loops, worker.close()]);
    await queue.close();
  });
  const stop = async (): Promise<void> => {
    await worker.close();
    for (let i = 0; i < 30; i++) await addJob(0);
    isRunning = false;
    await loops;
    await queue.close();
    await renew(3_600_000);
  };
  return { runs, stop, work };
}

it.each([
  ['PSYNC', []],
  ['scan', ['--scan']],
])('a copy by %s stays exact when the importer and the leader are killed, and when a second importer takes over', async (mode, flags) => {
  const [cluster, redis] = await Promise.all([startCluster(3), startRedis(...withEvents)]);
  const settings = await redis.call('CONFIG', 'GET', '*');
  const migration = new Migration(cluster, redis);
  const programs = await startPrograms(redis.port);
  await until('Redis has keys for the first copy', hangMs, () => programs.runs.length > 40);
  let importer = await migration.follow(...flags, '--drop-deleted-pending');
  for (let round = 0; round < 2; round++) {
    await migration.caughtUp(importer);
    importer.signal('SIGKILL');
    // Long enough for each session to expire here, if it could.
    await pause(sessionMs);
    importer = await migration.follow();
    const leader = await cluster.leader();
    await leader.kill();
    await migration.caughtUp(importer);
    await leader.start();
    // The first importer is frozen with a batch in hand, or runs, while a second one starts.
    const first = importer;
    if (round === 0) first.signal('SIGSTOP');
    importer = await migration.follow();
    await migration.caughtUp(importer);
    first.signal('SIGCONT');
    expect([(await first.finish()).code, first.stderr]).toEqual([1, expect.stringContaining('has taken over')]);
  }
  expect(await migration.run('--finish')).toMatchObject({ code: 1, stderr: expect.stringContaining('takes writes') });
  await migration.caughtUp(importer);
  await programs.stop();
  await migration.finish('--drop-deleted-pending');
  expect((await importer.finish()).code).toBe(1);

  const target = await migration.target();
  const { keys, different } = await differences(redis, target);
  expect(different).toEqual([]);
  expect(keys).toBeGreaterThan(150);
  await target.call('SELECT', sessionDatabase);
  expect((await target.call<string[]>('KEYS', 'session:*')).length).toBe(sessionCount);
  expect(programs.runs).toContain(0);
  const worker = programs.work(target.port);
  await until('all jobs have run', hangMs, () => !programs.runs.includes(0)).finally(() => worker.close());
  expect(new Set(programs.runs)).toEqual(new Set([1]));
  expect(await redis.info('sync_full')).toBe(mode === 'PSYNC' ? '1' : '0');
  expect(await redis.call('CONFIG', 'GET', '*')).toEqual(settings);
});

it('an idle scan-based importer exits soon after --finish, even after Redis has stalled', async () => {
  const { redis, migration } = await start(...withEvents);
  await redis.call('XADD', 'events', '*', 'kind', 'signup');
  const importer = await migration.follow('--scan');
  // The streams are next copied within 10 s, so that copy takes 14 s or more, and the one after it waits for minutes.
  await redis.call('CLIENT', 'PAUSE', 24_000, 'ALL');
  await redis.call('PING');
  await migration.finish();
  expect([(await importer.finish(40_000)).code, importer.stderr]).toEqual([1, expect.stringContaining('taken over')]);
});

it('many random commands on Redis leave the same data in the cluster', async () => {
  const [cluster, redis] = await Promise.all([startCluster(1), startRedis()]);
  const [migration, dice] = [new Migration(cluster, redis), new Dice(seed)];
  const importer = await migration.follow();
  for (let i = 0; i < 500; i++) await redis.all(randomCase(dice, i));
  await migration.caughtUp(importer);
  await migration.finish();
  const { keys, different } = await differences(redis, await migration.target());
  expect(different).toEqual([]);
  expect(keys).toBeGreaterThan(500);
});
