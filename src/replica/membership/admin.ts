/**
 * Serves the cluster exchange (src/protocol/cluster.ts): one request a connection. The leader answers it; other nodes
 * answer with the leader's address.
 */

import { toHex } from '../../log/bytes.js';
import {
  type ClusterError,
  ClusterFormatError,
  type ClusterRequest,
  type ClusterStatus,
  type JoinAnswer,
  type JoinRequest,
  type ListedMember,
  type MemberKind,
  parseRequest,
} from '../../protocol/cluster.js';
import type { Raft } from '../../raft/raft.js';
import type { NodeId } from '../../raft/types.js';
import { USERS_VERSION } from '../../store/config.js';
import type { Hello } from '../../transport/types.js';
import type { HandoverHost } from '../health/handover.js';
import { handOver } from '../health/handover.js';
import { hasParameters, PARAMETERS_VERSION } from '../users/secrets.js';
import type { Users } from '../users/users.js';
import { askStatus } from './ask.js';
import {
  addGoal,
  type Changes,
  type Goal,
  joinGoal,
  type KeptScripts,
  limitGoal,
  removeGoal,
  scriptGoal,
  userGoal,
} from './changes.js';
import { originIn } from './incarnations.js';
import { findMember, Kind, type Member, pendingAddress, takesPart } from './members.js';
import type { Rejoining } from './rejoining.js';
import type { Roster } from './roster.js';
import type { Versions } from './versions.js';

/**
 * Raft gives up a transfer after an election time-out. If no other node leads after this time, the transfer has failed.
 */
const transferMs = 3_000;
/** How long a node that asks to join may take to answer the leader. */
const findMs = 2_000;
/** Maximum number of joining nodes that the leader dials at once. Any program can ask to join, and name any address. */
const maxPendingJoins = 16;

interface AdminHost extends HandoverHost {
  readonly roster: Roster;
  readonly rejoining: Pick<Rejoining, 'withholds' | 'isTentative'>;
  readonly links: { readonly up: readonly Hello[] };
  readonly changes: Pick<Changes, 'pendingJoins' | 'add'>;
  readonly versions: Pick<Versions, 'active' | 'mayReach' | 'known'>;
  readonly users: Pick<Users, 'refresh' | 'list'>;
  readonly scripts: { readonly kept: KeptScripts };
  reportOf(id: NodeId): Promise<string>;
}

/** Calls `answer` once, now or later, with one line without its newline. */
export function answerRequest(host: AdminHost, line: string, answer: (line: string) => void): void {
  const reply = (value: object): void => answer(JSON.stringify(value));
  let request: ClusterRequest;
  try {
    request = parseRequest(line);
  } catch (error) {
    if (!(error instanceof ClusterFormatError)) throw error;
    reply(failure(`the request makes no sense: ${error.message}`, null, false));
    return;
  }
  const { raft } = host;
  if (request.request === 'status') reply(status(host));
  else if (request.request === 'report') void host.reportOf(request.id).then(answer);
  else if (request.request === 'backup') reply(failure('a backup needs a connection of its own', null, false));
  else if (raft?.role !== 'leader') reply(elsewhere(host));
  else if (request.request === 'join') join(host, raft, request, reply);
  else if (/^(user|script|limit)$/.test(request.request) && host.rejoining.withholds) reply(notServing);
  else if (/^(user|script)$/.test(request.request) && host.versions.active < USERS_VERSION) reply(withoutUsers(host));
  else if (hasNewHash(request) && host.versions.active < PARAMETERS_VERSION) reply(withoutParameters);
  else if (request.request === 'transfer') void transfer(host, request.to ?? 0, reply);
  else change(host, raft, request, reply);
}

const hasNewHash = (request: ClusterRequest): boolean =>
  request.request === 'user' && request.rules?.some((rule) => rule[0] === '#' && hasParameters(rule.slice(1))) === true;

const notServing = failure('the restored cluster serves once a majority of --peers has joined', null, true);

const withoutParameters = failure(
  `a password hash with parameters needs data version ${PARAMETERS_VERSION}; upgrade all members first`,
  null,
  false,
);

/** A new cluster has its version within a second after all nodes are linked, so the request is worth repeating. */
function withoutUsers({ versions }: AdminHost): ClusterError {
  const isOld = !versions.mayReach(USERS_VERSION);
  const why = isOld
    ? 'a member of the cluster runs an older program, which knows no users; upgrade all members first'
    : 'a cluster has users once its leader is linked to all members; start those that do not run';
  return failure(why, null, !isOld);
}

function failure(error: string, leader: string | null, again: boolean): ClusterError {
  return { error, leader, again };
}

/**
 * Admits a node only after the leader has reached it at its address. A node that the others cannot reach would be of no
 * use, and a new node must not take the place of one that is still running.
 */
function join(host: AdminHost, raft: Raft, request: JoinRequest, reply: (value: object) => void): void {
  const { id, address, identity } = request;
  const verdict = goalOf(host, raft, request)(host.roster.members);
  if (raft.membership.committed && verdict.kind === 'refused' && !verdict.again) {
    reply(failure(verdict.error, null, false));
    return;
  }
  const { pendingJoins } = host.changes;
  if (pendingJoins.has(address) || pendingJoins.size >= maxPendingJoins) {
    const busy = pendingJoins.has(address)
      ? `is looking for node ${id} at ${address} already`
      : 'is looking for others';
    reply(failure(`the leader ${busy}, ask again`, null, true));
    return;
  }
  pendingJoins.add(address);
  askStatus(host.env, address, findMs, (found, failed) => {
    pendingJoins.delete(address);
    if (found?.id === id && found.folder === identity) {
      const { active } = host.versions;
      if (active <= found.newestVersion && active >= found.oldestVersion) change(host, raft, request, reply);
      else
        reply(
          failure(`the cluster is at version ${active}, which the program of node ${id} does not know`, null, false),
        );
      return;
    }
    const reason = found ? `${address} is another node` : failed;
    reply(failure(`node ${id} is not found at its address by the leader: ${reason}`, null, true));
  });
}

/** Refuses the request, and names the leader if this node knows it. */
function elsewhere({ id, raft, roster }: AdminHost): ClusterError {
  if (!raft) return failure(`node ${id} belongs to no cluster yet`, null, true);
  const leader = raft.leader === id ? undefined : findMember(roster.members, raft.leader);
  if (!leader) return failure(`node ${id} does not lead, and knows of no leader`, null, true);
  return failure(`node ${id} does not lead, node ${leader.id} does`, leader.address, true);
}

type Change = Exclude<ClusterRequest, { readonly request: 'status' | 'report' | 'transfer' | 'backup' }>;

function change(host: AdminHost, raft: Raft, request: Change, reply: (value: object) => void): void {
  host.changes.add(goalOf(host, raft, request), (outcome) => {
    if (outcome.ok) reply(answerTo(host, request));
    else if (host.raft?.role !== 'leader' && outcome.again) reply(elsewhere(host));
    else reply(failure(outcome.error, null, outcome.again));
  });
  host.wake();
}

/**
 * The answer to a request that is done. For `add` it includes the member's kind, because the node may have been a
 * member already.
 */
function answerTo(host: AdminHost, request: Change): object {
  if (request.request === 'join') return joinAnswer(host);
  if (request.request === 'user' || request.request === 'script')
    return { done: true, index: host.raft?.membership.index ?? 0 };
  if (request.request !== 'add') return { done: true };
  const member = findMember(host.roster.members, request.id);
  return { done: true, kind: kindNames[member && takesPart(member) ? member.kind : Kind.invited] };
}

function goalOf({ id: own, env, store, users, scripts }: AdminHost, raft: Raft, request: Change): Goal {
  if (request.request === 'limit') return limitGoal(store, request.bytes);
  if (request.request === 'user') {
    const listNow = () => {
      users.refresh();
      return users.list;
    };
    return userGoal(listNow, request.name, request.rules);
  }
  if (request.request === 'script') {
    const source = request.source && Buffer.from(request.source, 'base64').toString('latin1');
    return scriptGoal(() => scripts.kept, source);
  }
  const { id } = request;
  if (request.request === 'remove') return removeGoal(raft, own, id);
  if (request.request === 'add') return addGoal(id, request.address);
  const identity = Uint8Array.from(Buffer.from(request.identity, 'hex'));
  return joinGoal(raft, own, id, request.address, identity, env.network.tls?.isRequired);
}

async function transfer(host: AdminHost, to: NodeId, reply: (value: object) => void): Promise<void> {
  if (to === host.id) {
    reply({ leader: host.id });
    return;
  }
  const outcome = await handOver(host, to, transferMs);
  reply(outcome.ok ? { leader: outcome.leader } : failure(outcome.error, null, false));
}

function joinAnswer({ id, address, log, roster }: AdminHost): JoinAnswer {
  const { clusterId, members } = log.founding!;
  const here = (member: Member) => ({ id: member.id, address: member.id === id ? address : member.address });
  return {
    cluster: toHex(clusterId),
    founding: members.map((member) => ({
      id: member.id,
      address: member.id === id && member.address === pendingAddress ? address : member.address,
      identity: toHex(member.identity),
    })),
    members: roster.members.filter(takesPart).map(here),
  };
}

const kindNames: Readonly<Record<Kind, MemberKind>> = {
  [Kind.voter]: 'voter',
  [Kind.stayingVoter]: 'voter',
  [Kind.outgoing]: 'outgoing',
  [Kind.replaced]: 'outgoing',
  [Kind.learner]: 'learner',
  [Kind.invited]: 'invited',
  [Kind.removed]: 'removed',
};

function status({ id, address, log, store, rejoining, raft, roster, versions, links }: AdminHost): ClusterStatus {
  const lastIndex = log.damaged ? 0 : log.lastIndex();
  const list = (member: Member): ListedMember => ({
    id: member.id,
    address: member.id === id && takesPart(member) ? address : member.address,
    kind: kindNames[member.kind],
    identity: toHex(member.identity),
  });
  return {
    id,
    folder: toHex(log.folder.identity),
    cluster: log.founding ? toHex(log.founding.clusterId) : null,
    leader: raft?.leader || null,
    term: raft?.term ?? 0,
    asOf: roster.asOf,
    committed: raft?.membership.committed ?? false,
    version: versions.active,
    oldestVersion: versions.known.oldest,
    newestVersion: versions.known.newest,
    members: roster.members.map(list),
    address,
    blank: roster.members.length === 1 && store.applied === log.lastIndex() && !originIn(store, log.folder.identity),
    tentative: rejoining.isTentative,
    position: {
      term: log.vote.term,
      lastTerm: lastIndex === 0 ? 0 : (log.term(lastIndex) ?? 0),
      lastIndex,
      links: links.up.map((peer) => ({ id: peer.id, address: peer.address, nonce: peer.nonce })),
    },
  };
}
