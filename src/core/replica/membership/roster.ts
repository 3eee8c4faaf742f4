/**
 * The members of the cluster as this node knows them, and which peers it connects to and accepts because of that. The
 * newest record of the members in the log is in force, committed or not (dissertation §4.1).
 *
 * Raft identifies a node by its id alone. The roster makes sure that only the data directory in the record can speak
 * for an id: it validates each link, and refuses a pair of id and directory identity that the record does not list.
 * There are two exceptions:
 *
 * - *Strangers* are members of this cluster whose log may have a newer membership than this node's. If a node that was
 *   away while the members changed accepted only those it knows, no leader could ever send it the log. It takes only
 *   requests from a stranger: votes, appends, heartbeats (dissertation §4.2.2) and snapshots. It ignores a stranger's
 *   answers, so they decide nothing.
 * - *Leavers* are members that were removed a moment ago, and still have to receive the entry that says so.
 *
 * Invariant: the record in force is the one at `raft.membership.index`. If that entry is not in the log, it is the
 * store's record, or else the bootstrap record.
 */

import { equalBytes } from '../../../shared/base/bytes.js';
import { HEADER_BYTES } from '../../../shared/base/format.js';
import type { Timer } from '../../../shared/env/env.js';
import type { PeerAddress } from '../../config/options.js';
import type { Log } from '../../log/log.js';
import { RecordOffset } from '../../log/record.js';
import type { BootstrapRecord } from '../../log/types.js';
import type { Entry, Membership, MembershipAt, NodeId } from '../../raft/types.js';
import { MEMBERS_KEY, membersOfConfig, settingsOfConfig, usersOfConfig } from '../../store/config.js';
import { EntryType, type Store } from '../../store/store.js';
import { type Refusal, refuse, refuseForNow } from '../../transport/refusal.js';
import type { Hello, PeerMessage } from '../../transport/types.js';
import type { RunningHost } from '../host.js';
import { parseSettings } from '../settings.js';
import {
  describeMembers,
  findMember,
  isOutgoing,
  isVoter,
  Kind,
  type Member,
  type Members,
  membershipFor,
  parseMembers,
  pendingAddress,
  takesPart,
  toInitialMembers,
} from './members.js';

interface Dependencies extends Pick<RunningHost, 'log' | 'store' | 'options' | 'env'> {
  readonly links: { review(): void; connectSoon(): void };
}

/** Whether this node accepts the message from a stranger. */
export function isRequest({ type }: PeerMessage): boolean {
  const isSnapshot = type === 'snapshotOffer' || type === 'snapshotChunk';
  return type === 'append' || type === 'heartbeat' || type === 'vote' || isSnapshot;
}

/** The number of removals whose order is remembered. It exceeds the capacity of the members record. */
const maxRemovals = 2_500;
/** How long a removed member stays linked, so that it can learn of its removal. */
const leaverLinkMs = 3_000;

/** An entry of the log that sets the members. */
interface MembersEntry {
  readonly index: number;
  readonly members: Members;
}

/** The members that an entry sets; undefined if it sets none. Entry 1 repeats the bootstrap record. */
function membersOf(entry: Entry): Members | undefined {
  if (entry.bytes[RecordOffset.type] !== EntryType.config || entry.index === 1) return undefined;
  const value = membersOfConfig(entry.bytes.subarray(HEADER_BYTES));
  return value && parseMembers(value);
}

/** The record of the users that an entry sets; undefined if it sets none. */
function usersOf({ bytes }: Entry): Uint8Array | undefined {
  return bytes[RecordOffset.type] === EntryType.config ? usersOfConfig(bytes.subarray(HEADER_BYTES)) : undefined;
}

function declaresCaches({ bytes }: Entry): boolean {
  if (bytes[RecordOffset.type] !== EntryType.config) return false;
  return Boolean(parseSettings(settingsOfConfig(bytes.subarray(HEADER_BYTES))).caches?.length);
}

/** Whether the record lists a node with this directory as a voter, an outgoing voter or a learner. */
function listsNode(
  members: Members,
  { id, identity }: { readonly id: number; readonly identity: Uint8Array },
): boolean {
  const member = findMember(members, id);
  return member !== undefined && takesPart(member) && equalBytes(member.identity, identity);
}

/** The configuration entries found in the log. */
export interface Scan {
  /** All entries that set the members, in order. */
  readonly settings: readonly MembersEntry[];
  /** The newest entry that sets the users. */
  readonly users: { readonly index: number; readonly term: number; readonly value: Uint8Array } | undefined;
  /** The index of the newest entry that declares caches, or 0. */
  readonly cachesIndex: number;
}

/** Looks through the CONFIG entries of a log that was just opened. */
export function scanMembers(log: Log): Scan {
  const settings: MembersEntry[] = [];
  let users: Scan['users'];
  let cachesIndex = 0;
  for (const index of log.recoveredConfigs) {
    if (index < log.firstIndex() || index > log.lastIndex()) continue;
    const entry = log.entries(index, index, 0)[0]!;
    const members = membersOf(entry);
    if (members) settings.push({ index: entry.index, members });
    const value = usersOf(entry);
    if (value) users = { index: entry.index, term: entry.term, value: value.slice() };
    if (declaresCaches(entry)) cachesIndex = entry.index;
  }
  return { settings, users, cachesIndex };
}

/** The members as of the last applied entry, or of a loaded snapshot; undefined if the store is empty. */
function membersIn(store: Store): Members | undefined {
  const value = store.system(MEMBERS_KEY);
  return value && parseMembers(value);
}

export class Roster {
  readonly #host: Dependencies;
  readonly #membersEntries: readonly MembersEntry[];
  /** The current member list, including invited and removed nodes. */
  members: Members;
  /** The log index of the entry that set the current member list, or 0 if no entry in the log did. */
  index = 0;
  /** The log index of the newest member list that no leader can overwrite any more. */
  #settledIndex: number;
  hasLearners = false;
  /** The ids of the members that have left since this node started, the latest last. */
  removals: readonly NodeId[] = [];
  /** The snapshot that was installed last. The store may not have loaded it yet. */
  #snapshot: MembersEntry | undefined;
  /** Whether the current or an earlier member list in the log includes this node. */
  #wasMember = false;
  /** Members that were removed a moment ago, each with the timer that ends its link. */
  readonly #leavers = new Map<Member, Timer>();
  readonly #strangers = new Map<NodeId, Hello>();
  /** Members that have moved: their address comes from a newer record than this node has. */
  readonly #movedMembers = new Map<NodeId, Pick<Hello, 'address' | 'members'>>();

  /** `settings` are the membership entries that `scanMembers` found in the log. */
  constructor(host: Dependencies, settings: readonly MembersEntry[]) {
    this.#host = host;
    this.#membersEntries = settings;
    this.members = settings.at(-1)?.members ?? this.applied;
    this.index = settings.at(-1)?.index ?? 0;
    this.#settledIndex = settings.at(-2)?.index ?? 0;
    this.#wasMember = [this.applied, ...settings.map(({ members }) => members)].some((members) =>
      this.#listsSelf(members),
    );
  }

  get #bootstrap(): BootstrapRecord | undefined {
    return this.#host.log.bootstrap;
  }

  /** The members as of the last applied entry; before that, those of the bootstrap record. */
  get applied(): Members {
    const { store, log } = this.#host;
    return membersIn(store) ?? toInitialMembers(log.bootstrap?.members ?? []);
  }

  /**
   * The log index of the current member list, for comparison with other nodes. If no entry in the log has set the list,
   * this is the snapshot's last index.
   */
  get asOf(): number {
    return this.index > 0 ? this.index : (this.#host.log.snapshot?.index ?? 0);
  }

  /** This node's entry in the current member list, if that list has this node's data directory. */
  get own(): Member | undefined {
    return this.#listsSelf(this.members) ? findMember(this.members, this.#host.options.id) : undefined;
  }

  /** This node has the only vote. So every committed entry is in its log, or once was. */
  get isSoleVoter(): boolean {
    const [voter, ...others] = this.members.filter((member) => isVoter(member) || isOutgoing(member));
    return others.length === 0 && voter !== undefined && voter === this.own;
  }

  /** True if the current member list removes this node, or assigns its id to another data directory. */
  get isRemoved(): boolean {
    const member = findMember(this.members, this.#host.options.id);
    if (this.own) return false;
    const { identity } = this.#host.log.dataDir;
    return this.#wasMember || (member?.kind === Kind.removed && equalBytes(member.identity, identity));
  }

  /** Whether these members include this node with its directory. */
  #listsSelf(members: Members): boolean {
    const { options, log } = this.#host;
    return listsNode(members, { id: options.id, identity: log.dataDir.identity });
  }

  /** Called when a received snapshot replaces the log up to `index`. Returns the membership that Raft must use. */
  installed(index: number, members: Members): Membership {
    this.#snapshot = { index, members };
    return this.#membershipOf(members);
  }

  /** The membership that Raft starts with. The bootstrap record may have become durable after the constructor ran. */
  begin(): { readonly membership: Membership; readonly changes: readonly MembershipAt[] } {
    this.#setMembers(this.index, this.index === 0 ? this.applied : this.members);
    const changes = this.#membersEntries.map(({ index, members }) => ({
      index,
      membership: this.#membershipOf(members),
    }));
    return { membership: this.#membershipOf(this.applied), changes };
  }

  #membershipOf(members: Members): Membership {
    return membershipFor(members, this.#host.options.id, this.#host.log.dataDir.identity);
  }

  /** Attaches the Raft membership to each received entry that changes the members. */
  withMemberships(entries: readonly Entry[]): readonly Entry[] {
    let lastConfigIndex = entries.length - 1;
    while (lastConfigIndex >= 0 && entries[lastConfigIndex]!.bytes[RecordOffset.type] !== EntryType.config)
      lastConfigIndex--;
    if (lastConfigIndex < 0) return entries;
    return entries.map((entry) => {
      const members = membersOf(entry);
      return members ? { ...entry, membership: this.#membershipOf(members) } : entry;
    });
  }

  /**
   * Switches to the members of entry `index`, which a snapshot may have replaced. The membership of entry
   * `settledIndex` is committed.
   */
  refresh(index: number, settledIndex = index): void {
    this.#settledIndex = settledIndex;
    this.#setMembers(index, this.#read(index));
  }

  /** Refreshes the roster after a membership change, and returns log messages that describe it. */
  refreshAndDescribe(index: number, settledIndex: number): string[] {
    const before = { own: this.own, list: describeMembers(this.members) };
    this.refresh(index, settledIndex);
    const after = { own: this.own, list: describeMembers(this.members) };
    const changes = before.list === after.list ? [] : [`members: ${after.list}`];
    if (!before.own && after.own?.kind === Kind.learner)
      changes.push('is a learner: it is sent the log, and has no vote');
    if (before.own && after.own && !isVoter(before.own) && isVoter(after.own))
      changes.push('has caught up, and is a voter now');
    return changes;
  }

  #read(index: number): Members {
    const { log } = this.#host;
    // If an installed snapshot covers the entry, use the snapshot's member list, as the store may still be loading.
    if (this.#snapshot && index <= this.#snapshot.index) return this.#snapshot.members;
    if (index === 0 || index < log.firstIndex()) return this.applied;
    const entry = log.entries(index, index, 1)[0];
    const members = entry && membersOf(entry);
    if (members === undefined) throw new Error(`entry ${index} is marked as a change of members, but has none`);
    return members;
  }

  #setMembers(index: number, members: Members): void {
    const departedMembers = this.members.filter((member) => takesPart(member) && !listsNode(members, member));
    this.members = members;
    this.index = index;
    this.hasLearners = members.some(({ kind }) => kind === Kind.learner);
    this.#wasMember ||= this.#listsSelf(members);
    for (const member of departedMembers) {
      this.removals = [...this.removals.filter((id) => id !== member.id), member.id].slice(-maxRemovals);
      this.#keepLinkedForAWhile(member);
    }
    this.#host.links.review();
    for (const [id, hello] of this.#strangers) if (!this.#mayHaveNewerRecord(hello)) this.#strangers.delete(id);
    for (const [id, { members }] of this.#movedMembers) if (members <= this.asOf) this.#movedMembers.delete(id);
    this.#host.links.connectSoon();
  }

  #keepLinkedForAWhile(member: Member): void {
    const timer = this.#host.env.timers.after(leaverLinkMs, () => {
      this.#leavers.delete(member);
      this.#host.links.review();
      this.#host.links.connectSoon();
    });
    this.#leavers.set(member, timer);
  }

  /** The peers that this node connects to. */
  get peers(): PeerAddress[] {
    const addressById = new Map<number, string>();
    for (const { id, address } of this.#leavers.keys()) addressById.set(id, address);
    for (const member of this.members) if (takesPart(member)) addressById.set(member.id, member.address);
    for (const [id, { address }] of [...this.#strangers, ...this.#movedMembers]) addressById.set(id, address);
    addressById.delete(this.#host.options.id);
    return [...addressById].flatMap(([id, address]) => (address === pendingAddress ? [] : { id, address }));
  }

  /** Whether this node accepts only requests from the peer. */
  isStranger(id: NodeId): boolean {
    return this.#strangers.size > 0 && this.#strangers.has(id);
  }

  /** Validates a hello once this node belongs to a cluster. Returns undefined to accept the peer, or a refusal. */
  validateHello(hello: Hello): Refusal | undefined {
    const { id, bootstrap } = hello;
    if (bootstrap && this.#bootstrap && !equalBytes(bootstrap.clusterId, this.#bootstrap.clusterId))
      return refuse(`node ${id} at ${hello.address} belongs to another cluster`);
    if (listsNode(this.members, hello)) {
      this.#strangers.delete(id);
      this.#noteAddress(hello);
      return undefined;
    }
    if (this.#isLeaving(hello)) return undefined;
    if (bootstrap && this.#mayHaveNewerRecord(hello)) {
      // Refuse for now, because this node's data directory seems to be an old copy, and Raft would treat the peer's
      // newer log as corrupt. cluster-discovery.ts investigates.
      if (this.isSoleVoter && !this.#host.log.damaged)
        return refuseForNow(
          `node ${this.#host.options.id} has the only vote, as far as it knows, and first checks where the newer members come from`,
        );
      this.#addStranger(hello);
      return undefined;
    }
    const why = this.#whyRefused(hello);
    return this.#mayBeNew(hello) ? refuseForNow(why) : refuse(why);
  }

  /**
   * Whether the peer's member list may be newer than ours. Even a lower index may be newer while ours is uncommitted,
   * because a deposed leader may have appended our entry, and a later leader overwritten it.
   */
  #mayHaveNewerRecord({ identity, members }: Hello): boolean {
    if (members > this.asOf) return true;
    const { store, log } = this.#host;
    if (this.isSoleVoter || store.applied >= this.index) return false;
    if (members <= Math.max(this.#settledIndex, log.snapshot?.index ?? 0)) return false;
    return !this.members.some((member) => equalBytes(member.identity, identity));
  }

  /**
   * Whether the cluster may have admitted the peer a moment ago, by an entry that this node does not have yet. This
   * happens with nodes that join at the same moment: at least one of them has received no log yet, or only part of it.
   */
  #mayBeNew({ id, bootstrap, members }: Hello): boolean {
    const isBehind = members === 0 || this.own === undefined || this.own.kind === Kind.learner;
    return bootstrap !== undefined && isBehind && findMember(this.members, id) === undefined;
  }

  /** Whether the peer was removed a moment ago, and no other directory has taken its id since. */
  #isLeaving({ id, identity }: Hello): boolean {
    const member = findMember(this.members, id);
    if (member && takesPart(member)) return false;
    return [...this.#leavers.keys()].some((leaver) => leaver.id === id && equalBytes(leaver.identity, identity));
  }

  /**
   * Uses the address that a member with a newer record gives for itself, until this node's own record is as new. A
   * learner has an old record at first, and must still reach the leader.
   */
  #noteAddress({ id, address, members }: Hello): void {
    const known = this.#movedMembers.get(id)?.address ?? findMember(this.members, id)?.address;
    if (members <= this.asOf || address === known) return;
    this.#movedMembers.set(id, { address, members });
    this.#host.links.connectSoon();
  }

  #addStranger(hello: Hello): void {
    const known = this.#strangers.get(hello.id)?.address === hello.address;
    this.#strangers.set(hello.id, hello);
    if (!known) this.#host.links.connectSoon();
  }

  #whyRefused({ id, identity }: Hello): string {
    const member = findMember(this.members, id);
    if (member === undefined) return `the cluster has no member ${id}`;
    if (member.kind === Kind.invited) return `node ${id} is invited to the cluster, and has to ask to join it`;
    if (member.kind === Kind.removed && equalBytes(member.identity, identity))
      return `node ${id} was removed from the cluster`;
    return `the data directory of node ${id} is not the one that joined the cluster; if the old one was lost, the new one has to take its place`;
  }

  stop(): void {
    for (const timer of this.#leavers.values()) timer.cancel();
    this.#leavers.clear();
  }
}
