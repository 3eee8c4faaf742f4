/** Changes to users. Any node accepts a change, and forwards it to the leader over its peer link. */

import type { NodeOptions } from '../../../core/config/options.js';
import type { NodeId } from '../../../core/raft/types.js';
import type { ReplicaApi } from '../../../core/replica/api.js';
import { toLatin1 } from '../../../shared/base/latin1.js';
import type { Env } from '../../../shared/env/env.js';
import { type ClusterRequest, encodeRequest } from '../../../shared/protocol/cluster.js';

interface Dependencies {
  readonly env: Env;
  readonly options: NodeOptions;
  readonly replica: ReplicaApi;
  answerRequest(line: string, answer: (line: string) => void): void;
  statusReply(): string;
}

/** How long a node looks for a leader that answers. */
const defaultTimeoutMs = 10_000;
const retryPauseMs = 50;

/** Registers the handlers for administrative requests that other members relay. */
export function registerAdminHandlers(node: Dependencies): void {
  const { peers } = node.replica;
  peers.on('report', () => reportOf(node, node.replica.id).then(toLatin1));
  peers.on('users', ([index]) => node.replica.users.waitUntilApplied(Number(index)).then(() => 1));
  peers.on('cluster', ([text]) => {
    const line = Buffer.from(text, 'latin1').toString();
    return new Promise((resolve) => node.answerRequest(line, (answer) => resolve(toLatin1(answer))));
  });
}

interface Answer {
  readonly error?: string;
  readonly again?: boolean;
  /** The index of the entry that made the change. */
  readonly index?: number;
}

/** Sends a request of the cluster exchange to the leader, whichever node that is. Resolves with its answer, a line. */
export async function askLeader(
  node: Dependencies,
  request: ClusterRequest,
  timeoutMs = defaultTimeoutMs,
): Promise<string> {
  const line = encodeRequest(request).trimEnd();
  const deadline = node.replica.now() + timeoutMs;
  for (;;) {
    const answer = await askOnce(node, line);
    const { error, again } = JSON.parse(answer) as Answer;
    if (error === undefined || !again || node.replica.now() >= deadline) return answer;
    await new Promise((resolve) => void node.env.timers.after(retryPauseMs, () => resolve(undefined)));
  }
}

async function askOnce(node: Dependencies, line: string): Promise<string> {
  const { leader } = node.replica.consensus;
  if (leader === node.replica.id) return new Promise((resolve) => node.answerRequest(line, resolve));
  const answer =
    leader === 0
      ? undefined
      : await node.replica.peers.askOne(leader, ['cluster', Buffer.from(line).toString('latin1')]);
  if (typeof answer === 'string') return Buffer.from(answer, 'latin1').toString();
  const error = leader === 0 ? 'no leader is known here' : 'the leader gives no answer';
  return JSON.stringify({ error, leader: null, again: true });
}

/** Fetches a member's STATUS reply, or an error, as JSON. */
export async function reportOf(node: Dependencies, id: NodeId): Promise<string> {
  if (id === node.replica.id) return node.statusReply();
  const report = await node.replica.peers.askOne(id, ['report']);
  if (typeof report === 'string') return Buffer.from(report, 'latin1').toString();
  return JSON.stringify({ error: `node ${node.replica.id} has no answer from node ${id}`, leader: null, again: false });
}

/**
 * Applies ACL rules to a user, or removes the user if `rules` is undefined. Waits until all reachable members enforce
 * the change. Resolves with the ids of the unreachable members, or with an error message.
 */
export async function changeUser(
  node: Dependencies,
  by: string,
  name: string,
  rules: readonly string[] | undefined,
): Promise<string | readonly number[]> {
  const answer = await askLeader(node, { request: 'user', name, ...(rules && { rules }) });
  const { error, index = 0 } = JSON.parse(answer) as Answer;
  if (error !== undefined) return error;
  const changeText = `user ${name} was ${rules ? 'changed' : 'removed'}`;
  node.options.log('info', `${changeText} by ${by}`, { event: 'user.changed', user: name, by, removed: !rules });
  await node.replica.users.waitUntilApplied(index);
  const peerIds = node.replica.roster.peers.map(({ id }) => id);
  const confirmations = await Promise.all(peerIds.map((id) => node.replica.peers.askOne(id, ['users', `${index}`])));
  const unconfirmedIds = peerIds.filter((_, i) => confirmations[i] === undefined);
  if (unconfirmedIds.length > 0)
    node.options.log('warn', `${changeText}, ${unconfirmedNote(unconfirmedIds)}`, {
      event: 'user.change-unconfirmed',
      user: name,
    });
  return unconfirmedIds;
}

export const unconfirmedNote = (ids: readonly number[]): string =>
  `but node ${ids.join(' and ')} has not confirmed this yet`;
