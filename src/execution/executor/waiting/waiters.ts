/**
 * Blocked clients. A blocking command that has found nothing comes back to the node that was asked, and waits here. No
 * other node knows of it, so a change of leader does not concern it.
 *
 * Waiters that need the same thing from a key share a *queue*: an element, an entry after one id, or an entry for one
 * group. When this node applies a round that touches a key, it *probes* the key's queues. While a queue is *ready*, its
 * waiters run their commands, oldest first, on one write buffer over the node's state, which is then discarded. Those
 * that have found something make an *attempt*: their command is executed like any other. So one element wakes only one
 * waiter, and a hundred elements wake a hundred in one batch. An attempt finds nothing if a client of another node was
 * quicker; its waiter keeps its place.
 *
 * A wide waiter (wait.ts) would take too long to join its queues, or to run its command. It is a *guest* only in those
 * queues that a round has touched or its scan has found ready, until they are not ready. It attempts only their keys.
 *
 * Invariants:
 *
 * - A waiter is probed after each attempt, and after each later round that touches its key. The scan of a wide waiter
 *   looks at each key that its table did not know at that round, or whose queue it could not join. So no waiter misses
 *   a change.
 * - A queue is not probed while one of its waiters makes an attempt. So none overtakes an older one.
 * - An attempt is never abandoned: a timeout replies nil only once no attempt can still take effect.
 * - No attempt begins for a client that has left.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { ValueType } from '../../../core/store/collections.js';
import { EffectCode, EffectReader, isRound, readRound } from '../../../core/store/rounds.js';
import type { Timer } from '../../../shared/env/env.js';
import { clientKey, databaseOf, storedKey } from '../../../shared/protocol/databases.js';
import { type Allowed, type ExecutionContext, Keyspace } from '../../commands/keyspace.js';
import type { Limits } from '../../commands/limits.js';
import { nameOf } from '../../commands/long-names.js';
import { Failure, nullArray, type Reply } from '../../commands/replies/reply.js';
import { isReadReady } from '../../commands/streams/reading.js';
import { Stream } from '../../commands/streams/stream.js';
import type { Client } from '../client.js';
import { refusedFor } from '../errors.js';
import type { InternalErrors } from '../internal-errors.js';
import type { Reading } from '../reading.js';
import type { Server } from '../server.js';
import { runCall, type Slice } from '../slice.js';
import { commandOf, hashOf, maxWeight, type Source, SourceTable, type Wait, weightOf } from './wait.js';

interface Dependencies {
  readonly internalErrors: InternalErrors;
  readonly limits: Limits;
  readonly lockWaiters: { onDeleted(key: string): void; check(): void };
  readonly reading: Reading;
  readonly replica: ReplicaApi;
  readonly server: Server;
}

/** One probe wakes at most this many waiters of a queue. The remaining waiters are probed after those attempts end. */
const maxWakesPerQueue = 256;
/** A probe takes no further queue once it has looked at this many queues and waiters. */
const maxItemsPerProbe = 2_000;
/** A round's effects are scanned in time slices if they exceed this size. */
const maxEffectBytes = 64 * 1024;
/** How often the node checks for deleted streams and locks, and whether it has lost contact with the cluster. */
const checkIntervalMs = 100;
/** The number of XREADGROUP streams that each tick checks for deletion. */
const streamsPerTick = 2_000;
/** How often the node confirms with a majority that it is not cut off. */
const confirmIntervalMs = 1_000;
/** The longest delay that a Node.js timer supports. */
const maxTimerMs = 2 ** 31 - 1;

const streamGone = new Failure('UNBLOCKED the stream key no longer exists');
export const clientLeft = new Failure('UNBLOCKED the client has closed its side of the connection; nothing was done');

/** What a waiter needs of one key. */
interface Need extends Pick<Wait, 'type' | 'group'>, Pick<Source, 'key' | 'after'> {}

interface Queue extends Need {
  /** The outer and inner map keys of this queue in `Waiters`. */
  readonly keyName: string;
  readonly name: string;
  /** The queue's waiters, oldest first. Wide waiters are in `guests` instead. */
  readonly waiters: Set<Waiter>;
  readonly guests: Set<Waiter>;
  attempts: number;
}

export interface Waiter {
  readonly number: number;
  readonly client: Client;
  readonly wait: Wait;
  /** The index of a wide waiter's sources. Undefined for other waiters. */
  readonly table: SourceTable | undefined;
  /** The queues that the waiter is in, and the total weight of their keys. */
  readonly queues: Map<Queue, Source>;
  weight: number;
  /** The command that the waiter's next attempt runs. */
  args: readonly string[];
  timer: Timer | undefined;
  isAttempting: boolean;
  /** The reply that ends the wait, unless an attempt in progress finds something. */
  finalReply: Reply | undefined;
  /** Resolves `sleep`. Set only while the waiter sleeps. */
  wake: ((finalReply: Reply | undefined) => void) | undefined;
}

/** Whether the wait is an XREAD, which does not consume what it finds. */
const isNonConsumingRead = ({ type, group }: Pick<Need, 'type' | 'group'>) =>
  type === ValueType.stream && group === undefined;

/** The cost in steps of probing a key. */
const stepsFor = (key: string): number => 100 + key.length;

/** The write buffer of one probe. */
class Preview {
  readonly #keyspace: Keyspace;
  /** Caches the last opened stream, because all queues of a key are probed consecutively. */
  #lastOpenedStream: { readonly key: string; readonly stream: Stream } | undefined;

  constructor({ store }: Dependencies['replica'], now: ExecutionContext) {
    // Treat `enabling` as `on`, so that a probe does not fail on the keys that this mode rejects.
    const databases = now.limits.databases === 'off' ? 'off' : 'on';
    this.#keyspace = new Keyspace(store, { ...now, limits: { ...now.limits, databases } });
  }

  /** The type of a stored key. Also selects that key's database. */
  #typeOf(key: string): ValueType | undefined {
    this.#keyspace.select(databaseOf(key));
    return this.#keyspace.get(clientKey(key))?.type;
  }

  /** Whether an XREADGROUP's stream has been deleted, which makes the command fail. */
  isGone({ key, group }: Need): boolean {
    return group !== undefined && this.#typeOf(key) !== ValueType.stream;
  }

  /** Whether a command with this need would not block. */
  isReady({ key, type, group, after }: Need): boolean {
    if (this.#typeOf(key) !== type) return group !== undefined;
    if (type !== ValueType.stream) return true;
    try {
      if (this.#lastOpenedStream?.key !== key)
        this.#lastOpenedStream = { key, stream: new Stream(this.#keyspace, clientKey(key)) };
      return isReadReady(this.#lastOpenedStream.stream, group, after);
    } catch {
      // The stream is damaged. Wake the waiter, so that its attempt reports the error.
      return true;
    }
  }

  /** Runs the waiter's command on the write buffer, so that later waiters do not see what it consumes. */
  run({ args, client }: Waiter, permissions: Allowed, slice: Slice): void {
    this.#lastOpenedStream = undefined;
    runCall({ program: args, database: client.database }, permissions, this.#keyspace, slice);
  }
}

export class Waiters {
  readonly #executor: Dependencies;
  readonly #byClient = new Map<Client, Waiter>();
  readonly #wideWaiters = new Set<Waiter>();
  /** The hash seed of all wide waiters' tables. */
  #seed: number | undefined;
  /** The queues by key name, then by queue name. */
  readonly #queues = new Map<string, Map<string, Queue>>();
  readonly #groupQueues = new Set<Queue>();
  /** What the next probe has to look at: queues, large rounds, and wide waiters whose scan can go on. */
  readonly #touchedQueues = new Set<Queue>();
  #unreadEffects: EffectReader[] = [];
  readonly #scanningWaiters = new Set<Waiter>();
  #willProbe = false;
  #lastWaiterNumber = 0;
  /** The timer for periodic checks. It runs only while there are waiters. */
  #timer: Timer | undefined;
  /** The running search for deleted streams, and the store revision at which the latest search began. */
  #deletedStreamSearch: Iterator<void> | undefined;
  #searchedRevision = 0;
  #confirmedAt = 0;
  #isConfirming = false;
  #isStopped = false;

  constructor(executor: Dependencies) {
    this.#executor = executor;
  }

  get size(): number {
    return this.#byClient.size;
  }

  has(key: string): boolean {
    return this.#queues.has(nameOf(key));
  }

  /** Blocks a client. The caller calls `sleep` until it has a reply, and then `remove`. */
  add(client: Client, wait: Wait): Waiter {
    const { env } = this.#executor.replica;
    const { connections } = this.#executor.server;
    const { sources, timeoutMs } = wait;
    const isWide = 'encoded' in sources;
    if (isWide) this.#seed ??= Math.floor(env.random.float() * 2 ** 31);
    const waiter: Waiter = {
      number: ++this.#lastWaiterNumber,
      client,
      wait,
      table: isWide ? new SourceTable(sources, this.#seed!) : undefined,
      queues: new Map(),
      weight: 0,
      args: isWide ? [] : commandOf(wait, sources),
      timer: undefined,
      isAttempting: false,
      finalReply: client.hasLeft ? clientLeft : this.#isStopped ? refusedFor('stopping') : undefined,
      wake: undefined,
    };
    this.#byClient.set(client, waiter);
    if (timeoutMs > 0) this.#setDeadline(waiter, this.#executor.replica.now() + timeoutMs);
    if (this.#timer === undefined) {
      this.#confirmedAt = this.#executor.replica.now();
      this.#timer = env.timers.every(checkIntervalMs, () => this.#executor.replica.guard(() => this.#tick()));
    }
    client.isBlocked = true;
    connections.readOn(client);
    if (isWide) this.#wideWaiters.add(waiter);
    else for (const source of sources) this.#join(waiter, source);
    this.#resumeScan(waiter);
    return waiter;
  }

  /** Adds a waiter to a source's queue, and schedules a probe of that queue. */
  #join(waiter: Waiter, source: Source): void {
    const queue = this.#queueFor(waiter.wait, source);
    this.#touch(queue);
    if (waiter.queues.has(queue)) return;
    (waiter.table ? queue.guests : queue.waiters).add(waiter);
    waiter.queues.set(queue, source);
    waiter.weight += weightOf(queue.key);
    if (waiter.isAttempting) queue.attempts++;
  }

  #queueFor({ type, group }: Wait, { key, after }: Source): Queue {
    const [keyName, name] = [nameOf(key), group === undefined ? `${type}${after}` : `g${nameOf(group)}`];
    const queues = this.#queues.get(keyName) ?? new Map<string, Queue>();
    let queue = queues.get(name);
    if (queue) return queue;
    queue = { key, type, group, after, keyName, name, waiters: new Set(), guests: new Set(), attempts: 0 };
    this.#queues.set(keyName, queues.set(name, queue));
    if (group !== undefined) this.#groupQueues.add(queue);
    return queue;
  }

  /** Removes a waiter from a queue. The waiter must not have an attempt in progress. */
  #leave(waiter: Waiter, queue: Queue): void {
    waiter.queues.delete(queue);
    waiter.weight -= weightOf(queue.key);
    (waiter.table ? queue.guests : queue.waiters).delete(waiter);
    if (queue.waiters.size + queue.guests.size > 0) return;
    const queues = this.#queues.get(queue.keyName)!;
    queues.delete(queue.name);
    if (queues.size === 0) this.#queues.delete(queue.keyName);
    this.#groupQueues.delete(queue);
    this.#touchedQueues.delete(queue);
  }

  /**
   * Sleeps until the next attempt is due (resolves with undefined) or the wait ends (resolves with the final reply).
   */
  sleep(waiter: Waiter): Promise<Reply | undefined> {
    this.#endAttempt(waiter);
    if (waiter.finalReply !== undefined) return Promise.resolve(waiter.finalReply);
    return new Promise((resolve) => {
      waiter.wake = resolve;
    });
  }

  remove(waiter: Waiter): void {
    this.#endAttempt(waiter);
    waiter.timer?.cancel();
    waiter.client.isBlocked = false;
    this.#byClient.delete(waiter.client);
    this.#wideWaiters.delete(waiter);
    this.#scanningWaiters.delete(waiter);
    for (const queue of waiter.queues.keys()) this.#leave(waiter, queue);
    if (this.size > 0) return;
    this.#timer?.cancel();
    this.#timer = undefined;
    // A search in progress would keep its waiter in memory.
    this.#deletedStreamSearch = undefined;
    this.#unreadEffects = [];
  }

  /** Ends an attempt, and probes the queues again: the keys may have changed, or a failed attempt left its element. */
  #endAttempt(waiter: Waiter): void {
    if (!waiter.isAttempting) return;
    waiter.isAttempting = false;
    for (const queue of waiter.queues.keys()) if (--queue.attempts === 0) this.#touch(queue);
  }

  // What ends a wait without an element

  /** Ends a client's wait with `finalReply`. Returns false if the client is not blocked. */
  unblock(client: Client, finalReply: Reply): boolean {
    const waiter = this.#byClient.get(client);
    if (!waiter) return false;
    if (waiter.finalReply === undefined || finalReply === clientLeft) waiter.finalReply = finalReply;
    this.#wake(waiter);
    return true;
  }

  onClientLeft(client: Client): void {
    this.unblock(client, clientLeft);
  }

  #wake(waiter: Waiter): void {
    waiter.wake?.(waiter.finalReply);
    waiter.wake = undefined;
  }

  #setDeadline(waiter: Waiter, deadline: number): void {
    const ms = Math.ceil(deadline - this.#executor.replica.now());
    if (ms <= 0) this.unblock(waiter.client, nullArray);
    else
      waiter.timer = this.#executor.replica.env.timers.after(Math.min(ms, maxTimerMs), () =>
        this.#setDeadline(waiter, deadline),
      );
  }

  #endAll(finalReply: Failure): void {
    for (const client of this.#byClient.keys()) this.unblock(client, finalReply);
  }

  stop(): void {
    this.#isStopped = true;
    this.#endAll(refusedFor('stopping'));
    this.#timer?.cancel();
    for (const { timer } of this.#byClient.values()) timer?.cancel();
  }

  #tick(): void {
    const { store, options } = this.#executor.replica;
    if (!store.loading) {
      this.#findDeletedStreams();
      this.#executor.lockWaiters.check();
    }
    const unconfirmedMs = this.#executor.replica.now() - this.#confirmedAt;
    if (unconfirmedMs > confirmIntervalMs + options.requestTimeoutMs) this.#endAll(refusedFor('no-leader'));
    else if (unconfirmedMs >= confirmIntervalMs && !this.#isConfirming) void this.#confirm();
  }

  /** Searches for streams deleted outside rounds, by plain entries or expiry. Skipped if the store has not changed. */
  #findDeletedStreams(): void {
    if (this.#groupQueues.size + this.#wideWaiters.size === 0) return;
    const { revision } = this.#executor.replica.store.stats();
    if (!this.#deletedStreamSearch && revision === this.#searchedRevision) return;
    if (!this.#deletedStreamSearch)
      [this.#deletedStreamSearch, this.#searchedRevision] = [this.#searchForDeleted(), revision];
    for (let n = 0; n <= streamsPerTick && this.#deletedStreamSearch; n++)
      if (this.#deletedStreamSearch.next().done) this.#deletedStreamSearch = undefined;
  }

  /**
   * Checks the streams of blocked XREADGROUP commands for deletion, yielding after each. Skips waiters that arrive
   * during the search, so that the search ends; they are probed or scanned anyway.
   */
  *#searchForDeleted(): Generator<void> {
    const { store } = this.#executor.replica;
    const isGone = (key: string): boolean => store.read(key, store.logTime)?.type !== ValueType.stream;
    const wideGroupWaiters = [...this.#wideWaiters].filter(({ wait }) => wait.group !== undefined);
    for (const queue of [...this.#groupQueues]) {
      if (isGone(queue.key)) this.#touch(queue);
      yield;
    }
    for (const waiter of wideGroupWaiters)
      for (const source of waiter.table!) {
        if (!this.#wideWaiters.has(waiter)) break;
        if (isGone(source.key)) this.#invite(waiter, source);
        yield;
      }
  }

  /**
   * Checks that this node still has a leader, because waiters on an isolated node would never get an element. The read
   * barrier alone does not prove that with `--read stale`.
   */
  async #confirm(): Promise<void> {
    const executor = this.#executor;
    this.#isConfirming = true;
    const isConfirmed = await executor.reading
      .behindBarrier(() => Boolean(executor.replica.raft?.leader), false)
      .catch(executor.internalErrors.ignoreFailure);
    if (isConfirmed) this.#confirmedAt = executor.replica.now();
    this.#isConfirming = false;
  }

  // What wakes a waiter

  /** Called for each applied entry. Schedules a probe of the queues whose keys it wrote. */
  applied(record: Uint8Array): void {
    const round = isRound(record) ? readRound(record) : undefined;
    if (!round) return;
    if (round.effects.length > maxEffectBytes) {
      this.#unreadEffects.push(new EffectReader(Buffer.from(round.effects)));
      this.#probeSoon();
    } else for (const effect = new EffectReader(round.effects); effect.next(); ) this.#onEffect(effect);
  }

  #onEffect(effect: EffectReader): void {
    if (effect.code !== EffectCode.put && effect.code !== EffectCode.delete) return;
    const key = this.#executor.limits.databases === 'on' ? effect.key : storedKey(0, effect.key);
    if (effect.code === EffectCode.delete) this.#executor.lockWaiters.onDeleted(key);
    const queues = this.#queues.get(nameOf(key));
    if (queues) for (const queue of queues.values()) this.#touch(queue);
    if (this.#wideWaiters.size === 0) return;
    const hash = hashOf(key, this.#seed!);
    for (const waiter of this.#wideWaiters) {
      const source = waiter.table!.find(key, hash);
      if (source) this.#invite(waiter, source);
    }
  }

  /** Makes a wide waiter a guest of a source's queue. If it is in too many queues, rescans its sources instead. */
  #invite(waiter: Waiter, source: Source): void {
    if (waiter.weight < maxWeight) this.#join(waiter, source);
    else waiter.table!.scanAgain();
  }

  /** Called after a snapshot is loaded. Probes all queues, because any key may have changed. */
  loaded(): void {
    for (const queues of this.#queues.values()) for (const queue of queues.values()) this.#touch(queue);
    for (const waiter of this.#wideWaiters) {
      waiter.table!.scanAgain();
      this.#resumeScan(waiter);
    }
  }

  #resumeScan(waiter: Waiter): void {
    if (!waiter.table || waiter.table.isScanned) return;
    this.#scanningWaiters.add(waiter);
    this.#probeSoon();
  }

  #touch(queue: Queue): void {
    this.#touchedQueues.add(queue);
    this.#probeSoon();
  }

  #probeSoon(): void {
    if (this.#willProbe || this.#isStopped) return;
    this.#willProbe = true;
    const pendingProbe = this.#executor.reading.again((context, slice) => this.#probe(context, slice));
    pendingProbe.catch((error) =>
      this.#executor.replica.guard(() => {
        if (!this.#isStopped) throw error;
      }),
    );
  }

  #probe(context: ExecutionContext, slice: Slice): void {
    const preview = new Preview(this.#executor.replica, context);
    // Scan before serving, so that the scan still sees the elements that waiters may then fail to pop.
    this.#readPendingEffects(slice);
    this.#scan(preview, slice);
    this.#serve(this.#collect(preview), preview, slice);
    this.#willProbe = false;
    if (this.#touchedQueues.size + this.#unreadEffects.length + this.#scanningWaiters.size > 0) this.#probeSoon();
  }

  #readPendingEffects(slice: Slice): void {
    while (this.#unreadEffects.length > 0 && !slice.isOver) {
      const effect = this.#unreadEffects[0]!;
      if (effect.next()) this.#onEffect(effect);
      else this.#unreadEffects.shift();
      slice.spend(20 + effect.keyLength + 10 * this.#wideWaiters.size);
    }
  }

  #scan(preview: Preview, slice: Slice): void {
    for (const waiter of this.#scanningWaiters) {
      const { wait, table } = waiter;
      this.#scanningWaiters.delete(waiter);
      while (!table!.isScanned && waiter.weight < maxWeight) {
        // This waiter goes last in the next probe.
        if (slice.isOver) return void this.#scanningWaiters.add(waiter);
        const source = table!.scanNext();
        const { key, after } = source;
        if (preview.isReady({ key, after, type: wait.type, group: wait.group })) this.#join(waiter, source);
        slice.spend(stepsFor(key));
      }
    }
  }

  /** The waiters that the touched queues may serve, oldest first. */
  #collect(preview: Preview): readonly (readonly [Waiter, Queue])[] {
    const candidates: [Waiter, Queue][] = [];
    let probedCount = 0;
    for (const queue of this.#touchedQueues) {
      if (candidates.length + probedCount++ >= maxItemsPerProbe) break;
      this.#touchedQueues.delete(queue);
      if (queue.attempts > 0) continue;
      const isReady = preview.isReady(queue);
      for (const guest of queue.guests) {
        if (isReady) candidates.push([guest, queue]);
        else {
          this.#leave(guest, queue);
          this.#resumeScan(guest);
        }
      }
      if (!isReady) continue;
      let remainingWaiters = isNonConsumingRead(queue) || preview.isGone(queue) ? queue.waiters.size : maxWakesPerQueue;
      for (const waiter of queue.waiters)
        if (waiter.wake && candidates.push([waiter, queue]) && --remainingWaiters === 0) break;
    }
    return candidates.sort(([a], [b]) => a.number - b.number);
  }

  #serve(candidates: readonly (readonly [Waiter, Queue])[], preview: Preview, slice: Slice): void {
    // Emptied queues can be skipped: each attempt schedules a new probe when it ends, even if it fails.
    const emptiedQueues = new Set<Queue>();
    let hasServed = false;
    for (const [waiter, queue] of candidates) {
      if (!waiter.wake || emptiedQueues.has(queue)) continue;
      if (hasServed && slice.isOver) this.#touchedQueues.add(queue);
      else if (preview.isReady(queue)) {
        this.#serveOne(waiter, preview, slice);
        hasServed = true;
        // If the waiter made no attempt, probe the queue again so that another waiter gets the element.
        if (!waiter.isAttempting) this.#touchedQueues.add(queue);
      } else emptiedQueues.add(queue);
    }
  }

  #serveOne(waiter: Waiter, preview: Preview, slice: Slice): void {
    const { client, wait, queues } = waiter;
    slice.spend(100 * waiter.weight);
    if ([...queues.keys()].some((queue) => preview.isGone(queue))) return void this.unblock(client, streamGone);
    if (waiter.table) {
      const readySources = [...queues].flatMap(([queue, source]) => (preview.isReady(queue) ? [source] : []));
      readySources.sort((a, b) => a.order - b.order);
      waiter.args = commandOf(wait, readySources);
    }
    if (!isNonConsumingRead(wait))
      preview.run(waiter, this.#executor.replica.users.permissionsOf(client.identity), slice);
    waiter.isAttempting = true;
    for (const queue of queues.keys()) queue.attempts++;
    this.#wake(waiter);
  }
}
