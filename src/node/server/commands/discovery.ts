/**
 * How Redis clients find another node: `CLUSTER` for those that are made for Redis Cluster, `SENTINEL` for those
 * that ask sentinels. Both report the actual members.
 *
 * Every node serves every key. Clients see one range of slots, of which the leader is the master and the others are
 * replicas, so they send their writes to the leader. They may send them to any other node too.
 *
 * Clients ask after losing their node, which may have been the leader. Naming a dead leader would make them retry it
 * for a long time, and an error would make them back off. So the answer waits until a leader can be reached.
 *
 * A client whose node is frozen loses no connection, and some never ask twice. They listen to Sentinel's events.
 */

import { Failure, Fields, ok, type Reply, VerbatimText } from '../../../execution/commands/replies/reply.js';
import type { Client } from '../../../execution/executor/client.js';
import type { Timer } from '../../../shared/env/env.js';
import { isMasterName, NEW_REPLICA, SWITCH_MASTER } from '../../../shared/protocol/sentinel.js';
import { members } from '../clients/status.js';
import { reachesLeader } from '../isolation.js';
import type { CommandHost, Handler, Request, Subcommands } from './handler.js';
import { keySlot, SLOTS } from './slots.js';

interface MemberInfo {
  readonly id: string;
  readonly host: string;
  readonly port: number;
  readonly isMaster: boolean;
  readonly isSelf: boolean;
  /** Whether this node can reach the member. */
  readonly isUp: boolean;
}

/** The error while no leader is known. Clients retry, or ask another node. */
const noLeader = new Failure('CLUSTERDOWN no leader is known here now; nothing was done');

/** Lists the members, leader first. Returns undefined if no leader is known. */
function memberInfos(node: CommandHost): readonly MemberInfo[] | undefined {
  const leader = node.replica.consensus.leader;
  const listedMembers = members(node).map(({ id, address }) => {
    const colon = address.lastIndexOf(':');
    const host = address.slice(0, colon).replace(/^\[|\]$/g, '');
    return {
      id: id.toString(16).padStart(40, '0'),
      host,
      port: Number(address.slice(colon + 1)),
      isMaster: id === leader,
      isSelf: id === node.replica.id,
      isUp: id === node.replica.id || node.replica.links.isUp(id),
    };
  });
  return listedMembers.some(({ isMaster }) => isMaster)
    ? listedMembers.sort((a, b) => Number(b.isMaster) - Number(a.isMaster))
    : undefined;
}

/** How often a node checks whether there is a leader, ms. */
const pollMs = 10;

/** A node without a leader for this many election timeouts is cut off, so its clients should try another. */
const maxElections = 3;

/** Each node's current poll for a leader. It is shared, because thousands of clients may wait during an election. */
const leaderPolls = new WeakMap<CommandHost, Promise<void>>();

/** Resolves when this node can reach a leader, or after `maxElections` election timeouts. */
function waitForLeader(node: CommandHost): Promise<void> {
  const poll = leaderPolls.get(node) ?? pollForLeader(node).finally(() => leaderPolls.delete(node));
  leaderPolls.set(node, poll);
  return poll;
}

async function pollForLeader(node: CommandHost): Promise<void> {
  const { env, options } = node;
  const deadline = node.replica.now() + maxElections * options.electionMs[1];
  while (!reachesLeader(node.replica) && node.replica.now() < deadline)
    await new Promise((resolve) => void env.timers.after(pollMs, () => resolve(undefined)));
}

/** Makes a handler that waits for a leader, and then builds its reply from the member list. */
function withMembers(
  buildReply: (allMembers: readonly MemberInfo[], request: Request) => Reply,
  noLeaderReply: Reply = noLeader,
): Handler {
  return async (request) => {
    await waitForLeader(request.node);
    const allMembers = memberInfos(request.node);
    return allMembers ? buildReply(allMembers, request) : noLeaderReply;
  };
}

// CLUSTER

function slots(allMembers: readonly MemberInfo[]): Reply {
  const listedMembers = allMembers.filter(({ isMaster, isUp }) => isMaster || isUp);
  return [[0, SLOTS - 1, ...listedMembers.map(({ host, port, id }) => [host, port, id, []])]];
}

function shards(allMembers: readonly MemberInfo[]): Reply {
  const nodes = allMembers.map(
    ({ id, host, port, isMaster, isUp }) =>
      new Fields([
        ['id', id],
        ['port', port],
        ['ip', host],
        ['endpoint', host],
        ['role', isMaster ? 'master' : 'replica'],
        ['replication-offset', 0],
        ['health', isUp ? 'online' : 'fail'],
      ]),
  );
  return [
    new Fields([
      ['slots', [0, SLOTS - 1]],
      ['nodes', nodes],
    ]),
  ];
}

function nodes(allMembers: readonly MemberInfo[]): Reply {
  const master = allMembers[0]!.id;
  const lines = allMembers.map(({ id, host, port, isMaster, isSelf, isUp }) => {
    const flags = `${isSelf ? 'myself,' : ''}${isMaster ? 'master' : 'slave'}${isUp ? '' : ',fail'}`;
    const range = isMaster ? ` 0-${SLOTS - 1}` : '';
    return `${id} ${host}:${port}@${port} ${flags} ${isMaster ? '-' : master} 0 0 1 ${isUp ? '' : 'dis'}connected${range}\n`;
  });
  return new VerbatimText(lines.join(''));
}

function clusterInfo({ node }: Request): Reply {
  const allMembers = memberInfos(node);
  const lines = [
    `cluster_state:${allMembers ? 'ok' : 'fail'}`,
    `cluster_slots_assigned:${SLOTS}`,
    `cluster_slots_ok:${allMembers ? SLOTS : 0}`,
    'cluster_slots_pfail:0',
    `cluster_slots_fail:${allMembers ? 0 : SLOTS}`,
    `cluster_known_nodes:${members(node).length}`,
    'cluster_size:1',
    `cluster_current_epoch:${node.replica.raft?.term ?? 0}`,
    `cluster_my_epoch:${node.replica.raft?.term ?? 0}`,
  ];
  return new VerbatimText(`${lines.join('\r\n')}\r\n`);
}

export const clusterCommands: Subcommands = {
  info: clusterInfo,
  slots: withMembers(slots),
  shards: withMembers(shards),
  nodes: withMembers(nodes),
  myid: ({ node }) => node.replica.id.toString(16).padStart(40, '0'),
  keyslot: ({ args }) => keySlot(args[2]!),
};

// SENTINEL. There is one master, and it has whatever name the client asks for. If a client names none, it has
// that of the option `masterName`.

type Field = readonly [name: string, value: string];

function sentinelFields(
  { host, port, id, isUp }: MemberInfo,
  name: string,
  kind: string,
  extraFields: readonly Field[] = [],
): Reply {
  return new Fields([
    ['name', name],
    ['ip', host],
    ['port', String(port)],
    ['runid', id],
    ['flags', isUp ? kind : `${kind},s_down,disconnected`],
    ['link-pending-commands', '0'],
    ['link-refcount', '1'],
    ...extraFields,
  ]);
}

function master(allMembers: readonly MemberInfo[], name: string): Reply {
  const others = String(allMembers.length - 1);
  return sentinelFields(allMembers[0]!, name, 'master', [
    ['quorum', '1'],
    ['num-slaves', others],
    ['num-other-sentinels', others],
  ]);
}

/**
 * Returns the leader's address, and remembers the master name that the client used. Jedis then subscribes on the same
 * connection, and ignores failover events for any other name.
 */
function masterAddress([leader]: readonly MemberInfo[], { client, args }: Request): Reply {
  client.masterName = isMasterName(args[2]) ? args[2] : undefined;
  return [leader!.host, String(leader!.port)];
}

function replicas(allMembers: readonly MemberInfo[]): Reply {
  return allMembers
    .filter(({ isMaster }) => !isMaster)
    .map((member) => sentinelFields(member, `${member.host}:${member.port}`, 'slave'));
}

function sentinels(allMembers: readonly MemberInfo[]): Reply {
  return allMembers.filter(({ isSelf }) => !isSelf).map((member) => sentinelFields(member, member.id, 'sentinel'));
}

/** Sentinel's error for a master that it cannot name. Clients then ask the next sentinel. */
const unknownMaster = new Failure('IDONTKNOW this node cannot reach a leader; ask another node');

/** Like `withMembers`, but an isolated node answers at once. */
function lookup(buildReply: Parameters<typeof withMembers>[0], noLeaderReply?: Reply): Handler {
  const waitAndReply = withMembers(buildReply, noLeaderReply);
  return (request) => (request.node.isolation.isIsolated ? (noLeaderReply ?? unknownMaster) : waitAndReply(request));
}

export const sentinelCommands: Subcommands = {
  'get-master-addr-by-name': lookup(masterAddress),
  master: lookup((allMembers, { args }) => master(allMembers, args[2]!)),
  // Without a leader, reply with an empty list: redis-py then tries the next sentinel, unlike after an error.
  masters: lookup((allMembers, { node }) => [master(allMembers, node.options.masterName)], []),
  replicas: lookup(replicas),
  slaves: lookup(replicas),
  sentinels: lookup(sentinels),
  ping: () => ok,
};

/**
 * How long a node waits before it announces a new leader. Clients that have lost their connection are asking for the
 * leader meanwhile, and ioredis 5 gives up permanently if the announcement interrupts that.
 */
const announceAfterMs = 500;
/**
 * The same after isolation, when no lookup waits at this node. By then, ioredis pauses for a second between lookups,
 * and may wait for another second for a sentinel that does not respond.
 */
const announceAfterIsolationMs = announceAfterMs + 2_000;

/** Publishes Sentinel's events of a failover to the subscribers of this node when it learns of another leader. */
export class LeaderAnnouncer {
  readonly #node: CommandHost;
  /** The last leader that this node has known. */
  #leader: MemberInfo | undefined;
  #timer: Timer | undefined;
  #wasIsolated = false;

  constructor(node: CommandHost) {
    this.#node = node;
  }

  /**
   * Announces a new leader. Called on a leader change, and every second, as the leader's address may be known later.
   */
  tick(): void {
    const node = this.#node;
    const [oldLeader, leader] = [this.#leader, memberInfos(node)?.[0]];
    this.#wasIsolated ||= node.isolation.isIsolated;
    if (!leader) return;
    const delayMs = this.#wasIsolated ? announceAfterIsolationMs : announceAfterMs;
    this.#wasIsolated = node.isolation.isIsolated;
    this.#leader = leader;
    if (!oldLeader || (oldLeader.host === leader.host && oldLeader.port === leader.port)) return;
    this.#timer?.cancel();
    this.#timer = node.env.timers.after(delayMs, () => node.replica.guard(() => this.#announce(oldLeader, leader)));
  }

  #announce(oldLeader: MemberInfo, leader: MemberInfo): void {
    const { pubsub, options } = this.#node;
    const nameFor = ({ masterName }: Client): string => masterName ?? options.masterName;
    const [from, to] = [oldLeader, leader].map(({ host, port }) => `${host} ${port}`);
    pubsub.announce(SWITCH_MASTER, (client) => `${nameFor(client)} ${from} ${to}`);
    pubsub.announce(
      NEW_REPLICA,
      (client) => `slave ${oldLeader.host}:${oldLeader.port} ${from} @ ${nameFor(client)} ${to}`,
    );
  }
}

// ROLE. The offset of this node is its applied index; those of the others are 0, as in CLUSTER SHARDS.

export function role({ node }: Request): Reply {
  const [leader, ...others] = memberInfos(node) ?? [];
  const offset = node.replica.store.applied;
  if (!leader) return ['slave', '?', 0, 'connect', -1];
  if (!leader.isSelf) return ['slave', leader.host, leader.port, leader.isUp ? 'connected' : 'connect', offset];
  return ['master', offset, others.filter(({ isUp }) => isUp).map(({ host, port }) => [host, String(port), '0'])];
}
