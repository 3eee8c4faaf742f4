/**
 * Limits the number of concurrent transactions to `poolSize`, and chooses which waiting one starts next.
 *
 * Invariant: nested transactions cannot deadlock. The last slot goes only to a followed transaction (callers.ts), whose
 * nested calls share a private slot. So the last slot always becomes free again, and the queue advances.
 *
 * Transactions start in call order. Under overload, each would then start just before its deadline, and none would
 * commit. So after a timeout, waiters with too little time left are passed over. Always serving the newest first would
 * starve callers that loop.
 */
import { onAbort } from './abort.js';
import { Callers } from './callers.js';
import { cancelled } from './errors.js';
import type { Platform, Timer } from './platform.js';

/** Following is costly, so with this many slots the last one is used only after the others have stalled. */
const minSizeWithReserve = 16;
const stallMs = 100;

export interface SlotRequest {
  /** Ends the wait. */
  readonly signal: AbortSignal;
  readonly calledAtMs: number;
  readonly timeoutMs: number;
  /** Whether the application has passed a signal, which may have an earlier deadline. */
  readonly hasCallerSignal: boolean;
  /** Set by `Slots`: the time spent in the queue. It is infinite while the request is there. */
  waitedMs: number;
}

type Slot = 'plain' | 'followed';
type Clock = Pick<Platform, 'now' | 'after'>;

interface Waiter {
  readonly request: SlotRequest;
  start(slot: Slot): void;
}

export class Slots {
  readonly size: number;
  readonly #clock: Clock;
  readonly #callers: Callers<Slots>;
  readonly #used = { plain: 0, followed: 0 };
  readonly #waiters = new Set<Waiter>();
  /** Waiters that would probably miss their deadline. They start only if no other waits. */
  readonly #lateWaiters = new Set<Waiter>();
  /** Whether a nested call was seen. Plain slots may then be blocked by waiters, so they do not count. */
  #isNesting = false;
  #stallsAtMs = 0;
  #stallTimer: Timer | undefined;
  #overloadedUntilMs = Number.NEGATIVE_INFINITY;
  /** The age of the last request that timed out. It stands for the deadline of a signal, which cannot be read. */
  #lastTimeoutMs = 0;
  /** A moving average of the time for which a slot is used. */
  #meanUseMs = 0;

  constructor(size: number, clock: Clock, callers = new Callers<Slots>()) {
    this.size = size;
    this.#clock = clock;
    this.#callers = callers;
  }

  get hasWaiters(): boolean {
    return this.#waiters.size + this.#lateWaiters.size > 0;
  }

  run<R>(request: SlotRequest, work: () => Promise<R>): Promise<R> {
    const privateSlots = this.#callers.current.at(-1);
    if (!privateSlots) return this.#run(request, work);
    this.#isNesting = true;
    this.#startWaiters();
    return privateSlots.#run(request, work);
  }

  /** Called at a request's deadline. If it had to wait, the client counts as overloaded for one more timeout. */
  timedOut({ waitedMs, calledAtMs }: SlotRequest): void {
    if (waitedMs === 0) return;
    const nowMs = this.#clock.now();
    this.#lastTimeoutMs = nowMs - calledAtMs;
    this.#overloadedUntilMs = Math.max(this.#overloadedUntilMs, nowMs + this.#lastTimeoutMs);
  }

  async #run<R>(request: SlotRequest, work: () => Promise<R>): Promise<R> {
    if (request.signal.aborted) throw cancelled(request.signal);
    const slot = await ((this.hasWaiters ? undefined : this.#takeSlot()) ?? this.#wait(request));
    const startMs = this.#clock.now();
    try {
      return await (slot === 'plain' ? work() : this.#callers.follow(new Slots(1, this.#clock, this.#callers), work));
    } finally {
      this.#meanUseMs += (this.#clock.now() - startMs - this.#meanUseMs) / 8;
      this.#used[slot]--;
      if (!this.hasWaiters && this.#used.plain + this.#used.followed < this.size / 2) this.#isNesting = false;
      this.#startWaiters();
    }
  }

  #takeSlot(): Slot | undefined {
    const { plain, followed } = this.#used;
    if (followed + (this.#isNesting ? 0 : plain) >= this.size) return undefined;
    const slot = this.#isNesting || plain === this.size - 1 ? 'followed' : 'plain';
    const nowMs = this.#clock.now();
    if (slot === 'plain') this.#stallsAtMs = nowMs + stallMs;
    else if (!this.#isNesting && this.size >= minSizeWithReserve && nowMs < this.#stallsAtMs) {
      this.#stallTimer ??= this.#clock.after(Math.ceil(this.#stallsAtMs - nowMs), () => {
        this.#stallTimer = undefined;
        this.#startWaiters();
      });
      return undefined;
    }
    this.#used[slot]++;
    return slot;
  }

  #wait(request: SlotRequest): Promise<Slot> {
    const sinceMs = this.#clock.now();
    request.waitedMs = Number.POSITIVE_INFINITY;
    return new Promise((resolve, reject) => {
      const leave = () => this.#waiters.delete(waiter) || this.#lateWaiters.delete(waiter);
      const stopListening = onAbort(request.signal, () => {
        leave();
        reject(cancelled(request.signal));
      });
      const start = (slot: Slot): void => {
        leave();
        stopListening();
        request.waitedMs = this.#clock.now() - sinceMs;
        resolve(slot);
      };
      const waiter: Waiter = { request, start };
      this.#waiters.add(waiter);
    });
  }

  #startWaiters(): void {
    while (this.hasWaiters) {
      const slot = this.#takeSlot();
      if (!slot) return;
      this.#nextWaiter().start(slot);
    }
    this.#stallTimer?.cancel();
    this.#stallTimer = undefined;
  }

  /** The oldest waiter that is not late, or else the newest. */
  #nextWaiter(): Waiter {
    for (const waiter of this.#waiters) {
      if (this.#waiters.size === 1 || !this.#isLate(waiter.request)) return waiter;
      this.#waiters.delete(waiter);
      this.#lateWaiters.add(waiter);
    }
    const [oldest] = this.#lateWaiters;
    return oldest!;
  }

  /** Under overload, a request needs twice the mean duration plus a tenth of its timeout. */
  #isLate({ calledAtMs, timeoutMs, hasCallerSignal }: SlotRequest): boolean {
    const nowMs = this.#clock.now();
    const limitMs = hasCallerSignal ? Math.min(timeoutMs, this.#lastTimeoutMs) : timeoutMs;
    return nowMs < this.#overloadedUntilMs && nowMs - calledAtMs + 2 * this.#meanUseMs > 0.9 * limitMs;
  }
}
