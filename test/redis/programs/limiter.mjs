/**
 * 100 clients on all nodes share one key of a limiter, with plain INCRs beside them. Prints the p99 in ms, and how many
 * additions had an unknown outcome, as they have when a node stands still for seconds.
 */
import assert from 'node:assert/strict';
import { Redis } from 'ioredis';
import { RateLimiterRedis } from 'rate-limiter-flexible';

const addresses = process.argv.slice(2);
const clients = Array.from({ length: 103 }, (_, i) => new Redis(`redis://${addresses[i % addresses.length]}`));
await Promise.all(clients.map((client) => client.ping()));
const times = [];
const counts = [];
let unknown = 0;

async function note(addition) {
  try {
    counts.push(await addition);
  } catch (error) {
    if (!/^UNKNOWN /.test(error.message)) throw error;
    unknown++;
  }
}

async function consume(storeClient) {
  const limiter = new RateLimiterRedis({ storeClient, keyPrefix: 'shared', points: 1e9, duration: 3_600 });
  for (let i = 0; i < 50; i++) {
    const since = performance.now();
    await note(limiter.consume('key').then(({ consumedPoints }) => consumedPoints));
    // The first ones wait for the script to be known, and for compilers.
    if (i >= 10) times.push(performance.now() - since);
  }
}
async function disturb(client) {
  while (times.length < 4_000) await note(client.incr('shared:key'));
}
await Promise.all(clients.map((client, i) => (i < 100 ? consume(client) : disturb(client))));
assert.equal(new Set(counts).size, counts.length);
const counter = Number(await clients[0].get('shared:key'));
const told = `the counter is ${counter} after ${counts.length} additions, and ${unknown} unknown ones`;
assert.ok(counter >= counts.length && counter <= counts.length + unknown, told);
// A stall costs each client one reply.
assert.ok(unknown <= 5 * clients.length, told);
console.log(JSON.stringify({ p99Ms: Math.round(times.sort((a, b) => a - b)[3_960]), unknown }));
process.exit(0);
