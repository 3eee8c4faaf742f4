/**
 * `tools/bench slow-members [--rounds N] [PATTERN]`: the latency of a client whose node becomes slow, beside etcd.
 * docs/benchmarks.md has the method. It fails if a call of `connect` fails, or if `status` does not name the slow
 * member alone.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { machine, machineLine } from '../../../src/apps/bench/machine.js';
import { withDirectory } from '../../../src/apps/bench/program.js';
import { median, progress } from '../../../src/apps/bench/statistics.js';
import { connect } from '../../../src/client/client.js';
import type { NodeStatus } from '../../../src/node/server/clients/status.js';
import { packageFile } from '../../../src/shared/env/package-files.js';
import { type Fault, faults, ids, inject, Machines, run } from './machines.js';

const program = fileURLToPath(packageFile('dist/cli/main.js'));
const timeoutMs = 5_000;
const callPauseMs = 100;

/** Sends ten calls a second, and returns their median latency. A failed call counts as infinitely slow. */
async function medianOver(ms: number, call: (isWrite: boolean) => Promise<unknown>): Promise<number> {
  const times: Promise<number>[] = [];
  for (const startMs = performance.now(); performance.now() < startMs + ms; await sleep(callPauseMs)) {
    const sentMs = performance.now();
    times.push(
      call(times.length % 2 === 0).then(
        () => performance.now() - sentMs,
        () => Number.POSITIVE_INFINITY,
      ),
    );
  }
  return median(await Promise.all(times));
}

/** Measures before the fault, and from 10 to 15 s after its start. `check` runs before the fault ends. */
async function measure(call: Parameters<typeof medianOver>[1], begin: () => () => void, check = async () => {}) {
  await medianOver(2_000, call);
  const healthyMs = await medianOver(2_000, call);
  const heal = begin();
  try {
    void medianOver(10_000, call);
    await sleep(10_000);
    const sickMs = await medianOver(5_000, call);
    await check();
    return { healthyMs, sickMs };
  } finally {
    heal();
  }
}

const victimOf = ({ hitsLeader }: Fault, leader: number): number => (hitsLeader ? leader : (leader % ids.length) + 1);

async function measureEtcd(machines: Machines, fault: Fault) {
  const url = (id: number, port: number) => `http://${machines.hostOf(id)}:${port}`;
  const commandOf = (id: number) => [
    ...['etcd', '--pre-vote', `--name=${id}`, `--initial-cluster=${ids.map((one) => `${one}=${url(one, 2380)}`)}`],
    ...['listen-client', 'advertise-client'].map((name) => `--${name}-urls=${url(id, 2379)}`),
    ...['listen-peer', 'initial-advertise-peer'].map((name) => `--${name}-urls=${url(id, 2380)}`),
  ];
  await machines.start(commandOf, 'ready to serve client requests');
  const metrics = await Promise.all(ids.map(async (id) => (await fetch(`${url(id, 2379)}/metrics`)).text()));
  const sick = victimOf(fault, 1 + metrics.findIndex((text) => text.includes('\netcd_server_is_leader 1')));
  const call = async (isWrite: boolean) => {
    const request = { method: 'POST', body: '{"key":"aw=="}', signal: AbortSignal.timeout(timeoutMs) };
    const response = await fetch(`${url(sick, 2379)}/v3/kv/${isWrite ? 'put' : 'range'}`, request);
    const text = await response.text();
    if (!response.ok) throw new Error(text);
  };
  return measure(call, () => inject(fault, machines, sick));
}

async function measureDistributed(machines: Machines, fault: Fault) {
  const address = (id: number) => `${machines.hostOf(id)}:8080`;
  const flags = ['--insecure', '--port=8080', `--peers=${ids.map((id) => `${id}=${address(id)}`)}`];
  const commandOf = (id: number) => [
    process.execPath,
    program,
    ...flags,
    `--id=${id}`,
    `--host=${machines.hostOf(id)}`,
  ];
  await machines.start(commandOf, ' ready on ');
  const first = connect(address(1));
  await first.set('ready', '1');
  const sick = victimOf(fault, (await first.command<NodeStatus>('STATUS')).leader!);
  const healthy = address((sick % ids.length) + 1);
  const observer = connect(healthy);
  const db = connect(address(sick), { timeoutMs });
  const lock = await db.lock('lock');
  let count = 0;
  let beganMs = 0;
  let namedMs = Number.POSITIVE_INFINITY;
  const call = async (isWrite: boolean) => {
    const expected = isWrite ? ++count : count;
    const reply = await (isWrite ? db.increment('n') : db.get('n')).catch(String);
    // A read that is sent again after an election may also see later writes (docs/reference/client.md).
    const isValid = Number(reply) >= expected && Number(reply) <= (isWrite ? expected : count);
    if (!isValid) fail(fault, `a call got ${reply} instead of ${expected}`);
  };
  const observing = setInterval(async () => {
    const { slowMembers } = await observer.command<NodeStatus>('STATUS');
    if (slowMembers.some(({ id }) => id === sick)) namedMs = Math.min(namedMs, performance.now() - beganMs);
  }, 250);
  const begin = () => {
    beganMs = performance.now();
    return inject(fault, machines, sick);
  };
  const result = await measure(call, begin, async () => {
    const { stderr } = await run(process.execPath, [program, 'status', '--at', healthy]);
    if (`${stderr.match(/(?<=^distributed: node )\d/gm)}` !== `${sick}`) fail(fault, `status of ${sick}: "${stderr}"`);
    if (!lock.held) fail(fault, 'the lock was lost');
  }).finally(() => clearInterval(observing));
  await Promise.all([first, observer, db].map((client) => client.close()));
  return { ...result, namedMs };
}

function fail({ title }: Fault, text: string): void {
  progress(`FAILED: ${title}: ${text}`);
  process.exitCode = 1;
}

let clusters = 0;
const onMachines = <T>(use: (machines: Machines, fault: Fault) => Promise<T>, fault: Fault): Promise<T> =>
  withDirectory((directory) => {
    const machines = new Machines(clusters++ % 256, directory);
    return use(machines, fault).finally(() => machines.stop());
  });

function cell(values: readonly number[], digits = 0): string {
  const text = (value: number) => (Number.isFinite(value) ? value.toFixed(digits) : 'none');
  return `${text(median(values))} (${text(Math.min(...values))} to ${text(Math.max(...values))})`;
}

const { values, positionals } = parseArgs({ options: { rounds: { type: 'string' } }, allowPositionals: true });
console.log(`${machineLine(machine())}\n`);
console.log(
  '| fault | etcd, healthy | etcd | `connect`, healthy | `connect` | named after, s |\n|---|--:|--:|--:|--:|--:|',
);
for (const fault of faults.filter(({ title }) => title.match(positionals[0] ?? ''))) {
  const rounds = [];
  // Both clusters are nearly idle, so they run at the same time.
  while (rounds.length < Number(values.rounds ?? 5))
    rounds.push(await Promise.all([onMachines(measureEtcd, fault), onMachines(measureDistributed, fault)]));
  const cells = [rounds.map(([etcd]) => etcd), rounds.map(([, ours]) => ours)].flatMap((results) => [
    median(results.map(({ healthyMs }) => healthyMs)).toFixed(0),
    cell(results.map(({ sickMs }) => sickMs)),
  ]);
  console.log(
    `| ${[
      fault.title,
      ...cells,
      cell(
        rounds.map(([, ours]) => ours.namedMs / 1_000),
        1,
      ),
    ].join(' | ')} |`,
  );
}
