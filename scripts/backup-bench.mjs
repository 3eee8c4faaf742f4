/**
 * `npm run bench:backup`: imports keys of 100 bytes from `redis-server` into three nodes, saves a backup of the leader
 * under 5,000 writes a second, does so again with a reader that stalls, and restores it. Linux only.
 *
 *     npm run bench:backup                                  a million keys
 *     npm run bench:backup -- --keys 20000 --stall 1        a short look
 *
 * Memory is the leader's highest resident size above that under the same load just before. Leave the machine alone
 * meanwhile.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { freePorts, startCluster } from '../dist/bench/local-cluster.js';
import { Program } from '../dist/bench/program.js';
import { printTable } from '../tools/plant.mjs';

const valueBytes = 100;
const writesPerSecond = 5_000;
const { values } = parseArgs({
  options: { keys: { type: 'string', default: '1000000' }, stall: { type: 'string', default: '20' } },
});
const [keys, stallSeconds] = [values.keys, values.stall].map(Number);
const program = fileURLToPath(new URL('../dist/cli/main.js', import.meta.url));
const inMB = (bytes) => `${Math.round(bytes / 1e6)} MB`;
const residentBytes = (pid) => 1024 * Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))[1]);

/** Runs a command of the program, whose output is not read for `stallMs`. Resolves with the seconds that it took. */
async function timed(args, stallMs = 0) {
  const began = performance.now();
  const child = spawn(process.execPath, [program, ...args], { stdio: ['ignore', 'pipe', 'inherit'] });
  setTimeout(() => child.stdout.resume(), stallMs);
  const [code] = await once(child, 'close');
  if (code !== 0) throw new Error(`${args.slice(0, 2).join(' ')} has failed`);
  return (performance.now() - began) / 1_000;
}

/** Overwrites keys at a steady rate. */
function startLoad({ host, port }) {
  const socket = connect(port, host);
  const began = performance.now();
  const load = { sent: 0, acknowledged: 0, stop: () => socket.destroy() };
  socket.on('data', (bytes) => {
    for (const byte of bytes) if (byte === 0x4b) load.acknowledged++;
  });
  const timer = setInterval(() => {
    let lines = '';
    for (; load.sent < ((performance.now() - began) * writesPerSecond) / 1_000; load.sent++)
      lines += `SET key:${(load.sent * 7_919) % keys} ${'v'.repeat(valueBytes)}\n`;
    socket.write(lines);
  }, 10);
  socket.once('close', () => clearInterval(timer));
  return load;
}

/** A row of the table for a command that runs under load. */
async function underLoad(name, pid, load, run) {
  await sleep(2_000);
  const [before, acknowledged] = [residentBytes(pid), load.acknowledged];
  let peak = before;
  const timer = setInterval(() => {
    peak = Math.max(peak, residentBytes(pid));
  }, 20);
  const seconds = await run().finally(() => clearInterval(timer));
  const rate = Math.round((load.acknowledged - acknowledged) / seconds);
  return [name, `${seconds.toFixed(1)} s`, `${inMB(peak - before)} more memory, ${rate} writes/s`];
}

async function importFromRedis(folder, at) {
  const [port] = await freePorts(1);
  const args = ['--port', `${port}`, '--bind', '127.0.0.1', '--save', '', '--enable-debug-command', 'yes'];
  const redis = await Program.start('redis-server', args, folder, 'Ready to accept connections');
  const socket = connect(port, '127.0.0.1');
  socket.write(`DEBUG POPULATE ${keys} key ${valueBytes}\r\n`);
  await once(socket, 'data');
  socket.destroy();
  const seconds = await timed(['import', `redis://127.0.0.1:${port}`, ...at]).finally(() => redis.stop());
  return ['import from Redis', `${seconds.toFixed(1)} s`, `${Math.round(keys / seconds)} keys/s`];
}

/** Yields the rows of the table. */
async function* measure(folder, { targets: [leader], pids }, ports) {
  const at = ['--at', `${leader.host}:${leader.port}`];
  const pid = pids[ports.indexOf(leader.port)];
  const file = join(folder, 'backup');
  yield importFromRedis(folder, at);
  const load = startLoad(leader);
  try {
    yield underLoad('save', pid, load, () => timed(['backup', 'save', file, ...at]));
    const stalled = () => timed(['backup', 'save', '-', ...at], stallSeconds * 1_000);
    yield underLoad(`save, stalled for ${stallSeconds} s`, pid, load, stalled);
  } finally {
    load.stop();
  }
  yield ['verify', `${(await timed(['backup', 'verify', file])).toFixed(1)} s`, inMB(statSync(file).size)];
  const restoring = await timed(['backup', 'restore', file, '--data-dir', join(folder, 'restored')]);
  yield ['restore', `${restoring.toFixed(1)} s`, ''];
}

const folder = mkdtempSync(join(tmpdir(), 'distributed-backup-'));
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));
process.once('exit', () => rmSync(folder, { recursive: true, force: true, maxRetries: 3 }));
const ports = await freePorts(3);
const cluster = await startCluster({ ports });
const rows = [[`${keys} keys`, 'time', '']];
try {
  for await (const row of measure(folder, cluster, ports)) rows.push(row);
} catch (error) {
  process.stderr.write(`bench:backup: ${error.message}\n`);
  process.exitCode = 1;
} finally {
  printTable(rows);
  await cluster.stop();
}
