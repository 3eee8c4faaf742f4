/**
 * Makes the state of one moment from an archive: loads a base into a store, and replays the segments after it.
 *
 * ## Invariants
 *
 * - The replay stops before the first entry that its leader stamped later than the moment. Log time would not do,
 *   since it stands still in outages; and clocks can go back, so earlier dates after that entry do not count.
 * - A chain is applied whole or not at all.
 * - The state hash is compared at every mark.
 */
import { memoryOfProcess } from '../env/memory.js';
import { realEnv } from '../env/real.js';
import { type Header, stampedMs } from '../log/record.js';
import type { Entry } from '../raft/types.js';
import type { Mark } from '../replica/backup/feed.js';
import type { Backup } from '../replica/backup/file.js';
import { versionIn } from '../replica/membership/versions.js';
import { applyStaged, stageEntry } from '../replica/restore/replay.js';
import { emptyStore, tooLarge } from '../replica/restore/successor.js';
import { piecesAfter } from '../store/rounds.js';
import { LARGEST_CHUNK } from '../store/snapshot.js';
import type { Store } from '../store/store.js';
import { CliError } from '../terminal/report.js';
import type { Run } from './catalog.js';
import type { Stored } from './names.js';
import { type Archive, getBase, nameIn, readSegment } from './objects.js';
import { planFor, type Target } from './plan.js';
import { type Fetched, readAhead } from './read-ahead.js';

export interface ArchivedState extends Backup {
  /** Holds the state, and writes the chunks when they are read. */
  readonly store: Store;
  /** The last moment that the state's run covers. */
  readonly endMs: number;
}

/** Needs the memory of a node. Rejects with CliError or NodeError. */
export async function stateAt(archive: Archive, target: Target): Promise<ArchivedState> {
  const { run, base } = await planFor(archive.storage, target);
  const { store, dateMs } = await load(archive, base);
  const replay = new Replay(store, { dateMs, savedMs: base.dateMs }, target);
  for (const segment of readAhead(archive.storage, segmentsAfter(base, run))) {
    await replay.read(archive, segment);
    if (replay.isOver) break;
  }
  // Without a later entry, a base may be that proof.
  if (!replay.isOver && run.end.kind === 'base' && run.end !== base)
    for await (const _ of (await getBase(archive, run.end)).chunks);
  applyStaged(store);
  const savedMs = target.until ?? (target.beforeIndex === undefined ? run.end.dateMs : replay.savedMs);
  const { cluster, end } = run;
  const dataVersion = versionIn(store);
  const header = { dataVersion, dateMs: replay.dateMs, savedMs, cluster, state: store.snapshotBegin() };
  store.snapshotEnd();
  return { header, chunks: chunksOf(store), store, endMs: end.dateMs };
}

/** Most segments of an idle cluster add nothing, but the last one is the proof that nothing is missing. */
function* segmentsAfter(base: Stored, run: Run): Generator<Stored> {
  let reached = base.last;
  for (const segment of run.segments()) {
    if (segment.last > reached || (segment.dateMs === run.end.dateMs && segment.key === run.end.key)) yield segment;
    reached = Math.max(reached, segment.last);
  }
}

async function load(archive: Archive, base: Stored): Promise<{ store: Store; dateMs: number }> {
  const name = nameIn(archive, base);
  const { header, chunks } = await getBase(archive, base);
  const { state, dateMs } = header;
  const memoryBytes = memoryOfProcess();
  const refusal = tooLarge(name, state.logicalBytes, memoryBytes, 'read');
  if (state.logicalBytes > (memoryBytes ?? state.logicalBytes)) throw refusal;
  const store = emptyStore(realEnv(), { memoryBytes });
  store.loadBegin(state);
  for await (const chunk of chunks) if (!store.loadChunk(chunk)) break;
  const outcome = store.loadEnd(state);
  if (outcome === 'no-memory') throw refusal;
  if (outcome !== 'ok') throw new CliError(`${name} is damaged: its records do not match its header (${outcome})`);
  return { store, dateMs };
}

function* chunksOf(store: Store): Generator<Uint8Array> {
  store.snapshotBegin();
  for (let chunk = store.snapshotNext(LARGEST_CHUNK); chunk; chunk = store.snapshotNext(LARGEST_CHUNK))
    if (chunk.length > 0) yield new Uint8Array(chunk);
  store.snapshotEnd();
}

class Replay {
  /** The last entry that the store has received, and the wall clock at its log time. */
  staged: number;
  dateMs: number;
  /** When that entry was stamped, or the date of the base. */
  savedMs: number;
  /** The next entry is too late. */
  isOver = false;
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
      entry: (entry, header) => this.#entry(entry, header),
      mark: (mark) => this.#check(mark, nameIn(archive, segment.object)),
    });
  }

  #entry(entry: Entry, header: Header): void {
    // Segments may overlap each other, and the base.
    if (this.isOver || entry.index <= this.staged) return;
    if (entry.index > this.#chainEnd) {
      const { until = Infinity, beforeIndex = Infinity } = this.#target;
      this.#chainEnd = entry.index + piecesAfter(entry.bytes);
      this.isOver = stampedMs(header) > until || this.#chainEnd >= beforeIndex;
      if (this.isOver) return;
    }
    stageEntry(this.#store, entry);
    this.staged = entry.index;
    this.dateMs = header.wall;
    this.savedMs = stampedMs(header);
  }

  #check({ index, stateHash }: Mark, name: string): void {
    if (index !== this.staged) return;
    applyStaged(this.#store);
    if (this.#store.stats().stateHash !== stateHash)
      throw new CliError(`${name} does not continue the objects before it: the state hash differs at entry ${index}`);
  }
}
