/**
 * Checks a cluster of cores from outside. It reports every step to the checker of figure 3, which the simulation of
 * whole nodes uses too. It also checks what only these hosts show: that messages agree with the disk, and what §8,
 * the membership changes of §6, snapshots and repairs promise. It shares only the message types with the cores.
 */
import type { Entry, Membership, Message, Ready } from '../../../src/core/raft/types.js';
import { type EntryMark, RaftChecker } from '../../../tools/sim/check/raft.js';
import type { Host, Snapshot } from './host.js';

/** What the checker last saw of a host, to check values that never decrease. */
interface Seen {
  term: number;
  leading: boolean;
  end: number;
  commit: number;
}

const unseen = (): Seen => ({ term: 0, leading: false, end: 0, commit: 0 });

export class SafetyChecker {
  readonly committed: Entry[] = [];
  readonly counts = {
    elections: 0,
    commits: 0,
    reads: 0,
    refused: 0,
    truncations: 0,
    changes: 0,
    transfers: 0,
    snapshots: 0,
    repairs: 0,
  };
  readonly #hosts: readonly Host[];
  readonly #bootstrap: Membership;
  readonly #seen = new Map<number, Seen>();
  readonly #checker: RaftChecker;
  /** A number for the bytes of each entry, which hosts pass on without a copy. */
  readonly #ids = new Map<Uint8Array, number>();
  /** The terms in which a node has been elected. */
  readonly #led = new Set<number>();
  /** Nodes that have crashed, and have not started again. */
  readonly #down = new Set<Host>();
  /** Reads without an answer: node and id → what was committed when the node asked. */
  readonly #asked = new Map<string, number>();
  /** What each node had on disk before its log became corrupt, by index. */
  readonly #forgotten = new Map<number, Map<number, Uint8Array>>();

  /** `hosts`: a list that the caller fills, with every host that will ever exist. */
  constructor(hosts: readonly Host[], bootstrap: Membership) {
    this.#hosts = hosts;
    this.#bootstrap = bootstrap;
    this.#checker = new RaftChecker(bootstrap.voters.length);
  }

  get unanswered(): number {
    return this.#asked.size;
  }

  // What happens to hosts

  asked(host: Host, id: number): void {
    this.#asked.set(`${host.id} ${id}`, this.committed.length);
  }

  crashed(host: Host): void {
    this.#reportDisk(host);
    this.#down.add(host);
    for (const key of this.#asked.keys()) if (key.startsWith(`${host.id} `)) this.#asked.delete(key);
  }

  /** The end of the disk's log is lost. */
  rots(host: Host, lost: readonly Entry[]): void {
    const forgotten = this.#forgotten.get(host.id) ?? new Map<number, Uint8Array>();
    for (const { index, bytes } of lost) forgotten.set(index, bytes);
    this.#forgotten.set(host.id, forgotten);
  }

  restarted(host: Host): void {
    this.#seen.set(host.id, { ...unseen(), term: host.hard.term });
    this.#down.delete(host);
    const { id, disk, hard, base, repairing } = host;
    this.#checker.began(id, this.#marks(disk), hard.term, hard.vote, base.index, repairing);
  }

  #marks(entries: readonly Entry[]): EntryMark[] {
    return entries.map(({ index, term, bytes }) => {
      if (!this.#ids.has(bytes)) this.#ids.set(bytes, this.#ids.size);
      return { index, term, id: this.#ids.get(bytes)! };
    });
  }

  /** The end of a disk may hold entries that the log in memory has replaced. */
  #reportDisk(host: Host): void {
    if (this.#down.has(host)) return;
    let count = Math.min(host.disk.length, host.memory.length);
    while (count > 0 && host.disk[count - 1]!.bytes !== host.memory[count - 1]!.bytes) count--;
    this.#checker.stored(host.id, host.base.index + count);
  }

  #reportState(host: Host, commit: number): void {
    const { voters, outgoing } = host.membershipAt(host.lastIndex());
    const deciders = outgoing.length > 0 ? [voters, outgoing] : [voters];
    this.#checker.state(host.id, { term: host.raft.term, leads: host.raft.role === 'leader', commit, deciders });
  }

  // What hosts send and report

  message(host: Host, message: Message): void {
    const { hard } = host;
    // A pre-vote is about a term that no node has entered, so it binds no node.
    const ahead = message.type === 'voteResponse' && message.pre && message.granted;
    const minTerm = message.term - (message.type === 'vote' && message.pre ? 1 : 0);
    hold(
      ahead || minTerm <= hard.term,
      () => `node ${host.id} speaks of term ${message.term}, on disk is ${hard.term}`,
    );
    if (message.type === 'voteResponse' && message.granted && !message.pre)
      this.#checkVote(host, message.term, message.to);
    if (message.type === 'vote' && !message.pre) this.#checkVote(host, message.term, host.id);
    if (message.type === 'appendResponse' && message.ok) this.#checkAnswer(host, message.term, message.index);
    if (message.type === 'timeoutNow') this.counts.transfers++;
  }

  /** When a vote leaves, it is on disk, or a later term is (§5.2). A node that repairs its log gives none. */
  #checkVote(host: Host, term: number, candidate: number): void {
    const { hard } = host;
    hold(
      hard.term > term || hard.vote === candidate,
      () => `node ${host.id} votes for ${candidate}, on disk is ${hard.vote}`,
    );
    hold(!host.repairing, () => `node ${host.id} votes for ${candidate} while it repairs its log`);
    this.#checker.checkVote(host.id, term, candidate, undefined);
  }

  /** A follower acknowledges only entries that are on its disk and equal to those in the log of that term's leader. */
  #checkAnswer(host: Host, term: number, index: number): void {
    hold(host.diskEnd >= index, () => `node ${host.id} vouches for ${index}, its disk ends at ${host.diskEnd}`);
    const leader = this.#hosts[this.#checker.leaderOf(term)! - 1]!;
    if (index <= host.base.index || index <= leader.base.index) return;
    if (leader.raft.term !== term || leader.raft.role !== 'leader') return;
    const same = leader.at(index)?.bytes === host.disk[index - host.firstIndex()]!.bytes;
    hold(same, () => `node ${host.id} vouches for ${index}, where its disk differs from leader ${leader.id}`);
  }

  appended(host: Host, entries: readonly Entry[]): void {
    this.#checker.appended(host.id, this.#marks(entries), host.raft.term, host.raft.role === 'leader');
  }

  ready(host: Host, { commit, hardState }: Ready): void {
    hold(commit >= host.commit, () => `node ${host.id}: commit falls from ${host.commit} to ${commit}`);
    // A sole voter sends no message about its vote.
    if (hardState?.vote === host.id) this.#checker.checkVote(host.id, hardState.term, host.id, undefined);
    if (commit > this.committed.length) for (const other of this.#hosts) this.#reportDisk(other);
    this.#reportState(host, commit);
    while (this.committed.length < commit) {
      const entry = host.at(this.committed.length + 1)!;
      this.committed.push(entry);
      this.counts.commits++;
      if (entry.membership !== undefined) this.counts.changes++;
    }
  }

  /** A snapshot holds committed entries, and names the members of that moment. */
  installed(host: Host, { index, term, membership }: Snapshot): void {
    this.#checker.installed(host.id, index, term);
    const last = this.committed.slice(0, index).findLast((entry) => entry.membership !== undefined);
    const right = JSON.stringify(last?.membership ?? this.#bootstrap);
    hold(JSON.stringify(membership) === right, () => `the snapshot of ${index} says ${JSON.stringify(membership)}`);
    this.counts.snapshots++;
  }

  /** The index of a read is not below what any node had committed when the read began (§8). */
  read(host: Host, id: number, index: number): void {
    const key = `${host.id} ${id}`;
    const minIndex = this.#asked.get(key);
    hold(minIndex !== undefined, () => `node ${host.id} answers read ${id}, which it was not asked, or twice`);
    this.#asked.delete(key);
    if (index === -1) this.counts.refused++;
    else this.counts.reads++;
    hold(
      index === -1 || index >= minIndex!,
      () => `node ${host.id} answers read ${id} with ${index}; ${minIndex} was committed before`,
    );
  }

  look(host: Host): void {
    const seen = this.#seen.get(host.id) ?? unseen();
    this.#seen.set(host.id, seen);
    const { raft } = host;
    const leading = raft.role === 'leader';
    this.#reportState(host, host.commit);
    if (leading && (!seen.leading || seen.term !== raft.term)) this.#elected(host);
    hold(raft.term >= seen.term, () => `node ${host.id}: term falls from ${seen.term} to ${raft.term}`);
    hold(raft.commit >= seen.commit, () => `node ${host.id}: commit falls from ${seen.commit} to ${raft.commit}`);
    const { membership } = raft.membership;
    const own = host.membershipAt(host.lastIndex());
    hold(
      membership === own,
      () => `node ${host.id} goes by ${JSON.stringify(membership)}, its log says ${JSON.stringify(own)}`,
    );
    if (host.lastIndex() < seen.end) this.counts.truncations++;
    if (host.repairing && !raft.abstaining) this.#checkRepair(host);
    seen.term = raft.term;
    seen.leading = leading;
    seen.end = host.lastIndex();
    seen.commit = raft.commit;
  }

  /** The checker lets a node lead the same term again, as it may after its disk has lied. These disks keep the term. */
  #elected({ id, raft: { term } }: Host): void {
    hold(!this.#led.has(term), () => `node ${id} is elected in term ${term}, which has had an election`);
    this.#led.add(term);
    this.counts.elections++;
  }

  /** A node that counts again has on disk everything that it had forgotten, as far as that was committed. */
  #checkRepair(host: Host): void {
    host.repairing = false;
    this.counts.repairs++;
    this.#checker.markRepaired(host.id);
    for (const [index, bytes] of this.#forgotten.get(host.id) ?? []) {
      const entry = this.committed[index - 1];
      if (entry?.bytes !== bytes || index <= host.base.index) continue;
      const has = host.disk[index - host.firstIndex()]?.bytes === bytes;
      hold(has, () => `node ${host.id} counts again, but lacks entry ${index}, which it had acknowledged`);
    }
    this.#forgotten.delete(host.id);
  }
}

function hold(condition: boolean, text: () => string): void {
  if (!condition) throw new Error(text());
}
