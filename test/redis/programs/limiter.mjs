/**
 * 100 clients on all nodes share one key of a limiter, with plain INCRs beside them. Prints the p99 in ms.
 */
import assert from 'node:assert/strict';
import { Redis } from 'ioredis';
import { RateLimiterRedis } from 'rate-limiter-flexible';

const addresses = process.argv.slice(2);
const clients = Array.from({ length: 103 }, (_, i) => new Redis(`redis://${addresses[i % addresses.length]}`));
await Promise.all(clients.map((client) => client.ping()));
const times = [];
const counts = [];

async function consume(storeClient) {
  const limiter = new RateLimiterRedis({ storeClient, keyPrefix: 'shared', points: 1e9, duration: 3_600 });
  for (let i = 0; i < 50; i++) {
    const since = performance.now();
    counts.push((await limiter.consume('key')).consumedPoints);
    // The first ones wait for the script to be known, and for compilers.
    if (i >= 10) times.push(performance.now() - since);
  }
}
async function disturb(client) {
  while (times.length < 4_000) counts.push(await client.incr('shared:key'));
}
await Promise.all(clients.map((client, i) => (i < 100 ? consume(client) : disturb(client))));
assert.equal(new Set(counts).size, counts.length);
assert.equal(Number(await clients[0].get('shared:key')), counts.length);
console.log(JSON.stringify({ measured: times.length, p99Ms: Math.round(times.sort((a, b) => a - b)[3_960]) }));
process.exit(0);
