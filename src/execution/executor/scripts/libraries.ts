/**
 * The function libraries of the cluster. The node that receives a change computes their next state, and the leader
 * commits it by compare-and-swap on the generation.
 *
 * Invariants: a change takes effect at most once, because the state lists the ids of the latest changes, and a retry
 * checks that list first. A function's name is resolved only where it runs: in a round, or behind the read barrier.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import type { Goal } from '../../../core/replica/membership/changes.js';
import { isConfig, indexOf as logIndexOf } from '../../../core/store/rounds.js';
import { Failure } from '../../commands/replies/reply.js';
import {
  changedRecords,
  type FunctionIndex,
  hasChange,
  type Library,
  type LibraryState,
  libraryStateIn,
  MAX_LIBRARY_BYTES,
  noLibraries,
} from '../../commands/scripts/library-records.js';
import { refusedFor, Undecided } from '../errors.js';
import type { InternalErrors } from '../internal-errors.js';
import type { Reservations } from '../long/reservations.js';
import type { Reading } from '../reading.js';

interface Dependencies {
  readonly internalErrors: InternalErrors;
  readonly reading: Reading;
  readonly replica: ReplicaApi;
  readonly reservations: Reservations;
}

const maxChangeIds = 256;
const retryMs = 100;

export const librariesTooLarge = new Failure(
  `ERR too-large all function libraries together may take ${MAX_LIBRARY_BYTES / 1024} KiB; delete one first`,
);
const unknownOutcomeFailure = new Undecided(
  'UNKNOWN no leader has confirmed the change in time; FUNCTION LIST shows the libraries',
);

/** Computes the new list of libraries from the current list, or throws a Failure. */
export type Edit = (libraries: readonly Library[]) => readonly Library[];

/** Indexes the libraries by function name. Throws a Failure if a name occurs twice. */
function indexOf(libraries: readonly Library[]): FunctionIndex {
  const index = new Map<string, Library>();
  for (const library of libraries) {
    for (const { name } of library.functions) {
      if (index.has(name.toLowerCase())) throw new Failure(`ERR Function ${name} already exists`);
      index.set(name.toLowerCase(), library);
    }
  }
  return index;
}

export class Libraries {
  readonly #executor: Dependencies;
  #cachedState = { state: noLibraries, index: indexOf([]) };
  /** The index of the config entry at which `#cachedState` was read. */
  #cachedAtIndex = -1;
  /** Serializes this node's changes, because concurrent ones would lose the compare-and-swap. */
  #queue: Promise<unknown> = Promise.resolve();
  /** When a leader last answered. The timeout of a library change restarts with each answer. */
  #leaderAnsweredAt = 0;
  /** This node's change in progress, with the index of its entry once that is applied. */
  #pendingChange: { readonly id: number; index?: number } | undefined;

  constructor(executor: Dependencies) {
    this.#executor = executor;
    executor.replica.peers.on('functions', ([baseGeneration, json]) =>
      this.#compareAndSwap(Number(baseGeneration), json),
    );
  }

  /** The function index as of the last applied entry. */
  readonly index = (): FunctionIndex => this.#current.index;

  readonly #readSystemRecord = (key: string) => this.#executor.replica.store.system(key);

  get #current(): { readonly state: LibraryState; readonly index: FunctionIndex } {
    const { raft, store, snapshots } = this.#executor.replica;
    const configIndex = raft?.membership.index ?? 0;
    if (configIndex === this.#cachedAtIndex || snapshots.loading) return this.#cachedState;
    const state = libraryStateIn(this.#readSystemRecord, this.#cachedState.state);
    if (state !== this.#cachedState.state) this.#cachedState = { state, index: indexOf(state.libraries) };
    if (store.applied >= configIndex) this.#cachedAtIndex = configIndex;
    return this.#cachedState;
  }

  /** Reads the library state linearizably. Rejects with a Failure. */
  read(): Promise<LibraryState> {
    return this.#executor.reading.behindBarrier(() => this.#current.state, false);
  }

  applied(record: Uint8Array): void {
    if (this.#pendingChange && isConfig(record) && hasChange(record, this.#pendingChange.id))
      this.#pendingChange.index ??= logIndexOf(record);
  }

  /**
   * Applies an edit to the libraries. Resolves with the log index of the change, or undefined if nothing changed or the
   * change arrived in a snapshot. Rejects with a Failure.
   */
  async change(edit: Edit): Promise<number | undefined> {
    const startedAt = this.#executor.replica.now();
    const commitResult = this.#queue.then(() => this.#commit(edit, startedAt));
    this.#queue = commitResult
      .catch(() => {})
      .then(() => {
        this.#pendingChange = undefined;
      });
    return commitResult;
  }

  async #commit(edit: Edit, startedAt: number): Promise<number | undefined> {
    const { replica, internalErrors } = this.#executor;
    const id = Math.floor(replica.env.random.float() * 2 ** 52);
    this.#pendingChange = { id };
    /** The generation on which the last attempt builds. */
    let baseGeneration: number | undefined;
    while (replica.now() - Math.max(startedAt, this.#leaderAnsweredAt) < replica.options.requestTimeoutMs) {
      const state = await this.read().catch(internalErrors.ignoreFailure);
      if (state?.changes.includes(id)) return this.#pendingChange.index;
      if (!state || state.generation - (baseGeneration ?? state.generation) > maxChangeIds) break;
      if (baseGeneration === undefined) this.#leaderAnsweredAt = replica.now();
      const libraries = edit(state.libraries);
      indexOf(libraries);
      const json = JSON.stringify(libraries);
      if (json === JSON.stringify(state.libraries)) return;
      if (json.length > MAX_LIBRARY_BYTES) throw librariesTooLarge;
      baseGeneration = state.generation;
      await this.#propose({
        generation: baseGeneration + 1,
        changes: [id, ...state.changes].slice(0, maxChangeIds),
        libraries,
      });
    }
    throw baseGeneration === undefined ? refusedFor('no-leader') : unknownOutcomeFailure;
  }

  /** Proposes `next` to the leader. Resolves once any change has reached its generation, or when a retry is due. */
  async #propose(next: LibraryState): Promise<void> {
    const { replica } = this.#executor;
    const [{ leader }, baseGeneration, json] = [replica.consensus, next.generation - 1, JSON.stringify(next)];
    await (leader === replica.id
      ? this.#compareAndSwap(baseGeneration, json)
      : replica.peers.askOne(leader, ['functions', `${baseGeneration}`, json]));
    const hasNewGeneration = () => this.#current.state.generation > baseGeneration;
    await replica.conditions.until(hasNewGeneration, retryMs);
    if (hasNewGeneration()) this.#leaderAnsweredAt = replica.now();
  }

  /** The leader's compare-and-swap. Always answers 0: the requester learns the outcome from the replicated state. */
  async #compareAndSwap(baseGeneration: number, json: string): Promise<0> {
    const { changes, rejoining, wake } = this.#executor.replica;
    const goal: Goal = (members) =>
      rejoining.refusesClients || this.#current.state.generation !== baseGeneration
        ? { kind: 'reached' }
        : {
            kind: 'step',
            next: members,
            log: '',
            settings: { libraries: changedRecords(this.#readSystemRecord, json) },
          };
    await new Promise((resolve) => {
      changes.add(goal, resolve);
      wake();
    });
    return 0;
  }
}
