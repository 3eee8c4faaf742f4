/** Requests as the leader runs them, in rounds on a real store and without a node. */
import assert from 'node:assert/strict';
import { trashEndKey, trashStartKey } from '../../../../src/core/store/collections.js';
import type { Effect } from '../../../../src/core/store/rounds.js';
import { EntryType, logicalSize, type Store } from '../../../../src/core/store/store.js';
import { Budget } from '../../../../src/execution/budget/budget.js';
import { freeTrash, hasTrash } from '../../../../src/execution/commands/collections/trash.js';
import { type Changes, Keyspace, type Source } from '../../../../src/execution/commands/keyspace.js';
import { type Limits, maxLimits } from '../../../../src/execution/commands/limits.js';
import type { Reply } from '../../../../src/execution/commands/replies/reply.js';
import { seededRandom } from '../../../../src/execution/commands/scripts/seeded.js';
import { effectsOf, RoundPages } from '../../../../src/execution/executor/effects.js';
import { type Program, runRequest } from '../../../../src/execution/executor/run-request.js';
import { Harness } from '../../../core/store/harness.js';
import { atVersion, roundOf } from '../../../core/store/rounds.js';
import { context } from '../../../support/keyspace.js';
import { type Loaded, load } from './loader.js';

export interface CallResult {
  readonly reply: Reply;
  readonly changes: Changes;
  /** Pages that it has read. */
  readonly reads: number;
  /** Bytes that its effects add to the log. */
  readonly logged: number;
}

export class RoundsOnStore {
  readonly store: Store;
  readonly #harness: Harness;
  readonly #random = seededRandom(0.25);
  readonly #emptyBytes: number;
  readonly #limits: Limits;

  constructor(store: Store, limits: Partial<Limits> = {}) {
    this.store = store;
    this.#harness = atVersion(new Harness(store));
    this.#limits = { ...maxLimits, ...limits };
    this.#emptyBytes = store.stats().logicalBytes;
  }

  /** Logical bytes, without the two numbers of the trash, which stay. */
  get bytes(): number {
    const numbers = [trashStartKey, trashEndKey].filter((key) => this.store.page(key) !== undefined);
    return this.store.stats().logicalBytes - this.#emptyBytes - numbers.length * logicalSize(12, 4);
  }

  /** For the next round. */
  keyspace(source: Source = this.store): Keyspace {
    const logTime = this.#harness.logTime + 1;
    return new Keyspace(source, context({ logTime, wallTime: logTime, random: this.#random, limits: this.#limits }));
  }

  call(...words: readonly (string | number)[]): CallResult {
    return this.run(words.map(String));
  }

  run(program: Program): CallResult {
    const { store } = this;
    let reads = 0;
    const source: Source = {
      read: (key, timeMs) => store.read(key, timeMs),
      stringLength: (key, timeMs) => store.stringLength(key, timeMs),
      stringPart: store.stringPart?.bind(store),
      keys: (from, to, limit, timeMs, onSkip) => store.keys(from, to, limit, timeMs, onSkip),
      count: (timeMs) => store.count(timeMs),
      page: (key) => {
        reads++;
        return store.page(key);
      },
    };
    const keyspace = this.keyspace(source);
    const budget = new Budget(Number.POSITIVE_INFINITY, { depth: 200, mayContinue: () => true });
    const outcome = runRequest({ program, permissions: 'all' }, keyspace, budget);
    assert(outcome.kind === 'done');
    return { ...outcome, reads, logged: this.#log(effectsOf(outcome.changes)) };
  }

  /** One round that frees some trash and then takes the requests that `work` returns. */
  round(maxPages: number, work: (keyspace: Keyspace) => readonly Changes[]): void {
    const keyspace = this.keyspace();
    const trash = freeTrash(this.store, maxPages, assert.fail);
    const pages = new RoundPages();
    const requests = work(keyspace).map((changes) => pages.bufferPages(effectsOf(changes)));
    requests.findLast((effects) => effects.length > 0)?.push(...pages.take());
    this.#log(trash, ...requests);
  }

  load(key: string, loaded: Loaded): void {
    load(key, loaded, (effects) => this.#log(effects));
  }

  /** Lets log time pass. */
  wait(ms: number): void {
    this.#harness.logTime += ms;
    this.#log([]);
  }

  /** Returns the number of effects of each step. */
  freeTrash(maxPages: number, maxSteps = Number.POSITIVE_INFINITY): number[] {
    const steps: number[] = [];
    while (hasTrash(this.store) && steps.length < maxSteps) {
      const effects = freeTrash(this.store, maxPages, assert.fail);
      this.#log(effects);
      steps.push(effects.length);
    }
    return steps;
  }

  #log(...requests: readonly (readonly Effect[])[]): number {
    const round = roundOf(this.#harness.records.length, [], requests);
    this.#harness.commit(round, EntryType.round);
    this.#harness.applyAll();
    return round.record.length - roundOf(0, [], []).record.length;
  }
}
