/**
 * A client's waiters for the same lists, in call order. Those at the front share one commit.
 *
 * Invariant: no element is removed without a waiter for it.
 */
import { Wait } from '../coordination/wait.js';
import { onAbort } from '../core/abort.js';
import type { CallOptions } from '../core/core.js';
import type { Engine } from '../core/engine.js';
import { DistributedError, hasCode } from '../core/errors.js';
import { conditionsOf } from '../db/arguments.js';
import { lockLost } from '../db/atomic.js';
import type { Transaction } from '../db/transaction.js';
import { transact } from '../transactions/transact.js';
import { type Popped, type PopRequest, PopWaiter } from './pop-waiter.js';
import { moveElement } from './scripts.js';
import { whenAvailable } from './waiting.js';

const noDeadline = Number.POSITIVE_INFINITY;
/** The limits of one transaction. The bytes are estimated from its first element. */
const maxPops = 256;
const maxPopBytes = 1 << 20;
/** A session keeps 16 replies of 1 KiB. */
const maxPlainPops = 16;
/** Competing transactions take turns after three conflicts, so this many mean that plain commands are winning. */
const lossesBeforeWarning = 20;
/** Thrown to roll back, which unlike a commit needs no log entry. */
const rollBack = Symbol('roll back');

const queuesByClient = new WeakMap<Engine, Map<string, PopQueue>>();
const warnedClients = new WeakSet<Engine>();

export async function waitForElement(
  core: Engine,
  keys: readonly string[],
  options: CallOptions,
  request: PopRequest,
): Promise<Popped> {
  if (!queuesByClient.has(core)) queuesByClient.set(core, new Map());
  const [queues, name] = [queuesByClient.get(core)!, JSON.stringify(keys)];
  const queue = queues.get(name) ?? new PopQueue(core, keys, () => queues.delete(name));
  const wait = new Wait(core, options, () => queue.timeoutError());
  wait.signal.throwIfAborted();
  queues.set(name, queue);
  return queue.add(new PopWaiter(core, wait, request));
}

class PopQueue {
  readonly #core: Engine;
  readonly #keys: readonly string[];
  readonly #waiters = new Set<PopWaiter>();
  /** Aborts when the last waiter has left. */
  readonly #controller = new AbortController();
  readonly #options = { signal: this.#controller.signal, timeoutMs: noDeadline };
  /** The list of the latest pop, and the digest of its first element if that was too large. */
  #key: string;
  #oversizedDigest = '';
  /** The number of elements that the next transaction asks for at most. */
  #limit = maxPops;
  /** The conflicts of the running transaction. */
  #losses = 0;
  #needsSlot = false;

  constructor(core: Engine, keys: readonly string[], onEnd: () => void) {
    this.#core = core;
    this.#keys = keys;
    this.#key = keys[0]!;
    onAbort(this.#controller.signal, onEnd);
  }

  add(waiter: PopWaiter): Promise<Popped> {
    onAbort(waiter.ended, () => {
      this.#waiters.delete(waiter);
      if (this.#waiters.size === 0) this.#controller.abort('no waiter is left');
    });
    if (this.#waiters.add(waiter).size === 1) void this.#serve();
    return waiter.result;
  }

  timeoutError(): DistributedError {
    const { wasReached, failureSummary, slots } = this.#core;
    if (!wasReached || failureSummary !== undefined)
      return new DistributedError('unreachable', `the cluster did not answer in time (${failureSummary})`);
    if (this.#needsSlot && slots.client.hasWaiters)
      return new DistributedError('timeout', 'pops of other lists held all connections; raise poolSize');
    if (this.#losses > 1) return new DistributedError('timeout', `the deadline has passed: ${this.#contentionText}`);
    const names = this.#keys.map((key) => JSON.stringify(key)).join(' or ');
    return new DistributedError('timeout', `no element came to ${names} before the deadline`);
  }

  get #contentionText(): string {
    return (
      `blpop keeps losing to other clients that change the head of ${JSON.stringify(this.#key)}; ` +
      'under such contention, pass transactional: false, or use blmove'
    );
  }

  /** An error goes to the first waiter alone, because it may come from that waiter's options. */
  async #serve(): Promise<void> {
    const wait = new Wait(this.#core, this.#options, () => this.timeoutError());
    for (const first of this.#waiters)
      while (!first.ended.aborted)
        await whenAvailable(this.#core, wait, { keys: this.#keys, attempt: () => this.#attempt(first) }).catch(
          (error: unknown) => first.reject(error),
        );
  }

  /** Resolves with undefined if the lists are empty. */
  async #attempt({ request, ended }: PopWaiter): Promise<true | undefined> {
    if (ended.aborted) return true;
    try {
      const hasElements = await (request.take ? this.#popPlainly(request) : this.#popInTransaction(request));
      this.#oversizedDigest = '';
      return hasElements || undefined;
    } catch (error) {
      if (!hasCode(error, 'too-large') || !error.definite) throw error;
      if (this.#limit > 1) this.#limit = 1;
      else await this.#moveOversized(request, error);
      return true;
    }
  }

  /** The first waiters, as far as they can share a commit with this request. */
  #front({ take, fence }: PopRequest, limit: number): PopWaiter[] {
    const batch: PopWaiter[] = [];
    for (const waiter of this.#waiters) {
      if (batch.length >= limit || !take !== !waiter.request.take || fence !== waiter.request.fence) break;
      batch.push(waiter);
    }
    return batch;
  }

  /** A session keeps only short replies. In a transaction, the elements arrive before the COMMIT removes them. */
  async #popInTransaction(request: PopRequest): Promise<boolean> {
    let batch: PopWaiter[] = [];
    let hasElements = false;
    const body = async (tx: Transaction): Promise<void> => {
      this.#needsSlot = false;
      if (batch.length > 0) this.#countLoss();
      for (const waiter of batch.splice(0)) waiter.missed();
      const first = await this.#inFirstList((key) => tx.bytes.lpop(key));
      hasElements = first !== undefined;
      if (!first) throw rollBack;
      const elements = [first, ...(await this.#popMore(tx, request, first))];
      batch = this.#front(request, elements.length);
      if (batch.length < elements.length) {
        // Waiters have left meanwhile. Leave a margin next time, or a series of timeouts would starve the others.
        this.#limit = Math.max(batch.length >> 1, 1);
        throw rollBack;
      }
      for (const [at, waiter] of batch.entries()) waiter.inFlight = { key: this.#key, element: elements[at]! };
    };
    try {
      this.#needsSlot = true;
      await transact(this.#core, body, { ...this.#options, ...(request.fence && { fence: request.fence }) }, 'client');
      for (const waiter of batch) waiter.resolve(waiter.inFlight as Popped);
      this.#limit = Math.min(4 * this.#limit, maxPops);
    } catch (error) {
      const isUnknown = error instanceof DistributedError && !error.definite;
      for (const waiter of batch) isUnknown ? waiter.reject(error) : waiter.missed();
      if (error !== rollBack) throw error;
    } finally {
      this.#losses = 0;
    }
    if (!hasElements) this.#limit = 1;
    return hasElements;
  }

  /** Pops the elements for the waiters behind the first. */
  async #popMore(tx: Transaction, request: PopRequest, first: Buffer): Promise<readonly Buffer[]> {
    const count = this.#front(request, Math.min(this.#limit, maxPopBytes / first.length)).length - 1;
    if (count <= 0) return [];
    const elements = (await tx.command<Buffer[] | null>('LPOP', this.#key, count, { bytes: true })) ?? [];
    if (elements.length === count) return elements;
    // A pop that got fewer elements than it asked for would conflict with every push.
    this.#limit = 1 + elements.length;
    throw rollBack;
  }

  #countLoss(): void {
    if (++this.#losses < lossesBeforeWarning || warnedClients.has(this.#core)) return;
    warnedClients.add(this.#core);
    this.#core.warn(this.#contentionText);
  }

  async #popPlainly(request: PopRequest): Promise<boolean> {
    // Check the length first: a read needs no log entry, and can be cancelled during an outage.
    const length = await this.#inFirstList((key) => this.#core.read(['LLEN', key], this.#options));
    if (!length) return false;
    const key = this.#key;
    let tooLarge: unknown;
    const popFor = async (waiter: PopWaiter): Promise<void> => {
      waiter.inFlight = 'plain';
      try {
        const element = await waiter.request.take!(key, { signal: waiter.ended, timeoutMs: noDeadline });
        if (element) waiter.resolve({ key, element });
      } catch (error) {
        if (hasCode(error, 'too-large') && error.definite) tooLarge = error;
        else waiter.reject(error);
      }
      waiter.missed();
    };
    await Promise.all(this.#front(request, Math.min(Number(length), this.#limit, maxPlainPops)).map(popFor));
    if (tooLarge) throw tooLarge;
    this.#limit = maxPops;
    return true;
  }

  /** Tries the lists in order, until one gives a result. That list becomes `#key`. */
  async #inFirstList<R>(look: (key: string) => Promise<R>): Promise<R | undefined> {
    for (const key of this.#keys) {
      this.#key = key;
      const result = await look(key);
      if (result) return result;
    }
    return undefined;
  }

  /** Moves an element only if it was first both before and after a refused pop, because other clients pop too. */
  async #moveOversized({ deadLetterKey, from, fence }: PopRequest, { message }: DistributedError): Promise<void> {
    if (deadLetterKey === undefined)
      throw new DistributedError(
        'too-large',
        `${message}; the option deadLetter moves an oversized element out of the way`,
      );
    const guards = conditionsOf(fence);
    const keys = [this.#key, deadLetterKey, ...guards.map(({ key }) => key)];
    const values = guards.map(({ value }) => value);
    const args = ['EVAL', moveElement, `${keys.length}`, ...keys, from, this.#oversizedDigest, ...values];
    const answer = await this.#core.write(args, this.#options);
    this.#oversizedDigest = String(answer);
    if (answer === 0) throw lockLost();
    const [source, target] = [JSON.stringify(this.#key), JSON.stringify(deadLetterKey)];
    const text = `an element of ${source} is too large, and was moved to ${target}`;
    if (answer === 1) this.#core.warn(text, text);
  }
}
