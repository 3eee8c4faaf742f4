/** Changes of users, which the leader makes. Any node takes them, and asks the leader over its link. */

import { type ClusterRequest, encodeRequest } from '../../protocol/cluster.js';
import type { NodeId } from '../../raft/types.js';
import type { Consensus } from '../../replica/consensus.js';
import type { PartHost } from '../../replica/host.js';
import type { Roster } from '../../replica/membership/roster.js';
import type { Peers } from '../../replica/peers/peer-requests.js';
import type { Users } from '../../replica/users/users.js';

/** How long a node looks for a leader that answers. */
const patienceMs = 10_000;
const pauseMs = 50;

export interface AdministrationHost extends PartHost {
  readonly peers: Peers;
  readonly consensus: Pick<Consensus, 'leader'>;
  readonly roster: Pick<Roster, 'peers'>;
  readonly users: Pick<Users, 'until'>;
  statusReply(): string;
  /** A request of the cluster exchange from an administrator. */
  answerRequest(line: string, answer: (line: string) => void): void;
}

/** Registers the questions that another member asks for an administrator. */
export function answerAdministration(host: AdministrationHost): void {
  const { peers } = host;
  const bytesOf = (text: string): string => Buffer.from(text).toString('latin1');
  peers.on('report', () => reportOf(host, host.id).then(bytesOf));
  peers.on('users', ([, index]) => host.users.until(Number(index)).then(() => 1));
  peers.on('cluster', ([, text]) => {
    const line = Buffer.from(text!, 'latin1').toString();
    return new Promise((resolve) => host.answerRequest(line, (answer) => resolve(bytesOf(answer))));
  });
}

interface Answer {
  readonly error?: string;
  readonly again?: boolean;
  /** The entry by which the change is in force. */
  readonly index?: number;
}

/** Sends a request of the cluster exchange to the leader, whichever node that is. Resolves with its answer, a line. */
export async function askLeader(
  node: AdministrationHost,
  request: ClusterRequest,
  patience = patienceMs,
): Promise<string> {
  const line = encodeRequest(request).trimEnd();
  const deadline = node.now() + patience;
  for (;;) {
    const answer = await askOnce(node, line);
    const { error, again } = JSON.parse(answer) as Answer;
    if (error === undefined || !again || node.now() >= deadline) return answer;
    await new Promise((resolve) => void node.env.timers.after(pauseMs, () => resolve(undefined)));
  }
}

async function askOnce(node: AdministrationHost, line: string): Promise<string> {
  const { leader } = node.consensus;
  if (leader === node.id) return new Promise((resolve) => node.answerRequest(line, resolve));
  const answer =
    leader === 0 ? undefined : await node.peers.askOne(leader, ['cluster', Buffer.from(line).toString('latin1')]);
  if (typeof answer === 'string') return Buffer.from(answer, 'latin1').toString();
  const error = leader === 0 ? 'no leader is known here' : 'the leader gives no answer';
  return JSON.stringify({ error, leader: null, again: true });
}

/** The reply to STATUS of a member, or why there is none, as JSON. */
export async function reportOf(node: AdministrationHost, id: NodeId): Promise<string> {
  if (id === node.id) return node.statusReply();
  const report = await node.peers.askOne(id, ['report']);
  if (typeof report === 'string') return Buffer.from(report, 'latin1').toString();
  return JSON.stringify({ error: `node ${node.id} has no answer from node ${id}`, leader: null, again: false });
}

/**
 * Changes a user by rules, or removes it (`rules`: undefined). Resolves when that is in force on every member that can
 * be reached, with the ids of the others, or with the reason why it has failed.
 */
export async function changeUser(
  node: AdministrationHost,
  by: string,
  name: string,
  rules: readonly string[] | undefined,
): Promise<string | readonly number[]> {
  const answer = await askLeader(node, { request: 'user', name, ...(rules && { rules }) });
  const { error, index = 0 } = JSON.parse(answer) as Answer;
  if (error !== undefined) return error;
  const what = `user ${name} was ${rules ? 'changed' : 'removed'}`;
  node.options.log('info', `${what} by ${by}`, { event: 'user.changed', user: name, by, removed: !rules });
  await node.users.until(index);
  const others = node.roster.peers.map(({ id }) => id);
  const confirmed = await Promise.all(others.map((id) => node.peers.askOne(id, ['users', String(index)])));
  const late = others.filter((_, i) => confirmed[i] === undefined);
  if (late.length > 0)
    node.options.log('warn', `${what}, ${unconfirmed(late)}`, { event: 'user.change-unconfirmed', user: name });
  return late;
}

export const unconfirmed = (ids: readonly number[]): string =>
  `but node ${ids.join(' and ')} has not confirmed this yet`;
