/**
 * `misser.mjs ADDRESSES KEY TIMEOUT_MS`: 100 concurrent misses of a key. A computation ends at SIGUSR2, and gives the
 * pid. SIGHUP repeats the calls.
 */
import { once } from 'node:events';
import { connect } from '../../../dist/client/client.js';

const [addresses, key, timeoutMs] = process.argv.slice(2);
const db = connect(addresses, { timeoutMs: 60_000 });
const cache = db.cache('c/', { ttlMs: 600_000, timeoutMs: Number(timeoutMs), maxWaitMs: 600_000 });
setInterval(() => {}, 60_000);

async function compute() {
  const signal = once(process, 'SIGUSR2');
  console.log('computing');
  await signal;
  return process.pid;
}

async function miss(load) {
  const calls = Promise.all(Array.from({ length: 100 }, () => cache.getOrSet(key, load)));
  // This read follows those of the cache.
  db.get(key).then(
    () => console.log('asked'),
    () => {},
  );
  console.log(`got ${[...new Set(await calls)]}.`);
}

process.on('SIGHUP', () => miss(() => 'fallback'));
await db.get(key);
await miss(compute);
