/** Explains to the user of `distributed status` why a cluster has no leader, and what to do about it. */

import type { NodeStatus } from '../../node/server/clients/status.js';

/** What the explanation needs of a member. It has no status if it does not answer. */
interface Member {
  readonly id: number;
  readonly voter: boolean;
  readonly status?: Pick<NodeStatus, 'leader' | 'term' | 'cluster'>;
}

/** Whether the node runs on a data directory that belongs to no cluster. Such a node answers, but cannot vote. */
export const isEmptyNode = (status: Pick<NodeStatus, 'cluster'> | undefined): boolean => status?.cluster === null;

const nodeList = (members: readonly Member[]): string => `node ${members.map(({ id }) => id).join(', ')}`;

/** Returns an error text if no member knows a leader. A known leader implies a majority, or it would step down. */
export function describeMissingLeader(members: readonly Member[]): string | undefined {
  const answering = members.filter(({ status }) => status);
  if (answering.some(({ status }) => status?.leader)) return undefined;
  if (answering.length > 0 && answering.every(({ status }) => isEmptyNode(status)))
    return (
      `no leader: no cluster is known to ${nodeList(answering)}; for a new cluster, start all nodes with the same ` +
      '--peers and none with --join; for an existing one, start its members, and name one in --at'
    );
  const voters = members.filter(({ voter }) => voter);
  const majority = Math.floor(voters.length / 2) + 1;
  const reachable = voters.filter(({ status }) => status);
  // Before the first election, an empty member has lost nothing: it is about to receive the bootstrap record.
  const hasBegun = answering.some(({ status }) => status!.term > 0);
  const empty = hasBegun ? reachable.filter(({ status }) => isEmptyNode(status)) : [];
  if (reachable.length - empty.length >= majority)
    return 'no leader at present: none of the members that answer knows of one';
  if (empty.length === 0)
    return `no leader: ${reachable.length} of ${voters.length} members reachable, and a majority is ${majority}`;
  const count = `${reachable.length - empty.length} of ${voters.length} members reachable with their data`;
  const cause = `the data directory of ${nodeList(empty)} is empty`;
  return `no leader: ${count}, and a majority is ${majority}; ${cause}; ${remedy(voters, empty, majority)}`;
}

/** Advises a recovery, which may lose writes, only if starting the members that are down cannot help. */
function remedy(voters: readonly Member[], empty: readonly Member[], majority: number): string {
  if (voters.length - empty.length >= majority) return `start ${nodeList(voters.filter(({ status }) => !status))}`;
  return (
    'start each member on its old directory; if that is lost for good, stop a member that has its data, and run: ' +
    'distributed recover --data-dir FOLDER'
  );
}
