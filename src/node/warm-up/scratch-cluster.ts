/**
 * Two nodes on this thread that keep nothing (warm-up.ts).
 *
 * V8 compiles code for the classes that it has seen. So these nodes use the real sockets, timers and file writes.
 *
 * Invariants: they share no file, store, log or meter with the real node. They dial only their own ports, and serve
 * only the sockets that this object has dialled.
 */
import { connect, type Socket as NetSocket } from 'node:net';
import { devNull } from 'node:os';
import { defaultNodeOptions, type NodeOptions } from '../../core/config/options.js';
import { MIB } from '../../shared/base/sizes.js';
import type { Disk, Env, Listener, Socket } from '../../shared/env/env.js';
import { realEnv } from '../../shared/env/real.js';
import { RealSocket } from '../../shared/env/real-socket.js';
import { memoryDisk } from '../../shared/env/sim-disk.js';
import { type NodeRuntime, startRuntime } from '../server/main.js';

const host = '127.0.0.1';
const nodeCount = 2;
/** Nodes compare their state hashes after this many entries. */
const checkpointEntries = 1_024;
const entriesAtOnce = 64;
const closedText = 'a scratch node has closed a connection';
const ignore = (): void => {};

/** Resolves when the warm-up may go on, and rejects if it must end. */
export type Pause = () => Promise<void>;
/** Resolves when the reply begins to arrive. */
export type Send = (request: string) => Promise<void>;

/** A disk in memory. Writes to the log go through the thread pool, as real ones do, but to the null device. */
function scratchDisk({ disk, timers }: Env): Disk {
  const memory = memoryDisk(timers.defer);
  const open = memory.open.bind(memory);
  memory.open = (path, options) => (options?.dsync && path.endsWith('.seg') ? disk.open(devNull) : open(path, options));
  return memory;
}

export class ScratchCluster {
  readonly nodes: NodeRuntime[] = [];
  readonly #listeners: Listener[] = [];
  readonly #dialled: NetSocket[] = [];
  readonly #pause: Pause;

  /** `signal` stops the cluster, which ends every wait for a reply. */
  constructor(pause: Pause, signal: AbortSignal) {
    this.#pause = pause;
    signal.addEventListener('abort', () => this.stop());
  }

  /** Resolves when the first node leads. */
  async start({ read, etcdPort }: NodeOptions): Promise<void> {
    await this.#pause();
    const accepts = new Map<number, (socket: Socket) => void>();
    for (let i = 0; i < (etcdPort === undefined ? nodeCount : 2 * nodeCount); i++) {
      const accept = (socket: Socket) =>
        this.#isOwn(socket) && accepts.has(i) ? accepts.get(i)!(socket) : socket.destroy();
      this.#listeners.push(await realEnv().network.listen(host, 0, accept));
    }
    const ports = this.#listeners.map(({ port }) => port);
    const peers = ports.slice(0, nodeCount).map((port, i) => ({ id: i + 1, address: `${host}:${port}` }));
    const sizes = { memoryBytes: 256 * MIB, memoryLimitBytes: 16 * MIB, segmentBytes: MIB / 4 };
    for (let i = 0; i < nodeCount; i++) {
      await this.#pause();
      const env = realEnv();
      Object.assign(env, { disk: scratchDisk(env) });
      env.network.dial = (_host, port, connected) => this.#dial(port, connected);
      env.network.listen = async (_host, port, accept) => {
        accepts.set(ports.indexOf(port), accept);
        return this.#listeners[ports.indexOf(port)]!;
      };
      const place = { host, port: ports[i]!, etcdPort: ports[nodeCount + i], dataDir: '(scratch)' };
      const own = { id: i + 1, peers, read, log: ignore };
      this.nodes.push(await startRuntime(env, { ...defaultNodeOptions, ...sizes, ...place, ...own }));
    }
    while (!this.nodes.every(({ replica, links }) => replica.raft && links.up.length === nodeCount - 1))
      await this.#pause();
    const { replica } = this.nodes[0]!;
    replica.consensus.raftForInput()!.campaign();
    replica.wake();
    while (!this.nodes.every(({ store }) => store.applied > 0)) await this.#pause();
  }

  /** Commits enough entries for a comparison of state hashes. V8 discards the code that meets its first one. */
  async passCheckpoint(): Promise<void> {
    for (let count = 0; count < checkpointEntries; count++) {
      if (count % entriesAtOnce === 0) await this.#pause();
      this.nodes[0]!.replica.consensus.proposeEmpty();
    }
  }

  #isOwn({ remote }: Socket): boolean {
    return this.#dialled.some((own) => !own.destroyed && remote === `${own.localAddress}:${own.localPort}`);
  }

  connect(port: number, connected?: () => void): NetSocket {
    this.#dialled.push(connect({ host, port, allowHalfOpen: true, noDelay: true }, connected));
    return this.#dialled.at(-1)!;
  }

  #dial(port: number, connected: () => void): Socket {
    return new RealSocket(this.connect(port, connected), `${host}:${port}`);
  }

  /** Connects a client. Its calls reject after an error reply, which would warm the wrong code. */
  async client(role: 'leader' | 'follower'): Promise<Send> {
    let settle: (failure?: string) => void = ignore;
    const next = () =>
      new Promise<void>((resolve, reject) => {
        settle = (failure) => (failure === undefined ? resolve() : reject(new Error(failure)));
      });
    await this.#pause();
    const socket = this.#dial(this.#listeners[role === 'leader' ? 0 : 1]!.port, () => settle());
    const data = (bytes: Uint8Array) => settle(/^(-|ERR |UNKNOWN ).*/m.exec(`${bytes}`)?.[0]);
    let isClosed = false;
    const close = () => {
      isClosed = true;
      settle(closedText);
    };
    socket.on({ borrows: true, data, end: close, drain: ignore, close });
    await next();
    return (request) => {
      if (isClosed) return Promise.reject(new Error(closedText));
      socket.writeLatin1(request);
      return next();
    };
  }

  stop(): void {
    for (const { replica } of this.nodes) replica.fail(new Error('the warm-up has ended'));
    for (const listener of this.#listeners) listener.close();
    for (const socket of this.#dialled) socket.destroy();
  }
}
