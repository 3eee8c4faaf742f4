/**
 * A cluster of cores on a network. One seed decides how disks and clocks fail, when members join and leave, when
 * leaders hand over, compact their logs and send snapshots, and which disks lose the end of a log. safety-checker.ts
 * checks the result.
 */
import type { Entry, Membership, Message, Ready } from '../../../src/core/raft/types.js';
import { Host, members, random, type Snapshot, type Watcher } from './host.js';
import { SafetyChecker } from './safety-checker.js';

export interface Weather {
  readonly initialMembers: number;
  /** Nodes that are no members at first. */
  readonly others: number;
  readonly drop: number;
  readonly duplicate: number;
  /** Maximum ticks that a message takes. */
  readonly delay: number;
  /** Maximum ticks that a write takes. */
  readonly disk: number;
  /** The chance of each event per tick of the cluster. */
  readonly crash: number;
  readonly partition: number;
  /** The chance that one link is cut. The chance that all are restored is three times as high. */
  readonly cut: number;
  readonly pause: number;
  readonly propose: number;
  readonly read: number;
  readonly change: number;
  readonly transfer: number;
  readonly compact: number;
  /**
   * The chance that a crash loses the end of a log: of one node at a time, and only in a cluster that can do without
   * it.
   */
  readonly rot: number;
  readonly lease: boolean;
}

/** The faults of a seed: none, few or many, each alone or together with others. */
function weatherOf(next: () => number): Weather {
  const pick = <T>(...values: readonly T[]): T => values[Math.floor(next() * values.length)]!;
  const initialMembers = pick(1, 2, 3, 3, 3, 4, 5, 5);
  const others = pick(0, 0, 1, 3);
  return {
    initialMembers,
    others,
    drop: pick(0, 0, 0.02, 0.1, 0.3),
    duplicate: pick(0, 0, 0.05, 0.2),
    delay: pick(1, 1, 3, 8, 20),
    disk: pick(1, 2, 6, 30),
    crash: pick(0, 0.005, 0.02, 0.05),
    partition: pick(0, 0.01, 0.04),
    cut: pick(0, 0, 0.02, 0.1),
    pause: pick(0, 0.01, 0.04),
    propose: pick(0.1, 0.5, 1),
    read: pick(0.1, 0.4),
    change: others > 0 ? pick(0.01, 0.05, 0.2) : 0,
    transfer: pick(0, 0, 0.01, 0.05),
    compact: pick(0, 0.02, 0.2),
    rot: others === 0 && initialMembers > 2 ? pick(0, 0.3) : 0,
    lease: pick(true, false),
  };
}

interface Flying {
  readonly at: number;
  readonly message: Message;
}

/** A snapshot in progress. It belongs to one life of its sender. */
interface Shipment {
  readonly at: number;
  readonly from: Member;
  readonly raft: Host['raft'];
  readonly to: number;
  readonly snapshot: Snapshot;
}

interface Member {
  readonly host: Host;
  /** The tick at which the node runs again. A paused node keeps its memory, and a crashed one loses it. */
  asleep: number;
  crashed: boolean;
  /** Number of reads that the node has asked for in this life. */
  reads: number;
  /** The ticks at which the write in flight reaches the disk, and at which the core is told. */
  landAt: number;
  tellAt: number;
}

const HEARTBEAT_TICKS = 3;
const ELECTION_TICKS = [10, 20] as const;

export class Cluster implements Watcher {
  readonly members: Member[] = [];
  readonly checker: SafetyChecker;
  /** Counts of the faults that occurred. */
  readonly faults = { crashes: 0, lost: 0, doubled: 0, overtaken: 0 };
  #weather: Weather;
  readonly #random: () => number;
  #now = 0;
  #flying: Flying[] = [];
  readonly #lastArrivals = new Map<number, number>();
  #shipments: Shipment[] = [];
  /** The side of the partition on which each node is. */
  #side = new Map<number, number>();
  /** Cut links, as `from to`. */
  readonly #cuts = new Set<string>();

  constructor(seed: number) {
    this.#random = random(seed);
    this.#weather = weatherOf(this.#random);
    const { initialMembers, others, lease } = this.#weather;
    const bootstrap = members(Array.from({ length: initialMembers }, (_, i) => i + 1));
    const hosts: Host[] = [];
    this.checker = new SafetyChecker(hosts, bootstrap);
    for (let id = 1; id <= initialMembers + others; id++) {
      const host = new Host(
        {
          id,
          // A node that joins later gets the bootstrap membership too.
          membership: bootstrap,
          random: this.#random,
          heartbeatTicks: HEARTBEAT_TICKS,
          electionTicks: ELECTION_TICKS,
          maxAppendBytes: 60,
          maxInflightBytes: 200,
          // A node's clock may be slower than that of the cluster, but not faster.
          lease: lease ? { now: () => this.#now, length: ELECTION_TICKS[0] - 1 } : undefined,
        },
        this,
      );
      hosts.push(host);
      this.members.push({ host, asleep: 0, crashed: false, reads: 0, landAt: 0, tellAt: 0 });
    }
  }

  #chance(probability: number): boolean {
    return this.#random() < probability;
  }

  #int(max: number): number {
    return Math.floor(this.#random() * max);
  }

  /** Ends all faults: all nodes run, and every message arrives with the next tick. */
  calm(): void {
    this.#weather = {
      ...this.#weather,
      drop: 0,
      duplicate: 0,
      delay: 1,
      disk: 1,
      crash: 0,
      partition: 0,
      cut: 0,
      pause: 0,
      propose: 0,
      read: 0,
      change: 0,
      transfer: 0,
      compact: 0,
    };
    this.#side.clear();
    this.#cuts.clear();
    for (const member of this.members) member.asleep = 0;
  }

  tick(): void {
    this.#now++;
    this.#misfortune();
    const due = this.#flying.filter(({ at }) => at <= this.#now);
    this.#flying = this.#flying.filter(({ at }) => at > this.#now);
    for (const member of this.members) if (member.asleep <= this.#now) this.#run(member);
    for (const { message } of due) this.#deliver(message);
    this.#ship();
  }

  #run(member: Member): void {
    const { host } = member;
    if (member.crashed) {
      member.crashed = false;
      member.reads = 0;
      host.orders = [];
      host.leaveJoint = undefined;
      host.restart();
      this.checker.restarted(host);
    }
    if (!this.#chance(0.05)) host.raft.tick(this.#chance(0.05));
    this.#disk(member);
    this.#demand(member);
    this.#iterate(member);
  }

  #disk(member: Member): void {
    const { host } = member;
    if (host.writing !== undefined && member.landAt <= this.#now) host.land();
    if (host.writing !== undefined && member.tellAt <= this.#now) {
      host.complete();
      if (this.#chance(0.5)) this.#iterate(member);
    }
    if (host.writing === undefined) {
      host.write();
      member.landAt = this.#now + this.#int(this.#weather.disk);
      member.tellAt = member.landAt + this.#int(this.#weather.disk);
    }
  }

  #demand(member: Member): void {
    const { host } = member;
    const leads = host.raft.role === 'leader';
    if (leads && this.#chance(this.#weather.change)) host.change(this.#another(host.raft.membership.membership));
    if (leads && this.#chance(this.#weather.transfer)) host.raft.transfer(1 + this.#int(this.members.length));
    if (this.#chance(this.#weather.compact)) host.compact();
    if (leads && this.#chance(this.#weather.propose)) {
      host.propose(...Array.from({ length: 1 + this.#int(4) }, () => new Uint8Array(1 + this.#int(40))));
    }
    if (this.#chance(this.#weather.read)) this.ask(member);
    if (this.#chance(0.01)) host.raft.unreachable(1 + this.#int(this.members.length));
    if (this.#chance(0.01)) host.raft.reachable(1 + this.#int(this.members.length));
  }

  /** The first step from one membership to another. It may be one that the core refuses. */
  #another({ voters }: Membership): Membership {
    const ids = this.members.map(({ host }) => host.id).filter(() => this.#chance(0.6));
    const learners = ids.filter(() => this.#chance(0.2));
    const next = ids.filter((id) => !learners.includes(id)).slice(0, 5);
    if (next.length === 0 || next.join() === voters.join())
      return members(
        voters,
        [],
        learners.filter((id) => !voters.includes(id)),
      );
    return members(next, voters, learners);
  }

  /** Ids begin at 1 again in each life of a node, as with a careless host. */
  ask(member: Member): void {
    const { host } = member;
    const id = ++member.reads;
    this.checker.asked(host, id);
    host.raft.readIndex(id);
  }

  #deliver(message: Message): void {
    const member = this.members[message.to - 1]!;
    if (this.#side.get(message.from) !== this.#side.get(message.to)) return;
    if (this.#cuts.has(`${message.from} ${message.to}`)) return;
    if (member.asleep > this.#now) {
      // A paused process finds the messages of the meantime in its sockets; a crashed one does not.
      if (!member.crashed) this.#fly(message, member.asleep);
      return;
    }
    member.host.raft.step(message);
    if (this.#chance(0.5)) this.#iterate(member);
  }

  #misfortune(): void {
    const { crash, partition, cut, pause } = this.#weather;
    if (this.#chance(crash)) {
      this.#crash(this.members[this.#int(this.members.length)]!);
      if (this.#chance(0.1)) for (const member of this.members) this.#crash(member);
    }
    if (this.#chance(partition)) {
      for (const { host } of this.members) this.#side.set(host.id, this.#int(2));
      if (this.#chance(0.5)) this.#side.clear();
    }
    if (this.#chance(cut)) {
      const [one, other] = [1 + this.#int(this.members.length), 1 + this.#int(this.members.length)];
      const ways = this.#chance(0.3) ? [`${one} ${other}`] : [`${one} ${other}`, `${other} ${one}`];
      for (const way of ways) this.#cuts.add(way);
    } else if (this.#chance(3 * cut)) this.#cuts.clear();
    if (this.#chance(pause)) {
      const member = this.members[this.#int(this.members.length)]!;
      member.asleep = Math.max(member.asleep, this.#now + this.#int(60));
    }
  }

  #crash(member: Member): void {
    if (member.crashed) return;
    // The last Ready may have been executed or not.
    if (this.#chance(0.5)) this.#iterate(member);
    member.crashed = true;
    member.asleep = this.#now + 1 + this.#int(40);
    this.faults.crashes++;
    this.checker.crashed(member.host);
    if (this.#chance(this.#weather.rot) && !this.members.some(({ host }) => host.repairing)) this.#rot(member.host);
  }

  /** The end of a log is lost, and the node notices that when it starts again. */
  #rot(host: Host): void {
    this.checker.rots(host, host.disk.splice(this.#int(host.disk.length + 1)));
    host.repairing = true;
  }

  /** Sends the requested snapshots, which arrive or not, and tells their sender. */
  #ship(): void {
    for (const from of this.members) {
      for (const { to } of from.host.orders.splice(0)) {
        const { raft, base: snapshot } = from.host;
        this.#shipments.push({ at: this.#now + 1 + this.#int(10), from, raft, to, snapshot });
      }
    }
    const due = this.#shipments.filter(({ at }) => at <= this.#now);
    this.#shipments = this.#shipments.filter(({ at }) => at > this.#now);
    for (const { from, raft, to, snapshot } of due) {
      const target = this.members[to - 1]!;
      const cut = this.#side.get(from.host.id) !== this.#side.get(to) || this.#chance(this.#weather.drop);
      // A node installs only a snapshot that comes from its leader.
      const ok = !cut && target.asleep <= this.#now && !target.crashed && target.host.raft.leader === from.host.id;
      if (ok) {
        target.host.install(snapshot);
        this.#iterate(target);
      }
      if (from.host.raft === raft && from.asleep <= this.#now) raft.snapshotSent(to, ok, snapshot.index);
      else if (from.host.raft === raft) this.#shipments.push({ at: from.asleep, from, raft, to, snapshot });
    }
  }

  #iterate(member: Member): void {
    if (member.crashed) return;
    const { host } = member;
    host.iterate();
    this.checker.look(host);
    if (host.leaveJoint === undefined) return;
    host.change(host.leaveJoint);
    host.leaveJoint = undefined;
    host.iterate();
    this.checker.look(host);
  }

  // What hosts send and report

  ready(host: Host, ready: Ready): void {
    this.checker.ready(host, ready);
  }

  appended(host: Host, entries: readonly Entry[]): void {
    this.checker.appended(host, entries);
  }

  read(host: Host, id: number, index: number): void {
    this.checker.read(host, id, index);
  }

  installed(host: Host, snapshot: Snapshot): void {
    this.checker.installed(host, snapshot);
  }

  message(host: Host, message: Message): void {
    this.checker.message(host, message);
    const times = this.#chance(this.#weather.drop) ? 0 : this.#chance(this.#weather.duplicate) ? 2 : 1;
    if (times === 0) this.faults.lost++;
    if (times === 2) this.faults.doubled++;
    for (let i = 0; i < times; i++) {
      const at = this.#now + 1 + this.#int(this.#weather.delay);
      if (this.#fly(message, at) > at) this.faults.overtaken++;
    }
  }

  /** Lets a message arrive at a tick. Returns the tick at which the last one on the same way arrives. */
  #fly(message: Message, at: number): number {
    const way = message.from * this.members.length + message.to;
    const last = Math.max(at, this.#lastArrivals.get(way) ?? 0);
    this.#lastArrivals.set(way, last);
    this.#flying.push({ at, message });
    return last;
  }

  /** The leader of the latest term. */
  get leader(): Host | undefined {
    const leaders = this.members.map(({ host }) => host).filter(({ raft }) => raft.role === 'leader');
    return leaders.sort((a, b) => b.raft.term - a.raft.term)[0];
  }

  /** Whether all members agree on a leader, have committed `index`, and have an answer to each read. */
  settled(index: number): boolean {
    const { leader } = this;
    if (leader === undefined || this.checker.unanswered > 0 || this.members.some(({ crashed }) => crashed))
      return false;
    const { membership, committed } = leader.raft.membership;
    const { voters, outgoing, learners } = membership;
    if (!committed || outgoing.length > 0 || !voters.includes(leader.id)) return false;
    return [...voters, ...learners].every((id) => {
      const { host } = this.members[id - 1]!;
      return host.raft.leader === leader.id && host.commit >= index && host.diskEnd >= index && !host.repairing;
    });
  }

  get now(): number {
    return this.#now;
  }
}
