/** What a command of each type costs our leader and Redis, in CPU time and bytes on disk, under `redis-benchmark`. */
import type { Service } from '../../../src/bench/program.js';
import { cpuMicros, writtenBytes } from '../cpu.js';
import { serviceNames } from '../fleet.js';
import { DEFAULT_VALUE } from '../plan.js';
import { outputOf, redisCli } from '../programs.js';
import { figure } from '../text.js';
import { untilCollections } from './redis-benchmark.js';
import { alternately, type Scenario } from './scenario.js';

/** `redis-benchmark` replaces this with a random number of twelve digits. */
const random = '__rand_int__';
const value = 'x'.repeat(DEFAULT_VALUE);
const million = 1_000_000;

interface Work {
  readonly title: string;
  readonly words: readonly string[];
  /** The random numbers are below this; default: 100,000. */
  readonly range?: number;
  /** Commands for `redis-cli` that make the data. Without them, the work uses the data of the one before. */
  readonly prepare?: () => string;
  /** Default: 16 clients, each with 32 commands under way. */
  readonly load?: readonly [clients: number, pipeline: number];
}

/** Commands that add a million elements, named as `random` is. */
function filling(head: string, element: (digits: string) => string): string {
  const line = (n: number) => Array.from({ length: 500 }, (_, i) => element(`${500 * n + i}`.padStart(12, '0')));
  return Array.from({ length: million / 500 }, (_, n) => `${head} ${line(n).join(' ')}\n`).join('');
}

const work = (title: string, line: string, more: Partial<Work> = { prepare: () => '' }): Work => ({
  title,
  words: line.split(' '),
  ...more,
});

/** Each run changes its bits. A script computes the offsets, because `SETBIT` refuses leading zeros. */
function settingBits(title: string, bits: number, bytes: number): Work {
  const source = `for i = 1, ${bits} do redis.call('setbit', KEYS[1], (ARGV[1] + i) * 7919 % ${8 * bytes}, ARGV[1] % 2) end`;
  const prepare = () => `SETRANGE bits ${bytes - 1} x\n`;
  return { title, words: ['EVAL', source, '1', 'bits', random], range: million, prepare, load: [1, bits > 1 ? 1 : 32] };
}

const works: readonly Work[] = [
  work('SET', `SET key:${random} ${value}`),
  work('GET', `GET key:${random}`, {}),
  work('APPEND of 10 bytes', `APPEND key:${random} 0123456789`, { range: 1_000 }),
  work('HSET', `HSET hash:${random} field ${value}`),
  work('LPUSH', `LPUSH list ${value}`),
  work('RPUSH of 100 elements', `RPUSH list${' element'.repeat(100)}`, { load: [4, 8] }),
  work('SADD', `SADD set ${random}`),
  work('XADD', `XADD stream * field ${value}`),
  work('HGET among a million', `HGET hash ${random}`, {
    range: million,
    prepare: () => filling('HSET hash', (digits) => `${digits} value`),
  }),
  work('ZADD among a million', `ZADD sorted ${random} ${random}`, {
    range: million,
    prepare: () => filling('ZADD sorted', (digits) => `${digits} ${digits}`),
  }),
  work('ZRANGE of 10 among a million', `ZRANGE sorted ${random} +inf BYSCORE LIMIT 0 10`, { range: million }),
  settingBits('a script of one SETBIT on 1 MB', 1, million),
  settingBits('a script of 3,500 SETBITs on 1 kB', 3_500, 1_000),
  settingBits('a script of 3,500 SETBITs on 1 MB', 3_500, million),
];

/** Sends ever more commands, until the time is over. */
function costOf({ targets, pids }: Service, { words, range = 100_000, load = [16, 32] }: Work, seconds: number) {
  const [{ host, port }, leader, [clients, pipeline]] = [targets[0]!, pids[0]!, load];
  const [started, micros, bytes] = [performance.now(), cpuMicros([leader]), writtenBytes(leader)];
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
  return { micros: (cpuMicros([leader])! - micros) / commands, bytes: (writtenBytes(leader) - bytes) / commands };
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
    const rows = [['CPU time; bytes written to disk', ...servers.map(({ title }) => title), 'ratio of CPU time']];
    for (const work of works) {
      const commands = work.prepare?.();
      for (const { service } of servers) {
        if (commands !== undefined) redisCli(service.targets[0]!, `FLUSHALL\n${commands}`);
        costOf(service, work, seconds / 4);
      }
      const all = await alternately(servers, rounds, async ({ service }) => costOf(service, work, seconds / 2));
      const cells = all.map(({ micros, bytes }) => `${figure(micros)} µs; ${figure(Math.round(bytes))} B`);
      rows.push([work.title, ...cells, figure(all[0]!.micros / all.at(-1)!.micros)]);
    }
    return [rows];
  },
};
