/**
 * Blocked clients. A blocking command that has found nothing comes back to the node that was asked, and waits here. No
 * other node knows of it, so a change of leader does not concern it.
 *
 * When this node applies a round that touches a key, it *probes* the key's waiters: it runs their commands, oldest
 * first, on one write buffer over its own state, and discards the buffer. Those that have found something make an
 * *attempt*: their command goes the way of any other. So one element wakes one waiter, and a hundred elements wake a
 * hundred in one batch. An attempt finds nothing if a client of another node was quicker; its waiter keeps its place.
 *
 * Invariants:
 *
 * - A waiter is probed after each attempt, and after each later round that touches its key. So it misses no change.
 * - The waiters of a key are not probed while one of them makes an attempt. So none overtakes an older one.
 * - Only the result of an attempt ends it: a time-out is nil only if no attempt can still take effect.
 * - No attempt begins for a client that has left.
 */

import type { Timer } from '../../env/env.js';
import type { Client } from '../../node/clients/client.js';
import type { PartHost } from '../../node/host.js';
import type { Users } from '../../node/users/users.js';
import { ValueType } from '../../store/collections.js';
import { EffectReader, isRound, readRound } from '../../store/rounds.js';
import { Failure, nullArray, type Reply } from '../reply.js';
import { refusedFor } from './errors.js';
import { type Blocked, Keyspace, type Surroundings } from './keyspace.js';
import type { Reading } from './reading.js';
import { runCall, type Slice } from './slice.js';

/** So many waiters of a list or sorted set are probed together. The next ones follow when their attempts are over. */
const maxWave = 256;
/** How often the node looks for deleted streams, and whether it is cut off. */
const lookMs = 100;
/** How often it has a majority confirm that it is not. */
const confirmMs = 1_000;
/** Timers of Node.js take no longer time. */
const maxTimerMs = 2 ** 31 - 1;

const streamGone = new Failure('UNBLOCKED the stream key no longer exists');
export const clientLeft = new Failure('UNBLOCKED the client has closed its side of the connection; nothing was done');

export interface WaitersHost extends PartHost {
  readonly reading: Pick<Reading, 'again' | 'behindBarrier'>;
  readonly users: Pick<Users, 'permissionsOf'>;
  readonly connections: { readOn(client: Client): void };
}

/** The waiters of one key. */
interface Queue {
  readonly key: string;
  /** Oldest first. */
  readonly waiters: Set<Waiter>;
  attempts: number;
  groupReaders: number;
}

export interface Waiter {
  readonly number: number;
  readonly client: Client;
  readonly words: readonly string[];
  /** A key of another type does not wake it. */
  readonly type: ValueType;
  /** XREADGROUP, which fails when its stream is deleted. */
  readonly isGroupReader: boolean;
  readonly queues: readonly Queue[];
  timer: Timer | undefined;
  isAttempting: boolean;
  /** Its reply, unless an attempt under way finds something. */
  last: Reply | undefined;
  /** Set while it sleeps. */
  wake: ((last: Reply | undefined) => void) | undefined;
}

const typeFor = (name: string): ValueType =>
  name.startsWith('x') ? ValueType.stream : name.startsWith('bz') ? ValueType.zset : ValueType.list;

export class Waiters {
  readonly #host: WaitersHost;
  readonly #byClient = new Map<Client, Waiter>();
  readonly #queues = new Map<string, Queue>();
  readonly #withGroupReaders = new Set<Queue>();
  /** What the next probe has to look at. */
  readonly #touched = new Set<Queue>();
  readonly #due = new Set<Waiter>();
  #willProbe = false;
  #lastNumber = 0;
  /** Runs while there are waiters. */
  #looking: Timer | undefined;
  #lookedAtIndex = 0;
  #confirmedAt = 0;
  #isConfirming = false;
  #isStopped = false;

  constructor(host: WaitersHost) {
    this.#host = host;
  }

  get size(): number {
    return this.#byClient.size;
  }

  has(key: string): boolean {
    return this.#queues.has(key);
  }

  /** The command `words` has found nothing. The caller calls `sleep` until it has a reply, and then `remove`. */
  add(client: Client, words: readonly string[], { keys, timeoutMs }: Blocked): Waiter {
    const name = words[0]!.toLowerCase();
    const waiter: Waiter = {
      number: ++this.#lastNumber,
      client,
      words,
      type: typeFor(name),
      isGroupReader: name === 'xreadgroup',
      queues: [...new Set(keys)].map((key) => this.#queueOf(key)),
      timer: undefined,
      isAttempting: false,
      last: client.hasLeft ? clientLeft : this.#isStopped ? refusedFor('stopping') : undefined,
      wake: undefined,
    };
    for (const queue of waiter.queues) {
      queue.waiters.add(waiter);
      if (waiter.isGroupReader && queue.groupReaders++ === 0) this.#withGroupReaders.add(queue);
    }
    this.#byClient.set(client, waiter);
    if (timeoutMs > 0) this.#endAt(waiter, this.#host.now() + timeoutMs);
    if (this.#looking === undefined) {
      this.#confirmedAt = this.#host.now();
      this.#looking = this.#host.env.timers.every(lookMs, () => this.#host.guard(() => this.#look()));
    }
    client.isBlocked = true;
    this.#host.connections.readOn(client);
    // The readers of a stream wait for different entries, so a new one says nothing about the others.
    if (waiter.type === ValueType.stream) this.#due.add(waiter);
    else for (const queue of waiter.queues) this.#touched.add(queue);
    this.#probeSoon();
    return waiter;
  }

  #queueOf(key: string): Queue {
    const queue = this.#queues.get(key) ?? { key, waiters: new Set(), attempts: 0, groupReaders: 0 };
    this.#queues.set(key, queue);
    return queue;
  }

  /** Resolves with undefined when it is time for an attempt, or with the reply of a waiter that gets no element. */
  sleep(waiter: Waiter): Promise<Reply | undefined> {
    this.#attempted(waiter);
    if (waiter.last !== undefined) return Promise.resolve(waiter.last);
    return new Promise((resolve) => {
      waiter.wake = resolve;
    });
  }

  remove(waiter: Waiter): void {
    this.#attempted(waiter);
    waiter.timer?.cancel();
    waiter.client.isBlocked = false;
    this.#byClient.delete(waiter.client);
    this.#due.delete(waiter);
    for (const queue of waiter.queues) {
      queue.waiters.delete(waiter);
      if (waiter.isGroupReader && --queue.groupReaders === 0) this.#withGroupReaders.delete(queue);
      if (queue.waiters.size === 0) this.#queues.delete(queue.key);
    }
    if (this.size > 0) return;
    this.#looking?.cancel();
    this.#looking = undefined;
  }

  /** The keys may have been touched during the attempt, or it has failed and left its element to the next waiter. */
  #attempted(waiter: Waiter): void {
    if (!waiter.isAttempting) return;
    waiter.isAttempting = false;
    for (const queue of waiter.queues) if (--queue.attempts === 0) this.#touch(queue);
  }

  // What ends a wait without an element

  /** Makes a client's command reply with `last`. False: the client is not blocked. */
  unblock(client: Client, last: Reply): boolean {
    const waiter = this.#byClient.get(client);
    if (!waiter) return false;
    if (waiter.last === undefined || last === clientLeft) waiter.last = last;
    this.#wake(waiter);
    return true;
  }

  left(client: Client): void {
    this.unblock(client, clientLeft);
  }

  #wake(waiter: Waiter): void {
    waiter.wake?.(waiter.last);
    waiter.wake = undefined;
  }

  #endAt(waiter: Waiter, deadline: number): void {
    const ms = Math.ceil(deadline - this.#host.now());
    if (ms <= 0) this.unblock(waiter.client, nullArray);
    else waiter.timer = this.#host.env.timers.after(Math.min(ms, maxTimerMs), () => this.#endAt(waiter, deadline));
  }

  #endAll(last: Failure): void {
    for (const client of this.#byClient.keys()) this.unblock(client, last);
  }

  stop(): void {
    this.#isStopped = true;
    this.#endAll(refusedFor('stopping'));
    this.#looking?.cancel();
    for (const { timer } of this.#byClient.values()) timer?.cancel();
  }

  #look(): void {
    const { store, options } = this.#host;
    // Plain entries and expiry create no collection, but they delete streams.
    if (!store.loading && store.applied !== this.#lookedAtIndex) {
      this.#lookedAtIndex = store.applied;
      for (const queue of this.#withGroupReaders)
        if (store.read(queue.key, store.logTime)?.type !== ValueType.stream) this.#touch(queue);
    }
    const unconfirmedMs = this.#host.now() - this.#confirmedAt;
    if (unconfirmedMs > confirmMs + options.requestTimeoutMs) this.#endAll(refusedFor('no-leader'));
    else if (unconfirmedMs >= confirmMs && !this.#isConfirming) void this.#confirm();
  }

  /** A node that is cut off would never see an element. With `--read stale` the barrier passes without a leader. */
  async #confirm(): Promise<void> {
    const host = this.#host;
    this.#isConfirming = true;
    const isConfirmed = await host.reading.behindBarrier(() => Boolean(host.raft?.leader), false).catch(() => false);
    if (isConfirmed) this.#confirmedAt = host.now();
    this.#isConfirming = false;
  }

  // What wakes a waiter

  /** The store has applied this entry. */
  applied(record: Uint8Array): void {
    const round = isRound(record) ? readRound(record) : undefined;
    if (!round) return;
    // The key of a page or session may equal that of a queue, which costs only a probe.
    for (const effect = new EffectReader(round.effects); effect.next(); ) {
      const queue = this.#queues.get(effect.key);
      if (queue) this.#touch(queue);
    }
  }

  /** The store has loaded a snapshot. */
  loaded(): void {
    for (const queue of this.#queues.values()) this.#touch(queue);
  }

  #touch(queue: Queue): void {
    this.#touched.add(queue);
    this.#probeSoon();
  }

  #probeSoon(): void {
    if (this.#willProbe || this.#isStopped) return;
    this.#willProbe = true;
    const probing = this.#host.reading.again((surroundings, slice) => this.#probe(surroundings, slice));
    probing.catch((error) =>
      this.#host.guard(() => {
        if (!this.#isStopped) throw error;
      }),
    );
  }

  #probe(surroundings: Surroundings, slice: Slice): void {
    this.#willProbe = false;
    const keyspace = new Keyspace(this.#host.store, surroundings);
    for (const queue of this.#touched) if (queue.attempts === 0) this.#collect(queue, keyspace.get(queue.key)?.type);
    this.#touched.clear();
    for (const waiter of [...this.#due].sort((a, b) => a.number - b.number)) {
      if (slice.isOver) break;
      this.#due.delete(waiter);
      if (waiter.wake) this.#probeOne(waiter, keyspace, slice);
    }
    if (this.#due.size > 0) this.#probeSoon();
  }

  /** Makes those waiters of a key due that its `type` concerns. */
  #collect({ waiters, groupReaders }: Queue, type: ValueType | undefined): void {
    if (type === undefined && groupReaders === 0) return;
    let left = type === ValueType.stream || groupReaders > 0 ? waiters.size : maxWave;
    for (const waiter of waiters) {
      if (!waiter.wake || (waiter.type !== type && !waiter.isGroupReader)) continue;
      this.#due.add(waiter);
      if (--left === 0) return;
    }
  }

  #probeOne(waiter: Waiter, keyspace: Keyspace, slice: Slice): void {
    const { client, words, queues, type } = waiter;
    const found = queues.filter(({ key }) => keyspace.get(key)?.type === type).length;
    if (waiter.isGroupReader && found < queues.length) this.unblock(client, streamGone);
    if (found === 0 || !waiter.wake) return;
    const ran = runCall({ program: words }, this.#host.users.permissionsOf(client.identity), keyspace, slice);
    if ('stop' in ran && ran.stop === 'blocks') return;
    waiter.isAttempting = true;
    for (const queue of queues) queue.attempts++;
    this.#wake(waiter);
  }
}
