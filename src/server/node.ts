/**
 * The node: a replica, and the server above it.
 *
 *     clients/, users/      connections and log-ins
 *     src/redis/            the commands that the kernel hands over, and their executor
 *     src/replica/          the loop, Raft, the log, applying, snapshots, membership
 *
 * `Node` composes these parts. It is the replica's `Application`, and passes the replica's events on to the other
 * parts. Each part declares in a `Host` interface what it uses of the node, and none imports this file.
 *
 * Invariant: the parts run inside the replica's loop or its `guard`, so an error in any of them stops the whole node.
 */

import type { Socket } from '../env/env.js';
import { isBatch } from '../executor/batch.js';
import { Dispatcher } from '../executor/dispatcher.js';
import { Forwarder } from '../executor/forwarder.js';
import { Leader } from '../executor/leader.js';
import { ClusterCursors } from '../executor/listing/cluster-cursors.js';
import { Matcher } from '../executor/listing/matcher.js';
import { Optimistic } from '../executor/optimistic/optimistic.js';
import { WriteLease } from '../executor/optimistic/write-lease.js';
import { Reading } from '../executor/reading.js';
import { Scripts } from '../executor/scripts/scripts.js';
import { Waiters } from '../executor/waiters.js';
import type { Raft } from '../raft/raft.js';
import type { NodeId } from '../raft/types.js';
import type { Application } from '../replica/application.js';
import { answerRequest } from '../replica/membership/admin.js';
import { Replica, type ReplicaHost } from '../replica/replica.js';
import type { Client } from './clients/client.js';
import { Connections } from './clients/connections.js';
import { controlReply, statusReply } from './clients/status.js';
import type { Submitted } from './clients/submitted.js';
import { WaitTimer } from './clients/wait-timer.js';
import { PubSub } from './pubsub/pubsub.js';
import { LeaderAnnouncer } from './requests/discovery.js';
import { answerMembers, redisReply } from './requests/requests.js';
import { stopGracefully } from './stopping.js';
import { answerAdministration, reportOf } from './users/administer.js';
import { answerClient } from './users/gate.js';
import { Journal } from './users/journal.js';
import { LocalAdmin } from './users/local-admin.js';
import { Logins } from './users/logins.js';

interface NodeHost extends ReplicaHost {
  readonly listens: string;
  fail(error: Error): void;
}

export class Node implements Application {
  readonly replica: Replica;
  readonly localAdmin: LocalAdmin;
  readonly logins: Logins;
  readonly journal: Journal;
  readonly connections: Connections;
  readonly matcher: Matcher;
  readonly cursors: ClusterCursors;
  readonly pubsub: PubSub;
  readonly scripts = new Scripts(this);
  readonly reading = new Reading(this);
  readonly waiters = new Waiters(this);
  readonly forwarder = new Forwarder(this);
  readonly rounds = new Leader(this);
  readonly dispatcher = new Dispatcher(this);
  readonly optimistic: Optimistic;
  readonly lease: WriteLease;
  readonly isBatch = isBatch;
  readonly #waits = new WaitTimer(this);
  readonly #announcer = new LeaderAnnouncer(this);
  readonly #host: NodeHost;

  // What the parts use of the replica.
  readonly id: Replica['id'];
  readonly env: Replica['env'];
  readonly options: Replica['options'];
  readonly address: Replica['address'];
  readonly store: Replica['store'];
  readonly log: Replica['log'];
  readonly roster: Replica['roster'];
  readonly links: Replica['links'];
  readonly rejoining: Replica['rejoining'];
  readonly meters: Replica['meters'];
  readonly consensus: Replica['consensus'];
  readonly users: Replica['users'];
  readonly peers: Replica['peers'];
  readonly outbox: Replica['outbox'];
  readonly reads: Replica['reads'];
  readonly changes: Replica['changes'];
  readonly versions: Replica['versions'];
  readonly snapshots: Replica['snapshots'];
  readonly freeSpace: Replica['freeSpace'];
  readonly shortages: Replica['shortages'];
  readonly readiness: Replica['readiness'];
  readonly backups: Replica['backups'];
  readonly wake: Replica['wake'];
  readonly guard: Replica['guard'];
  readonly guardWith: Replica['guardWith'];

  constructor(host: NodeHost) {
    const { env, options } = host;
    const replica = new Replica(host, this);
    this.#host = host;
    this.replica = replica;
    this.id = replica.id;
    this.env = replica.env;
    this.options = replica.options;
    this.address = replica.address;
    this.store = replica.store;
    this.log = replica.log;
    this.roster = replica.roster;
    this.links = replica.links;
    this.rejoining = replica.rejoining;
    this.meters = replica.meters;
    this.consensus = replica.consensus;
    this.users = replica.users;
    this.peers = replica.peers;
    this.outbox = replica.outbox;
    this.reads = replica.reads;
    this.changes = replica.changes;
    this.versions = replica.versions;
    this.snapshots = replica.snapshots;
    this.freeSpace = replica.freeSpace;
    this.shortages = replica.shortages;
    this.readiness = replica.readiness;
    this.backups = replica.backups;
    this.wake = replica.wake;
    this.guard = replica.guard;
    this.guardWith = replica.guardWith;
    this.localAdmin = new LocalAdmin({ env, options, listens: host.listens });
    this.logins = new Logins(this);
    this.journal = new Journal({ env, options });
    this.connections = new Connections(this);
    this.matcher = new Matcher(env.timers);
    this.cursors = new ClusterCursors(this);
    this.pubsub = new PubSub(this);
    this.lease = new WriteLease(this);
    this.optimistic = new Optimistic(this, this.dispatcher);
    answerAdministration(this);
    answerMembers(this);
  }

  get raft(): Raft | undefined {
    return this.replica.raft;
  }

  now(): number {
    return this.replica.now();
  }

  isSettled(): boolean {
    return this.replica.isSettled();
  }

  // What clients ask of the node itself

  /** Returns the reply to a control command, without its newline. */
  controlReply(code: number): { reply: string; quit: boolean } {
    return controlReply(code, this);
  }

  /**
   * Returns the reply to a command of the Redis table, as Latin-1 text, now or later. The command may change what is
   * known of the client.
   */
  redisReply(client: Client, words: readonly string[]): string | Promise<string> {
    const reply = redisReply(this, client, words);
    this.meters.replied(reply);
    return reply;
  }

  /** Runs a connection's requests on keys, in their order. Resolves with all replies. */
  execute(client: Client, requests: readonly Submitted[]): Promise<string> {
    return this.dispatcher.execute(client, requests);
  }

  statusReply(): string {
    return statusReply(this);
  }

  reportOf(id: number): Promise<string> {
    return reportOf(this, id);
  }

  /** A client is gone. */
  forget(client: Client): void {
    void this.pubsub.forget(client);
  }

  answerRequest(line: string, answer: (line: string) => void): void {
    answerRequest(this, line, answer);
  }

  /** Answers a request of the cluster exchange with one line, now or later. */
  answerClient(line: string, socket: Socket, answer: (line: string) => void, release: () => boolean): void {
    answerClient(this, line, socket, answer, release).catch((error: Error) => this.replica.fail(error));
  }

  // The replica's events

  get isIdle(): boolean {
    return this.dispatcher.isIdle && !this.rounds.isWaiting;
  }

  applied(records: readonly Uint8Array[]): void {
    if (this.waiters.size > 0) for (const record of records) this.waiters.applied(record);
  }

  loaded(): void {
    this.waiters.loaded();
  }

  proceed(): boolean {
    const hasRead = !this.snapshots.loading && this.reading.proceed();
    return this.forwarder.takeAnswered() || hasRead;
  }

  endIteration(): void {
    this.#waits.look();
  }

  everySecond(now: number): void {
    this.connections.look(now);
    this.localAdmin.look();
    this.#announcer.look();
    this.pubsub.relay.look();
  }

  roleChanged(): void {
    this.#announcer.look();
  }

  linked(peer: NodeId): void {
    this.pubsub.relay.resume(peer);
  }

  halted(): void {
    this.#waits.stop();
    this.waiters.stop();
    this.logins.stop();
    this.optimistic.stop();
  }

  failed(error: Error): void {
    this.connections.destroy();
    this.#host.fail(error);
  }

  /** Hands over, accepts no new work, and finishes the rest (stopping.ts). */
  stop(): Promise<void> {
    return stopGracefully(this, this.replica);
  }
}
