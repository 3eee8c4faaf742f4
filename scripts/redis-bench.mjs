/**
 * `npm run bench:redis`: `redis-benchmark` against one `redis-server` that syncs each write, and against the leader of
 * three nodes, in turn. Then the same load in the line protocol and in RESP, in turn. Prints two tables of medians:
 * requests a second, and for the two protocols also what the nodes spend on one.
 *
 *     npm run bench:redis                    three rounds
 *     npm run bench:redis -- --rounds 1 --seconds 1 --port 9000    a short look; uses the ports from 9000 on
 *
 * Leave the machine alone meanwhile.
 */
import { spawn, spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { cpuMicros } from '../dist/bench/compare/cpu.js';
import { printTable } from './plant.mjs';

const clients = 50;
const keys = 100_000;
/** Keys of the load in two protocols. */
const loadKeys = 10_000;
const valueBytes = 100;
const pipelines = [1, 32];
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

/** Only Linux tells them; elsewhere the CPU time stays empty. */
function childrenOf(pid) {
  try {
    return readFileSync(`/proc/${pid}/task/${pid}/children`, 'latin1').trim().split(' ').map(Number);
  } catch {
    return [];
  }
}

// redis-benchmark

/** Requests a second of each command. */
function benchmark(at, pipeline) {
  const requests = seconds * (pipeline === 1 ? 15_000 : 150_000);
  const options = { p: at, t: 'set,get,incr,mset', c: clients, d: valueBytes, r: keys, P: pipeline, n: requests };
  const args = Object.entries(options).flatMap(([name, value]) => [`-${name}`, String(value)]);
  const { stdout, stderr, error } = spawnSync('redis-benchmark', [...args, '--csv'], { encoding: 'utf8' });
  if (error) throw new Error(missing);
  const found = [...stdout.matchAll(/^"(SET|GET|INCR|MSET)[^"]*","([\d.]+)"/gm)];
  if (found.length !== 4) throw new Error(`redis-benchmark says: ${stdout}${stderr}`);
  return found.map(([, name, rate]) => [name, Number(rate)]);
}

// One load in two protocols

const value = 'v'.repeat(valueBytes);
const protocols = {
  line: { encode: (...words) => `${words.join(' ')}\n`, replies: { SET: 'OK\n', GET: `"${value}"\n` } },
  RESP: {
    encode: (...words) => `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`,
    replies: { SET: '+OK\r\n', GET: `$${valueBytes}\r\n${value}\r\n` },
  },
};
/** The speed of a shared machine changes from second to second, so the protocols take many short turns. */
const turnsInRound = 7;
const warmUpMs = 100;
const keyOf = (n) => `load:${n}`;

/** Sets all keys of the load: a GET of a key that does not exist would have a shorter reply. */
function preload(at) {
  const all = Array.from({ length: loadKeys }, (_, n) => protocols.line.encode('SET', keyOf(n), value));
  let left = loadKeys;
  return new Promise((resolve) => {
    const socket = connect(at, '127.0.0.1', () => socket.write(all.join('')));
    socket.on('data', (bytes) => {
      left -= bytes.toString('latin1').split('\n').length - 1;
      if (left === 0) resolve(socket.destroy());
    });
  });
}

/**
 * Requests a second, and what the processes `pids` spend on one in µs of CPU time: each client sends the next ones when
 * it has all replies. Clients count bytes, which costs them the same in both protocols.
 */
async function load(at, pids, { batches, replyBytes, pipeline }) {
  let [done, next, isWrong] = [0, 0, false];
  const sockets = Array.from({ length: clients }, () => {
    const socket = connect({ port: at, host: '127.0.0.1', noDelay: true });
    let left = 0;
    const begin = () => {
      left = pipeline * replyBytes;
      socket.write(batches[next++ % batches.length]);
    };
    socket.once('connect', begin).on('data', (bytes) => {
      left -= bytes.length;
      isWrong ||= left < 0;
      if (left !== 0) return;
      done += pipeline;
      begin();
    });
    return socket;
  });
  await wait(warmUpMs);
  const [before, began, spent] = [done, performance.now(), cpuMicros(pids)];
  await wait((seconds * 1_000) / 3);
  const requests = done - before;
  const rate = (requests * 1_000) / (performance.now() - began);
  const micros = (cpuMicros(pids) - spent) / requests;
  for (const socket of sockets) socket.destroy();
  if (isWrong) throw new Error('a node answered the load with an error');
  return { rate, micros };
}

function workOf({ encode, replies }, command, pipeline) {
  const key = () => keyOf(Math.floor(Math.random() * loadKeys));
  const one = () => (command === 'SET' ? encode('SET', key(), value) : encode('GET', key()));
  const batches = Array.from({ length: 1_000 }, () => Buffer.from(Array.from({ length: pipeline }, one).join('')));
  return { batches, replyBytes: replies[command].length, pipeline };
}

/** One row of the table of protocols. The ratio is that of neighbouring turns: their median, and their middle half. */
async function protocolRow(at, pids, command, pipeline) {
  const sides = Object.values(protocols).map((each) => ({ work: workOf(each, command, pipeline), turns: [] }));
  for (let turn = 0; turn < rounds * turnsInRound; turn++)
    for (const { work, turns } of turn % 2 === 0 ? sides : sides.toReversed()) turns.push(await load(at, pids, work));
  const [line, resp] = sides;
  const ratios = resp.turns.map(({ rate }, i) => rate / line.turns[i].rate).toSorted((a, b) => a - b);
  const [low, middle, high] = [1, 2, 3].map((quarter) => ratios[(quarter * ratios.length) >> 2].toFixed(2));
  const name = `${command}, -P ${pipeline}`;
  say(`${name}: both protocols`);
  return [
    name,
    ...sides.map(({ turns }) => aSecond(median(turns.map(({ rate }) => rate)))),
    `${middle} (${low} to ${high})`,
    ...sides.map(({ turns }) => (pids.length > 0 ? `${median(turns.map(({ micros }) => micros)).toFixed(1)} µs` : '')),
  ];
}

/** Measures in turn, and returns medians by the names of what was measured. */
async function inTurn(measures) {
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
  const up = start(process.execPath, [program, 'up', '--ports', nodes.join(), '--data-dir', folder]);
  if (spawnSync('redis-benchmark', ['--version']).error) throw new Error(missing);
  await until(async () => (await ask(port + 3, 'PING'))?.startsWith('+PONG'));
  const { leader } = await until(async () => {
    const status = JSON.parse((await ask(port, 'STATUS')) ?? '{}');
    return status.leader && status.version.active >= 2 && status;
  });
  const pids = childrenOf(up.pid);
  const servers = { Redis: port + 3, Distributed: nodes[leader - 1] };
  const columns = pipelines.flatMap((pipeline) => Object.keys(servers).map((name) => `${name}, -P ${pipeline}`));
  const rate = await inTurn(
    pipelines.flatMap((pipeline) =>
      Object.entries(servers).map(([name, at]) => [`${name}, -P ${pipeline}`, () => benchmark(at, pipeline)]),
    ),
  );
  const rows = ['SET', 'GET', 'INCR', 'MSET'].map((what) => [
    what,
    ...columns.map((name) => aSecond(rate(what, name))),
  ]);
  printTable([['', ...columns], ...rows]);
  await preload(servers.Distributed);
  const table = [['', 'line', 'RESP', 'RESP : line', 'CPU, line', 'CPU, RESP']];
  for (const command of ['SET', 'GET'])
    for (const pipeline of pipelines) table.push(await protocolRow(servers.Distributed, pids, command, pipeline));
  process.stdout.write('\n');
  printTable(table);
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
