/**
 * What runs above a replica: the server, with its clients and its executor. The replica reaches upwards only through
 * this interface, and calls it only from its own loop.
 */

import type { NodeId, Proposal } from '../raft/types.js';
import type { HistorySummary } from '../store/history.js';
import type { GiveUpReason, StoreStats } from '../store/store.js';
import type { KeptScripts } from './membership/changes.js';
import type { Histogram } from './metrics/meters.js';

/** The receivers of the store's replies. */
export interface Clients {
  readonly connected: number;
  readonly limiter: { readonly maxConnections: number };
  readonly memory: { report(figure: 'bytes' | 'limitBytes' | 'waiters'): Record<string, number> };
  /** Drains the store's output. Must pass store events about this node's own entries on to the replica's `outbox`. */
  flush(): void;
  /** Whether there is memory for the store to produce more long replies. */
  hasSpace(): boolean;
  /** Pauses or resumes client input, which the store cannot take while it loads a snapshot. */
  hold(on: boolean): void;
  /** Rechecks the permissions of all clients after the users have changed. */
  authorizeAll(): void;
}

/** The source of this node's *batches*: records that go to the leader as entries do, but never enter the log. */
export interface Batches {
  readonly canSeal: boolean;
  /** The number of runs not yet in a batch, and whether their requests would fill a round. */
  readonly waitingRuns: number;
  readonly fillsRound: boolean;
  /** Adds batches to the outbox. Returns the number of their requests. */
  seal(): number;
  /** Rejects the unbatched requests that began waiting at or before the time `placeBy`. */
  refuse(placeBy: number, why: GiveUpReason): void;
}

/** On the leader: turns batches into entries, and holds other entries back meanwhile. */
export interface Rounds {
  readonly isWaiting: boolean;
  readonly canProceed: boolean;
  expectBatch(): void;
  /** Whether a record must be queued with `add`. Otherwise the replica proposes it directly. */
  wants(record: Uint8Array): boolean;
  add(entry: Proposal): void;
  proceed(): void;
}

export interface Application {
  /** On the leader: answers the request `databases` of the cluster exchange. */
  readonly databases: { enable(): Promise<object> };
  readonly connections: Clients;
  readonly forwarder: Batches;
  readonly rounds: Rounds;
  /** No request is in progress above the replica. */
  readonly isIdle: boolean;
  /** The log should keep the entries after this index, because retries may need their replies. */
  readonly retainAfterIndex: number;
  /** For the metrics: the long requests in progress, and the age of the present reservation. */
  readonly longRequests: number;
  readonly reservedMs: number | undefined;
  /** The scripts in the replicated records, which the leader changes on request. */
  readonly keptScripts: KeptScripts;
  readonly caches: { readonly evictions: number; readonly list: readonly Cache[]; measured(): readonly Cache[] };
  readonly histories: readonly HistorySummary[];
  /** Whether eviction could free enough memory that high memory usage needs no warning. */
  readonly evictingHelps: boolean;
  /** The store's sizes without what the windows of history can give back. */
  readonly firmSizes: StoreStats;
  /** On the leader: whether fields of hashes may have deadlines, which the store does not know. */
  hasExpiringFields(): boolean;
  /** On the leader: whether etcd's API has leases. The store does not know their deadlines either. */
  readonly hasEtcdLeases: boolean;
  /** Undefined without `--etcd-port`. */
  readonly etcd: { readonly figures: EtcdFigures } | undefined;
  isBatch(record: Uint8Array): boolean;
  /** Fetches a member's STATUS reply, or an error, as JSON. */
  reportOf(id: NodeId): Promise<string>;

  /** Called with the entries that the store has applied, in order. The list is valid only during the call. */
  applied(records: readonly Uint8Array[]): void;
  /** Called after the store has loaded a snapshot. */
  loaded(): void;
  /** Called last in each pass of the loop. Returns true if replies are ready, which the next pass must not delay. */
  proceed(): boolean;
  /** Called at the end of each loop iteration, except while the store loads a snapshot. */
  endIteration(): void;
  everySecond(now: number): void;
  /** Called when the leader, term or role changes. */
  roleChanged(): void;
  /** Called when the link to a member comes up. */
  linked(peer: NodeId): void;
  /** Called when the loop has stopped permanently. */
  halted(): void;
  /** Called after `halted` if an error stopped the loop. */
  failed(error: Error): void;
}

/** A declared cache. If caches are nested, a key belongs to the innermost cache. */
export interface Cache {
  /** The key prefix, as Latin-1 text. An empty prefix covers all keys. */
  readonly prefix: string;
  /** Cluster-wide counts since this node started. */
  evictions: number;
  hits: number;
  misses: number;
  /** The sizes from the last `measured` call, if the store can measure them. */
  keys?: number;
  bytes?: number;
}

export interface EtcdFigures {
  /** The calls so far, by method. */
  readonly calls: Readonly<Record<string, number>>;
  /** The calls that have ended, by `METHOD,CODE`. */
  readonly handled: Readonly<Record<string, number>>;
  /** The requests so far, by their names as commands, such as `etcd|put`. */
  readonly commands: Readonly<Record<string, number>>;
  readonly durations: Histogram;
  readonly leases: number;
  readonly watchers: number;
  readonly laggingWatchers: number;
  readonly compactedRevision: number | undefined;
}
