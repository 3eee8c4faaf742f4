/**
 * A small load that checks durability: it writes new keys, and reads each acknowledged one back some seconds
 * later. So the writes just before a failover are read from the next leader.
 *
 * Invariant: a write counts as lost only if the cluster lacks it before it can have expired.
 */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Demo } from './api.js';
import type { Link } from './link.js';
import { messageOf } from './problem.js';

const writesPerStep = 5;
const pauseMs = 50;
const readBackMs = 3_000;
const ttlMs = 60_000;

interface Write {
  readonly key: string;
  readonly value: string;
  readonly sentMs: number;
}

export class DemoLoad {
  readonly state: { -readonly [Name in keyof Demo]: Demo[Name] } = {
    isRunning: false,
    acknowledged: 0,
    verified: 0,
    lost: 0,
    failed: 0,
    longestPauseMs: 0,
  };
  readonly #chooseLink: () => Link;
  /** A random id in this run's keys, because keys of an earlier run may still exist. */
  readonly #runId = randomBytes(2).toString('hex');
  /** Acknowledged writes that have not been read back yet, oldest first. */
  #unverifiedWrites: Write[] = [];
  #count = 0;
  #lastAckAtMs: number | undefined;
  #isLooping = false;

  constructor(chooseLink: () => Link) {
    this.#chooseLink = chooseLink;
  }

  /** Starts or stops the writes. After a stop, the remaining writes are still verified. */
  setRunning(isRunning: boolean): void {
    if (isRunning !== this.state.isRunning) this.#lastAckAtMs = undefined;
    this.state.isRunning = isRunning;
    if (!this.#isLooping) void this.#loop();
  }

  close(): void {
    this.state.isRunning = false;
    this.#unverifiedWrites = [];
  }

  async #loop(): Promise<void> {
    this.#isLooping = true;
    while (this.state.isRunning || this.#unverifiedWrites.length > 0) {
      try {
        const link = this.#chooseLink();
        const writes = Array.from({ length: this.state.isRunning ? writesPerStep : 0 }, () => this.#write(link));
        const results = await Promise.allSettled([...writes, this.#verify(link)]);
        const failure = results.find((result) => result.status === 'rejected');
        this.state.problem = failure && messageOf(failure.reason);
      } catch (error) {
        this.state.problem = messageOf(error);
      }
      await sleep(pauseMs, undefined, { ref: false });
    }
    this.#isLooping = false;
  }

  async #write(link: Link): Promise<void> {
    const key = `demo/${this.#runId}/${String(++this.#count).padStart(6, '0')}`;
    const write = { key, value: new Date().toISOString(), sentMs: performance.now() };
    try {
      await link.write('SET', key, write.value, 'PX', ttlMs);
    } catch (error) {
      this.state.failed++;
      throw error;
    }
    const nowMs = performance.now();
    this.state.acknowledged++;
    this.state.longestPauseMs = Math.max(this.state.longestPauseMs, Math.round(nowMs - (this.#lastAckAtMs ?? nowMs)));
    this.#lastAckAtMs = nowMs;
    this.#unverifiedWrites.push(write);
  }

  async #verify(link: Link): Promise<void> {
    const readyWrites = this.#unverifiedWrites.filter(({ sentMs }) => performance.now() - sentMs > readBackMs);
    if (readyWrites.length === 0) return;
    const values = await link.read<(string | null)[]>('MGET', ...readyWrites.map(({ key }) => key));
    for (const [i, { key, value, sentMs }] of readyWrites.entries()) {
      // Confirm a mismatch with CAS, which goes through the log, because a read may be old with --read stale.
      if (values[i] === value || (await link.write('CAS', key, value, value)) !== null) this.state.verified++;
      else if (performance.now() - sentMs < ttlMs) this.state.lost++;
      this.#unverifiedWrites.shift();
    }
  }
}
