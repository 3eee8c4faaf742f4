/**
 * Workload: keys with a time to live, each written once by one client.
 *
 * Checks that no key disappears before its time, that no key returns after it has disappeared, and that the remaining
 * time, on whichever node it is read, never increases from one read to the next. The state hashes show that all
 * replicas remove a key at the same entry. faults/outages.ts checks the TTLs that are longer than an outage.
 */
import { Violation } from '../check/violation.js';
import { countdown, countReply, startWorker, type WorkloadContext } from './worker.js';

/** The highest speed of a leader's clock relative to the clock of the world. The fault "clock drifts" goes as far. */
export const maxClockRate = 1.2;
/** The range of the times to live, in ms. */
const ttlRangeMs = [30, 5_000] as const;

interface Key {
  readonly name: string;
  /**
   * The time at which the write was sent, by the clock of the world; and the time to live, which counts from when a
   * node applies the write.
   */
  readonly sentAt: number;
  readonly ttlMs: number;
  gone: boolean;
  /** The lowest remaining time that a node has reported, in ms. */
  left: number;
}

const reads = ['GET', 'TTL', 'PTTL'] as const;

export class Deadlines {
  readonly #context: WorkloadContext;
  #written = 0;
  readonly counts = { 'deadlines passed': 0, 'times to live shown': 0 };

  constructor(context: WorkloadContext) {
    this.#context = context;
  }

  start(): void {
    const keys: Key[] = [];
    startWorker(this.#context, (client, done) => {
      const { random, stage, counts } = this.#context;
      const { world } = stage;
      const one = countdown(2, done);
      const ttlMs = Math.round(random.between(...ttlRangeMs));
      const name = `short-${++this.#written}`;
      const sentAt = world.now;
      client.send(`SET ${name} ${ttlMs} PX ${ttlMs}`, (reply) => {
        if (countReply(counts, reply) === 'acknowledged') keys.push({ name, sentAt, ttlMs, gone: false, left: ttlMs });
        if (keys.length > 20) keys.shift();
        one();
      });
      const key = keys[random.integer(0, Math.max(0, keys.length - 1))];
      const read = random.pick(reads);
      const before = key?.left ?? 0;
      client.send(key === undefined ? 'PING' : `${read} ${key.name}`, (reply) => {
        if (countReply(counts, reply) === 'acknowledged' && key !== undefined) {
          if (read === 'GET') this.#check(key, reply !== '(nil)', reply!, world.now);
          else this.#checkTime(key, reply!, read === 'TTL' ? 1_000 : 1, before);
        }
        one();
      });
    });
  }

  /** Checks a reported remaining time. `before`: the lowest one that was known when the command was sent. */
  #checkTime(key: Key, reply: string, unitMs: number, before: number): void {
    const shown = Number(/^\(integer\) (-2|\d+)$/.exec(reply)?.[1]);
    if (Number.isNaN(shown)) throw new Violation('replies', `the time to live of ${key.name} is ${reply}`);
    this.#check(key, shown !== -2, reply, this.#context.stage.world.now);
    if (shown === -2) return;
    // Seconds are rounded up.
    const left = (shown - 1) * unitMs + 1;
    if (left > before)
      throw new Violation(
        'expiry',
        `${key.name} has ${reply} of ${unitMs} ms to live, and had ${before} ms before that`,
      );
    key.left = Math.min(key.left, shown * unitMs);
    this.counts['times to live shown']++;
  }

  #check(key: Key, isThere: boolean, reply: string, now: number): void {
    const age = (now - key.sentAt) * maxClockRate;
    if (isThere) {
      if (key.gone) throw new Violation('expiry', `${key.name} was gone, and reads ${reply} now`);
      return;
    }
    if (age < key.ttlMs)
      throw new Violation('expiry', `${key.name}, which lives ${key.ttlMs} ms, is gone after ${now - key.sentAt} ms`);
    if (!key.gone) this.counts['deadlines passed']++;
    key.gone = true;
  }
}
