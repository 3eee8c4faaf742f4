/** What every service needs of the node: headers, views of the keys, and the executor. */
import { isCompactable } from '../../core/store/history.js';
import type { WasmEtcd } from '../../core/store/wasm-etcd.js';
import { undeclared } from '../../execution/commands/etcd/errors.js';
import { type EtcdRequest, mayWrite, wordsOf } from '../../execution/commands/etcd/requests.js';
import type { EtcdResult } from '../../execution/commands/etcd/results.js';
import { Transaction } from '../../execution/commands/etcd/transaction.js';
import { Past } from '../../execution/commands/etcd/view.js';
import { HistoryReader } from '../../execution/commands/history/reader.js';
import { Failure } from '../../execution/commands/replies/reply.js';
import { type Client, newClient } from '../../execution/executor/client.js';
import { assert } from '../../shared/base/assert.js';
import { HISTORY_VERSION } from '../../shared/protocol/data-versions.js';
import { storedRange } from '../../shared/protocol/databases.js';
import { LOCAL_USER } from '../../shared/protocol/local-admin.js';
import type { Node } from '../server/node.js';
import { Alarms } from './alarms.js';
import type { Call } from './call.js';
import { deadlineExceeded } from './errors.js';
import { type Int64, idOf, textOf } from './messages.js';

/** The result of a request, with the revisions of the state before and after it. */
export interface Executed {
  readonly result: EtcdResult[2];
  readonly before: number;
  readonly after: number;
}

const anybody = { permissions: 'all', checkReply() {} } as const;

export const allKeys = storedRange(0);
/** It is shorter than the timeout of etcdctl, which then shows why there is no history. */
const firstHistoryMs = 3_000;

export class Backend {
  readonly node: Node;
  readonly alarms: Alarms;
  #id: Int64 | undefined;
  #revision = 0;
  #revisionIndex = -1;
  #aboveFloor = 0;
  #firstHistory: Promise<void> | undefined;

  constructor(node: Node) {
    this.node = node;
    this.alarms = new Alarms(node);
  }

  /** It may be used only when `view` may. */
  get encoder(): WasmEtcd {
    return this.node.replica.store.etcd!;
  }

  /** The store's statistics are slow, so they are read once for each applied entry. */
  get revision(): number {
    const { store } = this.node.replica;
    if (store.loading || store.applied === this.#revisionIndex) return this.#revision;
    this.#revisionIndex = store.applied;
    this.#revision = store.stats().revision;
    return this.#revision;
  }

  header(revision = this.revision): object {
    const { log, id, raft } = this.node.replica;
    this.#id ??= log.bootstrap && idOf(textOf(Buffer.from(log.bootstrap.clusterId)));
    return { cluster_id: this.#id, member_id: id, revision, raft_term: raft?.term };
  }

  /** The newest state. It may be read only while no snapshot is loading, as within `executor.reading`. */
  view(): Past {
    const { replica, executor } = this.node;
    return new Past(replica.store, executor.limits.history, this.revision, replica.store.logTime);
  }

  /** Undefined unless a new cluster is about to declare its history. Then it resolves once it has, or after a time. */
  get firstHistory(): Promise<void> | undefined {
    const { bootstrapSettings, env, replica } = this.node;
    if (!bootstrapSettings.expectsHistory) return undefined;
    this.#firstHistory ??= (async () => {
      const deadline = replica.now() + firstHistoryMs;
      while (bootstrapSettings.expectsHistory && replica.now() < deadline && !replica.isStopped)
        await new Promise<void>((resolve) => env.timers.after(20, resolve));
      this.#firstHistory = undefined;
    })();
    return this.#firstHistory;
  }

  /** Whether a history begins at the newest revision. It may be asked only within a read, like `view`. */
  get isAtFloor(): boolean {
    const { revision } = this;
    if (revision !== this.#aboveFloor && this.view().floorOf(allKeys) >= revision) return true;
    this.#aboveFloor = revision;
    return false;
  }

  /** Takes a revision, with a request that changes nothing. */
  async advance(): Promise<void> {
    const client = newClient(0, this.node.replica.address, 0, 'line', { user: LOCAL_USER, isProved: true });
    await this.node.executor.dispatcher.executeCall(client, { program: { kind: 'etcd', request: ['renew', []] } });
  }

  /** A compaction that erases changes enters the audit trail. */
  async compact(client: Client, revision: number): Promise<Executed> {
    const { executor, replica } = this.node;
    const window = replica.store.loading ? undefined : executor.limits.history.find(isCompactable);
    const erases = window && new HistoryReader(replica.store, window).floor < revision - 1;
    const log = (outcome: 'ok' | 'unknown') =>
      erases && executor.audit.log(client, `ETCD COMPACT ${revision}`, outcome);
    try {
      const executed = await this.execute(client, ['compact', revision]);
      log('ok');
      return executed;
    } catch (error) {
      if (error instanceof Failure && error.code === 'UNKNOWN') log('unknown');
      throw error;
    }
  }

  monitor(client: Client, request: EtcdRequest): void {
    const { monitors } = this.node.connections;
    if (monitors.isActive) monitors.addFrom(client, wordsOf(request));
  }

  /** A guess, because this node may be behind. Only a quorum's read is as certain as the write that it replaces. */
  #seemsToRead(request: EtcdRequest): boolean {
    const { store, options } = this.node.replica;
    if ((request[0] !== 'txn' && request[0] !== 'delete') || options.read !== 'quorum' || store.loading) return false;
    try {
      return mayWrite(request) && new Transaction(this.view(), anybody).onlyReads(request);
    } catch (error) {
      if (error instanceof Failure) return false;
      throw error;
    }
  }

  /** Rejects with a Failure. Once `call` has ended, the request is not sent to a leader any more. */
  async execute(client: Client, etcd: EtcdRequest, call?: Call, isSerializable = false): Promise<Executed> {
    const { executor, replica } = this.node;
    const isKnown = (): boolean => replica.versions.active >= HISTORY_VERSION;
    // An older leader could not read the request.
    if (!isKnown() && !(await executor.reading.behindBarrier(isKnown, false))) throw undeclared('this cluster');
    this.monitor(client, etcd);
    let committed: number | undefined;
    const onCommitted = (revision: number): void => {
      committed = revision;
    };
    const reply = await executor.dispatcher.executeCall(client, {
      program: { kind: 'etcd', request: etcd, isSerializable, seemsToRead: this.#seemsToRead(etcd) },
      onCommitted,
      isAbandoned: call && (() => call.isEnded),
    });
    if (reply instanceof Failure && reply.code === 'OOM') this.alarms.onRefusal();
    if (reply instanceof Failure) throw reply;
    const [before, hasWritten, result] = reply as EtcdResult;
    // What stands for an abandoned request has an empty result.
    if (call?.isEnded && result.length === 0) throw deadlineExceeded;
    assert(committed === undefined || committed > before, 'etcd: a write is not after the state that it has read');
    return { result, before, after: hasWritten ? (committed ?? before + 1) : before };
  }
}
