/**
 * Imports keys of 100 bytes from `redis-server` into three nodes, saves a backup of the leader under 5,000 writes a
 * second, does so again with a reader that stalls, and restores it. Memory is the leader's highest resident size above
 * that under the same load just before.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { statSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { statusOf } from '../../../src/bench/local-cluster.js';
import { childEnvironment, withDirectory } from '../../../src/bench/program.js';
import { type Address, formatAddress } from '../../../src/client/client.js';
import { packageFile } from '../../../src/env/package-files.js';
import { residentMebibytes } from '../cpu.js';
import type { Fleet } from '../fleet.js';
import { DEFAULT_VALUE } from '../plan.js';
import { redisCli } from '../programs.js';
import { rateText } from '../text.js';
import type { Scenario, Settings } from './scenario.js';

const writesPerSecond = 5_000;
const value = 'v'.repeat(DEFAULT_VALUE);
/** The last letter of `OK`. */
const K = 0x4b;

const inMB = (bytes: number): string => `${Math.round(bytes / 1e6)} MB`;
const inSeconds = (seconds: number): string => `${seconds.toFixed(1)} s`;

/** Runs a command of the program, whose output is not read for `stallMs`. Resolves with the seconds that it took. */
async function timed(args: readonly string[], stallMs = 0): Promise<number> {
  const program = fileURLToPath(packageFile('dist/cli/main.js'));
  const began = performance.now();
  const child = spawn(process.execPath, [program, ...args], {
    env: childEnvironment(),
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  setTimeout(() => child.stdout.resume(), stallMs);
  const [code] = await once(child, 'close');
  if (code !== 0) throw new Error(`${args.slice(0, 2).join(' ')} has failed`);
  return (performance.now() - began) / 1_000;
}

/** Overwrites keys at a steady rate. */
function startWrites({ host, port }: Address, keys: number) {
  const socket = connect(port, host);
  const began = performance.now();
  const writes = { sent: 0, acknowledged: 0, stop: () => socket.destroy() };
  socket.on('data', (bytes) => {
    for (const byte of bytes) if (byte === K) writes.acknowledged++;
  });
  const timer = setInterval(() => {
    let lines = '';
    for (; writes.sent < ((performance.now() - began) * writesPerSecond) / 1_000; writes.sent++)
      lines += `SET key:${(writes.sent * 7_919) % keys} ${value}\n`;
    socket.write(lines);
  }, 10);
  socket.once('close', () => clearInterval(timer));
  return writes;
}

/** Runs a command during the write load, and returns table cells for its time, memory and write rate. */
async function underLoad(pid: number, writes: { acknowledged: number }, run: () => Promise<number>) {
  const resident = () => (residentMebibytes([pid]) ?? Number.NaN) * 2 ** 20;
  await sleep(2_000);
  const [before, acknowledged] = [resident(), writes.acknowledged];
  let peak = before;
  const timer = setInterval(() => {
    peak = Math.max(peak, resident());
  }, 20);
  const seconds = await run().finally(() => clearInterval(timer));
  const memory = Number.isNaN(peak) ? '' : `${inMB(peak - before)} more memory, `;
  return [inSeconds(seconds), `${memory}writes ${rateText((writes.acknowledged - acknowledged) / seconds)}`];
}

async function importFromRedis(fleet: Fleet, keys: number, at: readonly string[]): Promise<number> {
  const redis = (await fleet.get('redisMemory')).service.targets[0]!;
  redisCli(redis, `EVAL "for i = 0, ${keys - 1} do redis.call('SET', 'key:' .. i, '${value}') end" 0\n`);
  const seconds = await timed(['import', `redis://${formatAddress(redis)}`, ...at]);
  await fleet.stopAllExcept(new Set(['three']));
  return seconds;
}

async function measureIn(directory: string, fleet: Fleet, { backupKeys: keys, stallSeconds }: Settings) {
  const { targets, pids } = (await fleet.get('three')).service;
  const leader = targets[0]!;
  const pid = pids[(await statusOf(leader)).leader! - 1]!;
  const at = ['--at', formatAddress(leader)];
  const file = join(directory, 'backup');
  const importing = await importFromRedis(fleet, keys, at);
  const rows = [
    [`${keys.toLocaleString('en')} keys`, 'time', ''],
    ['import from Redis', inSeconds(importing), `keys ${rateText(keys / importing)}`],
  ];
  const writes = startWrites(leader, keys);
  try {
    rows.push(['save', ...(await underLoad(pid, writes, () => timed(['backup', 'save', file, ...at])))]);
    const stalled = () => timed(['backup', 'save', '-', ...at], stallSeconds * 1_000);
    rows.push([`save, stalled for ${stallSeconds} s`, ...(await underLoad(pid, writes, stalled))]);
  } finally {
    writes.stop();
  }
  rows.push(['verify', inSeconds(await timed(['backup', 'verify', file])), inMB(statSync(file).size)]);
  rows.push(['restore', inSeconds(await timed(['backup', 'restore', file, '--data-dir', join(directory, 'new')])), '']);
  return [rows];
}

export const backups: Scenario = {
  name: 'backups',
  title: 'Import, backup and restore',
  programs: ['redis-server'],
  measure: (fleet, settings) => withDirectory((directory) => measureIn(directory, fleet, settings)),
};
