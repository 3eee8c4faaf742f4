/**
 * `npm run bench:redis`: `redis-benchmark` against one `redis-server` that syncs each write, and against the leader of
 * three nodes, alternately. Prints the medians, in requests a second; commands on collections also as a share of the
 * same server's SET; and the memory that a member of a large sorted set takes.
 *
 *     npm run bench:redis                    three rounds
 *     npm run bench:redis -- --rounds 1 --seconds 1 --port 9000    a short look; uses the ports from 9000 on
 *
 * Leave the machine alone meanwhile.
 */
import { spawn, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { printTable } from '../tools/plant.mjs';

const clients = 50;
const keys = 100_000;
const valueBytes = 100;
const pipelines = [1, 32];
const onStrings = ['SET', 'GET', 'INCR', 'MSET'];
const onCollections = ['LPUSH', 'LPOP', 'HSET', 'SADD', 'ZADD'];
const members = 200_000;
const startMs = 30_000;
const missing =
  'redis-server and redis-benchmark 7 were not found. On Debian: apt-get install redis-server redis-tools';

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '5' },
    port: { type: 'string', default: '8090' },
  },
});
const [rounds, seconds, port] = [values.rounds, values.seconds, values.port].map(Number);
const program = fileURLToPath(new URL('../dist/cli/main.js', import.meta.url));
const say = (text) => process.stderr.write(`${text}\n`);
const median = (numbers) => numbers.toSorted((a, b) => a - b)[numbers.length >> 1];
const wait = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** The reply to one line, or undefined. */
function ask(at, line) {
  return new Promise((resolve) => {
    const socket = connect(at, '127.0.0.1', () => socket.write(`${line}\n`));
    socket.once('data', (bytes) => {
      socket.destroy();
      resolve(bytes.toString().trim());
    });
    socket.once('error', () => resolve(undefined));
  });
}

/** Asks until there is an answer. */
async function until(answer) {
  for (const deadline = Date.now() + startMs; Date.now() < deadline; await wait(50)) {
    const found = await answer();
    if (found) return found;
  }
  throw new Error(`a server did not start; are the ports ${port} to ${port + 3} free?`);
}

/** Requests a second of each command. */
function benchmark(at, pipeline) {
  const names = pipeline === 1 ? [...onStrings, ...onCollections] : onStrings;
  const requests = seconds * (pipeline === 1 ? 15_000 : 150_000);
  const options = { p: at, t: names.join(), c: clients, d: valueBytes, r: keys, P: pipeline, n: requests };
  const args = Object.entries(options).flatMap(([name, value]) => [`-${name}`, String(value)]);
  const { stdout, stderr, error } = spawnSync('redis-benchmark', [...args, '--csv'], { encoding: 'utf8' });
  if (error) throw new Error(missing);
  const found = [...stdout.matchAll(/^"([A-Z]+)[^"]*","([\d.]+)"/gm)];
  if (found.length !== names.length) throw new Error(`redis-benchmark says: ${stdout}${stderr}`);
  return found.map(([, name, rate]) => [name, Number(rate)]);
}

/** Bytes a member, by the growth of `used_memory` while a sorted set gets members of 14 bytes, in no order. */
function memberBytes(at) {
  const cli = (input) => spawnSync('redis-cli', ['-p', String(at)], { input, encoding: 'utf8' }).stdout;
  const used = () => Number(/used_memory:(\d+)/.exec(cli('INFO memory'))[1]);
  const pair = (i) =>
    `${(i * 7_919) % 1_000_003} member${(Math.imul(i, 0x9e3779b1) >>> 0).toString(16).padStart(8, 0)}`;
  const line = (_, n) => `ZADD large ${Array.from({ length: 500 }, (_, i) => pair(500 * n + i)).join(' ')}\n`;
  const before = used();
  cli(Array.from({ length: members / 500 }, line).join(''));
  const size = cli('ZCARD large');
  if (Number(size) !== members) throw new Error(`ZCARD says: ${size}`);
  return (used() - before) / members;
}

/** Measures alternately, and returns medians by the names of what was measured. */
async function alternately(measures) {
  const found = new Map();
  for (let round = 1; round <= rounds; round++) {
    for (const [name, measure] of measures) {
      for (const [what, rate] of await measure()) {
        const all = found.get(`${what} ${name}`) ?? [];
        found.set(`${what} ${name}`, [...all, rate]);
      }
      say(`round ${round} of ${rounds}: ${name}`);
    }
  }
  return (what, name) => median(found.get(`${what} ${name}`));
}

const aSecond = (rate) => `${Math.round(rate).toLocaleString('en')}/s`;

async function main(folder, children) {
  const start = (command, args) => {
    const child = spawn(command, args, { cwd: folder, stdio: ['ignore', 'ignore', 'inherit'] });
    child.on('error', () => {});
    children.push(child);
    return child;
  };
  const redis = { port: port + 3, bind: '127.0.0.1', save: '', appendonly: 'yes', appendfsync: 'always' };
  start(
    'redis-server',
    Object.entries(redis).flatMap(([name, value]) => [`--${name}`, String(value)]),
  );
  const nodes = [port, port + 1, port + 2];
  start(process.execPath, [program, 'up', '--ports', nodes.join(), '--data-dir', folder]);
  if (spawnSync('redis-benchmark', ['--version']).error) throw new Error(missing);
  await until(async () => (await ask(port + 3, 'PING'))?.startsWith('+PONG'));
  const { leader } = await until(async () => {
    const status = JSON.parse((await ask(port, 'STATUS')) ?? '{}');
    return status.leader && status.version.active >= 6 && status;
  });
  const servers = { Redis: port + 3, Distributed: nodes[leader - 1] };
  const columns = pipelines.flatMap((pipeline) => Object.keys(servers).map((name) => `${name}, -P ${pipeline}`));
  const rate = await alternately(
    pipelines.flatMap((pipeline) =>
      Object.entries(servers).map(([name, at]) => [`${name}, -P ${pipeline}`, () => benchmark(at, pipeline)]),
    ),
  );
  const rows = onStrings.map((what) => [what, ...columns.map((name) => aSecond(rate(what, name)))]);
  printTable([['', ...columns], ...rows]);
  const besideSet = (what, name) => [aSecond(rate(what, name)), (rate(what, name) / rate('SET', name)).toFixed(2)];
  console.log();
  printTable([
    ['', ...Object.keys(servers).flatMap((name) => [name, 'of its SET'])],
    ...onCollections.map((what) => [what, ...Object.keys(servers).flatMap((name) => besideSet(what, `${name}, -P 1`))]),
  ]);
  const sizes = Object.entries(servers).map(([name, at]) => `${name} ${memberBytes(at).toFixed(0)} bytes`);
  console.log(`\nA member of a sorted set of ${members.toLocaleString('en')}: ${sizes.join(', ')}`);
}

const folder = mkdtempSync(join(tmpdir(), 'distributed-redis-'));
const children = [];
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));
process.once('exit', () => {
  for (const child of children) child.kill();
  rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
});
try {
  await main(folder, children);
} catch (error) {
  say(`bench:redis: ${error.message}`);
  process.exitCode = 1;
} finally {
  const running = children.filter(({ pid, exitCode }) => pid && exitCode === null);
  const ended = running.map((child) => new Promise((resolve) => void child.once('exit', resolve)));
  for (const child of running) child.kill();
  await Promise.all(ended);
}
