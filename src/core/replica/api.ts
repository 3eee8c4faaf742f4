/**
 * What the parts of the executor and the server may use of the replica. `Application` is the opposite direction.
 * Only the code that composes, starts, stops or reports on a node sees the whole `Replica`.
 */

import type { Env } from '../../shared/env/env.js';
import type { NodeOptions } from '../config/options.js';
import type { Log } from '../log/log.js';
import type { Raft } from '../raft/raft.js';
import type { Store } from '../store/store.js';
import type { Applier } from './applier.js';
import type { Backups } from './backup/backups.js';
import type { Conditions } from './conditions.js';
import type { Consensus } from './consensus.js';
import type { Capacity } from './health/capacity.js';
import type { ClientCertificates } from './health/client-certificates.js';
import type { ClusterSpace } from './health/free-space.js';
import type { SlowMembers } from './health/slow-members.js';
import type { Links } from './links.js';
import type { Changes } from './membership/changes.js';
import type { Rejoining } from './membership/rejoining.js';
import type { Roster } from './membership/roster.js';
import type { Versions } from './membership/versions.js';
import type { Meters } from './metrics/meters.js';
import type { Outbox } from './outbox.js';
import type { Peers } from './peers/peer-requests.js';
import type { ReadBarrier } from './read-barrier.js';
import type { Snapshots } from './snapshots/snapshots.js';
import type { KeepAlive } from './time/keep-alive.js';
import type { PassingTime } from './time/passing-time.js';
import type { Users } from './users/users.js';

export interface ReplicaApi {
  readonly id: number;
  readonly address: string;
  readonly env: Env;
  readonly options: NodeOptions;
  readonly store: Store;
  /** A read-only view of Raft. Undefined until the node belongs to a cluster. */
  readonly raft:
    | Pick<Raft, 'role' | 'term' | 'leader' | 'commit' | 'lastIndex' | 'membership' | 'acceptsProposals'>
    | undefined;
  readonly log: Pick<Log, 'firstIndex' | 'lastIndex' | 'entries' | 'bootstrap' | 'dataDir'>;

  // Writes and reads
  readonly consensus: Pick<
    Consensus,
    'logTime' | 'leader' | 'propose' | 'proposeRound' | 'leading' | 'pendingOutageMs'
  >;
  readonly stalls: { readonly holdsEntries: boolean };
  readonly passingTime: Pick<PassingTime, 'countOutage'>;
  readonly outbox: Pick<Outbox, 'add' | 'hasWritesSince' | 'decided' | 'fillGap'>;
  readonly reads: Pick<ReadBarrier, 'add'>;
  readonly applier: Pick<Applier, 'isBusy' | 'records'>;
  readonly snapshots: Pick<Snapshots, 'loading'>;
  readonly freeSpace: Pick<ClusterSpace, 'refuses' | 'accepted' | 'isCutOff'>;

  // The cluster
  readonly roster: Pick<Roster, 'applied' | 'peers' | 'members'>;
  readonly links: Pick<Links, 'isUp' | 'isStopped' | 'up' | 'changes' | 'accept'>;
  readonly changes: Pick<Changes, 'add'>;
  readonly rejoining: Pick<Rejoining, 'refusesClients'>;
  readonly peers: Peers;
  readonly slowMembers: Pick<SlowMembers, 'has' | 'status' | 'slowMs'>;
  readonly users: Users;
  readonly versions: Versions;
  readonly backups: Backups;

  // Monitoring
  readonly meters: Meters;
  readonly capacity: Pick<Capacity, 'measure'>;
  readonly clientCertificates: Pick<ClientCertificates, 'check'>;

  // The event loop
  readonly isStopped: boolean;
  readonly conditions: Conditions;
  readonly workClock: KeepAlive;
  now(): number;
  /** Schedules a loop iteration. */
  readonly wake: () => void;
  /** Runs an event handler. An error in it stops the node, not the process. */
  readonly guard: (action: () => void) => void;
  readonly guardWith: <T>(action: (argument: T) => void, argument: T) => void;
  fail(error: Error): void;
}
