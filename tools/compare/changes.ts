/**
 * `node build/tools/compare/changes.js [SECONDS] [RATE]`: the time from a write to its event, beside that of the SET
 * itself.
 *
 * Three local nodes get writes at a fixed rate, by default 5,000 a second for 10 s, while 50 connections watch 1,000
 * prefixes. Each write is to a watched prefix, and its value says when it was due. Both latencies count from then.
 */
import { connect, type Socket } from 'node:net';
import { startCluster } from '../../src/bench/local-cluster.js';
import { machine, machineLine } from '../../src/bench/machine.js';
import { OpenLoop, pace, type Sender } from '../../src/bench/open-loop.js';
import { Histogram, table, Xorshift32 } from '../../src/bench/statistics.js';
import type { Address } from '../../src/client/address.js';

const WATCHERS = 50;
const PREFIXES = 1_000;
const WRITERS = 100;
const WARM_UP_MS = 1_000;
/** How long the last replies and events may take. */
const END_MS = 20_000;

const [seconds = 10, rate = 5_000] = process.argv.slice(2).map(Number);
if (!(seconds > 0 && rate > 0)) throw new Error('the seconds and the writes a second must be positive numbers');

const prefixOf = (i: number): string => `bench:${i}:`;
const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));
const sockets: Socket[] = [];
const latencies = { SET: new Histogram(), event: new Histogram() };
/** The number of replies and events still outstanding. */
const outstanding = { SET: 0, event: 0 };
let measuredFrom = Number.POSITIVE_INFINITY;
let failure: string | undefined;

function recordArrival(kind: keyof typeof latencies, due: number): void {
  outstanding[kind]--;
  if (due >= measuredFrom) latencies[kind].add((performance.now() - due) * 1_000);
}

/** Opens a connection, and calls `onLine` with each reply that is no error. */
function dial({ host, port }: Address, onLine: (line: string) => void): Socket {
  const socket = connect({ host, port, noDelay: true }).setEncoding('latin1');
  let rest = '';
  socket.on('error', (error) => {
    failure ??= error.message;
  });
  socket.on('data', (text: string) => {
    const lines = (rest + text).split('\n');
    rest = lines.pop()!;
    for (const line of lines) {
      if (/^(ERR|UNKNOWN) /.test(line)) failure ??= line;
      else onLine(line);
    }
  });
  sockets.push(socket);
  return socket;
}

/** Follows every WATCHERS-th prefix from number `first` on. Resolves once it has a revision to begin with. */
function watch(target: Address, first: number): Promise<void> {
  const prefixes = Array.from({ length: PREFIXES / WATCHERS }, (_, i) => prefixOf(first + i * WATCHERS)).join(' ');
  return new Promise((resolve) => {
    const socket = dial(target, (line) => {
      const { revision, changes } = JSON.parse(line) as { revision: number; changes: string[][] };
      for (const [, , due] of changes) recordArrival('event', Number(due));
      socket.write(`CHANGES AFTER ${revision} WAIT 30000 ${prefixes}\n`);
      resolve();
    });
    socket.write(`CHANGES AFTER NOW ${prefixes}\n`);
  });
}

function addWriter(target: Address, loop: OpenLoop, random: Xorshift32): void {
  let sentFor = 0;
  const socket = dial(target, () => {
    recordArrival('SET', sentFor);
    loop.free(sender, performance.now());
  });
  const sender: Sender = {
    sendDue(due) {
      sentFor = due;
      outstanding.SET++;
      outstanding.event++;
      socket.write(`SET ${prefixOf(random.below(PREFIXES))}key ${due}\n`);
    },
  };
  loop.free(sender, performance.now());
}

async function measure(targets: readonly Address[]): Promise<void> {
  await Promise.all(Array.from({ length: WATCHERS }, (_, i) => watch(targets[i % targets.length]!, i)));
  const start = performance.now() + 200;
  measuredFrom = start + WARM_UP_MS;
  const end = measuredFrom + seconds * 1_000;
  const loop = new OpenLoop(rate, start, end);
  const random = new Xorshift32(1);
  for (let i = 0; i < WRITERS; i++) addWriter(targets[i % targets.length]!, loop, random);
  const stop = pace(rate, start, () => loop.wake(performance.now()));
  const isDone = (): boolean =>
    loop.nextDue === Number.POSITIVE_INFINITY && outstanding.SET === 0 && outstanding.event === 0;
  while (failure === undefined && !isDone() && performance.now() < end + END_MS) await sleep(50);
  stop();
  if (!isDone()) throw new Error(failure ?? `${outstanding.SET} replies and ${outstanding.event} events did not come`);
}

const cluster = await startCluster();
try {
  await measure(cluster.targets);
  const row = ([name, all]: [string, Histogram]): string[] => [
    name,
    String(all.count),
    ...[0.5, 0.99].map((share) => (all.quantile(share) / 1_000).toFixed(2)),
  ];
  const ratio = latencies.event.quantile(0.99) / latencies.SET.quantile(0.99);
  const rows = [['', 'count', 'p50 ms', 'p99 ms'], ...Object.entries(latencies).map(row)];
  process.stdout.write(`${machineLine(machine())}\n${table(rows)}p99 of event / SET: ${ratio.toFixed(2)}\n`);
} finally {
  for (const socket of sockets) socket.destroy();
  await cluster.stop();
}
