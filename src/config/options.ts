/** The options of a node (declared in option-table.ts), and the errors that it reports to its user. */
import type { LogEvent } from '../env/log-event.js';
import { isLoopback, parseAddress } from '../protocol/address.js';
import type { Store, StoreOptions } from '../store/store.js';
import type { NodeObserver } from './observer.js';
import { defaultNodeOptions, type LogLevel, type nodeOptionTable, type OptionValues } from './option-table.js';

export { defaultNodeOptions, type LogLevel, type PeerAddress, type ReadMode, readModes } from './option-table.js';

/** Programs match the event, never the text. */
export type NodeLog = (level: LogLevel, text: string, event: LogEvent) => void;

/** The sizes from which the executor treats a request as large. */
export interface Thresholds {
  /** Of a string or an element in one record. */
  readonly inlineBytes: number;
  /** Of the effects and the reply of a request in one entry. */
  readonly roundBytes: number;
  /** A piece of a chain ends with the effect that reaches this. */
  readonly pieceBytes: number;
  /** Keys that a long request writes, and that it reads or lists, without a reservation. */
  readonly optimisticKeys: number;
  readonly optimisticChecks: number;
  /** Of the scripts of a request on the node's own thread. */
  readonly scriptSteps: number;
  readonly scriptMs: number;
  /** Of the entries that a trim removes without the trash. */
  readonly trimEntries: number;
}

export interface NodeOptions extends OptionValues<typeof nodeOptionTable> {
  /** The system's limit of open files, if that is the reason for a low `maxConnections`. */
  readonly maxFiles?: number;
  readonly log: NodeLog;
  /** The node bootstraps a cluster of one at once, and refuses other nodes: it would forget what it promises them. */
  readonly staysAlone?: boolean;
  /** Bytes of a log segment; smaller in tests. */
  readonly segmentBytes?: number;
  /** Maximum bytes of entries in one append; a single larger entry is sent alone. Smaller in tests. */
  readonly appendBytes?: number;
  /** Smaller in tests, so that small requests go the ways of large ones. */
  readonly thresholds?: Partial<Thresholds>;
  /** Read rounds and the ids of reads count from here; in tests, from just below a limit. */
  readonly firstRead?: number;
  /** Creates another store than the program's own: in tests of upgrades, that of a future version. */
  readonly makeStore?: (options: StoreOptions) => Store;
  /** Lets a checker watch the node. */
  readonly observer?: NodeObserver;
}

/** Why a node with `staysAlone` refuses another. */
export const aloneReason = 'this is a server for tests, which keeps nothing and forms no cluster with other nodes';

/** How long a stopping node may take to finish what is under way, ms. */
export const graceMs = 2_000;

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

/** The cluster knows the node at another port. */
export class WrongPortError extends NodeError {
  /** The message without its advice, which is right only for a user who starts the node alone. */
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
export class StrayError extends NodeError {}

/** The node was removed from its cluster, and has therefore stopped. */
export class RemovedError extends NodeError {}

/**
 * The error of a node that is no longer a member: it was removed, or another directory has its id (`taken`). `more`
 * names the source.
 */
export function outError({ id, dataDir }: Pick<NodeOptions, 'id' | 'dataDir'>, taken: boolean, more = ''): NodeError {
  if (!taken) return new RemovedError(`node ${id} stops: it was removed from the cluster${more}`, 'no-place');
  return new NodeError(`node ${id} stops: another data folder than ${dataDir} has taken its place${more}`, 'no-place');
}

/** Whether the host stands for all addresses of the machine. */
export const isWildcard = (host: string): boolean => /^(0\.0\.0\.0|[0:]*:[0:]*)$/.test(host);

/** Why the flags contradict each other about the node's own address; undefined if they agree. */
export function addressConflict(options: Pick<NodeOptions, 'id' | 'port' | 'peers' | 'advertise'>): string | undefined {
  const { id, port, peers, advertise } = options;
  if (advertise !== undefined && isWildcard(parseAddress(advertise).host))
    return `--advertise ${advertise} is no address that others can dial; name the machine, and listen there with --host`;
  const listed = peers?.find((peer) => peer.id === id)?.address;
  if (listed === undefined) return undefined;
  const says = `--peers says that node ${id} is at ${listed}`;
  if (advertise !== undefined) return listed === advertise ? undefined : `${says}, but --advertise is ${advertise}`;
  return parseAddress(listed).port === port ? undefined : `${says}, but --port is ${port}`;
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
