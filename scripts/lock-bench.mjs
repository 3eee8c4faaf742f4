/**
 * `npm run bench:locks`: lock and unlock with this project's client on three nodes, and with the package `etcd3` on
 * three nodes of etcd, alternately. Prints the medians, in pairs of lock and unlock a second.
 *
 *     npm run bench:locks                                          three rounds
 *     npm run bench:locks -- --rounds 1 --seconds 1 --port 9000    a short look; uses the ports from 9000 on
 *
 * Each contender is a client of its own, and all are in this process. Leave the machine alone meanwhile.
 */
import { createRequire } from 'node:module';
import { parseArgs } from 'node:util';
import { Fleet } from '../build/tools/compare/fleet.js';
import { connect } from '../dist/client/client.js';
import { printTable } from '../tools/plant.mjs';

const { Etcd3, EtcdLockFailedError } = createRequire(new URL('../test/bench/etcd/', import.meta.url))('etcd3');

const ttlSeconds = 10;
const rows = [
  { title: '1 client', clients: 1, nameOf: () => 'alone' },
  { title: '8 clients, a lock each', clients: 8, nameOf: (client) => `own-${client}` },
  { title: '8 clients, one lock', clients: 8, nameOf: () => 'shared' },
];

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '3' },
    port: { type: 'string' },
  },
});
const [rounds, seconds] = [values.rounds, values.seconds].map(Number);
const median = (numbers) => numbers.toSorted((a, b) => a - b)[numbers.length >> 1];
const openEtcd = (addresses) => new Etcd3({ hosts: addresses.map((address) => `http://${address}`) });

/** The lock of `etcd3` fails if it is taken, and its election has a queue. The faster of both counts. */
const columns = [
  {
    title: 'Distributed',
    service: 'three',
    open: (addresses) => connect(addresses.join(',')),
    cycle: async (db, name) => (await db.lock(name, { ttlMs: ttlSeconds * 1000 })).release(),
  },
  {
    title: 'etcd3 lock',
    service: 'etcd',
    open: openEtcd,
    async cycle(etcd, name) {
      for (;;) {
        try {
          return await (await etcd.lock(name).ttl(ttlSeconds).acquire()).release();
        } catch (error) {
          if (!(error instanceof EtcdLockFailedError)) throw error;
        }
      }
    },
  },
  {
    title: 'etcd3 election',
    service: 'etcd',
    open: openEtcd,
    cycle: async (etcd, name) => (await etcd.election(name, ttlSeconds).campaign('').wait()).resign(),
  },
];

/** Pairs of lock and unlock a second. */
async function rate(clients, cycle, nameOf, forSeconds) {
  const started = performance.now();
  let count = 0;
  await Promise.all(
    clients.map(async (client, i) => {
      for (; performance.now() - started < forSeconds * 1000; count++) await cycle(client, nameOf(i));
    }),
  );
  return (count * 1000) / (performance.now() - started);
}

async function measure(fleet, row, column) {
  const { service } = await fleet.get(column.service);
  const addresses = service.targets.map(({ host, port }) => `${host}:${port}`);
  const clients = Array.from({ length: row.clients }, () => column.open(addresses));
  try {
    // Connections, sessions and compiled code are not part of the figure.
    await rate(clients, column.cycle, row.nameOf, seconds / 3);
    return await rate(clients, column.cycle, row.nameOf, seconds);
  } finally {
    await Promise.all(clients.map((client) => client.close()));
  }
}

const fleet = new Fleet(values.port === undefined ? undefined : Number(values.port));
try {
  const table = [['lock and unlock, per second', ...columns.map(({ title }) => title), 'ratio']];
  for (const row of rows) {
    process.stderr.write(`${row.title}\n`);
    const rates = columns.map(() => []);
    for (let round = 0; round < rounds; round++)
      for (const [i, column] of columns.entries()) rates[i].push(await measure(fleet, row, column));
    const [ours, ...theirs] = rates.map(median);
    table.push([row.title, ...[ours, ...theirs].map((r) => r.toFixed(0)), (ours / Math.max(...theirs)).toFixed(1)]);
  }
  printTable(table);
} catch (error) {
  process.stderr.write(`bench:locks: ${error.message}\n`);
  process.exitCode = 1;
} finally {
  await fleet.keep(new Set());
}
