/**
 * The members of the cluster: the replicated record `members`, and the steps from one record to the next.
 *
 * Raft identifies members by id alone. This record says which node may speak for an id: its address, and the identity
 * of its data directory. Each change of the membership is a config entry with the whole new record
 * (src/core/store/config.ts). So the newest record in a log is complete by itself, and each snapshot contains the one
 * that was applied last.
 *
 * ```
 *  0  u16  format: 1
 *  2  u16  number of members
 *  4  members, in the order of their ids:
 *      0  u16   id
 *      2  u8    kind
 *      3  u8    reserved: 0
 *      4  u16   length of the address
 *      6  16 B  directory identity; zeros for an invited node
 *     22  address, UTF-8
 * ```
 *
 * Kinds:
 * -  1 `voter`: a voter. During a joint change, one that was no voter before it.
 * -  2 `outgoing`: a voter before the current joint change, which removes it.
 * -  3 `stayingVoter`: a voter before and after the current joint change.
 * -  4 `learner`: receives the log, has no vote.
 * -  8 `invited`: may join.
 * - 10 `replaced`: like 2, but invited to come back with a new directory.
 * - 16 `removed`: may not join.
 *
 * While a membership is joint, every voter from before the change has kind 2, 3 or 10; otherwise no member has.
 *
 * Removed members stay listed until the record is full, and then the oldest make space (`trimmedToFit`).
 *
 * Invariants: an id occurs once. No two members have the same address, except removed ones. If a member lost its
 * directory, a committed entry removes it before its new directory joins, so two directories never count under one id.
 */
import { equalBytes } from '../../../shared/base/bytes.js';
import type { PeerAddress } from '../../config/options.js';
import type { Membership } from '../../raft/types.js';

export const Kind = {
  voter: 1,
  outgoing: 2,
  stayingVoter: 3,
  learner: 4,
  invited: 8,
  replaced: 10,
  removed: 16,
} as const;
export type Kind = (typeof Kind)[keyof typeof Kind];
const kinds: ReadonlySet<number> = new Set(Object.values(Kind));

export interface Member extends PeerAddress {
  readonly kind: Kind;
  /** Directory identity, 16 bytes. */
  readonly identity: Uint8Array;
}
export type Members = readonly Member[];

/** Offsets in the layout above. */
export const MembersOffset = { format: 0, count: 2, members: 4 } as const;
export const MemberOffset = { id: 0, kind: 2, reserved: 3, addressLength: 4, identity: 6, address: 22 } as const;
const MEMBERS_FORMAT = 1;
const IDENTITY_BYTES = 16;
/** The maximum size of the members record, which must also fit into a snapshot's metadata. */
export const maxRecordBytes = 60_000;
const noIdentity = new Uint8Array(IDENTITY_BYTES);

/**
 * An unresolvable placeholder for a restored node's address, until its first membership change records the real one.
 */
export const pendingAddress = 'address-pending.invalid:1';

export function isVoter({ kind }: Member): boolean {
  return kind === Kind.voter || kind === Kind.stayingVoter;
}
/** Whether the member was a voter before the current joint change. */
export function isOutgoing({ kind }: Member): boolean {
  return kind === Kind.outgoing || kind === Kind.stayingVoter || kind === Kind.replaced;
}
/** The member receives the log: it is a voter, an outgoing voter or a learner. */
export function takesPart(member: Member): boolean {
  return isVoter(member) || isOutgoing(member) || member.kind === Kind.learner;
}

/** The first members of a cluster: all are voters. */
export function toInitialMembers(members: readonly (PeerAddress & { readonly identity: Uint8Array })[]): Members {
  return sortedById(members.map(({ id, address, identity }) => ({ id, address, identity, kind: Kind.voter })));
}

export function formatMembers(members: Members): Uint8Array {
  const addresses = members.map(({ address }) => new TextEncoder().encode(address));
  const length = addresses.reduce<number>(
    (sum, address) => sum + MemberOffset.address + address.length,
    MembersOffset.members,
  );
  const bytes = new Uint8Array(length);
  const view = new DataView(bytes.buffer);
  view.setUint16(MembersOffset.format, MEMBERS_FORMAT, true);
  view.setUint16(MembersOffset.count, members.length, true);
  let at: number = MembersOffset.members;
  for (const [i, { id, kind, identity }] of members.entries()) {
    const address = addresses[i]!;
    view.setUint16(at + MemberOffset.id, id, true);
    view.setUint8(at + MemberOffset.kind, kind);
    view.setUint16(at + MemberOffset.addressLength, address.length, true);
    bytes.set(identity, at + MemberOffset.identity);
    bytes.set(address, at + MemberOffset.address);
    at += MemberOffset.address + address.length;
  }
  return bytes;
}

/** Parses a members record. Throws an Error if it is malformed, which no record written by this release is. */
export function parseMembers(bytes: Uint8Array): Members {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  if (bytes.length < MembersOffset.members || view.getUint16(MembersOffset.format, true) !== MEMBERS_FORMAT)
    throw new Error('the record of the members is of an unknown format: it was written by a newer version');
  const count = view.getUint16(MembersOffset.count, true);
  const members: Member[] = [];
  let at: number = MembersOffset.members;
  for (let i = 0; i < count; i++) {
    const end = at + MemberOffset.address;
    if (end > bytes.length) throw new Error(`the record of the members ends before member ${i + 1} of ${count}`);
    const id = view.getUint16(at + MemberOffset.id, true);
    const kind = view.getUint8(at + MemberOffset.kind);
    const addressEnd = end + view.getUint16(at + MemberOffset.addressLength, true);
    const previousId = members.at(-1)?.id ?? 0;
    if (
      id <= previousId ||
      !kinds.has(kind) ||
      view.getUint8(at + MemberOffset.reserved) !== 0 ||
      addressEnd > bytes.length
    )
      throw new Error(`member ${i + 1} of the record of the members is malformed`);
    members.push({
      id,
      kind: kind as Kind,
      identity: bytes.slice(at + MemberOffset.identity, end),
      address: new TextDecoder().decode(bytes.subarray(end, addressEnd)),
    });
    at = addressEnd;
  }
  if (at !== bytes.length) throw new Error('there are bytes behind the last member of the record');
  return members;
}

/** The ids by role, as Raft needs them. */
export function membershipOf(members: Members): Membership {
  const ids = (test: (member: Member) => boolean) => members.filter(test).map(({ id }) => id);
  return { voters: ids(isVoter), outgoing: ids(isOutgoing), learners: ids(({ kind }) => kind === Kind.learner) };
}

/**
 * Returns the Raft membership as seen by the node with this id and data directory. If the record lists another
 * directory under its id, that member is a different node, and this one has no vote. Raft needs at least one voter: if
 * no other is left, a stand-in id that is not this node's takes its place, so that this node never elects itself.
 */
export function membershipFor(members: Members, id: number, identity: Uint8Array): Membership {
  const effectiveMembers = members.filter((member) => member.id !== id || equalBytes(member.identity, identity));
  const membership = membershipOf(effectiveMembers);
  if (membership.voters.length > 0) return membership;
  const standInId = effectiveMembers.find((member) => member.id !== id)?.id ?? (id === 1 ? 2 : 1);
  return { voters: [standInId], outgoing: [], learners: [] };
}

/** Voters and learners, as the node's log messages list them. */
export function describeMembers(members: Members): string {
  const activeMembers = members.filter((member) => isVoter(member) || member.kind === Kind.learner);
  return activeMembers.map((one) => `${one.id}=${one.address}${isVoter(one) ? '' : ' (learner)'}`).join(', ');
}

export function findMember(members: Members, id: number): Member | undefined {
  return members.find((member) => member.id === id);
}

/** The member with this address; removed members do not count. */
export function memberAtAddress(members: Members, address: string): Member | undefined {
  return members.find((member) => member.kind !== Kind.removed && member.address === address);
}

/** Adds a member, or replaces the one with the same id. */
export function withMember(members: Members, member: Member): Members {
  return sortedById([...members.filter(({ id }) => id !== member.id), member]);
}

export function withLearner(members: Members, id: number, address: string, identity: Uint8Array): Members {
  return withMember(members, { id, address, identity, kind: Kind.learner });
}

export function withInvited(members: Members, id: number, address: string): Members {
  return withMember(members, { id, address, identity: noIdentity, kind: Kind.invited });
}

/**
 * Gives members new addresses, all at once, so that they can swap them. Leaves out a move to an address that another
 * member would still have.
 */
export function withAddresses(members: Members, moves: readonly PeerAddress[]): Members {
  const next = members.map((member) => {
    const move = moves.find(({ id }) => id === member.id);
    return move ? { ...member, address: move.address } : member;
  });
  const isAddressFree = ({ id, address }: PeerAddress): boolean =>
    next.every((other) => other.id === id || other.kind === Kind.removed || other.address !== address);
  return moves.every(isAddressFree) ? next : withAddresses(members, moves.filter(isAddressFree));
}

/** Promotes learners to voters. The result is a joint membership, until a second entry ends it (`afterJointChange`). */
export function withPromoted(members: Members, ids: readonly number[]): Members {
  return members.map((member) => {
    if (isVoter(member)) return { ...member, kind: Kind.stayingVoter };
    return ids.includes(member.id) ? { ...member, kind: Kind.voter } : member;
  });
}

/** Removes a member, whose final kind is `finalKind`. If the member is a voter, the result is a joint membership. */
export function withoutMember(members: Members, id: number, finalKind: 'removed' | 'invited'): Members {
  const member = findMember(members, id);
  if (member === undefined) return members;
  if (!isVoter(member)) {
    if (finalKind === 'removed') return withMember(members, { ...member, kind: Kind.removed });
    return withInvited(members, id, member.address);
  }
  return members.map((one) => {
    if (one.id === id) return { ...one, kind: finalKind === 'removed' ? Kind.outgoing : Kind.replaced };
    return isVoter(one) ? { ...one, kind: Kind.stayingVoter } : one;
  });
}

/** The membership after a joint change has ended. */
export function afterJointChange(members: Members): Members {
  return members.map((member) => {
    switch (member.kind) {
      case Kind.stayingVoter:
        return { ...member, kind: Kind.voter };
      case Kind.outgoing:
        return { ...member, kind: Kind.removed };
      case Kind.replaced:
        return { ...member, kind: Kind.invited, identity: noIdentity };
      default:
        return member;
    }
  });
}

/**
 * Drops the oldest removed members until the record fits. The record has no dates, so `recentRemovals` lists the
 * removals that this node has seen, in order. All other removed members count as older, and are dropped lowest id
 * first.
 */
export function trimmedToFit(members: Members, recentRemovals: readonly number[]): Members {
  let excessBytes = formatMembers(members).length - maxRecordBytes;
  if (excessBytes <= 0) return members;
  const removedMembers = members.filter(({ kind }) => kind === Kind.removed);
  const droppedMembers = new Set<Member>();
  for (const member of removedMembers.sort((a, b) => recentRemovals.indexOf(a.id) - recentRemovals.indexOf(b.id))) {
    if (excessBytes <= 0) break;
    droppedMembers.add(member);
    excessBytes -= MemberOffset.address + Buffer.byteLength(member.address);
  }
  return members.filter((member) => !droppedMembers.has(member));
}

/**
 * Whether a record still lists all former members. A record that `trimmedToFit` has trimmed always has more than 60
 * members, even with the longest addresses (300 three-byte characters), and records never shrink otherwise.
 */
export const listsAllFormer = (members: Members): boolean => members.length <= 60;

function sortedById(members: readonly Member[]): Members {
  return [...members].sort((a, b) => a.id - b.id);
}
