/**
 * The members that most parts need of their host. A part extends one of these interfaces with the other parts that it
 * uses: a lower part by its type, a higher one by the few members that it calls. So imports form no circle.
 */

import type { Env } from '../env/env.js';
import type { Log } from '../log/log.js';
import type { Raft } from '../raft/raft.js';
import type { NodeId } from '../raft/types.js';
import type { Store } from '../store/store.js';
import type { Meters } from './metrics/meters.js';
import type { NodeOptions } from './options.js';

/** Available from the start, before the node has a cluster. */
export interface BaseHost {
  readonly env: Env;
  readonly options: NodeOptions;
  readonly store: Store;
  readonly log: Log;
  /** host:port by which the members know this node. */
  readonly address: string;
}

/** What the node's loop offers its parts. */
export interface PartHost extends BaseHost {
  readonly id: NodeId;
  /** Undefined until the node belongs to a cluster. Read-only: input goes through `Consensus.raftForInput`. */
  readonly raft: Raft | undefined;
  readonly meters: Meters;
  /** The monotonic clock, ms. */
  now(): number;
  /** Schedules an iteration of the loop. */
  wake(): void;
  /** Runs the handler of an event; an error in it stops the node. */
  guard(action: () => void): void;
}
