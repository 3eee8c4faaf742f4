/** The options of a node (declared in option-table.ts), and the errors that it reports to its user. */
import { recognizeAcrossCopies } from '../../shared/base/error-brand.js';
import type { LogEvent } from '../../shared/env/log-event.js';
import { isLoopback, parseAddress } from '../../shared/protocol/address.js';
import type { Store, StoreOptions } from '../store/store.js';
import type { NodeObserver } from './observer.js';
import { defaultNodeOptions, type LogLevel, type nodeOptionTable, type OptionValues } from './option-table.js';

export { defaultNodeOptions, type LogLevel, type PeerAddress, type ReadMode, readModes } from './option-table.js';

/** Receives the node's log lines. Programs should match on the event, never on the text. */
export type NodeLog = (level: LogLevel, text: string, event: LogEvent) => void;

/** The sizes from which the executor treats a request as large. */
export interface Thresholds {
  /** Maximum size of a string or element that is stored in one record. */
  readonly inlineBytes: number;
  /** Maximum size of a request's effects and reply in one log entry. */
  readonly roundBytes: number;
  /** Target size of each piece of an entry chain. A piece ends with the first effect that reaches this size. */
  readonly pieceBytes: number;
  /** How many keys a long request may write, and how many it may read or list, without a reservation. */
  readonly optimisticKeys: number;
  readonly optimisticChecks: number;
  /** Step and time budget for a request's scripts on the main thread. */
  readonly scriptSteps: number;
  readonly scriptMs: number;
  /** Maximum number of list or stream elements that a trim deletes directly instead of moving them to the trash. */
  readonly trimEntries: number;
}

export interface NodeOptions extends OptionValues<typeof nodeOptionTable> {
  /** The system's limit of open files, if that is the reason for a low `maxConnections`. */
  readonly maxFiles?: number;
  readonly log: NodeLog;
  /** Bootstraps a single-node cluster at once and refuses other nodes, because this node has no durable state. */
  readonly staysAlone?: boolean;
  /** Bytes of a log segment; smaller in tests. */
  readonly segmentBytes?: number;
  /** Maximum bytes of entries in one append; a single larger entry is sent alone. Smaller in tests. */
  readonly appendBytes?: number;
  /** Tests lower these, so that small requests take the code paths of large ones. */
  readonly thresholds?: Partial<Thresholds>;
  /** Initial value of read round numbers and read ids. Tests start just below a limit. */
  readonly firstRead?: number;
  /** Overrides the store factory. Upgrade tests use it to simulate a future version. */
  readonly makeStore?: (options: StoreOptions) => Store;
  /** Lets a checker watch the node. */
  readonly observer?: NodeObserver;
}

/** The reason given when a node with `staysAlone` refuses another node. */
export const aloneReason = 'this is a server for tests, which keeps nothing and forms no cluster with other nodes';

/** How long a stopping node may take to finish work in progress. */
export const shutdownGraceMs = 2_000;

/**
 * What an error means to the program that started the node:
 *
 * - `no-place`: the cluster has no place for this node with this data directory. Another start ends in the same way.
 * - `wrong-port`: the cluster knows the node at another port.
 * - `other`: anything else.
 */
export type NodeErrorCode = 'no-place' | 'wrong-port' | 'other';

/** A reason not to start, or to stop. The message is one line for the user; programs match `code`. */
export class NodeError extends Error {
  readonly code: NodeErrorCode;

  constructor(message: string, code: NodeErrorCode = 'other') {
    super(message);
    this.code = code;
  }
}
recognizeAcrossCopies(NodeError, 'NodeError');

/** Another process holds the data directory. */
export class DirectoryInUseError extends NodeError {}

/** The cluster knows the node at another port. */
export class WrongPortError extends NodeError {
  /** The message without its advice, which applies only to a node that was started by hand. */
  readonly fact: string;

  constructor(fact: string, advice: string) {
    super(`${fact}; ${advice}`, 'wrong-port');
    this.fact = fact;
  }
}

/**
 * The node bootstrapped a cluster by mistake, and has given it up. The caller must start it again on the same
 * directory.
 */
export class StrayClusterError extends NodeError {}

/** The node was removed from its cluster, and has therefore stopped. */
export class RemovedError extends NodeError {}

/**
 * Builds the error for a node that was removed, or whose id another data directory has `taken`. `more` says how the
 * node found out.
 */
export function notMemberError(
  { id, dataDir }: Pick<NodeOptions, 'id' | 'dataDir'>,
  taken: boolean,
  more = '',
): NodeError {
  if (!taken) return new RemovedError(`node ${id} stops: it was removed from the cluster${more}`, 'no-place');
  return new NodeError(
    `node ${id} stops: another data directory than ${dataDir} has taken its place${more}`,
    'no-place',
  );
}

/** Whether the host stands for all addresses of the machine. */
export const isWildcard = (host: string): boolean => /^(0\.0\.0\.0|[0:]*:[0:]*)$/.test(host);

/** Why the flags contradict each other about the node's own address; undefined if they agree. */
export function addressConflict(options: Pick<NodeOptions, 'id' | 'port' | 'peers' | 'advertise'>): string | undefined {
  const { id, port, peers, advertise } = options;
  if (advertise !== undefined && isWildcard(parseAddress(advertise).host))
    return `--advertise ${advertise} is not an address that other nodes can connect to; name the machine, and listen there with --host`;
  const listed = peers?.find((peer) => peer.id === id)?.address;
  if (listed === undefined) return undefined;
  const says = `--peers says that node ${id} is at ${listed}`;
  if (advertise !== undefined) return listed === advertise ? undefined : `${says}, but --advertise is ${advertise}`;
  return parseAddress(listed).port === port ? undefined : `${says}, but --port is ${port}`;
}

/** Whether the host is a DNS name other than `localhost`, and so may resolve to any address. */
export function isHostName(host: string): boolean {
  return /[^\d.]/.test(host) && !host.includes(':') && !isLoopback(host);
}

/** The suggested flags to listen on `host`. Omits `--insecure` if TLS is required, as it would admit any client. */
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
 * Returns the flags that make a member listen at `known`, the address that its peers have for it. Returns undefined if
 * it may already be reachable there: a DNS name can resolve to any address, and a node that listens beyond loopback can
 * have any address.
 */
export function flagsToMatchAddress(
  known: string,
  host: string,
  port: number,
  requiresTls?: boolean,
): string | undefined {
  const there = parseAddress(known);
  const flags = there.port === port ? [] : [`--port ${there.port}`];
  const isName = there.host === 'localhost' || isHostName(there.host);
  const isSame = host === there.host || (isLoopback(there.host) && host === 'localhost');
  if (isLoopback(host) && !isName && !isSame) flags.push(hostFlags(there.host, requiresTls));
  return flags.length > 0 ? flags.join(' ') : undefined;
}
