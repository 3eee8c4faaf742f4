/** The options of a node, and the errors that it reports to its user. */
import { isLoopback, parseAddress } from '../protocol/address.js';
import type { Store, StoreOptions } from '../store/store.js';
import type { NodeObserver } from './observer.js';

export type LogLevel = 'debug' | 'info' | 'warn' | 'error';

/** `unavailable` marks a line that says why the node cannot serve. Programs go by the mark, never by the text. */
export type NodeLog = (level: LogLevel, text: string, mark?: 'unavailable') => void;

export interface PeerAddress {
  readonly id: number;
  /** host:port */
  readonly address: string;
}

/**
 * How a node answers reads. `quorum`: the leader asks a majority whether it still leads (dissertation §6.4). `lease`:
 * the leader relies on the members' clocks instead (§6.4.1); all members must use the same mode. `stale`: the node
 * answers from what it has applied.
 */
export const readModes = ['quorum', 'lease', 'stale'] as const;
export type ReadMode = (typeof readModes)[number];

export interface NodeOptions {
  /** 1 … 65,535. */
  readonly id: number;
  readonly host: string;
  /**
   * The host that others use to reach a cluster of one. The default is `host`, which may stand for all addresses of the
   * machine.
   */
  readonly publicHost?: string;
  /** 0 chooses a free port, which only a cluster of one may do. */
  readonly port: number;
  readonly dataDir: string;
  /** All members, including this node; undefined for a cluster of one, or to use the members in the data folder. */
  readonly peers: readonly PeerAddress[] | undefined;
  /** Members of a cluster, host:port, that a node without a cluster asks to admit it. */
  readonly join: readonly string[] | undefined;
  /**
   * The node, host:port, that a new node asks to admit it if it is not node 1, has neither `peers` nor `join`, and
   * listens on this machine alone.
   */
  readonly firstNode: string;
  readonly store: 'wasm' | 'js';
  readonly requestTimeoutMs: number;
  readonly heartbeatMs: number;
  /** Election time-outs are drawn from this range. */
  readonly electionMs: readonly [number, number];
  readonly transactionIdleMs: number;
  readonly read: ReadMode;
  /** The name under which clients for Redis Sentinel know the leader. */
  readonly masterName: string;
  /** The replicated memory limit, in logical bytes, of a new cluster. It starts lower if this node has less memory. */
  readonly memoryLimitBytes: number;
  /** Bytes of memory that the process may use; undefined: as many as the store can address. */
  readonly memoryBytes?: number;
  /** Most clients connected at once; others get `ERR busy`. Each connection takes a file descriptor. */
  readonly maxConnections: number;
  /** The system's limit of open files, if that is the reason for a low `maxConnections`. */
  readonly maxFiles?: number;
  /** The log may grow to this many bytes before the node takes a snapshot and shortens it. */
  readonly snapshotLogBytes: number;
  readonly log: NodeLog;
  /** Bytes of a log segment; smaller in tests. */
  readonly segmentBytes?: number;
  /** Most bytes of entries in one append; a single larger entry is sent alone. Smaller in tests. */
  readonly appendBytes?: number;
  /** Creates another store than the program's own: in tests of upgrades, that of a future version. */
  readonly makeStore?: (options: StoreOptions) => Store;
  /** Lets a checker watch the node. */
  readonly observer?: NodeObserver;
}

/** How long a stopping node may take to finish what is under way, ms. */
export const graceMs = 2_000;

/** The default options. With `id`, `port` and `dataDir` they are enough to start a node. */
export const defaultNodeOptions = {
  id: 1,
  host: '127.0.0.1',
  port: 8080,
  peers: undefined,
  join: undefined,
  firstNode: '127.0.0.1:8080',
  store: 'wasm',
  requestTimeoutMs: 5_000,
  heartbeatMs: 100,
  electionMs: [400, 800],
  transactionIdleMs: 30_000,
  read: 'quorum',
  masterName: 'mymaster',
  memoryLimitBytes: 2 * 1024 ** 3,
  maxConnections: 10_000,
  snapshotLogBytes: 64 * 1024 ** 2,
} as const;

/**
 * What an error means to the program that started the node:
 *
 * - `no-place`: the cluster has no place for this node with this data folder. Another start ends in the same way.
 * - `wrong-port`: the cluster knows the node at another port.
 * - `other`: anything else.
 */
export type NodeErrorCode = 'no-place' | 'wrong-port' | 'other';

/** A reason not to start, or to stop. The message is one line for the user; programs go by `code`. */
export class NodeError extends Error {
  readonly code: NodeErrorCode;

  constructor(message: string, code: NodeErrorCode = 'other') {
    super(message);
    this.code = code;
  }
}

/** The cluster knows the node at another port. */
export class WrongPortError extends NodeError {
  /** The message without its advice, which is right only for a user who starts the node alone. */
  readonly fact: string;

  constructor(fact: string, advice: string) {
    super(`${fact}; ${advice}`, 'wrong-port');
    this.fact = fact;
  }
}

/** The node founded a cluster by mistake, and has given it up. The caller must start it again on the same folder. */
export class StrayError extends NodeError {}

/** The node was removed from its cluster, and has therefore stopped. */
export class RemovedError extends NodeError {}

/**
 * The error of a node that is no longer a member: it was removed, or another folder has its id (`taken`). `more` names
 * the source.
 */
export function outError({ id, dataDir }: Pick<NodeOptions, 'id' | 'dataDir'>, taken: boolean, more = ''): NodeError {
  if (!taken) return new RemovedError(`node ${id} stops: it was removed from the cluster${more}`, 'no-place');
  return new NodeError(`node ${id} stops: another data folder than ${dataDir} has taken its place${more}`, 'no-place');
}

/** Whether this is a name, which may stand for any address. `localhost` does not count. */
export function isHostName(host: string): boolean {
  return /[^\d.]/.test(host) && !host.includes(':') && !isLoopback(host);
}

/** The flags to listen on a host. A node that requires TLS is not told `--insecure`, which would let strangers in. */
export function hostFlags(host: string, requiresTls: boolean | undefined): string {
  return `--host ${host}${isLoopback(host) || requiresTls ? '' : ' --insecure'}`;
}

/** The flags that make a node listen at an address, and announce it as its own. */
export function flagsToListenAt(address: string, requiresTls: boolean | undefined): string {
  const { host, port } = parseAddress(address);
  const where = host === defaultNodeOptions.host ? '' : ` ${hostFlags(host, requiresTls)}`;
  return `--port ${port}${where}`;
}

/**
 * The flags with which a member listens at `known`, the address that the other members have for it. Undefined if it
 * seems to listen there already: a name may stand for any address, and a node that listens on more than the loopback
 * interface may have any.
 */
export function flagsToBeAt(known: string, host: string, port: number, requiresTls?: boolean): string | undefined {
  const there = parseAddress(known);
  const flags = there.port === port ? [] : [`--port ${there.port}`];
  const isName = there.host === 'localhost' || isHostName(there.host);
  const isSame = host === there.host || (isLoopback(there.host) && host === 'localhost');
  if (isLoopback(host) && !isName && !isSame) flags.push(hostFlags(there.host, requiresTls));
  return flags.length > 0 ? flags.join(' ') : undefined;
}
