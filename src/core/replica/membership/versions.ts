/**
 * The data version, which determines how nodes apply entries. It is replicated, so that nodes of different releases
 * never diverge.
 *
 * ## Concept
 *
 * A version is one number for the formats of all replicated data, and for what applying an entry does to the state.
 * Each release supports a range of versions, and sends that range in its hello. The active version is a system record
 * (`version`; without one it is 1). A config entry sets it, together with the members, and it holds for all entries
 * after that one.
 *
 * The leader raises it to the highest version that all members support, learners included, and only while it has a link
 * to each of them. So an operator restarts one member after another with a newer release, and the last restart
 * activates the new version.
 *
 * A node applies entries of every version, but writes only from MIN_WRITE_VERSION on. It refuses a peer that does not
 * support that version, so the leader raises older data to it at once, without waiting for absent members. Reads do not
 * wait for the raise, because old state is valid state.
 *
 * A member with `--max-data-version` announces no higher version than that, so it holds the whole cluster, whichever
 * member leads. The hold only prevents a raise: the member still applies any version that it supports.
 *
 * ## Invariants
 *
 * - The store gets an entry only if it supports the version that is active at that entry; the same holds for a
 *   snapshot. Otherwise the node stops before anything has changed, and a newer release can continue from there.
 * - Until a node has applied MIN_WRITE_VERSION, its entries, rounds and changes of settings wait. So they follow the
 *   entry that sets this version, and the code that makes them need not know an earlier one.
 * - The active version never goes down. Before it is raised, an operator can go back to the older release, but not
 *   afterwards.
 *
 * ## Caveats
 *
 * The node that takes in a command encodes its entry, perhaps before the version that applies it is active. So each
 * version must accept what the one before it encoded. A release that no longer supports an old version cannot apply a
 * log from that time: it needs a snapshot of a later version. If a member goes back to an older release at the very
 * moment when the leader raises the version, that member stops.
 */

import { assert } from '../../../shared/base/assert.js';
import { HEADER_BYTES } from '../../../shared/base/format.js';
import { FIRST_VERSION, HISTORY_VERSION, MIN_WRITE_VERSION } from '../../../shared/protocol/data-versions.js';
import { isSupportedPeer, upgradePath } from '../../../shared/protocol/release.js';
import { lateHoldMessage } from '../../../shared/protocol/version-hold.js';
import { NodeError } from '../../config/options.js';
import { RecordOffset } from '../../log/record.js';
import { memberIds } from '../../raft/membership.js';
import type { Entry, NodeId } from '../../raft/types.js';
import { numberOf, VERSION_KEY, versionOfConfig } from '../../store/config.js';
import { EntryType, type Store, type VersionRange } from '../../store/store.js';
import { type Refusal, refuse } from '../../transport/refusal.js';
import type { Hello } from '../../transport/types.js';
import type { Consensus } from '../consensus.js';
import type { ReplicaCore } from '../host.js';
import type { Links } from '../links.js';
import type { Peers } from '../peers/peer-requests.js';
import { settingsIn } from '../settings.js';
import { formatMembers } from './members.js';
import type { Roster } from './roster.js';

interface Dependencies extends Pick<ReplicaCore, 'store' | 'options' | 'log' | 'id' | 'now' | 'wake'> {
  readonly consensus: Pick<Consensus, 'raft' | 'proposeMembers'>;
  readonly links: Pick<Links, 'isUp' | 'review'>;
  readonly peers: Pick<Peers, 'askUntilAnswered'>;
  readonly reads: { add(reader: { since: number; showsTime: boolean; passed(): void; failed(): void }): void };
  readonly roster: Pick<Roster, 'members'>;
}

/** The active data version as of the last applied entry. */
export function versionIn(store: Store): number {
  const value = store.system(VERSION_KEY);
  return value === undefined ? FIRST_VERSION : numberOf(value);
}

/** Throws NodeError for a data version that the store does not support. */
export function checkVersion(version: number, { oldest, newest }: VersionRange): void {
  if (version >= oldest && version <= newest) return;
  const supportedRangeText = oldest === newest ? `${newest}` : `${oldest} to ${newest}`;
  const neededRelease = version > newest ? 'a newer' : 'an older';
  throw new NodeError(
    `the cluster is at version ${version}, and this program knows ${supportedRangeText}: start this node with ${neededRelease} program, nothing is lost`,
  );
}

export class Versions {
  readonly #replica: Dependencies;
  /** The active data version as of the last applied entry. */
  active: number;
  /** True if a staged entry sets the data version, so that `active` must be reloaded once it is applied. */
  #needsRefresh = false;
  /** True if the entry that sets the data version is entry 1, so the cluster had no earlier data version. */
  #isBootstrapping = false;
  /** True from startup until the node has applied all committed entries that may affect how it encodes commands. */
  #isCatchingUp: boolean;
  #isBehindBarrier = false;
  #hasWarnedOfHold = false;
  /** The last accepted hello of each peer. */
  readonly #hellos = new Map<NodeId, Pick<Hello, 'nonce' | 'versions'>>();
  /** The process of each peer that has reported an unsupported release. */
  readonly #outdatedPeers = new Map<NodeId, { readonly nonce: number; readonly release: string }>();

  constructor(replica: Dependencies) {
    this.#replica = replica;
    this.active = versionIn(replica.store);
    this.#isCatchingUp = this.#mayEncodingChange;
    replica.store.catchingUp(this.#isCatchingUp);
  }

  get allowsWrites(): boolean {
    return this.active >= MIN_WRITE_VERSION;
  }

  /** Whether the node knows if its entries must name their authors. A starting one may still replay the raise. */
  get allowsSealing(): boolean {
    return this.active >= HISTORY_VERSION || !this.#isCatchingUp;
  }

  get isCatchingUp(): boolean {
    return this.#isCatchingUp;
  }

  /**
   * Whether unapplied entries may still change how commands are encoded. This ignores --max-data-version, because those
   * entries may predate the flag.
   */
  get #mayEncodingChange(): boolean {
    const { store } = this.#replica;
    return this.active < this.known.newest || store.loading || settingsIn(store).databases !== 'on';
  }

  get known(): VersionRange {
    return this.#replica.store.versions;
  }

  /** The data versions that this node agrees to activate, as announced in its hello. */
  get announced(): VersionRange {
    const { oldest, newest } = this.known;
    const { maxDataVersion = newest } = this.#replica.options;
    return { oldest, newest: Math.min(newest, Math.max(maxDataVersion, this.active)) };
  }

  /** Returns the refusal for a peer that is too old. Otherwise records its versions. */
  validateHello({ id, nonce, versions }: Pick<Hello, 'id' | 'nonce' | 'versions'>): Refusal | undefined {
    const outdated = this.#outdatedPeers.get(id);
    if (outdated?.nonce === nonce) return refuse(`node ${id} runs release ${outdated.release}; ${upgradePath}`);
    if (versions.newest < MIN_WRITE_VERSION)
      return refuse(`node ${id} stays at data version ${versions.newest}; ${upgradePath}; remove --max-data-version`);
    this.#hellos.set(id, { nonce, versions });
    return undefined;
  }

  /**
   * Asks a newly linked peer for its release, which a hello does not tell. The link may be used meanwhile, because its
   * hello has shown that the peer supports MIN_WRITE_VERSION.
   */
  async checkRelease(id: NodeId): Promise<void> {
    const { nonce } = this.#hellos.get(id)!;
    const status = await this.#replica.peers.askUntilAnswered(id, ['report']);
    const release = /"release":"([\w.-]+)"/.exec(String(status))?.[1];
    if (release === undefined || isSupportedPeer(release)) return;
    this.#outdatedPeers.set(id, { nonce, release });
    this.#replica.links.review();
  }

  /** Whether the entry may be staged: false if it sets a data version that this release does not support. */
  admits(entry: Entry): boolean {
    const version = versionSetBy(entry);
    if (version === undefined) return true;
    const { oldest, newest } = this.known;
    if (version < oldest || version > newest) return false;
    this.#needsRefresh = true;
    this.#isBootstrapping = entry.index === 1;
    return true;
  }

  /** Throws NodeError for an entry that `admits` refused. To be called once all entries before it are applied. */
  refuse(entry: Entry): never {
    checkVersion(versionSetBy(entry)!, this.known);
    throw new Error('an entry was refused for a version that is known');
  }

  /** Called when the store has applied all staged entries. */
  applied(): void {
    const previous = this.active;
    if (this.#needsRefresh) this.refresh();
    assert(this.active >= previous, 'versions: an entry has lowered the data version');
    this.#checkCatchUp();
  }

  /** A member's own commit index says little: it is 0 before the first contact, and later at most what it has got. */
  #checkCatchUp(): void {
    if (!this.#isCatchingUp) return;
    if (!this.#mayEncodingChange) this.#endCatchUp();
    else if (!this.#isBehindBarrier && this.#hasAppliedOwnCommit) {
      this.#isBehindBarrier = true;
      const failed = (): void => {
        this.#isBehindBarrier = false;
      };
      this.#replica.reads.add({
        since: this.#replica.now(),
        showsTime: false,
        passed: () => this.#endCatchUp(),
        failed,
      });
    }
  }

  get #hasAppliedOwnCommit(): boolean {
    const { consensus, store, log } = this.#replica;
    const { raft } = consensus;
    return !!raft?.leader && store.applied === raft.commit && log.term(store.applied) === raft.term;
  }

  #endCatchUp(): void {
    this.#isCatchingUp = false;
    this.#replica.store.catchingUp(false);
    this.#replica.wake();
  }

  /** Reloads the active data version from the store. */
  refresh(): void {
    this.#needsRefresh = false;
    const active = versionIn(this.#replica.store);
    if (active === this.active) return;
    this.active = active;
    this.#replica.wake();
    if (!this.#isBootstrapping)
      this.#replica.options.log('info', `data version ${active} is active`, {
        event: 'version.in-force',
        version: active,
      });
  }

  /** On the leader, raises the data version to the highest that all members support. Called every second. */
  tick(): void {
    this.#checkCatchUp();
    this.#warnOfLateHold();
    const { consensus, roster, store } = this.#replica;
    const { role, membership } = consensus.raft ?? { role: 'follower' };
    // Wait until the last config entry is applied. Raising the version counts as a membership change, of which only one
    // may be in progress, and that entry may itself have raised the version.
    if (role !== 'leader' || !membership?.committed || store.applied < membership.index) return;
    const version = this.highestCommon(memberIds(membership.membership));
    if (version <= this.active) return;
    // An older release must be able to read this entry, to stop before it. So the entry has no other setting.
    consensus.proposeMembers(membership.membership, { members: formatMembers(roster.members), version });
  }

  #warnOfLateHold(): void {
    const { id, options } = this.#replica;
    const { maxDataVersion = this.active } = options;
    if (this.#hasWarnedOfHold || maxDataVersion >= this.active) return;
    this.#hasWarnedOfHold = true;
    options.log('warn', lateHoldMessage(id, maxDataVersion, this.active), {
      event: 'version.above-hold',
      version: this.active,
    });
  }

  /** The highest data version that all these members support. One without a link counts as the oldest acceptable. */
  highestCommon(members: readonly NodeId[]): number {
    const { id, links } = this.#replica;
    const lowest = Math.max(MIN_WRITE_VERSION, this.known.oldest);
    const newestOf = (peer: NodeId) => (links.isUp(peer) ? this.#hellos.get(peer)!.versions.newest : lowest);
    return Math.min(this.announced.newest, ...members.filter((member) => member !== id).map(newestOf));
  }
}

/** Returns the data version that an entry sets, if any. Entry 1 sets version 1 by default. */
export function versionSetBy({ index, bytes }: Entry): number | undefined {
  const isConfig = bytes[RecordOffset.type] === EntryType.config;
  const configuredVersion = isConfig ? versionOfConfig(bytes.subarray(HEADER_BYTES)) : undefined;
  return configuredVersion ?? (index === 1 ? FIRST_VERSION : undefined);
}
