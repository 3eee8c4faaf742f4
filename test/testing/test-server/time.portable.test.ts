/** `advanceTime`, and a test server under fake timers. */
import { EventEmitter, once } from 'node:events';
import { expect, it, onTestFinished, vi } from 'vitest';
import { connect } from '../../../src/client/client.js';
import { root } from '../../support/sources.js';
import { ask, clientOf, run, started } from './support.js';

const hourMs = 3_600_000;
const hoursAhead = (seconds: string): number =>
  Math.round(Math.abs(Number.parseInt(seconds, 10) * 1000 - Date.now()) / hourMs);

it('a key whose TTL has passed is gone when advanceTime resolves', async () => {
  const server = await started();
  const client = await clientOf(server.address);
  for (let i = 0; i < 50; i++) {
    await client.set('a', '1', { ttlMs: hourMs });
    await server.advanceTime(hourMs);
    expect(await client.get('a')).toBeUndefined();
  }
});

it('no stale local cache copy remains when advanceTime or reset resolves', async () => {
  const server = await started({ caches: ['c/'] });
  const db = connect(server.address);
  onTestFinished(() => db.close());
  const cache = db.cache('c/', { ttlMs: hourMs, timeoutMs: 60_000, maxStaleMs: 60_000 });
  for (let i = 0; i < 40; i++) {
    expect([await cache.getOrSet('k', () => i), await cache.get('k')]).toEqual([i, i]);
    await (i % 2 === 0 ? server.reset() : server.advanceTime(hourMs));
  }
});

it('advanceTime shifts the TTLs, dates and TIME of only its own server, until reset()', async () => {
  const [server, other] = [await started(), await started()];
  const date = String(Math.floor((Date.now() + 5 * hourMs) / 1000));
  const hoursLeft = async () => Math.round(Number(await ask(server, 'PTTL', 'dated')) / hourMs);
  const times = async () =>
    [await ask(server, 'TIME'), await ask(server, 'EVAL', "return redis.call('TIME')", '0')].map(hoursAhead);
  await ask(server, 'SET', 'dated', '1', 'EXAT', date);
  await ask(server, 'HSET', 'hash', 'f', '1');
  await ask(server, 'EXPIRE', 'hash', '7000');
  await Promise.all([server.advanceTime(hourMs), server.advanceTime(hourMs)]);
  expect([await ask(server, 'KEYS', '*'), await hoursLeft(), await times()]).toEqual(['dated', 3, [2, 2]]);
  expect(hoursAhead(await ask(other, 'TIME'))).toBe(0);
  await server.reset();
  expect(await times()).toEqual([0, 0]);
  await ask(server, 'SET', 'dated', '1', 'EXAT', date);
  expect(await hoursLeft()).toBe(5);
});

it('advanceTime leaves a blocked client waiting', async () => {
  const server = await started();
  const popped = ask(server, 'BLPOP', 'list', '600');
  await expect.poll(() => ask(server, 'INFO', 'clients'), { timeout: 60_000 }).toContain('blocked_clients:1');
  await server.advanceTime(hourMs);
  await ask(server, 'RPUSH', 'list', 'x');
  expect(await popped).toBe('list\nx');
});

it('a connect() client can still write after advanceTime or reset has ended its session, but loses its lock', async () => {
  const server = await started();
  const db = connect(server.address);
  onTestFinished(() => db.close());
  expect(await db.increment('n')).toBe(1);
  await server.advanceTime(3 * hourMs);
  expect(await Promise.all([db.increment('n'), db.increment('n')])).toEqual([2, 3]);
  await server.reset();
  expect(await db.increment('n')).toBe(1);
  const lost = once((await db.lock('job', { ttlMs: 3_000 })).signal, 'abort');
  await server.advanceTime(36_525 * 24 * hourMs);
  await lost;
  expect(await db.increment('n')).toBe(2);
});

it("works under the runner's fake timers", async () => {
  vi.useFakeTimers({ now: 0 });
  onTestFinished(() => void vi.useRealTimers());
  const server = await started();
  await ask(server, 'SET', 'a', '1', 'EX', '3000');
  vi.advanceTimersByTime(hourMs);
  expect(await ask(server, 'GET', 'a')).toBe('1');
  await server.advanceTime(hourMs);
  expect(await ask(server, 'GET', 'a')).toBe('');
  await server.reset();
  await server.stop();
});

it('a client tries locks and emits its events while queueMicrotask is faked, as it is in Jest', async () => {
  const db = connect((await started()).address);
  onTestFinished(() => db.close());
  vi.useFakeTimers({ toFake: ['queueMicrotask'] });
  onTestFinished(() => void vi.useRealTimers());
  const isReady = new Promise((resolve) => db.once('ready', () => resolve(true)));
  const [lock, permit] = await Promise.all([db.tryLock('lock'), db.semaphore('permits', 2).tryAcquire()]);
  expect([lock?.held, permit?.held, await isReady]).toEqual([true, true, true]);
});

it("a state listener's error is an uncaught exception, and the client goes on", async () => {
  const program = `const db = require('./dist/cjs/client/client.js').connect('${(await started()).address}');
    process.on('uncaughtException', (error, origin) =>
      db.increment('n').then((n) => console.log(error.message, origin, n)).then(() => db.close()));
    db.on('ready', () => { throw new Error('listener'); });
    db.get('n');`;
  const { stdout } = await run(process.execPath, ['-e', program], { cwd: root });
  expect(stdout).toBe('listener uncaughtException 1\n');
});

it.each([-1, Number.NaN, 1e16, '5', undefined])('refuses to advance by %s', async (ms) => {
  await expect((await started()).advanceTime(ms as number)).rejects.toThrow('advanceTime takes milliseconds from 0');
});

it.each([
  { backoff: { delayMs: hourMs } },
  {},
])('advanceTime starts a scheduled job and its retries: %j', async (own) => {
  const [server, other] = [await started(), await started()];
  const db = connect(server.address);
  onTestFinished(() => db.close());
  const [failures, hours] = [new EventEmitter(), [] as number[]];
  const options = { group: 'g', claimAfterMs: hourMs, ...own, onError: () => failures.emit('failed') };
  db.work('jobs', options, async () => {
    hours.push(hoursAhead(await ask(server, 'TIME')));
    throw new Error('not yet');
  });
  await db.schedule('jobs', { n: '1' }, { name: 'a', delayMs: hourMs });
  for (const round of [0, 1, 2, 3]) {
    if (round === 2) await other.advanceTime(2 * hourMs);
    if (round === 2) for (let trips = 0; trips < 20; trips++) await db.set('trips', `${trips}`);
    await Promise.all([once(failures, 'failed'), server.advanceTime(2 * hourMs)]);
  }
  expect(hours).toEqual([2, 4, 6, 8]);
});
