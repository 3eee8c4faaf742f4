/**
 * What the parts of a replica are built on. Each part picks what it uses from these interfaces, and adds the other
 * parts that it calls. Where two parts call each other, the lower one spells out the members instead of importing them.
 */

import type { Env } from '../../shared/env/env.js';
import type { NodeOptions } from '../config/options.js';
import type { Log } from '../log/log.js';
import type { Raft } from '../raft/raft.js';
import type { Store } from '../store/store.js';
import type { PeerMessage } from '../transport/types.js';

/** An opened data directory. */
export interface BaseHost {
  readonly env: Env;
  readonly options: NodeOptions;
  readonly store: Store;
  readonly log: Log;
  /** host:port by which the members know this node. */
  readonly address: string;
}

/** A node that has started, and may still be looking for its cluster. */
export interface RunningHost extends BaseHost {
  /** The random part of this node's incarnation. */
  readonly nonce: number;
  readonly stopping: boolean;
}

/** The replica without its parts. replica.ts describes the methods. */
export interface ReplicaCore extends BaseHost {
  readonly id: number;
  readonly raft: Raft | undefined;
  readonly guard: (action: () => void) => void;
  readonly wake: () => void;
  now(): number;
  begin(): void;
  settle(): boolean;
  accepts(record: Uint8Array): boolean;
  receive(message: PeerMessage): void;
  link(peer: number, up: boolean): void;
  fail(error: Error): void;
}
