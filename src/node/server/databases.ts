/**
 * SELECT, and how a cluster that an older version has bootstrapped gets databases.
 *
 * A client such as ioredis carries on in database 0 after a refused SELECT. If SELECT began to succeed by itself, its
 * old connections would keep their keys, and its new ones would find none. So an administrator enables databases:
 *
 * 1. The mode becomes `enabling`, in which fronts and commands refuse keys that begin with `databaseMark`.
 * 2. Each member closes the connections that may still hold such a key, and confirms that its older writes are decided.
 * 3. The mode becomes `on` if no such key exists, and otherwise `off`. A new leader resumes at step 2.
 *
 * Invariant: a connection stays open after a failed SELECT of a valid number only while the cluster has no databases.
 */

import type { NodeOptions } from '../../core/config/options.js';
import type { NodeId } from '../../core/raft/types.js';
import type { ReplicaApi } from '../../core/replica/api.js';
import { databasesGoal } from '../../core/replica/membership/changes.js';
import { takesPart } from '../../core/replica/membership/members.js';
import { anonymousIdentity } from '../../core/replica/users/users.js';
import { databaseOutOfRange, parseDatabase } from '../../execution/commands/arguments.js';
import { Failure, ok, type Reply } from '../../execution/commands/replies/reply.js';
import type { Client } from '../../execution/executor/client.js';
import { refusedFor } from '../../execution/executor/errors.js';
import type { Executor } from '../../execution/executor/executor.js';
import { noWrites } from '../../execution/executor/request.js';
import type { ClusterError, DatabasesAnswer } from '../../shared/protocol/cluster.js';
import { type DatabaseMode, databaseMark } from '../../shared/protocol/databases.js';
import type { Connections } from './clients/connections.js';

interface Dependencies {
  readonly connections: Connections;
  readonly executor: Executor;
  readonly options: NodeOptions;
  readonly replica: ReplicaApi;
}

const warningPauseMs = 600_000;
const maxReportedClients = 100;

const failure = (error: string, again = false): ClusterError => ({ error, leader: null, again });

export class Databases {
  readonly #node: Dependencies;
  #mode: DatabaseMode = 'off';
  /** Clients whose SELECT was refused, with the database that they asked for. */
  readonly #refusedClients = new Map<Client, number>();
  #warnedAt = Number.NEGATIVE_INFINITY;
  #pendingEnable: Promise<DatabasesAnswer | ClusterError> | undefined;

  constructor(node: Dependencies) {
    this.#node = node;
    node.replica.peers.on('databases', ([index]) => this.#confirm(Number(index)));
    this.refresh();
  }

  /** Reloads the database mode from the settings. */
  refresh(): void {
    const { executor, replica, connections } = this.#node;
    if (executor.limits.databases === this.#mode) return;
    this.#mode = executor.limits.databases;
    replica.store.setDatabaseMode(this.#mode);
    if (this.#mode === 'on') for (const client of this.#refusedClients.keys()) connections.closeWhenAnswered(client);
  }

  forget(client: Client): void {
    this.#refusedClients.delete(client);
  }

  select(client: Client, arg: string): Reply | Promise<Reply> {
    const database = parseDatabase(arg, 'on');
    const answer = (refusal?: Failure): Reply => {
      client.wasSelectRefused = refusal !== undefined;
      if (!refusal && typeof database === 'number') client.database = database;
      return refusal ?? ok;
    };
    if (database instanceof Failure) return answer(database);
    return database === 0 || this.#mode === 'on' ? answer() : this.refusalOf(client, database).then(answer);
  }

  /**
   * Returns an error if the client cannot select this non-zero database. If the database mode cannot be determined,
   * also closes the connection.
   */
  async refusalOf(client: Client, database: number): Promise<Failure | undefined> {
    const isModeKnown = this.#mode === 'on' || (await this.#learnMode());
    if (this.#mode === 'on') return undefined;
    if (!isModeKnown) {
      this.#node.connections.disconnect(client);
      return refusedFor('no-leader');
    }
    if (!this.#node.connections.isGone(client)) this.#refusedClients.set(client, database);
    this.#warn(client, database);
    return databaseOutOfRange;
  }

  async #learnMode(): Promise<boolean> {
    const { executor, replica, options } = this.#node;
    const isModeSettled = () => this.#mode === 'on' || (this.#mode === 'off' && !replica.versions.isCatchingUp);
    if (!(await executor.reading.behindBarrier(() => true, false).catch(executor.internalErrors.ignoreFailure)))
      return false;
    await replica.conditions.until(isModeSettled, options.requestTimeoutMs);
    return isModeSettled();
  }

  #warn({ remote }: Client, database: number): void {
    const { replica, options } = this.#node;
    if (replica.now() - this.#warnedAt < warningPauseMs) return;
    this.#warnedAt = replica.now();
    const text =
      `SELECT ${database} of ${remote} was refused, and that client may go on in database 0; ` +
      'an upgraded cluster gets its other databases with: distributed cluster databases enable';
    options.log('warn', text, { event: 'database.refused', remote, database });
  }

  // Enabling

  /** Called every second. A leader resumes an interrupted `enable`. */
  tick(): void {
    if (this.#mode === 'enabling' && this.#node.replica.raft?.role === 'leader') void this.enable();
  }

  /** Enables databases. Runs only on the leader. */
  enable(): Promise<DatabasesAnswer | ClusterError> {
    this.#pendingEnable ??= this.#enable().finally(() => {
      this.#pendingEnable = undefined;
    });
    return this.#pendingEnable;
  }

  async #enable(): Promise<DatabasesAnswer | ClusterError> {
    const { id, store, peers, links, conditions, options } = this.#node.replica;
    const startError = await this.#advanceMode('enabling', () =>
      this.#obstacle((one) => one === id || links.isUp(one)),
    );
    if (startError || this.#mode === 'on') return startError ?? { refused: [] };
    const [index, term] = [store.applied, this.#node.replica.raft?.term];
    const [appliedIndexes, refused] = [new Map<NodeId, number>(), [] as string[]];
    const ask = async (member: NodeId) => {
      const answer = await (member === id ? this.#confirm(index) : peers.askOne(member, ['databases', `${index}`]));
      if (!Array.isArray(answer) || answer.length === 0) return;
      appliedIndexes.set(member, Number(answer[0]));
      refused.push(...answer.slice(1).map(String));
    };
    await Promise.all(this.#members.map(ask));
    await conditions.until(() => store.applied >= Math.max(...appliedIndexes.values()), options.requestTimeoutMs);
    // Require the same term, because another leader may have switched the mode off and on again meanwhile.
    const hasConfirmed = (member: NodeId) =>
      term === this.#node.replica.raft?.term &&
      store.applied >= (appliedIndexes.get(member) ?? Number.POSITIVE_INFINITY);
    return (await this.#advanceMode('on', () => this.#obstacle(hasConfirmed))) ?? { refused };
  }

  get #members(): NodeId[] {
    return this.#node.replica.roster.members.filter(takesPart).map(({ id }) => id);
  }

  #obstacle(isReady: (member: NodeId) => boolean): string | undefined {
    const { store } = this.#node.replica;
    const unreadyMember = this.#members.find((member) => !isReady(member));
    if (unreadyMember !== undefined)
      return `every member has to confirm, and node ${unreadyMember} is down or busy with a long request; try again later`;
    const [key] = store.keys(databaseMark, '', 1, store.logTime);
    if (key === undefined) return undefined;
    const displayKey = key
      .slice(0, 200)
      .replace(/[^ !#-[\]-~]/g, (byte) => `\\x${Buffer.from(byte, 'latin1').toString('hex')}`);
    return `the key "${displayKey}" begins with seven bytes 0xff; rename or delete all such keys, and try again`;
  }

  /** Sets the database mode to `mode`, or back to `off` if `obstacle` returns a reason. */
  #advanceMode(mode: DatabaseMode, obstacle: () => string | undefined): Promise<ClusterError | undefined> {
    const { changes, store, wake } = this.#node.replica;
    return new Promise((resolve) => {
      changes.add(databasesGoal(store, mode, obstacle), (outcome) =>
        resolve(outcome.ok ? undefined : failure(outcome.error, outcome.again)),
      );
      wake();
    });
  }

  /**
   * Performs step 2 of the file header once `index` is applied. Returns the applied index and the refused clients, or
   * [] on failure.
   */
  async #confirm(index: number): Promise<string[]> {
    const { replica, executor, connections, options } = this.#node;
    const waitFor = (condition: () => boolean) =>
      replica.conditions.until(condition, options.requestTimeoutMs).then(condition);
    if (!(await waitFor(() => replica.store.applied >= index && this.#mode === 'enabling'))) return [];
    const affectedClients = connections.usersOfReservedPrefix();
    for (const client of affectedClients) connections.closeWhenAnswered(client);
    if (!(await waitFor(() => affectedClients.every((client) => connections.isGone(client))))) return [];
    const [since, olderLongRequests] = [replica.now(), [...executor.activity.longRequests]];
    const areOlderWritesDone = () =>
      !replica.outbox.hasWritesSince(since) &&
      !olderLongRequests.some((one) => executor.activity.longRequests.has(one));
    if (!(await waitFor(areOlderWritesDone))) return [];
    // An empty commit as a fence: it is ordered after entries that this node gave up, or sent before a restart.
    const fence = { identity: anonymousIdentity, encoding: undefined, tasks: [{ ...noWrites, line: '' }] };
    const [reply] = (await executor.forwarder.submit(fence)).replies;
    if (!reply || reply instanceof Failure) return [];
    const clients = [...this.#refusedClients].slice(0, maxReportedClients);
    const descriptions = clients.map(([{ remote, name }, n]) => `${remote}${name && ` (${name})`}: SELECT ${n}`);
    return [String(replica.store.applied), ...descriptions];
  }
}
