/**
 * `npm run bench:client`: SETs of one client with 100 in flight, by `connect` and by ioredis, alternately, against the
 * leader of three nodes. Prints the medians. ioredis is that of the tests: `npm ci --prefix test/redis` installs it.
 *
 *     npm run bench:client                                 five rounds
 *     npm run bench:client -- --rounds 1 --seconds 0.5     a short look
 */
import { createRequire } from 'node:module';
import { parseArgs } from 'node:util';
import { startCluster } from '../dist/bench/local-cluster.js';
import { connect } from '../dist/client/client.js';
import { printTable } from '../tools/plant.mjs';

const inFlight = 100;
const keys = 100_000;
const value = 'x'.repeat(100);

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '5' }, seconds: { type: 'string', default: '3' } },
});
const median = (numbers) => numbers.toSorted((a, b) => a - b)[numbers.length >> 1];

function loadIoredis() {
  try {
    return createRequire(new URL('../test/redis/', import.meta.url))('ioredis').Redis;
  } catch {
    process.stderr.write('ioredis was not found; install it with: npm ci --prefix test/redis\n');
    process.exit(1);
  }
}

async function measure(client, seconds) {
  const [startMs, cpu] = [performance.now(), process.cpuUsage()];
  let count = 0;
  const loop = async () => {
    while (performance.now() - startMs < seconds * 1_000) await client.set(`bench:${count++ % keys}`, value);
  };
  await Promise.all(Array.from({ length: inFlight }, loop));
  const { user, system } = process.cpuUsage(cpu);
  return { rate: (count * 1_000) / (performance.now() - startMs), micros: (user + system) / count };
}

const Redis = loadIoredis();
const cluster = await startCluster();
const [leader] = cluster.targets;
const db = connect(leader);
const plain = new Redis(leader.port, leader.host);
const pipelining = new Redis(leader.port, leader.host, { enableAutoPipelining: true });
const sides = Object.entries({ connect: db, ioredis: plain, 'ioredis, enableAutoPipelining': pipelining });
try {
  const results = sides.map(() => []);
  for (const [, client] of sides) await measure(client, Math.min(1, Number(values.seconds)));
  for (let round = 0; round < Number(values.rounds); round++)
    for (const [at, [, client]] of sides.entries()) results[at].push(await measure(client, Number(values.seconds)));
  const rows = sides.map(([name], at) => [
    name,
    Math.round(median(results[at].map(({ rate }) => rate))).toLocaleString('en'),
    median(results[at].map(({ micros }) => micros)).toFixed(1),
  ]);
  printTable([['client', 'SET/s', "µs of the client's CPU"], ...rows]);
} finally {
  plain.disconnect();
  pipelining.disconnect();
  await db.close();
  await cluster.stop();
}
