/**
 * A node that has had no leader for longer than a failover takes is isolated: the other members may be serving without
 * it. Redis clients look for another node only when their connection closes, and subscribers would notice nothing.
 *
 * Invariants:
 * - The node closes its RESP connections once for each outage. A client that comes back has no better node.
 * - Each command is either answered or not run, so a client that resends the unanswered ones repeats no write.
 */

import type { NodeOptions } from '../config/options.js';
import type { Client } from '../executor/client.js';
import { SWITCH_MASTER } from '../protocol/sentinel.js';
import type { ReplicaApi } from '../replica/api.js';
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

export const reachesLeader = ({ consensus, id, links }: ReplicaApi): boolean =>
  consensus.leader === id || links.isUp(consensus.leader);

const isIoredis5 = ({ libraryName, libraryVersion }: Client): boolean =>
  libraryName.startsWith('ioredis') && !(Number.parseInt(libraryVersion, 10) > 5);
const originOf = (client: Client): string => `${hostOf(client.remote)} ${isIoredis5(client)}`;

/**
 * A worker of BullMQ 5 stops for good if its blocking connection is closed while no sentinel names a master. BullMQ
 * names that connection by its prefix, its queue in Base64, and optionally its worker.
 */
const isBullWorker = ({ name, libraryName }: Client): boolean =>
  /^(ioredis|$)/.test(libraryName) && /:([A-Za-z\d+/=]{4})+(:w:|$)/.test(name);

/**
 * ioredis with `failoverDetector` listens to every sentinel, and so leaves a former leader once there is a new one.
 * Closing would harm version 5, which can have an unhandled rejection if it reconnects while sentinels restart. Only
 * the host links a detector to its client, so the other version 5 clients of that host are spared too.
 */
function clientsThatFollowLeader(clients: readonly Client[]): Client[] {
  const origins = new Set(
    clients.filter(({ subscriptions }) => subscriptions.channel.has(SWITCH_MASTER)).map(originOf),
  );
  return clients.filter((client) => isIoredis5(client) && origins.has(originOf(client)));
}

export class Isolation {
  readonly #node: Dependencies;
  #leaderlessSince: number | undefined;
  #isIsolated = false;
  #wasLastLeader = false;

  constructor(node: Dependencies) {
    this.#node = node;
  }

  get isIsolated(): boolean {
    return this.#isIsolated;
  }

  /** To be called when the leader changes. */
  observeLeader(): void {
    const { replica } = this.#node;
    if (reachesLeader(replica)) {
      this.#leaderlessSince = undefined;
      this.#isIsolated = false;
      this.#wasLastLeader = replica.consensus.leader === replica.id;
    } else this.#leaderlessSince ??= replica.now();
  }

  /** To be called every second. */
  tick(now: number): void {
    this.observeLeader();
    const { electionMs, keepConnections, read } = this.#node.options;
    const leaderlessMs = now - (this.#leaderlessSince ?? now);
    if (this.#isIsolated || leaderlessMs < Math.max(minLeaderlessMs, minLeaderlessElections * electionMs[1])) return;
    this.#isIsolated = true;
    if (!keepConnections && read !== 'stale') this.#closeConnections();
  }

  /** In-process connections, which include those of the REST API, cannot move to another node. */
  #closeConnections(): void {
    const { connections, options } = this.#node;
    const spared = new Set(this.#wasLastLeader ? clientsThatFollowLeader([...connections.byClient.keys()]) : []);
    let count = 0;
    for (const [client, { isEmbedded, takesInput }] of connections.byClient) {
      if (client.protocol !== 'resp' || isEmbedded || !takesInput || spared.has(client) || isBullWorker(client))
        continue;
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
