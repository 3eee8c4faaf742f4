/** What a command of each type costs our leader and Redis, in CPU time, under `redis-benchmark`. */
import type { Service } from '../../../src/bench/program.js';
import { sha1 } from '../../../src/env/sha1.js';
import { cpuMicros } from '../cpu.js';
import { serviceNames } from '../fleet.js';
import { DEFAULT_VALUE } from '../plan.js';
import { outputOf, redisCli } from '../programs.js';
import { figure, spreadText } from '../text.js';
import { untilCollections } from './redis-benchmark.js';
import { alternately, type Scenario } from './scenario.js';

/** `redis-benchmark` replaces this with a random number of twelve digits. */
const random = '__rand_int__';
const value = 'x'.repeat(DEFAULT_VALUE);
const large = 200_000;
const [clients, pipeline] = [16, 32];

interface Work {
  readonly title: string;
  readonly words: readonly string[];
  /** The random numbers are below this; default: 100,000. */
  readonly range?: number;
  /** Commands for `redis-cli` that make the data. Without them, the work uses the data of the one before. */
  readonly prepare?: () => string;
}

/** Commands that add so many elements, named as `random` is. */
function filling(head: string, count: number): string {
  const pair = (n: number) => `${n}`.padStart(12, '0').concat(' ').repeat(2);
  const line = (n: number) => Array.from({ length: 500 }, (_, i) => pair(500 * n + i)).join('');
  return Array.from({ length: count / 500 }, (_, n) => `${head} ${line(n)}\n`).join('');
}

function smallHashes(): string {
  const fields = Array.from({ length: 10 }, (_, i) => `field${i} value${i}`).join(' ');
  return Array.from({ length: 1_000 }, (_, n) => `HSET hash:${`${n}`.padStart(12, '0')} ${fields}\n`).join('');
}

const work = (title: string, line: string, more: Partial<Work> = { prepare: () => '' }): Work => ({
  title,
  words: line.split(' '),
  ...more,
});

const script = "redis.call('set', KEYS[1], ARGV[1]) return redis.call('incr', 'counter')";

const works: readonly Work[] = [
  work('SET', `SET key:${random} ${value}`),
  work('GET', `GET key:${random}`, {}),
  work('HSET', `HSET hash:${random} field ${value}`),
  work('LPUSH', `LPUSH list ${value}`),
  work('HGET among ten fields', `HGET hash:${random} field5`, { range: 1_000, prepare: smallHashes }),
  work('HGETALL of ten fields', `HGETALL hash:${random}`, { range: 1_000 }),
  work('HGET among 200,000', `HGET hash ${random}`, { range: large, prepare: () => filling('HSET hash', large) }),
  work('ZADD among 200,000', `ZADD set ${random} ${random}`, {
    range: large,
    prepare: () => filling('ZADD set', large),
  }),
  work('a script of SET and INCR', `EVALSHA ${sha1(script)} 1 key:${random} ${value}`, {
    prepare: () => `SCRIPT LOAD "${script}"\n`,
  }),
];

/** Sends ever more commands, until the time is over. */
function costOf({ targets, pids }: Service, { words, range = 100_000 }: Work, seconds: number) {
  const [{ host, port }, leader] = [targets[0]!, pids[0]!];
  const [started, micros] = [performance.now(), cpuMicros([leader])];
  if (micros === undefined) throw new Error('this system does not tell the CPU time of other processes; Linux does');
  let commands = 0;
  for (let share = 0; share < 0.9; share = (performance.now() - started) / 1_000 / seconds) {
    const wanted = Math.max(1, commands * Math.min(8, 1 / share - 1));
    const n = Math.ceil(wanted / (clients * pipeline)) * clients * pipeline;
    const args = ['-h', host, '-p', port, '-c', clients, '-P', pipeline, '-r', range, '-n', n, '--csv'].map(String);
    const output = outputOf('redis-benchmark', [...args, ...words]);
    if (!/","[\d.]+"/.test(output)) throw new Error(`redis-benchmark says: ${output}`);
    commands += n;
  }
  return { micros: (cpuMicros([leader])! - micros) / commands };
}

export const costs: Scenario = {
  name: 'costs',
  title: 'What a pipelined command costs the leader',
  programs: ['redis-server'],
  async measure(fleet, { rounds, seconds }) {
    const servers: { title: string; service: Service }[] = [];
    for (const name of fleet.withBaseline(['three', 'redisDisk'])) {
      const { service } = await fleet.get(name);
      if (name !== 'redisDisk') await untilCollections(service.targets[0]!);
      servers.push({ title: serviceNames[name], service });
    }
    const rows = [['CPU time', ...servers.map(({ title }) => title), 'ratio']];
    for (const work of works) {
      const commands = work.prepare?.();
      for (const { service } of servers) {
        if (commands !== undefined) redisCli(service.targets[0]!, `FLUSHALL\n${commands}`);
        costOf(service, work, seconds / 2);
      }
      const all = await alternately(servers, rounds, async ({ service }) => costOf(service, work, seconds));
      const cells = all.map(({ micros, spread }) => `${figure(micros)} µs${spreadText(spread.micros)}`);
      rows.push([work.title, ...cells, figure(all[0]!.micros / all.at(-1)!.micros)]);
    }
    return [rows];
  },
};
