/**
 * Runs several nodes on this machine, each as a process of its own.
 *
 * ## What it guarantees
 *
 * - If a node dies, the supervisor tells the user and starts it again. The pause before the restart grows each time.
 * - When the supervisor stops, it stops all nodes, and kills those that do not stop in time.
 * - No node outlives the supervisor, however the supervisor ends: a node stops when its channel to it closes.
 * - A node that the user has killed stays down until it is restarted. A frozen one is continued, so that it can stop.
 * - If a node cannot start the first time, the supervisor prints the reason once and stops all nodes.
 * - If the cluster has no place for a node, or its data directory holds writes that the cluster does not know, the
 *   supervisor does not start that node again. The other nodes continue.
 *
 * The supervisor decides by the reports of the nodes (node-report.ts) and by their exits, never by their texts. Each
 * node leads a process group of its own, so a Ctrl-C in the terminal reaches only the supervisor, which then stops the
 * nodes.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { createServer } from 'node:net';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { CliError, isWarning, noticeIn } from '../../apps/terminal/report.js';
import type { NodeAction, ProcessState } from '../../apps/ui/api.js';
import type { LogLevel } from '../../core/config/options.js';
import { toHex } from '../../shared/base/bytes.js';
import { bootstrapOf, hasStrayWrites, membersBeyond, nodeDirOf, upHost } from './data-directories.js';
import { type NodeReport, readReport } from './node-report.js';

export interface SupervisorOptions {
  /** The port of each node. The ids of the nodes are 1, 2, 3 and so on. */
  readonly ports: readonly number[];
  /** The parent of the nodes' data directories, which are named `node-<id>`. */
  readonly dataDir: string;
  /** The port on which node 1 serves commands over HTTP. */
  readonly restPort?: number | undefined;
  /** For each node, the port on which it serves etcd's API. */
  readonly etcdPorts?: readonly number[] | undefined;
  /** More flags for every node. */
  readonly nodeFlags?: readonly string[];
  readonly logLevel: LogLevel;
  /** Hides the nodes' warnings during shutdown, when each would report its lost peer connections. */
  readonly stopsSilently?: boolean;
  /** Gets the line that each node prints when it is ready for the first time. */
  readonly ready: (line: string) => void;
  /** Gets the log lines of the nodes, and the messages of the supervisor itself. */
  readonly log: (line: string) => void;
  /** Gets the reason why a node cannot serve. `log` gets the same line if `logLevel` admits it. */
  readonly unavailable: (line: string) => void;
  /** The program that runs a node; default: this one. */
  readonly program?: string;
}

/** The pause before the first restart. It doubles with each restart, up to `maxPauseMs`. */
const firstPauseMs = 100;
const maxPauseMs = 10_000;
/** Once a node has run this long, its restart delay is reset to `firstPauseMs`. */
const stableMs = 30_000;
/** The supervisor kills a node that has not stopped within this time. */
const maxStopMs = 20_000;
const maxKillMs = 5_000;
const ownProgram = fileURLToPath(new URL('../main.js', import.meta.url));

const portsAdvice = 'pass the ports from before with --ports, or another --data-dir for a new cluster';

class SupervisedNode {
  readonly id: number;
  readonly port: number;
  process: ChildProcess | undefined;
  /** Whether the node has ever been ready, including before a restart. */
  wasReady = false;
  /** True if the cluster has rejected this node, so the supervisor does not restart it. */
  isExcluded = false;
  /** True if the user killed the node, so it is not restarted automatically. */
  isKeptDown = false;
  /** While the node is frozen: the process that continues it if the supervisor is killed. */
  guard: ChildProcess | undefined;
  startedMs = 0;
  pauseMs = firstPauseMs;
  restartTimer: NodeJS.Timeout | undefined;
  /** The last user-facing message that the current process printed. */
  lastMessage = '';
  /** The report with which the present process ended. */
  ending: Extract<NodeReport, { type: 'ended' }> | undefined;

  constructor(id: number, port: number) {
    this.id = id;
    this.port = port;
  }

  /**
   * Pauses the node with SIGSTOP. A guard process resumes it if the supervisor dies, which closes the guard's stdin.
   */
  freeze(process: ChildProcess): void {
    if (this.guard) return;
    const script = `read line; kill -CONT ${process.pid}`;
    this.guard = spawn('/bin/sh', ['-c', script], { stdio: ['pipe', 'ignore', 'ignore'], detached: true });
    this.guard.once('error', () => this.unfreeze());
    process.kill('SIGSTOP');
  }

  unfreeze(): void {
    if (!this.guard) return;
    this.process?.kill('SIGCONT');
    this.guard.kill('SIGKILL');
    this.guard = undefined;
  }
}

export class Supervisor {
  readonly addresses: readonly string[];
  /** Rejects with a CliError when a node cannot start, or when every node is excluded. */
  readonly failed: Promise<never>;
  readonly #options: SupervisorOptions;
  readonly #nodes: readonly SupervisedNode[];
  #stopping = false;
  #resolveStarted: () => void = () => {};
  #fail: (error: Error) => void = () => {};

  constructor(options: SupervisorOptions) {
    this.#options = options;
    this.failed = new Promise((_, reject) => {
      this.#fail = reject;
    });
    // Callers need not listen to `failed`. Without this handler, an unheard rejection would end the process.
    this.failed.catch(() => {});
    this.#nodes = options.ports.map((port, i) => new SupervisedNode(i + 1, port));
    this.addresses = options.ports.map((port) => `${upHost}:${port}`);
  }

  /** Resolves when all nodes are ready; rejects with a CliError when a port is taken or a node cannot start. */
  async start(): Promise<void> {
    await checkPorts(this.#options.ports, '--ports');
    await checkPorts(this.#options.etcdPorts ?? [], '--etcd-port');
    this.#warnOfMissingPorts();
    const allReady = new Promise<void>((resolve) => {
      this.#resolveStarted = resolve;
    });
    for (const node of this.#nodes) this.#spawn(node);
    await Promise.race([allReady, this.failed]);
  }

  /** Stops all nodes. Resolves when their processes have ended. */
  async stop(): Promise<void> {
    this.#stopping = true;
    for (const node of this.#nodes) clearTimeout(node.restartTimer);
    const timer = setTimeout(() => {
      for (const { id, process } of this.#runningNodes()) {
        this.#options.log(`node ${id} did not stop within ${maxStopMs / 1000} s; killed`);
        process.kill('SIGKILL');
      }
    }, maxStopMs);
    await this.#signalAll('SIGTERM');
    clearTimeout(timer);
  }

  /** Kills all nodes that still run. Resolves when their ports are free, or after `maxKillMs` if one hangs on I/O. */
  async kill(): Promise<void> {
    this.#stopping = true;
    for (const node of this.#nodes) clearTimeout(node.restartTimer);
    await Promise.race([this.#signalAll('SIGKILL'), sleep(maxKillMs, undefined, { ref: false })]);
  }

  /** Sends the signal to all running nodes, and resolves when they have exited. */
  async #signalAll(signal: NodeJS.Signals): Promise<void> {
    const exits = this.#runningNodes().map(({ process }) => new Promise((resolve) => process.once('close', resolve)));
    for (const { process } of this.#runningNodes()) process.kill(signal);
    for (const node of this.#nodes) node.unfreeze();
    await Promise.all(exits);
  }

  /** Returns undefined if this supervisor does not run the node. */
  stateOf(id: number): ProcessState | undefined {
    const node = this.#nodes[id - 1];
    if (!node) return undefined;
    return !node.process || node.isKeptDown ? 'killed' : node.guard ? 'frozen' : 'running';
  }

  /** Kills, restarts, freezes or resumes a node at the user's request. Throws if that is not possible. */
  control(id: number, action: NodeAction): void {
    const node = this.#nodes[id - 1];
    if (!node || node.isExcluded || this.#stopping) throw new Error(`node ${id} is not run by this supervisor`);
    if (action === 'continue') node.unfreeze();
    else if (action === 'freeze') {
      if (process.platform === 'win32') throw new Error('Windows has no signal that freezes a process; use Kill');
      if (!node.process || node.isKeptDown) throw new Error(`node ${id} does not run; restart it first`);
      node.freeze(node.process);
    } else {
      clearTimeout(node.restartTimer);
      node.isKeptDown = action === 'kill';
      node.pauseMs = firstPauseMs;
      if (node.process) node.process.kill('SIGKILL');
      else if (action === 'restart') this.#spawn(node);
    }
  }

  #runningNodes(): { id: number; process: ChildProcess }[] {
    return this.#nodes.flatMap(({ id, process }) => (process ? [{ id, process }] : []));
  }

  #spawn(node: SupervisedNode): void {
    const { dataDir, nodeFlags = [], etcdPorts, logLevel, program = ownProgram } = this.#options;
    const { id, port } = node;
    const directory = nodeDirOf(dataDir, id);
    const identityFlags = ['--id', `${id}`, '--host', upHost, '--port', `${port}`, '--data-dir', directory];
    const memoryFlags = ['--memory-shares', `${this.#nodes.length}`];
    const etcdFlags = etcdPorts ? ['--etcd-port', `${etcdPorts[id - 1]}`] : [];
    const otherFlags = [...this.#clusterFlags(id), ...memoryFlags, ...etcdFlags, ...nodeFlags, '--log-level', logLevel];
    const restPort = id === 1 ? this.#options.restPort?.toString() : undefined;
    const child = spawn(process.execPath, [...process.execArgv, program, ...identityFlags, ...otherFlags], {
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
      detached: true,
      // Unset the log format, because the supervisor parses the nodes' output as plain text.
      env: { ...process.env, DISTRIBUTED_LOG_FORMAT: undefined, DISTRIBUTED_REST_PORT: restPort },
    });
    node.process = child;
    node.startedMs = performance.now();
    node.lastMessage = '';
    node.ending = undefined;
    // The streams are missing if `spawn` ran out of file descriptors. The node then counts as dead.
    const { stdout, stderr } = child;
    if (stdout) createInterface({ input: stdout }).on('line', (line) => this.#onReady(node, line));
    if (stderr) createInterface({ input: stderr }).on('line', (line) => this.#onErrorLine(node, line));
    child.on('message', (message) => this.#onReport(node, readReport(message)));
    // `exit` could come before the last lines and reports of the node; `close` comes after them.
    child.once('close', (code, signal) => this.#onDeath(node, signal ?? `exit code ${code}`, signal !== null));
    child.once('error', (error) => {
      if (!node.wasReady) this.#fail(new CliError(`cannot run node ${id}: ${error.message}`));
    });
  }

  /**
   * The flags that tell node `id` its cluster. A node asks to join if the cluster has begun without it: because its
   * port was added to `--ports` later, or because other nodes have run alone. All other nodes get the full list of
   * peers. A bootstrap member whose directory was lost finds its cluster by that list, too.
   */
  #clusterFlags(id: number): string[] {
    const { ports, dataDir } = this.#options;
    const bootstrapRecords = ports.map((_, i) => bootstrapOf(dataDir, i + 1));
    const isBootstrapMember = bootstrapRecords.some((bootstrap) =>
      bootstrap?.members.some((member) => member.id === id),
    );
    // A node that once ran alone has a cluster of its own. The cluster that most directories belong to is the right
    // one.
    const clusters = bootstrapRecords.map((bootstrap) => bootstrap && toHex(bootstrap.clusterId));
    const directoryCount = (cluster: string | undefined) => clusters.filter((other) => other === cluster).length;
    const knownClusters = clusters.filter((cluster) => cluster !== undefined);
    const largestCluster = knownClusters.reduce(
      (best, one) => (directoryCount(one) > directoryCount(best) ? one : best),
      knownClusters[0],
    );
    const members = this.addresses.filter((_, i) => clusters[i] !== undefined && clusters[i] === largestCluster);
    if (members.length > 0 && !bootstrapRecords[id - 1] && !isBootstrapMember) return ['--join', members.join(',')];
    return ['--peers', ports.map((port, i) => `${i + 1}=${upHost}:${port}`).join(',')];
  }

  /** Warns if --ports has fewer ports than the cluster has members: that does not remove the other members. */
  #warnOfMissingPorts(): void {
    const { ports, dataDir, log } = this.#options;
    const idsWithoutPort = membersBeyond(dataDir, ports.length);
    if (idsWithoutPort.length === 0) return;
    const subject =
      idsWithoutPort.length === 1 ? `node ${idsWithoutPort[0]} has` : `nodes ${idsWithoutPort.join(', ')} have`;
    log(
      `${subject} a data directory in ${dataDir}, but no port in --ports: not started, and counted when a majority is needed unless removed from the cluster; name all ports, or take them out with: distributed cluster remove ID`,
    );
  }

  /** Handles a node's ready line, the only line that it prints on standard output. */
  #onReady(node: SupervisedNode, line: string): void {
    if (node.wasReady) {
      this.#options.log(`node ${node.id} is back`);
      return;
    }
    node.wasReady = true;
    this.#options.ready(line);
    this.#checkStarted();
  }

  #checkStarted(): void {
    if (this.#nodes.every((node) => node.wasReady || node.isExcluded)) this.#resolveStarted();
  }

  #onErrorLine(node: SupervisedNode, line: string): void {
    const notice = noticeIn(line);
    if (notice !== undefined) node.lastMessage = notice;
    if (this.#stopping && this.#options.stopsSilently && isWarning(line)) return;
    // Before the node is ready, `#onDeath` prints its error.
    if (notice === undefined || node.wasReady) this.#options.log(`node ${node.id}: ${notice ?? line}`);
  }

  #onReport(node: SupervisedNode, report: NodeReport | undefined): void {
    if (report?.type === 'unavailable') this.#options.unavailable(`node ${node.id}: ${report.line}`);
    else if (report?.type === 'ended') node.ending = report;
  }

  #onDeath(node: SupervisedNode, exitReason: string, bySignal: boolean): void {
    node.process = undefined;
    node.unfreeze();
    if (this.#stopping) return;
    if (node.isKeptDown) {
      this.#options.log(`node ${node.id} was killed on request`);
      return;
    }
    const { id, wasReady, ending, lastMessage } = node;
    const { dataDir, log } = this.#options;
    const isStray = hasStrayWrites(dataDir, id);
    const reason = ending?.code === 'wrong-port' ? `${ending.reason}; ${portsAdvice}` : lastMessage || exitReason;
    const failure = `node ${id} cannot start: ${reason}`;
    if (isStray || ending?.code === 'no-place') {
      if (!wasReady) log(failure);
      const hint = `: to bring it back to the others, stop all, move ${nodeDirOf(dataDir, id)} away, and start all again`;
      log(`node ${id} is not started again${isStray ? hint : ''}`);
      node.isExcluded = true;
      if (this.#nodes.every((other) => other.isExcluded)) this.#fail(new CliError('no node is left to be started'));
      else this.#checkStarted();
    } else if (wasReady || bySignal) this.#restart(node, exitReason);
    else this.#fail(new CliError(failure));
  }

  #restart(node: SupervisedNode, exitReason: string): void {
    if (performance.now() - node.startedMs > stableMs) node.pauseMs = firstPauseMs;
    this.#options.log(`node ${node.id} died (${exitReason}); starting it again in ${node.pauseMs / 1000} s`);
    node.restartTimer = setTimeout(() => this.#spawn(node), node.pauseMs);
    node.pauseMs = Math.min(maxPauseMs, node.pauseMs * 2);
  }
}

/** Reports all taken ports in one error. Otherwise each node would print an error of its own. */
async function checkPorts(ports: readonly number[], flag: string): Promise<void> {
  const isPortFree = await Promise.all(ports.map((port) => isFree(port, flag)));
  const takenPorts = ports.filter((_, i) => !isPortFree[i]);
  if (takenPorts.length === 0) return;
  const subject = takenPorts.length === 1 ? `port ${takenPorts[0]} is` : `ports ${takenPorts.join(', ')} are`;
  throw new CliError(`${subject} in use on ${upHost}; stop what listens there, or choose others with ${flag}`);
}

function isFree(port: number, flag: string): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const server = createServer();
    server.once('error', ({ code, message }: NodeJS.ErrnoException) => {
      const remedy = code === 'EADDRNOTAVAIL' ? `give the loopback interface ${upHost}` : `choose others with ${flag}`;
      if (code === 'EADDRINUSE') resolve(false);
      else reject(new CliError(`cannot open port ${port} (${message}); ${remedy}`));
    });
    server.listen({ port, host: upHost, exclusive: true }, () => server.close(() => resolve(true)));
  });
}
