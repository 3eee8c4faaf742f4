/** The open log. log.ts explains the concept and the invariants. */
import { assert, InvariantError } from '../../shared/base/assert.js';
import { DiskError } from '../../shared/env/env.js';
import type { Entry, LogReader } from '../raft/types.js';
import { writeBootstrap } from './bootstrap-record.js';
import { asLogError, join } from './files.js';
import { isRecordOf, readHeader } from './record.js';
import { describeKeptFiles } from './recovery/quarantine.js';
import type { LogEnd, ScanResult } from './recovery/recovery.js';
import { clearDamagedMark, isMarkedForgotten, LOST_STARTS, markForgotten } from './recovery/salvage.js';
import { BatchWriter } from './segments/batch-writer.js';
import { EntryCache } from './segments/entry-cache.js';
import { EntryReader } from './segments/entry-reader.js';
import type { EntryTable } from './segments/entry-table.js';
import type { SegmentId } from './segments/sector.js';
import { FIRST_SEGMENT_BYTES, makeSegment, SEGMENT_HEADER_BYTES, segmentName } from './segments/segment.js';
import { SegmentSupply } from './segments/segment-supply.js';
import { type WriteFiles, WriteQueue, type WriteQueueHost } from './segments/write-queue.js';
import { WriteTimes } from './segments/write-times.js';
import { type FoundSnapshots, type SnapshotHost, Snapshots } from './snapshots/snapshots.js';
import { DiskFreeSpace } from './space/free-space.js';
import { FullAlarm } from './space/full-alarm.js';
import { type LedgerRow, type Position, SegmentLedger } from './space/ledger.js';
import { FileRemover } from './space/removal.js';
import { MIN_SEGMENT } from './space/space.js';
import {
  type BootstrapRecord,
  type DataDirIdentity,
  LogError,
  type LogOptions,
  type LogSpace,
  type NewSnapshot,
  type SnapshotInfo,
  type SnapshotReader,
  type SnapshotReceiver,
  type SnapshotWriter,
  type VoteState,
  type WriteLatency,
} from './types.js';
import type { FoundVote, VoteFiles } from './vote.js';

export type Settings = LogOptions & Required<Omit<LogOptions, 'preload' | 'configType' | 'onScan'>>;
/** The log's settings, plus the identity of its data directory. */
export type OpenSettings = Settings & DataDirIdentity;

/** Everything that the read-only phase of recovery found in the data directory. */
export interface RecoveredState {
  readonly bootstrap: BootstrapRecord | undefined;
  readonly votes: FoundVote | undefined;
  readonly snapshots: FoundSnapshots;
  readonly scan: ScanResult;
  readonly table: EntryTable;
  /** Whether the directory is marked `damaged`: it has lost data that the node may have acknowledged. */
  readonly damaged: boolean;
}

/** The objects that write and read one generation of the log. */
interface Files extends WriteFiles {
  readonly place: SegmentId;
  readonly reader: EntryReader;
  readonly ledger: SegmentLedger;
}

/**
 * An open data directory. When `openLog` resolves, everything that it recovered is durable: it has written the last
 * batch and both copies of the vote again.
 */
export class DiskLog implements LogReader {
  /**
   * Called after each completed write with the last entry that it made durable. The term lets Raft ignore the call if
   * another entry has replaced that one since.
   */
  onPersisted: (index: number, term: number) => void = () => {};
  /**
   * Called once, after a failed write. The node must stop. The log makes nothing durable and acknowledges nothing any
   * more.
   */
  onFailed: (error: LogError) => void = () => {};
  /** Called when `freeSpace` has changed, except for `freeSpace.logBytes`. */
  onSpace: () => void = () => {};
  /** Called with the duration of each durable write, ms. */
  onWritten: (ms: number) => void = () => {};
  /** Sorted indexes at which recovery saw a CONFIG entry. Some may have been overwritten since. */
  readonly recoveredConfigs: readonly number[];
  readonly #options: OpenSettings;
  readonly #votes: VoteFiles;
  readonly #entryTable: EntryTable;
  readonly #snapshots: Snapshots;
  readonly #fileRemover: FileRemover;
  readonly #releaseLock: () => void;
  #files: Files;
  #bootstrap: BootstrapRecord | undefined;
  #damaged: boolean;
  readonly #hasVotesLostMark: boolean;
  readonly #queue: WriteQueue;
  /** Number of the segment that holds the last durable write batch (segments/batch.ts). */
  #durableSegment: number;
  /** Position of the newest snapshot's last entry; the start of the log if that entry is not in it. */
  #snapshotEnd: Position;
  /** Set while a snapshot replaces the log: `append` is then not allowed. */
  #pendingReplacement: Promise<void> | undefined;
  /** The current generation is closed for writing, because a snapshot replaces it. */
  #generationEnded = false;
  #failure: LogError | undefined;
  #closed = false;
  readonly #freeSpace: DiskFreeSpace;
  readonly #fullAlarm = new FullAlarm();
  /** The highest index that log compaction may drop. */
  #droppableIndex = 0;
  /** The last entry of the snapshot that the directory had when it was opened; 0 if it had none. */
  readonly #initialSnapshotIndex: number;
  /** Whether the host has applied nothing beyond `#initialSnapshotIndex`, as of the last `noteApplied`. */
  #hasAppliedNothing = false;
  readonly #writeTimes: WriteTimes;

  constructor(
    options: OpenSettings,
    recovered: RecoveredState,
    end: LogEnd,
    votes: VoteFiles,
    releaseLock: () => void,
  ) {
    this.#options = options;
    this.#bootstrap = recovered.bootstrap;
    this.recoveredConfigs = recovered.scan.configs;
    this.#damaged = recovered.damaged;
    this.#hasVotesLostMark = isMarkedForgotten(options.disk, options.directory);
    this.#writeTimes = new WriteTimes(options.clock, (ms) => this.onWritten(ms));
    this.#votes = votes;
    this.#entryTable = recovered.table;
    this.#releaseLock = releaseLock;
    this.#fileRemover = new FileRemover(options, () => this.#retryWaitingWrites());
    const rows = recovered.scan.end ? recovered.scan.rows : [ledgerRowOf(end)];
    this.#files = this.#openGeneration(end, recovered.scan.nextBatch, new SegmentLedger(rows));
    this.#queue = new WriteQueue(this.#queueHost(), this.#files);
    this.#durableSegment = end.place.segment;
    const { newest } = recovered.snapshots;
    this.#initialSnapshotIndex = newest?.info.index ?? 0;
    assert(this.#entryTable.base <= this.#initialSnapshotIndex, 'log: recovery left a gap after the snapshot');
    this.#snapshotEnd = this.#positionOf(this.#initialSnapshotIndex);
    this.#snapshots = new Snapshots(options, this.#snapshotHost(), newest);
    this.#freeSpace = this.#createSpace(newest?.info.size ?? 0);
  }

  get dataDir(): DataDirIdentity {
    const { format, nodeId, identity } = this.#options;
    return { format, nodeId, identity };
  }

  /** The cluster's bootstrap record, or undefined while the data directory belongs to no cluster. */
  get bootstrap(): BootstrapRecord | undefined {
    return this.#bootstrap;
  }

  get vote(): VoteState {
    const { term, vote, starts } = this.#votes.state;
    return { term, vote, starts };
  }

  /** Makes the bootstrap record durable before it returns. Throws if there is one already. */
  found(bootstrap: BootstrapRecord): void {
    if (this.#bootstrap) throw new Error('log: the directory belongs to a cluster already');
    this.#runSyncWrite(() => {
      writeBootstrap(this.#options, bootstrap);
      this.#bootstrap = bootstrap;
      this.#votes.save(this.#votes.state, true);
    });
  }

  /** Makes the vote state durable in both copies before it returns. Throws LogError `disk`. */
  saveVote(state: VoteState): void {
    const currentVote = this.#votes.state;
    if (state.term < currentVote.term || state.starts < currentVote.starts) {
      throw new InvariantError(
        `log: term and starts never go back: ${JSON.stringify(currentVote)} to ${JSON.stringify(state)}`,
      );
    }
    if (state.term === currentVote.term && currentVote.vote !== 0 && state.vote !== currentVote.vote) {
      throw new InvariantError(
        `log: the vote of term ${currentVote.term} went to ${currentVote.vote} and cannot go to ${state.vote}`,
      );
    }
    this.#runSyncWrite(() => this.#votes.save(state, this.#bootstrap !== undefined));
  }

  /**
   * Begins to check whether another process uses the directory, which the lock cannot prevent everywhere. If so,
   * `onFailed` receives a LogError `locked`. The host calls this regularly.
   */
  checkAlone(): void {
    this.#votes.watch((error) => this.#fail(error));
  }

  /**
   * Whether the directory has lost data or votes that its node may have promised to keep. The directory is marked,
   * durably. The node neither votes nor acknowledges entries until it holds all entries up to a certain index again. A
   * leader must have committed that index after this start, through an entry of its own term and without counting this
   * node. Then the host calls `markRepaired`.
   */
  get damaged(): boolean {
    return this.#damaged;
  }

  /** Whether the stored term and vote were lost. If so, they may be too low while the directory is `damaged`. */
  get votesLost(): boolean {
    return this.#hasVotesLostMark || this.#votes.state.starts >= LOST_STARTS;
  }

  /**
   * Durably marks the directory as `damaged`, with lost votes, effective at the next start. Called when other nodes
   * show that the directory is outdated. Throws LogError `disk`.
   */
  markVotesLost(why: string): void {
    const { disk, directory } = this.#options;
    this.#runSyncWrite(() => markForgotten(disk, directory, why));
  }

  /** Durably removes the `damaged` mark. Throws LogError `disk`. */
  markRepaired(): void {
    this.#runSyncWrite(() => clearDamagedMark(this.#options.disk, this.#options.directory));
    this.#damaged = false;
  }

  /**
   * The first entry that the log still holds; lastIndex() + 1 if it is empty. The term of the entry before it is known.
   */
  firstIndex(): number {
    return this.#entryTable.base + 1;
  }

  lastIndex(): number {
    return this.#entryTable.last;
  }

  /** All entries up to this index are on disk. */
  get lastDurable(): number {
    return this.#queue.lastDurable;
  }

  term(index: number): number {
    return this.#entryTable.term(index);
  }

  entries(from: number, to: number, maxBytes: number): Entry[] {
    if (from > to) throw new InvariantError(`log: no entries from ${from} to ${to}`);
    let last = from;
    let bytes = this.#entryTable.length(from);
    while (last < to) {
      bytes += this.#entryTable.length(last + 1);
      if (bytes > maxBytes) break;
      last++;
    }
    const first = this.#files.cache.get(from);
    const entries: Entry[] = first === undefined ? [] : [first];
    while (from + entries.length <= last) this.#readInto(entries, from + entries.length, last);
    assert(entries.length === last - from + 1, 'log: read more entries than were asked for');
    return entries;
  }

  /** Appends entries in memory. An entry replaces all entries from its index on. The next `flush` writes them. */
  append(entries: readonly Entry[]): void {
    if (this.#closed) throw new Error('log: append to a closed log');
    assert(!this.#pendingReplacement, 'log: append while a snapshot takes the place of the log');
    for (let i = 0; i < entries.length; i++) this.#append(entries[i]!);
  }

  #append(entry: Entry): void {
    const { index, term, bytes } = entry;
    if (!isRecordOf(bytes, index, term)) {
      const header = readHeader(bytes);
      throw new InvariantError(`log: entry ${index} of term ${term} says ${header.index} of ${header.term}`);
    }
    const snapshot = this.#snapshots.newest;
    if (snapshot && index <= snapshot.index) throw new InvariantError(`log: entry ${index} is in the snapshot`);
    this.#entryTable.put(index, term, bytes.length);
    this.#files.cache.put(entry);
    this.#queue.add(index);
    assert(this.lastDurable < index, 'log: a new entry counts as durable');
  }

  /** Starts writing all unwritten entries, or schedules that for when the current write ends. */
  flush(): void {
    if (!this.#closed && !this.#generationEnded) this.#queue.flush();
  }

  /** The newest snapshot. The log may have dropped the entries that it includes. */
  get snapshot(): SnapshotInfo | undefined {
    return this.#snapshots.newest;
  }

  /** Bytes that the log has written since the snapshot's last entry, or since its start if there is no snapshot. */
  get logBytes(): number {
    return this.#files.ledger.bytesFrom(this.#snapshotEnd);
  }

  /** Begins a snapshot of the applied state. Only one at a time. Throws if there is a newer one. */
  beginSnapshot(info: NewSnapshot): SnapshotWriter {
    this.#assertUsable();
    return this.#snapshots.begin(info);
  }

  /** Opens the newest snapshot. Returns undefined if there is none. Throws LogError `corrupt` or `disk`. */
  openSnapshot(): SnapshotReader | undefined {
    return this.#snapshots.open();
  }

  /**
   * Begins or resumes the transfer of a snapshot from another member. Closes any previous receiver. Rejects with
   * LogError `disk`, `full` or `superseded`.
   */
  async receiveSnapshot(info: SnapshotInfo): Promise<SnapshotReceiver> {
    this.#assertUsable();
    return await this.#snapshots.receive(info);
  }

  /** Called regularly with the last applied index, except while the host loads a snapshot. */
  noteApplied(index: number): void {
    this.#hasAppliedNothing = index <= this.#initialSnapshotIndex;
    this.#snapshots.dropPartial(index);
  }

  /**
   * Drops the segments covered by both the snapshot and index `upTo`, but keeps `tailBytes` for slow followers. The
   * files are deleted in the background.
   */
  compact(upTo: number): void {
    this.#droppableIndex = Math.min(upTo, this.snapshot?.index ?? 0);
    this.#dropSegments();
  }

  /** Drops obsolete segments. Keeps fewer entries for slow followers when disk space is short. */
  #dropSegments(): void {
    const { ledger, cache, reader } = this.#files;
    const keptTailBytes = this.#freeSpace.pressed
      ? 0
      : Math.min(this.#options.tailBytes, this.#freeSpace.space.logBytes / 4);
    const droppedRows = ledger.drop(this.#droppableIndex, this.#snapshotEnd, keptTailBytes, this.#durableSegment);
    const last = droppedRows.at(-1);
    if (!last) return;
    this.#entryTable.dropTo(this.#entryTable.lastIn(last.segment));
    assert(this.#entryTable.base <= (this.snapshot?.index ?? 0), 'log: dropped entries that no snapshot holds');
    assert(this.#entryTable.base <= this.#queue.lastDurable, 'log: dropped entries that are not durable');
    cache.forget(this.#entryTable.base);
    reader.forget(last.segment);
    this.#fileRemover.add(droppedRows.map(({ path }) => path));
    this.#freeSpace.reportRemoval();
  }

  /** The free space available to the log. */
  get freeSpace(): LogSpace {
    const { entryBytes, deletionBytes, pressed, space } = this.#freeSpace;
    return { entryBytes, deletionBytes, pressed, logBytes: space.logBytes };
  }

  /**
   * Whether entries with client data may be appended (`freeSpace.entryBytes` is not 0). When this is false, the log
   * still accepts every entry. It writes them as long as the disk has any space; after that they wait, unacknowledged.
   */
  get hasSpace(): boolean {
    return this.#freeSpace.entryBytes > 0;
  }

  /**
   * The last entry that the host may apply. A snapshot waits until the log is durable up to its last entry, and on a
   * small disk the log waits for a snapshot. To avoid that deadlock, entries that are not yet durable may be applied
   * only if they are sure to fit on the disk.
   */
  get lastApplicable(): number {
    return this.#freeSpace.isTightFor(this.#queue.pendingBytes) ? this.#queue.lastDurable : this.#entryTable.last;
  }

  /**
   * Measures the free space again, repeats writes that waited for it, and returns `hasSpace`. The host calls this
   * regularly.
   */
  checkSpace(): boolean {
    this.#retryWaitingWrites();
    this.#freeSpace.check();
    if (!this.#closed) this.#warnIfFull();
    return this.hasSpace;
  }

  /** Retries the writes that wait for disk space. */
  #retryWaitingWrites(): void {
    if (this.#failure || this.#generationEnded || this.#closed) return;
    this.#files.supply.retry();
    this.#files.writer.retry();
    this.#freeSpace.update();
  }

  /** Sets the disk space to keep free for the next snapshot. Defaults to the size of the newest snapshot. */
  reserve(bytes: number): void {
    this.#freeSpace.reserve(bytes);
  }

  /**
   * Closes the readers of superseded snapshots to free their disk space. Returns false if there were none. The log also
   * does this itself when the disk is full.
   */
  reclaim(): boolean {
    const hasFreed = this.#snapshots.reclaim();
    if (hasFreed) this.#freeSpace.update();
    return hasFreed;
  }

  writeLatency(): WriteLatency {
    return this.#writeTimes.now();
  }

  /** Waits for the write in flight, closes the files and releases the lock. */
  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    this.#snapshots.close();
    this.#queue.release();
    this.#fileRemover.closed = true;
    await this.#pendingReplacement;
    await this.#queue.idle();
    await new Promise<void>((resolve) => this.#files.supply.close(resolve));
    this.#files.writer.close();
    this.#files.reader.close();
    this.#votes.close();
    this.#releaseLock();
  }

  /** Opens the generation of the log that continues at `end`. */
  #openGeneration({ place, size, path, offset }: LogEnd, nextBatch: number, ledger: SegmentLedger): Files {
    const { disk, crc32c, segmentBytes } = this.#options;
    const { generation, segment } = place;
    const supply = new SegmentSupply({
      ...this.#options,
      generation,
      current: segment,
      segmentBytes: () => this.#freeSpace.space.segmentBytes,
      minBytes: Math.min(segmentBytes, MIN_SEGMENT),
      spaceForSpare: () => this.#freeSpace.spaceForSpare(),
      hasSegment: (bytes) => this.#freeSpace.hasSegment(bytes),
      onChange: (full, written) => this.#onDiskSpace(() => this.#freeSpace.reportSegment(full === undefined, written)),
      onWait: () => this.#onBatchWaiting(),
      onError: (error) => this.#fail(new LogError('disk', error.message)),
    });
    const writer = new BatchWriter({
      supply,
      current: { place, size, file: disk.open(path, { dsync: true }) },
      offset,
      number: nextBatch,
      crc32c,
      times: this.#writeTimes,
      onPlaced: (entry, at, position) => this.#onEntryPlaced(entry, at, position),
      onDiskFull: (full) => this.#onDiskSpace(() => this.#freeSpace.reportWrite(full === undefined)),
    });
    const reader = new EntryReader(this.#options, generation, this.#entryTable);
    return { place, cache: new EntryCache(this.#entryTable.last), reader, supply, writer, ledger };
  }

  #createSpace(reserveBytes: number): DiskFreeSpace {
    const { disk, directory, segmentBytes } = this.#options;
    return new DiskFreeSpace(
      {
        disk,
        directory,
        segmentBytes,
        logFileBytes: () => this.#files.ledger.bytes + this.#files.supply.bytes,
        snapshotBytes: () => (this.snapshot?.size ?? 0) + this.#snapshots.written,
        unusedSegmentBytes: () => this.#files.writer.unusedBytes + this.#files.supply.spareBytes,
        removalBytes: () => this.#fileRemover.bytes,
        snapshotWritten: () => this.#snapshots.written,
        canShorten: () => this.#files.ledger.rows.length > 1,
        hasAppliedNothing: () => this.#hasAppliedNothing,
        batchWaits: () => this.#files.writer.stalled,
        pendingBytes: () => this.#queue.pendingBytes,
        lacksSpare: () => this.#files.supply.lacksSpare,
        reclaim: () => this.#snapshots.reclaim(),
        onDataDirLost: (error) => {
          const deletedMessage = `the data directory ${directory} was deleted while its node ran; start the node again`;
          this.#fail(new LogError('disk', error.code === 'missing' ? deletedMessage : error.message));
        },
        onChange: () => {
          if (this.#closed) return;
          this.#warnIfFull();
          this.onSpace();
        },
      },
      reserveBytes,
    );
  }

  #warnIfFull(): void {
    if (this.#fullAlarm.shouldWarn(this.#freeSpace, this.#options.clock.monotonic())) {
      const { disk, directory, onWarning } = this.#options;
      onWarning(
        `the disk of ${directory} is full: ${this.#freeSpace.describe()}${describeKeptFiles(disk, directory)}`,
        { event: 'disk.full', path: directory },
      );
    }
  }

  /** Called after a write that needed new disk space. `report` tells `#freeSpace` of its result. */
  #onDiskSpace(report: () => void): void {
    report();
    if (this.#files.writer.stalled) this.#onBatchWaiting();
  }

  /** Called when a write batch (segments/batch.ts) has to wait for disk space. */
  #onBatchWaiting(): void {
    this.#freeSpace.update();
    this.#queue.stalled();
  }

  #onEntryPlaced(entry: Entry, segment: number, offset: number): void {
    const { ledger, place, writer } = this.#files;
    if (ledger.rows.at(-1)!.segment !== segment) {
      const path = join(this.#options.directory, segmentName(place.generation, segment));
      ledger.open(segment, path, writer.segmentBytes);
    }
    ledger.recordWrite(entry.index, offset + entry.bytes.length);
    // Skip an entry that was overwritten while the write waited for a segment. Its replacement gets its own location.
    if (!this.#queue.isUnwritten(entry.index)) this.#entryTable.place(entry.index, segment, offset);
  }

  #queueHost(): WriteQueueHost {
    return {
      table: this.#entryTable,
      options: this.#options,
      segmentBytes: () => this.#freeSpace.space.segmentBytes,
      hasFailed: () => this.#failure !== undefined,
      written: (error) => {
        if (error) this.#fail(new LogError('disk', error.message));
        else this.#durableSegment = this.#files.writer.segment;
      },
      persisted: (index, term) => this.onPersisted(index, term),
    };
  }

  /** Waits until entry `index` is durable. Rejects with LogError if the log has failed. */
  async #waitUntilDurable(index: number): Promise<void> {
    await this.#queue.durable(index);
    if (this.#failure) throw this.#failure;
  }

  #snapshotHost(): SnapshotHost {
    const generation = (): number => this.#files.place.generation;
    return {
      get generation() {
        return generation();
      },
      holds: (index, term) =>
        index >= this.#entryTable.base && index <= this.#entryTable.last && this.#entryTable.term(index) === term,
      durable: (index) => this.#waitUntilDurable(index),
      replace: (info, prepare, commit) => this.#replaceWithSnapshot(info, prepare, commit),
      adopted: (info) => {
        if (this.#pendingReplacement) return;
        assert(info.index <= this.#queue.lastDurable, 'log: a snapshot is ahead of the durable entries');
        this.#snapshotEnd = this.#positionOf(info.index);
      },
      expects: (bytes) => this.#freeSpace.expectFile(bytes),
      remove: (paths) => this.#fileRemover.add(paths),
      fail: (error) => this.#fail(error),
    };
  }

  #positionOf(index: number): Position {
    return index > this.#entryTable.base ? this.#entryTable.location(index) : this.#files.ledger.start;
  }

  /**
   * Replaces the log by the snapshot `info` and an empty generation. The old log stays valid until `commit`. Rejects
   * with DiskError or LogError.
   */
  async #replaceWithSnapshot(
    info: SnapshotInfo,
    prepare: (begin: () => Promise<number>) => Promise<void>,
    commit: () => void,
  ): Promise<void> {
    assert(!this.#pendingReplacement, 'log: two snapshots replace the log at once');
    let resolveReplacement = (): void => {};
    this.#pendingReplacement = new Promise((resolve) => (resolveReplacement = resolve));
    try {
      const end = this.#nextGeneration();
      await prepare(() => this.#makeFirstSegment(end));
      this.#generationEnded = true;
      this.#queue.cancel();
      await new Promise<void>((resolve) => this.#files.supply.close(resolve));
      await this.#queue.idle();
      if (this.#failure) throw this.#failure;
      if (this.#closed) return;
      commit();
      this.#switchGeneration(info, end);
    } finally {
      this.#pendingReplacement = undefined;
      resolveReplacement();
    }
  }

  /** The position at which the next log generation (see log.ts) starts. */
  #nextGeneration(): LogEnd {
    const { directory } = this.#options;
    const segmentId = { ...this.#files.place, generation: this.#files.place.generation + 1, segment: 1 };
    const size = Math.min(this.#freeSpace.space.segmentBytes, FIRST_SEGMENT_BYTES);
    const path = join(directory, segmentName(segmentId.generation, segmentId.segment));
    return { place: segmentId, path, size, offset: SEGMENT_HEADER_BYTES, lastBatch: undefined };
  }

  /**
   * Creates the first segment of a generation, and returns the generation's number. Recovery ignores the segment until
   * a snapshot names that generation. Rejects with DiskError.
   */
  async #makeFirstSegment({ place, size }: LogEnd): Promise<number> {
    await makeSegment({ ...this.#options, place, size, background: true });
    return place.generation;
  }

  /** Continues in the generation that begins at `end`, after the snapshot has replaced the log. */
  #switchGeneration({ index, term }: SnapshotInfo, end: LogEnd): void {
    assert(this.snapshot?.index === index, 'log: a generation begins before its snapshot is published');
    const oldFiles = this.#files;
    oldFiles.writer.close();
    oldFiles.reader.close();
    this.#entryTable.reset(index, term);
    this.#durableSegment = 1;
    this.#hasAppliedNothing = false;
    this.#files = this.#openGeneration(end, 1, new SegmentLedger([ledgerRowOf(end)]));
    this.#snapshotEnd = this.#files.ledger.start;
    this.#generationEnded = false;
    this.#queue.restart(this.#files, index + 1);
    const spareName = segmentName(oldFiles.place.generation, oldFiles.ledger.rows.at(-1)!.segment + 1);
    this.#fileRemover.add([...oldFiles.ledger.rows.map(({ path }) => path), join(this.#options.directory, spareName)]);
  }

  /** Appends entry `index` to `entries`. On a cache miss, also appends the later entries from the same disk read. */
  #readInto(entries: Entry[], index: number, last: number): void {
    const { cache, reader } = this.#files;
    const cachedEntry = cache.get(index);
    if (cachedEntry) {
      entries.push(cachedEntry);
      return;
    }
    try {
      entries.push(...reader.read(index, Math.min(last, cache.first - 1)));
    } catch (error) {
      throw asLogError(error);
    }
  }

  #assertUsable(): void {
    if (this.#closed) throw new Error('log: the log is closed');
    if (this.#failure) throw this.#failure;
  }

  #runSyncWrite(work: () => void): void {
    if (this.#failure) throw this.#failure;
    try {
      this.#retryWithoutSpare(work);
    } catch (error) {
      const logError = asLogError(error);
      if (logError instanceof LogError) {
        this.#failure = logError;
        this.#queue.release();
      }
      throw logError;
    }
  }

  /** Writes a metadata file synchronously. If the disk is full, deletes the spare segment and retries once. */
  #retryWithoutSpare(work: () => void): void {
    try {
      work();
    } catch (error) {
      const full = error instanceof DiskError && error.code === 'full';
      if (!full || !this.#files.supply.release()) throw error;
      work();
    }
  }

  #fail(error: LogError): void {
    if (this.#failure) return;
    this.#failure = this.#causeOf(error);
    this.#queue.release();
    this.onFailed(this.#failure);
  }

  /**
   * Returns a `locked` error if another process is using the directory, as that is the likely cause; otherwise `error`.
   */
  #causeOf(error: LogError): LogError {
    try {
      this.#votes.checkAlone();
      return error;
    } catch (cause) {
      return cause instanceof LogError ? cause : error;
    }
  }
}

function ledgerRowOf({ place, path, size }: LogEnd): LedgerRow {
  return { segment: place.segment, path, size, highest: 0, end: SEGMENT_HEADER_BYTES };
}
