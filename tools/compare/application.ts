/**
 * `tools/bench application`: the traffic of a web service, beside Redis. Concurrent handlers share a few connections,
 * so each connection carries a mix of commands. Commands per log entry show how well that mix shares commits.
 */
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { Command, InvalidArgumentError } from 'commander';
import type { Service } from '../../src/bench/program.js';
import { formatCompact, median, progress, table } from '../../src/bench/statistics.js';
import type { Address } from '../../src/client/address.js';
import { connect } from '../../src/client/db/connect.js';
import { SeededRandom } from '../../src/sim/random.js';
import { cpuMicros } from './cpu.js';
import { Fleet, type ServiceName, serviceNames } from './fleet.js';
import { loadPackage } from './programs.js';
import { spreadOf } from './results.js';
import { spreadText } from './text.js';

/** How many of 20 operations are of each kind. */
const shares = { session: 6, login: 2, counter: 3, profile: 2, edit: 2, limiter: 2, queue: 2, publish: 1 };
type Operation = keyof typeof shares;
const operations = Object.keys(shares) as Operation[];

/** One connection. An operation resolves with the number of commands that it has sent. */
type Driver = Record<Operation, (user: number) => Promise<number>> & { close(): Promise<unknown> };

const users = 10_000;
const payload = 'x'.repeat(200);
const ttlMs = 600_000;

const count = async (...commands: readonly Promise<unknown>[]): Promise<number> => (await Promise.all(commands)).length;

function connectDriver(address: Address): Driver {
  const db = connect(address);
  return {
    session: (user) => count(db.get(`session:${user}`)),
    login: (user) => count(db.set(`session:${user}`, payload, { ttlMs })),
    counter: (user) => count(db.increment(`views:${user % 100}`)),
    profile: (user) => count(db.hgetall(`profile:${user}`)),
    edit: (user) => count(db.hset(`profile:${user}`, { name: `user ${user}` })),
    // SET, INCR and PTTL.
    limiter: (user) => db.limit(`limit:${user}`, { max: 100, windowMs: ttlMs }).then(() => 3),
    queue: () => count(db.rpush('jobs', [payload]), db.lpop('jobs')),
    publish: (user) => count(db.command('PUBLISH', 'events', user)),
    close: () => db.close(),
  };
}

type Ioredis = new (address: Address) => { call(...args: readonly (string | number)[]): Promise<unknown> };

function ioredisDriver({ host, port }: Address): Driver {
  const redis = new (loadPackage<Ioredis>('test/redis', 'ioredis'))({ host, port });
  const call = redis.call.bind(redis);
  return {
    session: (user) => count(call('get', `session:${user}`)),
    login: (user) => count(call('set', `session:${user}`, payload, 'PX', ttlMs)),
    counter: (user) => count(call('incr', `views:${user % 100}`)),
    profile: (user) => count(call('hgetall', `profile:${user}`)),
    edit: (user) => count(call('hset', `profile:${user}`, 'name', `user ${user}`)),
    limiter: (user) => count(call('incr', `limit:${user}`), call('pexpire', `limit:${user}`, ttlMs, 'NX')),
    queue: () => count(call('rpush', 'jobs', payload), call('lpop', 'jobs')),
    publish: (user) => count(call('publish', 'events', user)),
    close: () => call('quit'),
  };
}

const drivers = { connect: connectDriver, ioredis: ioredisDriver };

interface Flags {
  readonly connections: number;
  readonly handlers: number;
  readonly rounds: number;
  readonly seconds: number;
  readonly without?: readonly string[];
  readonly port?: number;
  readonly baseline?: string;
}

interface Row {
  readonly server: ServiceName;
  readonly client: keyof typeof drivers;
  /** One value per column for each round. NaN means not applicable. */
  readonly rounds: (readonly number[])[];
}

const columns = ['commands/s', 'median ms', 'server CPU µs/command', 'commands/entry'];

async function commitIndex(server: ServiceName, address: Address): Promise<number> {
  if (server === 'redisDisk') return Number.NaN;
  const db = connect(address);
  const status = await db.command('STATUS').finally(() => db.close());
  return (status as { commit: number }).commit;
}

/** Returns a figure for each column. Rejects if any command fails. */
async function measure({ server, client }: Row, { targets, pids }: Service, flags: Flags): Promise<number[]> {
  const address = targets[0]!;
  const mix = operations.flatMap((name) =>
    Array<Operation>(flags.without?.includes(name) ? 0 : shares[name]).fill(name),
  );
  const connections = Array.from({ length: flags.connections }, () => drivers[client](address));
  await Promise.all(connections.map((driver) => driver.login(0)));
  const random = new SeededRandom('application');
  const cpu = () => cpuMicros(pids) ?? Number.NaN;
  const [firstIndex, firstCpu, start] = [await commitIndex(server, address), cpu(), performance.now()];
  const latencies: number[] = [];
  let commands = 0;
  const handle = async (driver: Driver): Promise<void> => {
    for (let since = start; since - start < 1_000 * flags.seconds; since = performance.now()) {
      const sent = await driver[random.pick(mix)](random.integer(1, users));
      commands += sent;
      latencies.push(performance.now() - since);
    }
  };
  await Promise.all(Array.from({ length: flags.handlers }, (_, n) => handle(connections[n % connections.length]!)));
  const [seconds, micros] = [(performance.now() - start) / 1_000, cpu() - firstCpu];
  const entries = (await commitIndex(server, address)) - firstIndex;
  await Promise.all(connections.map((driver) => driver.close()));
  return [commands / seconds, median(latencies), micros / commands, commands / entries];
}

function cellsOf({ server, client, rounds }: Row): string[] {
  const cells = columns.map((_, at) => {
    const values = rounds.map((round) => round[at]!);
    return Number.isFinite(median(values)) ? formatCompact(median(values)) + spreadText(spreadOf(values)) : '';
  });
  return [`${serviceNames[server]}, ${client}`, ...cells];
}

async function compare(flags: Flags): Promise<void> {
  const fleet = new Fleet(flags.port, flags.baseline);
  const rowsOf = (client: Row['client'], ...servers: ServiceName[]): Row[] =>
    fleet.withBaseline(servers).map((server) => ({ server, client, rounds: [] }));
  const rows = [...rowsOf('connect', 'three'), ...rowsOf('ioredis', 'three', 'redisDisk')];
  try {
    for (let round = 0; round <= flags.rounds; round++) {
      progress(round === 0 ? 'warming up' : `round ${round} of ${flags.rounds}`);
      for (const row of rows) {
        const figures = await measure(row, (await fleet.get(row.server)).service, flags);
        if (round > 0) row.rounds.push(figures);
      }
    }
  } finally {
    await fleet.stopAllExcept(new Set());
  }
  console.log(table([['', ...columns], ...rows.map(cellsOf)]));
}

function positive(text: string): number {
  if (/^[1-9]\d{0,4}$/.test(text)) return Number(text);
  throw new InvalidArgumentError('It must be an integer from 1 to 99999.');
}

function operationsIn(text: string): string[] {
  const names = text.split(',');
  if (names.length < operations.length && names.every((name) => Object.hasOwn(shares, name))) return names;
  throw new InvalidArgumentError(`It must list some, but not all, of ${operations.join(', ')}.`);
}

function builtProgram(directory: string): string {
  const path = resolve(directory, 'dist', 'cli', 'main.js');
  if (existsSync(path)) return path;
  throw new InvalidArgumentError(`There is no ${path}. Run "npm run build" in that checkout.`);
}

const program = new Command('tools/bench application')
  .description('Measures the mixed traffic of a web service on three nodes and on Redis, alternately.')
  .option('--connections <n>', 'connections that the handlers share', positive, 2)
  .option('--handlers <n>', 'concurrent request handlers', positive, 200)
  .option('--rounds <n>', 'measurements for each figure', positive, 5)
  .option('--seconds <n>', 'duration of each measurement', positive, 2)
  .option('--without <list>', `omit some of ${operations.join(', ')}`, operationsIn)
  .option('--port <n>', 'first port of the servers (default: free ports)', positive)
  .option('--baseline <directory>', 'also measure another built checkout', builtProgram);

await compare(program.parse().opts<Flags>()).catch((error: Error) => program.error(`error: ${error.message}`));
