/**
 * A node that has had no leader for longer than a failover takes is isolated: the other members may be serving without
 * it. Redis clients look for another node only when their connection closes, and subscribers would notice nothing.
 *
 * Invariants:
 * - The node closes connections only if the other members could have a majority. Otherwise no client can gain.
 * - The node closes its RESP connections once for each outage. A client that comes back has no better node.
 * - Each command is either answered or not run, so a client that resends the unanswered ones repeats no write.
 */

import type { NodeOptions } from '../../core/config/options.js';
import { Voters } from '../../core/raft/quorum.js';
import type { ReplicaApi } from '../../core/replica/api.js';
import type { Client } from '../../execution/executor/client.js';
import { SWITCH_MASTER } from '../../shared/protocol/sentinel.js';
import type { Connections } from './clients/connections.js';
import { hostOf } from './users/journal.js';

interface Dependencies {
  readonly connections: Connections;
  readonly options: NodeOptions;
  readonly replica: ReplicaApi;
}

const minLeaderlessMs = 5_000;
/** Split votes can make a failover take several election timeouts. */
const minLeaderlessElections = 6;

/** A follower whose full disk has cut it off receives nothing from its leader, so it counts as having none. */
export const reachesLeader = ({ consensus, id, links, freeSpace }: ReplicaApi): boolean =>
  consensus.leader === id || (links.isUp(consensus.leader) && !freeSpace.isCutOff);

/** A node that has not joined yet knows no voters. */
function othersMayServe({ id, links, raft }: ReplicaApi): boolean {
  const voters = raft?.membership.membership.voters ?? [];
  return voters.length === 0 || new Voters(voters).majority((voter) => voter !== id && !links.isStopped(voter));
}

/** Before 5.8, ioredis does not send its name and version. */
const mayBeIoredis5 = ({ libraryName, libraryVersion }: Client): boolean =>
  /^(ioredis|$)/.test(libraryName) && !(Number.parseInt(libraryVersion, 10) > 5);
const isIoredis5 = (client: Client): boolean => client.libraryName !== '' && mayBeIoredis5(client);
const isDetector = ({ subscriptions }: Client): boolean => subscriptions.channel.has(SWITCH_MASTER);

/**
 * Up to BullMQ 5.81.2, a worker stops for good if its blocking connection is closed while no sentinel names a master.
 * That connection sends only BZPOPMIN. Its name has a prefix, the queue in Base64, and optionally the worker.
 */
const isBullWorker = (client: Client, lastCommand: string | undefined): boolean =>
  lastCommand === 'bzpopmin' && mayBeIoredis5(client) && /:([A-Za-z\d+/=]{4})+(:w:|$)/.test(client.name);

export class Isolation {
  readonly #node: Dependencies;
  #leaderlessSince: number | undefined;
  #isIsolated = false;
  /** The last time at which the other members were known to lack a majority. */
  #noMajorityAt = Number.NEGATIVE_INFINITY;
  #wasLastLeader = false;
  /**
   * The failover detectors of ioredis 5 when this node ceased to lead. A client replaces them when it follows a new
   * leader. Until then it must stay connected, because an announcement during its lookup ends it for good. Only the
   * host links a detector to its client.
   */
  #detectors: Client[] = [];
  /** The clients that are still to be closed. Undefined until this outage has lasted long enough. */
  #remaining: Client[] | undefined;

  constructor(node: Dependencies) {
    this.#node = node;
  }

  get isIsolated(): boolean {
    return this.#isIsolated;
  }

  /** To be called when the leader changes. */
  observeLeader(): void {
    const { connections, replica } = this.#node;
    if (reachesLeader(replica)) {
      this.#leaderlessSince = undefined;
      this.#isIsolated = false;
      this.#remaining = undefined;
      this.#detectors = [];
      this.#wasLastLeader = replica.consensus.leader === replica.id;
    } else if (this.#leaderlessSince === undefined) {
      this.#leaderlessSince = replica.now();
      if (this.#wasLastLeader) this.#detectors = [...connections.byClient.keys()].filter(isDetector).filter(isIoredis5);
    }
  }

  /** To be called every second. */
  tick(now: number): void {
    this.observeLeader();
    const { electionMs, keepConnections, read } = this.#node.options;
    const failoverMs = Math.max(minLeaderlessMs, minLeaderlessElections * electionMs[1]);
    if (!othersMayServe(this.#node.replica)) this.#noMajorityAt = now;
    this.#isIsolated = now - (this.#leaderlessSince ?? now) >= failoverMs;
    // Peers that have just returned get the time to elect a leader.
    if (!this.#isIsolated || now - this.#noMajorityAt < failoverMs) return;
    if (!keepConnections && read !== 'stale') this.#closeConnections();
  }

  /**
   * In-process connections, which include those of the REST API, cannot move to another node. A subscriber of
   * `SWITCH_MASTER` needs this node's announcement of the next leader.
   */
  #closeConnections(): void {
    const { connections, options } = this.#node;
    const detectors = this.#detectors.filter((client) => !connections.isGone(client));
    const waitingHosts = new Set(detectors.map(({ remote }) => hostOf(remote)));
    const mustWait = (client: Client) => isIoredis5(client) && waitingHosts.has(hostOf(client.remote));
    const clients = this.#remaining ?? [...connections.byClient.keys()];
    this.#remaining = clients.filter(mustWait);
    let count = 0;
    for (const client of clients) {
      const connection = connections.byClient.get(client);
      if (client.protocol !== 'resp' || !connection?.takesInput || connection.isEmbedded) continue;
      if (isDetector(client) || mustWait(client)) continue;
      if (isBullWorker(client, connections.activityOf(client).command)) continue;
      connections.closeWhenAnswered(client);
      count++;
    }
    if (count === 0) return;
    const action = `disconnects Redis clients (${count}), so that they try another node`;
    options.log('warn', `this node has no leader and ${action}; --keep-connections prevents this`, {
      event: 'client.disconnected-without-leader',
      count,
      unavailable: true,
    });
  }
}
