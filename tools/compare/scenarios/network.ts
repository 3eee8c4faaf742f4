/** Clients that wait for their replies, where the network and the disks take as long as in a data centre. */
import type { LoadOptions } from '../../../src/apps/bench/load.js';
import { runLoadProcesses } from '../../../src/apps/bench/load-process.js';
import type { Address } from '../../../src/client/address.js';
import { type DelayedService, protocolOf, type ServiceName, serviceNames } from '../fleet.js';
import { grpcOptions } from '../grpc.js';
import { DEFAULT_VALUE } from '../plan.js';
import { programVersion } from '../programs.js';
import { medianRateText } from '../text.js';
import { measureAlternately, type Scenario, type Settings } from './scenario.js';

const diskMs = 1.5;

/** Where the clients are. Redis has no followers, so all of its clients use the one server. */
const places = {
  'of the leader': ({ remote }) => remote.slice(0, 1),
  'of the followers': ({ remote }) => remote.slice(-2),
} satisfies Record<string, (service: DelayedService) => readonly Address[]>;

type Work = readonly [command: 'SET' | 'HSET', place: keyof typeof places, pipeline: number];

const workloads: readonly Work[] = [
  ['SET', 'of the leader', 1],
  ['HSET', 'of the leader', 1],
  ['SET', 'of the followers', 1],
  ['HSET', 'of the followers', 1],
  ['HSET', 'of the leader', 32],
];

interface Server {
  readonly title: string;
  readonly name: ServiceName;
  readonly service: DelayedService;
}

async function run({ name, service }: Server, [command, place, pipeline]: Work, seconds: number) {
  const load: LoadOptions = {
    targets: places[place](service),
    ...(name === 'etcd' ? grpcOptions : { protocol: 'resp' }),
    clients: 50,
    pipeline,
    readRatio: 0,
    hashes: command === 'HSET',
    valueSize: DEFAULT_VALUE,
    keys: 10_000,
    seconds,
    warmupSeconds: 0.1,
    preload: false,
  };
  const result = await runLoadProcesses(load, 1);
  if (result.errors > 0) throw new Error(`${serviceNames[name]} replied: ${result.firstErrors[0]}`);
  return { rate: result.operations / result.seconds };
}

/** The first server is ours, and the last one is Redis. */
async function rowOf(servers: readonly Server[], work: Work, { rounds, seconds }: Settings): Promise<string[]> {
  const [command, place, pipeline] = work;
  const capableServers = servers.filter(({ name }) => name !== 'etcd' || command === 'SET');
  const rates = await measureAlternately(capableServers, rounds, (server) => run(server, work, seconds));
  return [
    `${command}, clients ${place}${pipeline > 1 ? `, ${pipeline} pipelined` : ''}`,
    ...servers.map((server) =>
      capableServers.includes(server) ? medianRateText(rates[capableServers.indexOf(server)]!, 'rate') : '–',
    ),
    (rates[0]!.rate / rates.at(-1)!.rate).toFixed(2),
  ];
}

export const network = (roundTripMs: number): Scenario => ({
  name: `network-${roundTripMs}`,
  title: `With a round trip of ${roundTripMs} ms and disks of ${diskMs} ms`,
  programs: ['etcd', 'redis-server'],
  async measure(fleet, settings) {
    const servers: Server[] = [];
    for (const name of fleet.withBaseline([
      'three',
      ...(programVersion('etcd') ? ['etcd' as const] : []),
      'redisDisk',
    ])) {
      const server = { title: serviceNames[name], name, service: await fleet.delayed(name, { roundTripMs, diskMs }) };
      servers.push(server);
      // Warm up both commands' code paths on all nodes.
      if (name !== 'etcd' && protocolOf(name) === 'line')
        for (const work of workloads.toReversed()) await run(server, work, settings.seconds);
    }
    const rows = [['50 clients', ...servers.map(({ title }) => title), 'ratio to Redis']];
    for (const work of workloads) rows.push(await rowOf(servers, work, settings));
    return [rows];
  },
});
