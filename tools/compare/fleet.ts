/**
 * The servers of the comparison. Each starts when it is first needed, and stays for all measurements that need it, so
 * that it is warm: compiled code makes Node.js several times as fast as new processes are.
 */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { freePorts, leaderFirst, startBare, startCluster, statusOf } from '../../src/apps/bench/local-cluster.js';
import { Program, type Service, serve } from '../../src/apps/bench/program.js';
import type { ProtocolName } from '../../src/apps/bench/protocols/protocol.js';
import type { Address } from '../../src/client/address.js';
import { type Delays, onSlowDisk, startRelay } from './delay/delay.js';
import { startPostgres } from './postgres.js';
import { howToInstall, type ProgramName, pathOf, programVersion } from './programs.js';

/** The columns of the comparison. Those of Distributed differ in their number of nodes, or in TLS. */
export const serviceNames = {
  three: 'Distributed',
  baseline: 'the baseline',
  one: 'Distributed, 1 node',
  five: 'Distributed, 5 nodes',
  encrypted: 'Distributed, TLS',
  etcd: 'etcd, 3 nodes',
  postgres: 'PostgreSQL, 3 nodes',
  redisDisk: 'Redis, appendfsync always',
  redisMemory: 'Redis, in memory',
  bare: 'a bare Node.js server',
  bareEncrypted: 'a bare Node.js server, TLS',
} as const;
export type ServiceName = keyof typeof serviceNames;

/** The program that a column needs, if it is not part of this project. */
export const programOf: Partial<Record<ServiceName, ProgramName>> = {
  etcd: 'etcd',
  postgres: 'postgres',
  redisDisk: 'redis-server',
  redisMemory: 'redis-server',
};

/** The protocol in which a column is measured if a row names none. */
export const protocolOf = (name: ServiceName): ProtocolName =>
  name === 'redisDisk' || name === 'redisMemory' ? 'resp' : 'line';

export interface DelayedService extends Service {
  /** The addresses for clients that connect through the latency relay. */
  readonly remote: readonly Address[];
}

/** Our nodes stay idle this long. Otherwise their warm-up would slow down the next server that is measured. */
const WARM_UP_MS = 10_000;

export class Fleet {
  readonly #site: Site;
  /** Servers with delays or flags of their own, and relays. */
  readonly #extraServices: Service[] = [];
  readonly #running = new Map<ServiceName, Service>();
  #nextPort: number | undefined;

  /** Servers use ports from `firstPort` on, or else free ones. `baseline` is another build's entry point. */
  constructor(firstPort?: number, baseline?: string) {
    this.#nextPort = firstPort;
    this.#site = {
      ports: (count) => this.#ports(count),
      route: async (ports) => ports,
      start: Program.start,
      baseline,
    };
  }

  /** Adds the baseline beside our three nodes, if there is one. */
  withBaseline(names: readonly ServiceName[]): readonly ServiceName[] {
    return names.flatMap((name) => (name === 'three' && this.#site.baseline ? [name, 'baseline'] : [name]));
  }

  /** Starts servers that are a round trip apart, on slower disks. They run until the next `stopAllExcept`. */
  async delayed(name: ServiceName, delays: Delays): Promise<DelayedService> {
    const route = async (to: readonly number[]) => {
      const from = await this.#ports(to.length);
      this.#extraServices.push(await startRelay(delays, from, to));
      return from;
    };
    const service = await this.#start(name, { ...this.#site, route, start: onSlowDisk(delays) });
    this.#extraServices.push(service);
    const ports = await route(service.targets.map(({ port }) => port));
    return { ...service, remote: service.targets.map((target, i) => ({ ...target, port: ports[i]! })) };
  }

  /** Starts servers with further flags, which may depend on their index. They run until the next `stopAllExcept`. */
  async withFlags(name: ServiceName, flags: readonly string[] | ((member: number) => string[])): Promise<Service> {
    let started = 0;
    const start: Site['start'] = (command, args, ...rest) =>
      Program.start(command, [...args, ...(typeof flags === 'function' ? flags(started++) : flags)], ...rest);
    const service = await this.#start(name, { ...this.#site, start });
    this.#extraServices.push(service);
    return service;
  }

  /** Stops all servers, and returns a new one as soon as it serves, before any warm-up. */
  async justStarted(name: ServiceName): Promise<Service> {
    await this.stopAllExcept(new Set());
    const service = await starters[name](this.#site);
    this.#running.set(name, service);
    return service;
  }

  /** Returns a service, starting it if necessary. */
  async get(name: ServiceName): Promise<{ readonly service: Service }> {
    const running = this.#running.get(name);
    if (running) return { service: running };
    const service = await this.#start(name);
    this.#running.set(name, service);
    return { service };
  }

  /** Stops all servers except these. */
  async stopAllExcept(names: ReadonlySet<ServiceName>): Promise<void> {
    for (const service of this.#extraServices.splice(0).reverse()) await service.stop();
    for (const [name, service] of [...this.#running]) {
      if (names.has(name)) continue;
      this.#running.delete(name);
      await service.stop();
    }
  }

  async #start(name: ServiceName, site = this.#site): Promise<Service> {
    const program = programOf[name];
    if (program && programVersion(program) === undefined) throw new Error(howToInstall(program));
    const service = await starters[name](site);
    if (!program && !name.startsWith('bare') && !process.env.DISTRIBUTED_NO_WARM_UP) await sleep(WARM_UP_MS);
    return service;
  }

  async #ports(count: number): Promise<readonly number[]> {
    const first = this.#nextPort;
    if (first === undefined) return freePorts(count);
    this.#nextPort = first + count;
    return Array.from({ length: count }, (_, i) => first + i);
  }
}

/** Space for the history of large values, which etcd keeps: its default of 2 GiB would end writes. */
const ETCD_QUOTA = String(8 * 2 ** 30);

async function startEtcd({ ports, route, start }: Site): Promise<Service> {
  const [clientPorts, peerPorts] = [await ports(3), await ports(3)];
  const advertised = await route(peerPorts);
  const url = (port: number) => `http://127.0.0.1:${port}`;
  const members = advertised.map((port, i) => `node${i + 1}=${url(port)}`).join(',');
  const service = await serve(clientPorts, (directory) =>
    Promise.all(
      clientPorts.map((port, i) => {
        const options = {
          name: `node${i + 1}`,
          'data-dir': join(directory, `node${i + 1}`),
          'listen-client-urls': url(port),
          'advertise-client-urls': url(port),
          'listen-peer-urls': url(peerPorts[i]!),
          'initial-advertise-peer-urls': url(advertised[i]!),
          'initial-cluster': members,
          'quota-backend-bytes': ETCD_QUOTA,
        };
        const args = Object.entries(options).flatMap(([name, value]) => [`--${name}`, value]);
        return start('etcd', args, directory, 'ready to serve client requests');
      }),
    ),
  );
  const leader = 1 + (await Promise.all(service.targets.map((target) => leads('etcd', target)))).indexOf(true);
  return { ...service, targets: leaderFirst(service.targets, leader), pids: leaderFirst(service.pids, leader) };
}

/** Whether this member of etcd or of Distributed is the leader. */
export async function leads(server: ServiceName, member: Address): Promise<boolean> {
  if (server !== 'etcd') return (await statusOf(member)).role === 'leader';
  const metrics = await fetch(`http://${member.host}:${member.port}/metrics`);
  return (await metrics.text()).includes('\netcd_server_is_leader 1');
}

async function startRedis(site: Site, persistence: readonly string[]): Promise<Service> {
  const ports = await site.ports(1);
  const args = ['--port', `${ports[0]}`, '--bind', '127.0.0.1', '--save', '', '--maxclients', '20000', ...persistence];
  return serve(ports, async (directory) => [
    await site.start(pathOf('redis-server'), args, directory, 'Ready to accept connections'),
  ]);
}

/** How the servers of a column get their ports, reach each other, and start. */
interface Site {
  ports(count: number): Promise<readonly number[]>;
  /** Maps listening ports to the ports that peers connect to, which differ behind a relay. */
  route(ports: readonly number[]): Promise<readonly number[]>;
  readonly start: typeof Program.start;
  readonly baseline: string | undefined;
}

async function startNodes(site: Site, count: number, options: { tls?: true; main?: string } = {}): Promise<Service> {
  const ports = await site.ports(count);
  return startCluster({ ...options, ports, peerPorts: await site.route(ports), start: site.start });
}

const starters: Record<ServiceName, (site: Site) => Promise<Service>> = {
  three: (site) => startNodes(site, 3),
  baseline: (site) => startNodes(site, 3, { main: site.baseline! }),
  one: (site) => startNodes(site, 1),
  five: (site) => startNodes(site, 5),
  encrypted: (site) => startNodes(site, 3, { tls: true }),
  etcd: startEtcd,
  postgres: async ({ ports }) => startPostgres(await ports(3)),
  redisDisk: (site) => startRedis(site, ['--appendonly', 'yes', '--appendfsync', 'always']),
  redisMemory: (site) => startRedis(site, ['--appendonly', 'no']),
  bare: async ({ ports }) => startBare(await ports(1)),
  bareEncrypted: async ({ ports }) => startBare(await ports(1), { tls: true }),
};
