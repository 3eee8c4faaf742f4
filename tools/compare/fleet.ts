/**
 * The servers of the comparison. Each starts when it is first needed, and stays for all measurements that need it, so
 * that it is warm: compiled code makes Node.js several times as fast as new processes are.
 */
import { join } from 'node:path';
import { freePorts, startBare, startCluster } from '../../src/bench/local-cluster.js';
import { Program, type Service, serve } from '../../src/bench/program.js';
import type { LoadProtocol } from '../../src/bench/protocols/protocol.js';
import { howToInstall, numberOf, type ProgramName } from './programs.js';

/** The columns of the comparison. Those of Distributed differ in their number of nodes, or in TLS. */
export const serviceNames = {
  three: 'Distributed',
  one: 'Distributed, 1 node',
  five: 'Distributed, 5 nodes',
  encrypted: 'Distributed, TLS',
  etcd: 'etcd, 3 nodes',
  redisDisk: 'Redis, appendfsync always',
  redisMemory: 'Redis, in memory',
  bare: 'a bare Node.js server',
  bareEncrypted: 'a bare Node.js server, TLS',
} as const;
export type ServiceName = keyof typeof serviceNames;

/** The program that a column needs, if it is not part of this project. */
export const programOf: Partial<Record<ServiceName, ProgramName>> = {
  etcd: 'etcd',
  redisDisk: 'redis-server',
  redisMemory: 'redis-server',
};

/** The protocol in which a column is measured if a row names none. */
export const protocolOf = (name: ServiceName): LoadProtocol =>
  name === 'etcd' ? 'grpc' : name === 'redisDisk' || name === 'redisMemory' ? 'resp' : 'line';

export class Fleet {
  readonly #running = new Map<ServiceName, Service>();
  #nextPort: number | undefined;

  /** The servers take the ports from `firstPort` on; default: free ones. */
  constructor(firstPort?: number) {
    this.#nextPort = firstPort;
  }

  /** Starts the servers, unless they run. `isNew` tells which of both. */
  async get(name: ServiceName): Promise<{ readonly service: Service; readonly isNew: boolean }> {
    const running = this.#running.get(name);
    if (running) return { service: running, isNew: false };
    const service = await this.#start(name);
    this.#running.set(name, service);
    return { service, isNew: true };
  }

  /** Stops all servers except these. */
  async keep(names: ReadonlySet<ServiceName>): Promise<void> {
    for (const [name, service] of [...this.#running]) {
      if (names.has(name)) continue;
      this.#running.delete(name);
      await service.stop();
    }
  }

  async #start(name: ServiceName): Promise<Service> {
    const program = programOf[name];
    if (program && numberOf(program) === undefined) throw new Error(howToInstall(program));
    return starters[name]((count) => this.#ports(count));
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

function startEtcd(clientPorts: readonly number[], peerPorts: readonly number[]): Promise<Service> {
  const url = (port: number) => `http://127.0.0.1:${port}`;
  const members = peerPorts.map((port, i) => `node${i + 1}=${url(port)}`).join(',');
  return serve(clientPorts, (folder) =>
    Promise.all(
      clientPorts.map((port, i) => {
        const peer = url(peerPorts[i]!);
        const options = {
          name: `node${i + 1}`,
          'data-dir': join(folder, `node${i + 1}`),
          'listen-client-urls': url(port),
          'advertise-client-urls': url(port),
          'listen-peer-urls': peer,
          'initial-advertise-peer-urls': peer,
          'initial-cluster': members,
          'quota-backend-bytes': ETCD_QUOTA,
        };
        const args = Object.entries(options).flatMap(([name, value]) => [`--${name}`, value]);
        return Program.start('etcd', args, folder, 'ready to serve client requests');
      }),
    ),
  );
}

function startRedis(ports: readonly number[], persistence: readonly string[]): Promise<Service> {
  const args = ['--port', `${ports[0]}`, '--bind', '127.0.0.1', '--save', '', '--maxclients', '20000', ...persistence];
  return serve(ports, async (folder) => [
    await Program.start('redis-server', args, folder, 'Ready to accept connections'),
  ]);
}

const starters: Record<ServiceName, (ports: (count: number) => Promise<readonly number[]>) => Promise<Service>> = {
  three: async (ports) => startCluster({ ports: await ports(3) }),
  one: async (ports) => startCluster({ ports: await ports(1) }),
  five: async (ports) => startCluster({ ports: await ports(5) }),
  encrypted: async (ports) => startCluster({ ports: await ports(3), tls: true }),
  etcd: async (ports) => startEtcd(await ports(3), await ports(3)),
  redisDisk: async (ports) => startRedis(await ports(1), ['--appendonly', 'yes', '--appendfsync', 'always']),
  redisMemory: async (ports) => startRedis(await ports(1), ['--appendonly', 'no']),
  bare: async (ports) => startBare(await ports(1)),
  bareEncrypted: async (ports) => startBare(await ports(1), { tls: true }),
};
