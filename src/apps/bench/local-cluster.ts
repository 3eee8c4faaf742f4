/** Starts nodes on this machine for a benchmark: each is a process of the CLI on a port of its own. */
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Address } from '../../client/address.js';
import { Connection, ConnectionError } from '../../client/connection.js';
import { encodeLine } from '../../client/line-codec.js';
import { childEnvironment, Program, type Service, serve } from './program.js';

const program = fileURLToPath(new URL('../../cli/main.js', import.meta.url));
const STATUS_TIMEOUT_MS = 5_000;
const ELECTION_MS = 20_000;

export interface NodeCounters {
  readonly parsed: number;
  readonly encoded: number;
  readonly checked: number;
  readonly applied: number;
  readonly reads: number;
}
interface NodeStatus {
  readonly role: string;
  readonly leader: number | null;
  readonly applied: number;
  readonly commit: number;
  readonly version: { readonly active: number };
  readonly counters: NodeCounters;
}

/** Asks a node for its status on a new connection. Like the load generator, it sends the address's login unchecked. */
export async function statusOf(target: Address): Promise<NodeStatus> {
  const { user, password = '' } = target;
  const lines = [...(user === undefined ? [] : [['AUTH', user, password]]), ['STATUS']].map(encodeLine);
  const connection = await Connection.dial(target, STATUS_TIMEOUT_MS);
  const replies = await connection
    .exchange(Buffer.concat(lines), STATUS_TIMEOUT_MS, ({ length }) => length === lines.length)
    .finally(() => connection.close());
  if (!replies.at(-1)!.startsWith('{')) throw new ConnectionError(target, replies.find((reply) => reply !== 'OK')!);
  return JSON.parse(replies.at(-1)!) as NodeStatus;
}

interface ClusterOptions {
  /** One port per node. Default: three free ports. */
  readonly ports?: readonly number[];
  /** Whether nodes and clients speak TLS. */
  readonly tls?: boolean;
  /** Whether clients log in as a user that may access only the benchmark's keys. Needs `tls`. */
  readonly user?: boolean;
  /** The ports at which the nodes reach each other, if a relay is between them. */
  readonly peerPorts?: readonly number[];
  /** Path to another build's `cli/main.js`, to run in place of this build. */
  readonly main?: string;
  /** Further flags for each node. */
  readonly flags?: readonly string[];
  readonly start?: typeof Program.start;
}

/**
 * Rotates the list of nodes so that the leader comes first. A load with few clients uses only the first nodes, and
 * followers add a hop, so two clusters are comparable only in this order.
 */
export function leaderFirst<T>(targets: readonly T[], leader: number): readonly T[] {
  return [...targets.slice(leader - 1), ...targets.slice(0, leader - 1)];
}

/** Resolves with the id of the leader once all nodes agree on it. */
async function leaderOf(targets: readonly Address[]): Promise<number> {
  const deadline = performance.now() + ELECTION_MS;
  while (performance.now() < deadline) {
    const leaders = (await Promise.all(targets.map(statusOf))).map(({ leader }) => leader);
    const [leader] = leaders;
    if (leader && leaders.every((other) => other === leader)) return leader;
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
  throw new Error('bench cluster: the local nodes have no leader');
}

/** Starts the nodes and waits until all of them serve. */
export async function startCluster(options: ClusterOptions = {}): Promise<Service> {
  const { ports, tls, user, peerPorts, flags = [], main = program, start = Program.start } = options;
  const nodePorts = ports ?? (await freePorts(3));
  const peers = (peerPorts ?? nodePorts).map((port, i) => `${i + 1}=127.0.0.1:${port}`).join(',');
  let access: Partial<Address> = {};
  let leader = 1;
  const service = await serve(nodePorts, async (directory) => {
    if (tls) access = makeCertificates(directory, nodePorts.length);
    const nodes = await Promise.all(
      nodePorts.map((port, i) => {
        const nodeFlags = ['--id', `${i + 1}`, '--port', `${port}`, '--data-dir', join(directory, `node-${i + 1}`)];
        const files = tls ? tlsFlags(directory, `node-${i + 1}`) : [];
        const advertiseFlags = peerPorts ? ['--advertise', `127.0.0.1:${peerPorts[i]}`] : [];
        const args = [main, ...nodeFlags, ...advertiseFlags, '--peers', peers, ...files, ...flags];
        return start(process.execPath, args, directory, `node ${i + 1} ready`);
      }),
    );
    leader = await leaderOf(nodePorts.map((port) => ({ host: '127.0.0.1', port, ...access })));
    if (user) access = { ...access, ...addUser(directory, nodePorts[0]!) };
    return nodes;
  });
  const targets = service.targets.map((target) => ({ ...target, ...access }));
  return { ...service, targets: leaderFirst(targets, leader), pids: leaderFirst(service.pids, leader) };
}

/** Starts a bare Node.js server (bare-server.ts). */
export async function startBare(ports: readonly number[], { tls = false } = {}): Promise<Service> {
  const server = fileURLToPath(new URL('./bare-server.js', import.meta.url));
  let access: Partial<Address> = {};
  const service = await serve(ports, async (directory) => {
    if (tls) access = makeCertificates(directory, 1);
    const files = tls ? ['certs/node-1.pem', 'certs/node-1.key'] : [];
    return [await Program.start(process.execPath, [server, `${ports[0]}`, ...files], directory, 'ready')];
  });
  return { ...service, targets: service.targets.map((target) => ({ ...target, ...access })) };
}

/** Runs a CLI command. Throws with its stderr if it fails. */
function runCli(args: readonly string[], input = '', env: Readonly<Record<string, string>> = {}): void {
  const { status, stderr } = spawnSync(process.execPath, [program, ...args], {
    input,
    encoding: 'utf8',
    env: { ...childEnvironment(), ...env },
  });
  if (status !== 0) throw new Error(`bench cluster: ${args.slice(0, 2).join(' ')} failed: ${stderr.trim()}`);
}

/** Creates a CA and node certificates. Returns the TLS options that a client needs to trust them. */
function makeCertificates(directory: string, nodes: number): Partial<Address> {
  const dirFlags = ['--dir', join(directory, 'certs')];
  runCli(['cert', 'ca', ...dirFlags]);
  for (let id = 1; id <= nodes; id++) runCli(['cert', 'node', `${id}`, '127.0.0.1', ...dirFlags]);
  return { tls: { ca: readFileSync(join(directory, 'certs', 'ca.pem'), 'utf8') } };
}

function tlsFlags(directory: string, name: string): string[] {
  const [cert, key, ca] = [`${name}.pem`, `${name}.key`, 'ca.pem'].map((file) => join(directory, 'certs', file));
  return ['--tls-cert', cert!, '--tls-key', key!, '--tls-ca', ca!];
}

/** Adds the benchmark's user, using the admin credentials in node 1's data directory. Returns the user's login. */
function addUser(directory: string, port: number): Partial<Address> {
  const login = { user: 'bench', password: randomBytes(16).toString('base64url') };
  const dataDir = { DISTRIBUTED_DATA_DIR: join(directory, 'node-1') };
  const args = ['user', 'add', login.user, '--keys', 'bench:', '--at', `127.0.0.1:${port}`];
  runCli(args, `${login.password}\n`, dataDir);
  return login;
}

export async function freePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => createServer());
  await Promise.all(servers.map((s) => new Promise<void>((resolve) => s.listen(0, '127.0.0.1', resolve))));
  const ports = servers.map((s) => {
    const address = s.address();
    return typeof address === 'object' && address ? address.port : 0;
  });
  await Promise.all(servers.map((s) => new Promise((resolve) => s.close(resolve))));
  return ports;
}
