/**
 * Starts and stops a node: opens the port and the data directory, fills the store from the disk, and connects the node
 * with its links and its cluster.
 *
 *     data-directory.ts              opens the data directory, and compares it with the flags
 *     membership/cluster-choice.ts   which cluster the node belongs to
 *     links.ts                       the links to the other members
 *     node.ts                        the replica, and the server above it
 */

import { addressConflict, NodeError, type NodeOptions } from '../../core/config/options.js';
import type { Log } from '../../core/log/log.js';
import type { Crc32c } from '../../core/log/types.js';
import { ContradictedEntriesError, LostEntriesError } from '../../core/raft/invariant.js';
import {
  acquireWithRetry,
  checkFlags,
  isInUse,
  openDataDir,
  ownAddress,
  withJoin,
} from '../../core/replica/data-directory.js';
import { arenaBytes, ringBytes, softHeapBytes } from '../../core/replica/health/memory.js';
import { Links } from '../../core/replica/links.js';
import { MovedNodeStartup } from '../../core/replica/membership/arrival.js';
import { formatPeers } from '../../core/replica/membership/bootstrap.js';
import { validateCertificate } from '../../core/replica/membership/certificates.js';
import { ClusterChoice } from '../../core/replica/membership/cluster-choice.js';
import { isOutgoing, isVoter } from '../../core/replica/membership/members.js';
import { Moves } from '../../core/replica/membership/moves.js';
import { Roster, type Scan, scanMembers } from '../../core/replica/membership/roster.js';
import { type Metrics, readMetrics } from '../../core/replica/metrics/table.js';
import type { Replica, ReplicaHost } from '../../core/replica/replica.js';
import { FirstLoad } from '../../core/replica/snapshots/first-load.js';
import { LoadProgress } from '../../core/replica/snapshots/progress.js';
import type { LoggedUsers } from '../../core/replica/users/users.js';
import { crc32c } from '../../core/store/crc32c.js';
import type { Store, StoreOptions } from '../../core/store/store.js';
import { shellWord } from '../../shared/base/shell-word.js';
import type { Env, Listener, Socket } from '../../shared/env/env.js';
import { ListenError } from '../../shared/env/env.js';
import { formatAddress } from '../../shared/protocol/address.js';
import { Node } from './node.js';

export type { NodeOptions } from '../../core/config/options.js';
export {
  defaultNodeOptions,
  NodeError,
  RemovedError,
  StrayClusterError,
  WrongPortError,
} from '../../core/config/options.js';

export type RunningNode = Pick<
  NodeRuntime,
  | 'address'
  | 'listens'
  | 'settled'
  | 'connections'
  | 'accept'
  | 'stop'
  | 'failed'
  | 'obstacle'
  | 'leads'
  | 'withholds'
  | 'metrics'
>;

/**
 * Starts a node, which accepts clients when this resolves, with a quorum or without. Rejects with a NodeError: one line
 * for the user.
 */
export const startNode: (env: Env, options: NodeOptions) => Promise<RunningNode> = startRuntime;

/** Starts a node, and returns the full runtime, for callers that need its internal parts. */
export async function startRuntime(env: Env, options: NodeOptions): Promise<NodeRuntime> {
  checkPeers(options);
  const waitingSockets: { readonly socket: Socket; readonly since: number }[] = [];
  let accept = (socket: Socket): void => {
    const now = env.clock.monotonic();
    socket.pause();
    waitingSockets.push({ socket, since: now });
    while (waitingSockets.length > maxWaitingSockets && now - waitingSockets[0]!.since > maxSocketWaitMs)
      waitingSockets.shift()!.socket.destroy();
  };
  const listener = await listen(env, options, (socket) => accept(socket));
  let log: Log | undefined;
  try {
    const data = await openData(env, options);
    log = data.log;
    const runtime = new NodeRuntime({ env, options: withJoin(options, log), listener, ...data, ...scanMembers(log) });
    accept = (socket) => runtime.accept(socket);
    for (const { socket } of waitingSockets) {
      runtime.accept(socket);
      socket.resume();
    }
    return runtime;
  } catch (error) {
    listener.close();
    for (const { socket } of waitingSockets) socket.destroy();
    await log?.close();
    throw error;
  }
}

/**
 * If more connections than this wait for startup, those older than `maxSocketWaitMs` are closed. Clients that give up
 * and dial again for minutes would otherwise take all file descriptors.
 */
const maxWaitingSockets = 128;
const maxSocketWaitMs = 10_000;

/** Opens the data directory, and fills a store with its snapshot. */
async function openData(env: Env, options: NodeOptions): Promise<Pick<NodeRuntime, 'log' | 'store' | 'nonce'>> {
  const progress = new LoadProgress(env.clock, options.log);
  let preparedStore: { readonly first: FirstLoad; readonly starts: number; readonly nonce: number } | undefined;
  // Use the slower JavaScript CRC until the store exists. Creating the store needs data from the log.
  let checksum: Crc32c = crc32c;
  const make = async (identity: Uint8Array, starts: number) => {
    const nonce = new DataView(env.random.bytes(4).slice().buffer).getUint32(0);
    const store = await makeStore(options, {
      identity,
      starts,
      nonce,
      seed: env.random.bytes(16),
      now: () => env.clock.monotonic(),
      heapBytes: softHeapBytes(options.memoryBytes),
      arenas: { bytes: arenaBytes(options.memoryBytes) },
      ringBytes: ringBytes(options),
    });
    checksum = store.crc32c;
    return { first: new FirstLoad(store, env.timers, progress), starts, nonce };
  };
  const log = await openDataDir(env, options, (bytes, seed, from, to) => checksum(bytes, seed, from, to), {
    preload: async (snapshot, { identity, starts }) => {
      preparedStore = await make(identity, starts + 1);
      if (snapshot) await preparedStore.first.load(snapshot);
    },
    onScan: (share) => progress.report('log', share),
  });
  try {
    // Recreate the store if recovery changed the start counter, as it does for a new directory or a lost vote file.
    if (preparedStore?.starts !== log.vote.starts) preparedStore = await make(log.dataDir.identity, log.vote.starts);
    await preparedStore.first.finish(log);
    return { log, store: preparedStore.first.store, nonce: preparedStore.nonce };
  } catch (error) {
    await log.close();
    throw error;
  }
}

function checkPeers(options: NodeOptions): void {
  const { id, peers, advertise } = options;
  if (peers && advertise === undefined && peers.every((peer) => peer.id !== id))
    throw new NodeError(`--peers ${formatPeers(peers)} does not list this node's id, ${id}`);
  const conflict = addressConflict(options);
  if (conflict) throw new NodeError(conflict);
}

/**
 * How long to wait for the port while the node's previous process still holds the data directory. `pm2 reload` signals
 * the old process 3 s after starting the new one, and kills it 1.6 s later.
 */
const portWaitMs = 6_000;

async function listen(env: Env, options: NodeOptions, accept: (socket: Socket) => void): Promise<Listener> {
  const isPortTaken = (error: unknown) => error instanceof ListenError && error.code === 'taken';
  const open = () => env.network.listen(options.host, options.port, accept);
  try {
    return await open().catch(async (error: unknown) => {
      if (!isPortTaken(error)) throw error;
      // If the directory is not locked, try the port once more, because the previous process may have just exited.
      return (await isInUse(env, options.dataDir)) ? acquireWithRetry(env, portWaitMs, open, isPortTaken) : open();
    });
  } catch (error) {
    if (isPortTaken(error))
      throw new NodeError(
        `port ${options.port} on ${options.host} is in use by another process; choose another with --port`,
      );
    throw new NodeError((error as Error).message);
  }
}

interface RuntimeParts extends Scan, Pick<NodeRuntime, 'env' | 'options' | 'log' | 'store' | 'nonce'> {
  readonly listener: Listener;
}

export class NodeRuntime implements ReplicaHost {
  readonly env: Env;
  readonly options: NodeOptions;
  readonly log: Log;
  readonly store: Store;
  /** The random part of this node's incarnation. */
  readonly nonce: number;
  /** host:port by which the members know this node. */
  readonly address: string;
  /** host:port on which this node listens. */
  readonly listens: string;
  /** Resolves with the reason when the node has stopped by itself. */
  readonly failed: Promise<Error>;
  readonly roster: Roster;
  readonly choice: ClusterChoice;
  readonly links: Links;
  readonly moves: Moves;
  /** The startup procedure of a `--moved` node. Undefined without that flag. */
  readonly arrival: MovedNodeStartup | undefined;
  readonly loggedUsers: LoggedUsers | undefined;
  readonly cachesIndex: number;
  readonly node: Node;
  readonly replica: Replica;
  readonly #closers: (() => void)[] = [];
  readonly #listener: Listener;
  #stopPromise: Promise<void> | undefined;
  #reportFailure: (error: Error) => void = () => {};

  constructor({ env, options, log, store, nonce, listener, settings, users, cachesIndex }: RuntimeParts) {
    this.env = env;
    this.options = options;
    this.log = log;
    this.store = store;
    this.nonce = nonce;
    this.#listener = listener;
    this.roster = new Roster(this, settings);
    this.address = ownAddress(env, options, log, this.roster, listener.port);
    this.listens = formatAddress({ host: options.host, port: listener.port });
    this.failed = new Promise((resolve) => {
      this.#reportFailure = resolve;
    });
    checkFlags(env, options, log, this.roster, listener.port);
    const { tls } = env.network;
    tls?.checkOwn?.((ownEncryption) => validateCertificate(tls, ownEncryption, options.id, this.address)?.reason);
    this.choice = new ClusterChoice(this);
    this.moves = new Moves(this);
    this.links = new Links(this);
    this.loggedUsers = users;
    this.cachesIndex = cachesIndex;
    this.node = new Node(this, this.listens, (error) => this.#fail(error));
    this.replica = this.node.replica;
    if (tls) tls.onAccept = (socket) => this.replica.clientCertificates.check(socket);
    this.node.localAdmin.begin();
    if (options.moved) this.arrival = new MovedNodeStartup(this, () => this.#beginMoved());
    else this.choice.begin();
  }

  /** Starts the Raft of a moved node, whose links are up already. */
  #beginMoved(): void {
    this.choice.begin();
    for (const { id } of this.links.up) this.replica.link(id, true);
  }

  /** Resolves when a cluster has admitted this node, or immediately if the node is not joining. */
  get settled(): Promise<void> {
    return this.arrival ? Promise.resolve() : this.choice.settled;
  }

  /** Number of connected clients. */
  get connections(): number {
    return this.node.connections.size;
  }

  /** Why the node is not ready for clients; undefined if it is. Only a node with `httpPort` checks its readiness. */
  get obstacle(): string | undefined {
    if (this.arrival?.isCleared === false && !this.stopping)
      return 'this node has moved, and waits for the other members';
    return this.replica.readiness.notReadyReason;
  }

  get leads(): boolean {
    return this.replica.raft?.role === 'leader';
  }

  /** Whether this restored node is still refusing clients. Once false, it never becomes true again. */
  get withholds(): boolean {
    return this.choice.rejoining.refusesClients;
  }

  metrics(): Metrics {
    return readMetrics(this.replica);
  }

  get stopping(): boolean {
    return this.#stopPromise !== undefined;
  }

  /** Serves a client on this connection; `isEmbedded`: the client is in the process that embeds this node. */
  accept(socket: Socket, isEmbedded = false): void {
    this.node.connections.accept(socket, isEmbedded);
  }

  /** Lets a higher layer close what it has opened for the node. */
  whenClosed(close: () => void): void {
    if (this.stopping) close();
    else this.#closers.push(close);
  }

  /** Called when an error has stopped the node. */
  #fail(error: Error): void {
    if (!(error instanceof LostEntriesError)) {
      this.#end(error instanceof ContradictedEntriesError ? this.#explainContradiction(error) : error);
      return;
    }
    const stop = (voters: number): void => this.#end(this.#markOldCopy(error, voters));
    const knownVoters = this.roster.members.filter((member) => isVoter(member) || isOutgoing(member)).length;
    // With more than two voters, mark the data directory at once, so that this node cannot vote if the leader crashes
    // next.
    if (knownVoters > 2) stop(knownVoters);
    else this.choice.clusterDiscovery.countVoters(stop);
  }

  #explainContradiction({ message }: ContradictedEntriesError): Error {
    const { id, dataDir } = this.options;
    return new NodeError(
      `node ${id} stops, because ${dataDir} has acknowledged writes that the leader lacks (${message}): ` +
        'the other members run on an old copy of a data directory, or on disks that have lost writes. ' +
        'To keep these writes and lose the later ones, stop all nodes and run ' +
        `\`distributed recover --data-dir ${shellWord(dataDir)}\`. ` +
        'To give them up, start this node with an empty directory',
      'no-place',
    );
  }

  #end(reason: Error): void {
    this.#stopPromise ??= this.#close().catch(() => {});
    this.#reportFailure(reason);
  }

  /**
   * Handles a data directory that lacks entries which this node has acknowledged, and so is probably an old copy. Marks
   * it so that the node does not vote until it has caught up (`markVotesLost`). With two voters no mark is needed:
   * every quorum includes the other node, and also needs this node's vote. This node can then rejoin once the other no
   * longer leads.
   */
  #markOldCopy(error: LostEntriesError, voters: number): Error {
    const { id, dataDir } = this.options;
    const why = `${dataDir} lacks entries that node ${id} had acknowledged: an old copy, or its disk has lost them`;
    try {
      if (voters > 2) this.log.markVotesLost(why);
    } catch {
      return error;
    }
    return new NodeError(`${why}; start it again, and it gets them from the other members`);
  }

  async #close(): Promise<void> {
    this.#listener.close();
    for (const close of this.#closers) close();
    this.node.localAdmin.end();
    this.choice.stop();
    this.roster.stop();
    this.links.close();
    await this.log.close();
  }

  /** Finishes the requests in progress, then closes everything. */
  stop(): Promise<void> {
    this.#stopPromise ??= (async () => {
      this.#listener.close();
      await this.node.stop();
      this.replica.commitNote.stop();
      await this.#close();
    })();
    return this.#stopPromise;
  }
}

/** Loads only the module of the chosen store: a node with the JavaScript store runs no WebAssembly. */
async function makeStore({ store, makeStore: make }: NodeOptions, options: StoreOptions): Promise<Store> {
  if (make) return make(options);
  if (store === 'js') return new (await import('../../core/store/twin/js-store.js')).JsStore(options);
  return new (await import('../../core/store/wasm-store.js')).WasmStore(options);
}
