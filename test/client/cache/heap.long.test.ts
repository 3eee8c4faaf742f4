/** The memory that V8 really takes for local copies, for the shapes of values that cost it most. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, it } from 'vitest';
import { connect } from '../../../src/client/client.js';
import { started } from '../../testing/test-server/support.js';

setFlagsFromString('--expose-gc');
const collect: () => void = runInNewContext('gc');

function usedBytes(): number {
  for (let i = 0; i < 3; i++) collect();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

const many = <T>(length: number, make: (i: number) => T): T[] => Array.from({ length }, (_, i) => make(i));
/** Enough text for a value to be kept parsed. */
const padding = 'x'.repeat(4_000);

it.each<[string, (n: number) => unknown]>([
  ['numbers', (n) => n + 0.5],
  ['short bytes', (n) => Buffer.from(`${n}`)],
  ['wide text', (n) => `${n}€${padding}`],
  ['text with an escaped wide character', (n) => `${n}\ud800${padding}`],
  ['empty objects', () => [padding, many(180, () => ({}))]],
  ['unique names', (n) => [padding, many(40, (i) => ({ [`k${n}.${i}`]: i + 0.5 }))]],
  ['sparse objects', () => [padding, many(25, (i) => ({ [4 * i]: 1 }))]],
  ['rows', (n) => [padding, many(50, (i) => ({ id: i + 0.5, name: `${n}.${i}`, tags: [i] }))]],
])('copies of %s stay within maxLocalBytes', async (_, make) => {
  const server = await started({ caches: ['c/'] });
  const [db, maxLocalBytes] = [connect(server.address), 4 * 1024 ** 2];
  const cache = db.cache('c/', { ttlMs: 600_000, timeoutMs: 60_000, maxLocalBytes });
  for (let n = 0; cache.stats.localKeys >= n - 1_000; n += 200)
    await Promise.all(
      many(200, (i) => cache.set(`${n + i}`, make(n + i)).then(async () => void (await cache.get(`${n + i}`)))),
    );
  // The last replies are garbage only after another request.
  await db.get('absent');
  const full = usedBytes();
  await server.advanceTime(0);
  const share = (full - usedBytes()) / maxLocalBytes;
  await db.close();
  expect(share).toBeGreaterThan(0.3);
  expect(share).toBeLessThan(1);
});
