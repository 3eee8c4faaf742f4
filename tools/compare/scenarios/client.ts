/** SETs of one client with 100 in flight, by `connect` and by ioredis, against the leader of three nodes. */
import { connect } from '../../../src/client/client.js';
import { DEFAULT_VALUE } from '../plan.js';
import { loadPackage } from '../programs.js';
import { figure, medianRateText, spreadText } from '../text.js';
import { measureAlternately, repeat, type Scenario, warmUp } from './scenario.js';

const inFlight = 100;
const keys = 100_000;
const value = 'x'.repeat(DEFAULT_VALUE);

interface Setter {
  set(key: string, value: string): Promise<unknown>;
}

interface Ioredis {
  Redis: new (port: number, host: string, options?: object) => Setter & { disconnect(): void };
}

async function measureSets(setter: Setter, seconds: number) {
  const cpu = process.cpuUsage();
  let next = 0;
  const set = () => setter.set(`bench:${next++ % keys}`, value);
  const { count, rate } = await repeat(Array(inFlight).fill(set), seconds);
  const { user, system } = process.cpuUsage(cpu);
  return { rate, micros: (user + system) / count };
}

export const client: Scenario = {
  name: 'client',
  title: 'SET from one client, 100 in flight',
  programs: [],
  async measure(fleet, { rounds, seconds }) {
    const { Redis } = loadPackage<Ioredis>('test/redis', 'ioredis');
    const leader = (await fleet.get('three')).service.targets[0]!;
    const db = connect(leader);
    const plain = new Redis(leader.port, leader.host);
    const pipelining = new Redis(leader.port, leader.host, { enableAutoPipelining: true });
    const sides = [
      { title: 'connect', setter: db },
      { title: 'ioredis', setter: plain },
      { title: 'ioredis, enableAutoPipelining', setter: pipelining },
    ];
    try {
      for (const { setter } of sides) await warmUp([() => setter.set('bench:0', value)]);
      const medians = await measureAlternately(sides, rounds, ({ setter }) => measureSets(setter, seconds));
      const rows = medians.map((one, i) => [
        sides[i]!.title,
        medianRateText(one, 'rate'),
        figure(one.micros) + spreadText(one.spread.micros),
      ]);
      return [[['client', 'SET', "µs of the client's CPU"], ...rows]];
    } finally {
      plain.disconnect();
      pipelining.disconnect();
      await db.close();
    }
  },
};
