/** The warnings about slow and cut-off members, which the log, both status commands and the web page share. */

export interface SlowMember {
  readonly id: number;
  /** What is slow, and by how much. */
  readonly text: string;
}

/** The part of STATUS that tells of other members. */
interface MemberStatus {
  readonly id: number;
  readonly role: string;
  readonly term: number;
  readonly leader: number | null;
  readonly disk?: { readonly full: boolean };
  readonly members: readonly { readonly id: number; readonly voter: boolean }[];
  readonly slowMembers?: readonly SlowMember[];
}

/** Says whether the cluster can lose a member. The arguments count voters; slow ones are among the working ones. */
export function describeTolerance(voters: number, working: number, slow: number): string {
  const majority = Math.floor(voters / 2) + 1;
  if (working <= majority) return 'the cluster cannot lose another member';
  const cost = working - slow > majority ? '' : ', but without a healthy one, every request would be slow';
  return `the cluster can still lose a member${cost}`;
}

/** Names the members that are cut off from a working leader, or that it finds slow. */
export function memberWarnings(statuses: readonly MemberStatus[]): string[] {
  const [leader] = statuses.filter(({ role }) => role === 'leader').sort((a, b) => b.term - a.term);
  if (!leader) return [];
  const voterIds = leader.members.flatMap(({ id, voter }) => (voter ? id : []));
  const voters = statuses.filter(({ id }) => voterIds.includes(id));
  const working = voters.filter((status) => status.leader !== null);
  // A node in term 0 has an empty data directory, which is reported elsewhere.
  const cutOff = voters.filter((status) => status.leader === null && status.term > 0);
  const named = [leader, ...working].find(({ slowMembers }) => slowMembers)?.slowMembers ?? [];
  const slow = named.filter(({ id }) => working.some((status) => status.id === id));
  const noContact = `it does not hear from node ${leader.id}, which leads`;
  const tolerance = describeTolerance(voterIds.length, working.length, slow.length);
  return [
    ...cutOff.map(({ id, disk }) => `node ${id} is cut off: ${disk?.full ? 'its disk is full' : noContact}`),
    ...slow.map(({ text }) => text),
  ].map((text) => `${text}; ${tolerance}`);
}
