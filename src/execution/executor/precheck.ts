/**
 * A commit or an EXEC may have a million checks, which would hold the leader's thread for longer than an election
 * timeout. So the leader looks them up in slices before the round. No entry of a client is appended meanwhile.
 *
 * Invariant: the round skips only lookups whose result is certain. Any write, or the passing of `precheckValidMs`,
 * invalidates the precheck. It also stops at the first check that fails or whose key expires within `precheckValidMs`.
 */

import type { Store } from '../../core/store/store.js';
import type { VerifiedChecks } from '../commands/keyspace.js';
import { Reader } from '../commands/replies/wire.js';
import type { Run, Task } from './request.js';
import type { Slice } from './slice.js';

/** A list of checks smaller than this needs no precheck, because it takes only a few milliseconds. */
export const minPrecheckBytes = 256 * 1024;
/** How long a precheck stays valid, in log time. */
const precheckValidMs = 10_000;

interface State extends Pick<Store, 'logTime' | 'revisionOf'> {
  stats(): { readonly revision: number };
}

const checksOf = (task: Task): string => ('checks' in task ? task.checks : (task.watched?.checks ?? ''));

/** Verifies the longest list of checks in one batch, against one state. */
export class Precheck {
  readonly record: Uint8Array;
  readonly runs: readonly Run[];
  readonly #revision: number;
  readonly #store: State;
  readonly #validUntilLogTime: number;
  readonly #checks: string;
  #verifiedLength = 0;
  #isOver: boolean;

  constructor(store: State, record: Uint8Array, runs: readonly Run[]) {
    this.record = record;
    this.runs = runs;
    this.#revision = store.stats().revision;
    this.#store = store;
    this.#validUntilLogTime = store.logTime + precheckValidMs;
    const checkLists = runs.flatMap(({ tasks }) => tasks.map(checksOf));
    this.#checks = checkLists.reduce((longest, one) => (one.length > longest.length ? one : longest), '');
    this.#isOver = this.#checks.length < minPrecheckBytes;
  }

  get #isStoreUnchanged(): boolean {
    return this.#store.stats().revision === this.#revision;
  }

  /** Verifies the next slice of checks. Returns false if there was nothing left to do. */
  advance(slice: Slice): boolean {
    // The precheck does not restart after a write, so it cannot delay the round indefinitely.
    if (this.#isOver || !this.#isStoreUnchanged) return false;
    const { logTime } = this.#store;
    const reader = new Reader(this.#checks, this.#verifiedLength);
    try {
      while (!slice.isOver && !this.#isOver) {
        const [key, revision] = [reader.text(), reader.number()];
        // Look up an existing key at the end of the validity period, so that it cannot expire before the round.
        const checkPasses =
          this.#store.revisionOf(key, revision === 0 ? logTime : this.#validUntilLogTime) === revision;
        if (checkPasses) this.#verifiedLength = reader.at;
        this.#isOver = !checkPasses || reader.isDone;
        slice.spend(20 + (key.length >> 4));
      }
    } catch {
      // Ignore the error here: the round will hit it again and report it.
      this.#isOver = true;
    }
    return true;
  }

  /** Returns the checks that a round at this log time can skip. */
  verifiedAt(logTime: number): VerifiedChecks | undefined {
    return this.#isStoreUnchanged && logTime <= this.#validUntilLogTime
      ? { checks: this.#checks, length: this.#verifiedLength }
      : undefined;
  }
}
