/**
 * Makes the state of one moment from an archive: loads a base into a store, and replays the segments after it.
 *
 * ## Invariants
 *
 * - The replay stops before the first entry that its leader stamped later than the moment. It uses the wall clock,
 *   because log time pauses in failovers. If the clock went back, entries after that one are left out even if their
 *   dates are earlier.
 * - A chain is applied whole or not at all.
 * - The state hash is compared at every mark.
 */

import { NodeError } from '../../core/config/options.js';
import { type Header, stampedMs } from '../../core/log/record.js';
import type { Entry } from '../../core/raft/types.js';
import type { Mark } from '../../core/replica/backup/feed.js';
import type { Backup } from '../../core/replica/backup/file.js';
import { versionIn } from '../../core/replica/membership/versions.js';
import { applyStaged, stageEntry } from '../../core/replica/restore/replay.js';
import { emptyStore, tooLarge } from '../../core/replica/restore/successor.js';
import { piecesAfter } from '../../core/store/rounds.js';
import { LARGEST_CHUNK } from '../../core/store/snapshot.js';
import type { Store } from '../../core/store/store.js';
import { dateText } from '../../shared/env/date-text.js';
import { memoryOfProcess } from '../../shared/env/memory.js';
import { realEnv } from '../../shared/env/real.js';
import { CliError } from '../terminal/report.js';
import type { Run } from './catalog.js';
import { Damaged } from './errors.js';
import type { StoredObject } from './names.js';
import { type Archive, getBase, objectName, readSegment } from './objects.js';
import type { Plan, Target } from './plan.js';
import { type Fetched, readAhead } from './read-ahead.js';

export interface ArchivedState extends Backup {
  /** The store that holds the state. It produces `chunks` lazily. */
  readonly store: Store;
  /** The last moment that the state's archive run (see catalog.ts) covers. */
  readonly endMs: number;
  /** The damaged bases that were skipped. */
  readonly damaged: readonly string[];
}

type Warn = (text: string) => void;

/**
 * Restores the state that `plan` describes, which needs as much memory as a node. `warn` receives the error of each
 * damaged base. Rejects with CliError or NodeError.
 */
export async function stateAt(archive: Archive, plan: Plan, warn: Warn): Promise<ArchivedState> {
  const { run, target } = plan;
  const store = emptyStore(realEnv(), { memoryBytes: memoryOfProcess() });
  const { base, dateMs, damaged } = await loadNewestIntact(archive, plan, store, warn);
  const endProof = proofOfEnd(run, base, target);
  const replay = new Replay(store, { dateMs, savedMs: base.dateMs }, target);
  for (const segment of readAhead(archive.storage, segmentsAfter(base, run, endProof))) {
    await replay.read(archive, segment);
    if (replay.hasReachedTarget) break;
  }
  if (!replay.hasReachedTarget && endProof.kind === 'base' && endProof !== base)
    for await (const _ of (await getBase(archive, endProof)).chunks);
  applyStaged(store);
  const savedMs = target.until ?? (target.beforeIndex === undefined ? endProof.dateMs : replay.savedMs);
  const { cluster, end } = run;
  const dataVersion = versionIn(store);
  const header = { dataVersion, dateMs: replay.dateMs, savedMs, cluster, state: store.snapshotBegin() };
  store.snapshotEnd();
  return { header, chunks: chunksOf(store), store, endMs: end.dateMs, damaged };
}

/** Picks the object that proves no entries are missing at the end. Prefers a segment, as a base may be damaged. */
function proofOfEnd({ end, lastSegment }: Run, base: StoredObject, { until = 0 }: Target): StoredObject {
  const other = lastSegment ?? base;
  return end === base || until > other.dateMs ? end : other;
}

/** Yields the segments to replay after `base`, skipping the empty ones that an idle cluster produces. */
function* segmentsAfter(base: StoredObject, run: Run, endProof: StoredObject): Generator<StoredObject> {
  let reachedIndex = base.last;
  for (const segment of run.segments()) {
    if (segment.last > reachedIndex || (segment.dateMs === endProof.dateMs && segment.key === endProof.key))
      yield segment;
    reachedIndex = Math.max(reachedIndex, segment.last);
  }
}

async function loadNewestIntact(archive: Archive, { bases, earlierMs }: Plan, store: Store, warn: Warn) {
  const errors: string[] = [];
  for (const base of bases) {
    try {
      const dateMs = await load(archive, base, store);
      for (const error of errors) warn(`warning: using the older base ${base.key}, because ${error}`);
      return { base, dateMs, damaged: bases.slice(0, errors.length).map((one) => objectName(archive, one)) };
    } catch (error) {
      if (!(error instanceof Damaged || error instanceof NodeError)) throw error;
      errors.push(error.message);
    }
  }
  const olderBasesNote = bases.length > 1 ? '; the older bases for this moment cannot be read either' : '';
  const earlierStateHint = earlierMs === undefined ? '' : `; an earlier state is at --until ${dateText(earlierMs)}`;
  throw new CliError(`${errors[0]}${olderBasesNote}${earlierStateHint}`);
}

/** Loads a base into the store, and returns its date. After Damaged or NodeError, the store can load another base. */
async function load(archive: Archive, base: StoredObject, store: Store): Promise<number> {
  const name = objectName(archive, base);
  const { header, chunks } = await getBase(archive, base);
  const { state, dateMs } = header;
  const memoryBytes = memoryOfProcess();
  const tooLargeError = new CliError(tooLarge(name, state.logicalBytes, memoryBytes, 'read').message);
  if (state.logicalBytes > (memoryBytes ?? state.logicalBytes)) throw tooLargeError;
  store.loadBegin(state);
  for await (const chunk of chunks) if (!store.loadChunk(chunk)) break;
  const outcome = store.loadEnd(state);
  if (outcome === 'no-memory') throw tooLargeError;
  if (outcome !== 'ok') throw new CliError(`${name} is damaged: its records do not match its header (${outcome})`);
  return dateMs;
}

function* chunksOf(store: Store): Generator<Uint8Array> {
  store.snapshotBegin();
  for (let chunk = store.snapshotNext(LARGEST_CHUNK); chunk; chunk = store.snapshotNext(LARGEST_CHUNK))
    if (chunk.length > 0) yield new Uint8Array(chunk);
  store.snapshotEnd();
}

class Replay {
  /** The index of the last staged entry, and the wall-clock time that corresponds to its log time. */
  staged: number;
  dateMs: number;
  /** Timestamp of the last staged entry, or the date of the base. */
  savedMs: number;
  /** Set once the next entry is past the target. */
  hasReachedTarget = false;
  readonly #store: Store;
  readonly #target: Target;
  #chainEnd = 0;

  constructor(store: Store, base: { readonly dateMs: number; readonly savedMs: number }, target: Target) {
    this.#store = store;
    this.#target = target;
    this.staged = store.applied;
    this.dateMs = base.dateMs;
    this.savedMs = base.savedMs;
  }

  read(archive: Archive, segment: Fetched): Promise<void> {
    return readSegment(archive, segment, {
      entry: (entry, header) => this.#replayEntry(entry, header),
      mark: (mark) => this.#checkStateHash(mark, objectName(archive, segment.object)),
    });
  }

  #replayEntry(entry: Entry, header: Header): void {
    // Skip entries that are already staged: segments may overlap each other and the base.
    if (this.hasReachedTarget || entry.index <= this.staged) return;
    if (entry.index > this.#chainEnd) {
      const { until = Infinity, beforeIndex = Infinity } = this.#target;
      this.#chainEnd = entry.index + piecesAfter(entry.bytes);
      this.hasReachedTarget = stampedMs(header) > until || this.#chainEnd >= beforeIndex;
      if (this.hasReachedTarget) return;
    }
    stageEntry(this.#store, entry);
    this.staged = entry.index;
    this.dateMs = header.wall;
    this.savedMs = stampedMs(header);
  }

  #checkStateHash({ index, stateHash }: Mark, name: string): void {
    if (index !== this.staged) return;
    applyStaged(this.#store);
    if (this.#store.stats().stateHash !== stateHash)
      throw new CliError(`${name} does not continue the objects before it: the state hash differs at entry ${index}`);
  }
}
