/** What a replica is built on. These parts exist before it, and while the node still looks for its cluster. */

import type { NodeOptions } from '../config/options.js';
import type { Env } from '../env/env.js';
import type { Log } from '../log/log.js';
import type { Store } from '../store/store.js';
import type { Links } from './links.js';
import type { MovedNodeStartup } from './membership/arrival.js';
import type { ClusterChoice } from './membership/cluster-choice.js';
import type { Moves } from './membership/moves.js';
import type { Roster } from './membership/roster.js';
import type { Replica } from './replica.js';
import type { LoggedUsers } from './users/users.js';

/** An opened data directory. */
export interface BaseHost {
  readonly env: Env;
  readonly options: NodeOptions;
  readonly store: Store;
  readonly log: Log;
  /** host:port by which the members know this node. */
  readonly address: string;
}

/** The data directory, and the parts that connect it with its cluster. */
export interface ReplicaHost extends BaseHost {
  /** The random part of this node's incarnation. */
  readonly nonce: number;
  readonly stopping: boolean;
  readonly roster: Roster;
  readonly choice: ClusterChoice;
  readonly moves: Moves;
  readonly links: Links;
  /** The startup procedure of a `--moved` node. Undefined without that flag. */
  readonly arrival: MovedNodeStartup | undefined;
  readonly loggedUsers: LoggedUsers | undefined;
  /** The index of the last cache declaration found in the log at startup, or 0 if there is none. */
  readonly cachesIndex: number;
  readonly replica: Replica;
}
