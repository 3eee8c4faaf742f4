/**
 * The log on disk: everything that a node must remember after a restart.
 *
 * ## Concept
 *
 *     meta                                identity of the directory, and its node        meta.ts
 *     `founding`                          the cluster that the directory belongs to      bootstrap-record.ts
 *     vote-1, vote-2                      term, vote and start counter, in two copies    vote.ts
 *     wal-<generation>-<n>.seg            segments of the write-ahead log                segment.ts, sector.ts
 *     snapshot-<generation>-<index>.snap  the state after an entry                       snapshots.ts, snapshot-file.ts
 *
 * Entries are appended in memory. One write at a time makes them durable, together with all entries that arrived during
 * the previous write (group commit, write-queue.ts). Such a write is a *batch* (batch.ts): a header, records and
 * padding, in whole sectors, within one segment. It goes through an O_DSYNC descriptor into space that was allocated
 * before, so that the file system has no metadata to update.
 *
 * A snapshot replaces the log up to an entry, and the log drops the segments that hold nothing after that entry
 * (ledger.ts). A snapshot from another node begins a new *generation* of the log, unless the log already holds the
 * snapshot's last entry. recovery.ts explains what a crash may leave behind, and how recovery tells that from
 * corruption. `DiskLog` (disk-log.ts) is the open log; this file opens it.
 *
 * The *host* is the code that uses the log: src/node/server.
 *
 * ## Invariants
 *
 * - *Append-only.* The log never overwrites a record with another one. A record with index i supersedes all earlier
 *   records from index i on, and `EntryTable` knows the newest record of each index.
 * - *One write in flight.* So batches become durable in order, and only the last one can be torn.
 * - *Acknowledged means durable.* `onPersisted` follows the completion of an O_DSYNC write. It names the last entry of
 *   that write, and is omitted if that entry has been replaced since (dissertation §10.2.1). Comparing terms would not
 *   suffice: a later leader may bring the same entry back, and the next write then replaces it on the disk.
 * - *Term and vote first.* `saveVote` returns when both copies are durable, and only then does the host send messages
 *   (Raft figure 2). Terms and start counters never decrease, and a vote never changes within its term.
 * - *No gap.* Snapshot and log overlap or touch. The log is durable up to the snapshot's last entry before the snapshot
 *   gets its name. Only after that name is durable does the log remove segments, and only those that hold nothing after
 *   the snapshot.
 * - *A failure is final.* After a failed write it is unknown what the disk holds, because the page cache may hold more.
 *   The log writes and acknowledges nothing any more, and recovery decides after a restart. Only a batch that finds the
 *   disk full is written again.
 * - *Corrupt data is never cut off.* If data that was once written is damaged, the directory does not open and stays
 *   unchanged. If the host can repair it from the other members, the log instead marks the directory, keeps the valid
 *   part, and opens it as `damaged` (salvage.ts).
 *
 * ## Caveats
 *
 * - The log assumes that the disk writes a sector of 512 bytes completely or not at all.
 * - If a disk acknowledges the very last batch but never writes one of its sectors, recovery takes that for a crash and
 *   cuts the batch off.
 * - On a full disk, a batch that does not fit waits, unacknowledged, and so do all later ones. The host refuses client
 *   data long before that, while `hasSpace` is false. So the rest of the last segment stays free for entries without
 *   client data.
 */

import { MIB } from '../../shared/base/sizes.js';
import type { Disk } from '../../shared/env/env.js';
import type { Entry } from '../raft/types.js';
import { readBootstrap } from './bootstrap-record.js';
import { DiskLog, type OpenSettings, type RecoveredState, type Settings } from './disk-log.js';
import { asLogError, corrupt, type DataDir, isCorrupt, join, TEMP_SUFFIX, unlessCorrupt } from './files.js';
import { createMeta, META_FILE, readMeta } from './meta.js';
import { belongsToIdentity, quarantineAbandoned } from './recovery/abandon.js';
import { describeKeptFiles, readableSize } from './recovery/quarantine.js';
import { type LogEnd, persistScanResult, scan } from './recovery/recovery.js';
import { finishReplacement, stagingOf } from './recovery/replacement.js';
import { DAMAGED_FILE, isMarkedDamaged, markDamaged, QuarantineDirectory, Salvage } from './recovery/salvage.js';
import { EntryReader } from './segments/entry-reader.js';
import { EntryTable } from './segments/entry-table.js';
import { SECTOR } from './segments/sector.js';
import {
  FIRST_GENERATION,
  FIRST_SEGMENT_BYTES,
  makeSegment,
  SEGMENT_HEADER_BYTES,
  segmentName,
} from './segments/segment.js';
import { parseSnapshotName, SnapshotFile } from './snapshots/snapshot-file.js';
import { type FoundSnapshots, readSnapshots } from './snapshots/snapshots.js';
import { minFree, spaceOf } from './space/space.js';
import { type DataDirIdentity, LogError, type LogOptions, type Preload } from './types.js';
import { readVotes, VoteFiles } from './vote.js';

/** An open log. Only `openLog` makes one. */
export type Log = DiskLog;

const DEFAULT_SEGMENT_BYTES = 16 * MIB;
const DEFAULT_CACHE_BYTES = 32 * MIB;
const DEFAULT_BATCH_BYTES = 4 * MIB;
const DEFAULT_TAIL_BYTES = 16 * MIB;

function settings(options: LogOptions): Settings {
  const segmentBytes = options.segmentBytes ?? DEFAULT_SEGMENT_BYTES;
  if (segmentBytes % SECTOR !== 0 || segmentBytes < SEGMENT_HEADER_BYTES + 2 * SECTOR) {
    throw new Error(`log: segmentBytes must be a multiple of ${SECTOR} from ${4 * SECTOR} on, not ${segmentBytes}`);
  }
  return {
    cacheBytes: DEFAULT_CACHE_BYTES,
    batchBytes: DEFAULT_BATCH_BYTES,
    tailBytes: DEFAULT_TAIL_BYTES,
    defer: (callback) => void Promise.resolve().then(callback),
    clock: { monotonic: () => 0 },
    repair: false,
    onWarning: () => {},
    ...options,
    segmentBytes,
  };
}

/** Throws if the disk has too little free space for a new data directory. Existing directories are not checked. */
function checkFreeSpace(disk: Disk, directory: string, segmentBytes: number): void {
  const [freeBytes, needed] = [disk.free(directory), minFree(segmentBytes)];
  if (freeBytes >= needed) return;
  const freeText = `the disk of ${directory} has ${readableSize(freeBytes)} free`;
  throw new LogError(
    'full',
    `${freeText}, and a new node needs at least ${readableSize(needed)}${describeKeptFiles(disk, directory)}`,
  );
}

/** Reads the identity of the directory. An empty directory gets one, durably, before any other file is created. */
function readOrCreateIdentity(options: Settings): DataDirIdentity {
  const { disk, directory, nodeId, crc32c, segmentBytes, onWarning } = options;
  finishReplacement(disk, directory);
  const quarantine = quarantineAbandoned(disk, directory);
  if (quarantine)
    onWarning(`the node gets a new identity; the previous content of its data directory is in ${quarantine}`, {
      event: 'folder.new-identity',
      path: quarantine,
    });
  const dataDir = readMeta(disk, directory, crc32c);
  if (!dataDir) {
    if (disk.exists(stagingOf(directory)))
      throw new LogError(
        'corrupt',
        `the restore of ${directory} was interrupted; run "distributed backup restore" again`,
      );
    const leftoverFile = disk.list(directory).find((name) => !name.endsWith(TEMP_SUFFIX) && belongsToIdentity(name));
    if (leftoverFile) throw corrupt(join(directory, META_FILE), 0, `it is missing, but ${leftoverFile} exists`);
    checkFreeSpace(disk, directory, segmentBytes);
    return createMeta(options);
  }
  if (dataDir.nodeId !== nodeId) {
    throw new LogError(
      'other-node',
      `${directory} is the data directory of node ${dataDir.nodeId}; this is node ${nodeId}: pass --id ${dataDir.nodeId}, or another directory`,
    );
  }
  return dataDir;
}

/**
 * Passes the newest snapshot to `preload`. Returns its path if the host read the whole file, which also verifies it.
 */
async function offerSnapshot(dataDir: DataDir, preload: Preload | undefined): Promise<string | undefined> {
  const { disk, directory, identity } = dataDir;
  const votes = preload && unlessCorrupt(() => readVotes(dataDir));
  if (!votes) return undefined;
  const name = disk.list(directory).filter(parseSnapshotName).at(-1);
  const file = name === undefined ? undefined : unlessCorrupt(() => SnapshotFile.open(dataDir, join(directory, name)));
  try {
    await preload(file, { identity, starts: votes.newest.starts });
  } catch (error) {
    // Recovery will detect the same corruption and handle it.
    if (!isCorrupt(error)) throw error;
  } finally {
    file?.close();
  }
  return file?.isVerified ? file.path : undefined;
}

function readDataDir(options: DataDir, verifiedSnapshotPath: string | undefined): RecoveredState {
  const { disk, directory } = options;
  const votes = readVotes(options);
  const bootstrap = readBootstrap(options);
  const snapshots = readSnapshots(options, verifiedSnapshotPath);
  const { table, scan: scanResult } = readLog(options, snapshots);
  if (!votes && scanResult.end) throw corrupt(join(directory, 'vote-1'), 0, 'it is missing, but there is a log');
  if (!bootstrap && votes?.newest.bootstrapped) throw corrupt(join(directory, 'founding'), 0, 'it is missing');
  if (!scanResult.end && votes && votes.newest.starts > 0) {
    throw corrupt(join(directory, segmentName(FIRST_GENERATION, 1)), 0, 'it is missing');
  }
  return { bootstrap, votes, snapshots, scan: scanResult, table, damaged: isMarkedDamaged(disk, directory) };
}

/**
 * Reads the directory. If it is corrupt and `repair` allows it, marks the directory as damaged, salvages the valid
 * part, and reads it again.
 */
async function readOrRepair(options: OpenSettings): Promise<RecoveredState> {
  const { disk, directory, onWarning } = options;
  if (isMarkedDamaged(disk, directory) && !mayRepair(options))
    throw corrupt(join(directory, DAMAGED_FILE), 0, 'the directory is being repaired from the other members');
  const verifiedSnapshotPath = await offerSnapshot(options, options.preload);
  try {
    return readDataDir(options, verifiedSnapshotPath);
  } catch (error) {
    if (!isCorrupt(error) || !mayRepair(options)) throw error;
    onWarning(`${error.message}; keeping the valid part, to repair the rest from the other members`, {
      event: 'log.damaged',
    });
    markDamaged(disk, directory, error.message);
    await new Salvage(options).run(verifiedSnapshotPath);
    return readDataDir(options, verifiedSnapshotPath);
  }
}

function mayRepair(options: OpenSettings): boolean {
  const { repair } = options;
  if (typeof repair === 'boolean') return repair;
  try {
    return repair(readBootstrap(options));
  } catch (error) {
    if (!(error instanceof LogError)) throw error;
    return repair(undefined);
  }
}

/** Scans the log segments. A corrupt snapshot is tolerated if the log still holds the entries that it covers. */
function readLog(options: DataDir, { newest, bad }: FoundSnapshots): Pick<RecoveredState, 'table' | 'scan'> {
  const generation = newest?.generation ?? FIRST_GENERATION;
  const lostSnapshot = bad.find((each) => each.generation > generation);
  if (lostSnapshot) throw lostSnapshot.error;
  const table = new EntryTable();
  const snapshot = newest && { index: newest.info.index, term: newest.info.term, begins: newest.begins };
  try {
    const scanResult = scan({ ...options, generation, snapshot, table });
    const needed = bad.find((each) => each.index > table.last);
    if (needed) throw needed.error;
    return { table, scan: scanResult };
  } catch (error) {
    throw bad[0] && error instanceof LogError ? bad[0].error : error;
  }
}

/** Warns the operator about everything that recovery found damaged. */
function warnAboutDamage({ onWarning }: Settings, recoveredState: RecoveredState): void {
  for (const path of recoveredState.votes?.bad ?? [])
    onWarning(`${path} was damaged and is restored from its other copy`, { event: 'vote.restored', path });
  for (const { error } of recoveredState.snapshots.bad)
    onWarning(`${error.message}; nothing is lost, because the log still holds the entries`, {
      event: 'snapshot.discarded',
    });
  if (recoveredState.scan.torn)
    onWarning(
      `removed an incomplete write at the end of the log, which was never acknowledged: ${recoveredState.scan.torn}`,
      {
        event: 'log.torn-write-removed',
      },
    );
}

function removeTemporaryFiles(disk: Disk, directory: string): void {
  for (const name of disk.list(directory)) {
    if (name.endsWith(TEMP_SUFFIX)) disk.unlink(join(directory, name));
  }
}

async function recover(settings: Settings, releaseLock: () => void): Promise<DiskLog> {
  const options = { ...settings, ...readOrCreateIdentity(settings) };
  const { disk, directory } = options;
  const recoveredState = await readOrRepair(options);
  warnAboutDamage(options, recoveredState);
  const quarantine = new QuarantineDirectory(options);
  for (const { path } of recoveredState.snapshots.bad) quarantine.move(path.slice(directory.length + 1));
  removeTemporaryFiles(disk, directory);
  for (const path of recoveredState.snapshots.older) disk.unlink(path);
  await persistScanResult(disk, directory, recoveredState.scan);
  const votes = VoteFiles.open(options, recoveredState.votes);
  try {
    const end = recoveredState.scan.end ?? (await createFirstSegment(options));
    disk.syncDir(directory);
    return new DiskLog(options, recoveredState, end, votes, releaseLock);
  } catch (error) {
    votes.close();
    throw error;
  }
}

async function createFirstSegment(options: OpenSettings): Promise<LogEnd> {
  const { disk, directory, identity, segmentBytes } = options;
  const space = spaceOf({ free: disk.free(directory), held: 0, reserve: 0, segmentBytes });
  const size = Math.min(space.segmentBytes, FIRST_SEGMENT_BYTES);
  const segmentId = { identity, generation: FIRST_GENERATION, segment: 1 };
  await makeSegment({ ...options, place: segmentId, size, background: false });
  const path = join(directory, segmentName(segmentId.generation, segmentId.segment));
  return { place: segmentId, path, size, offset: SEGMENT_HEADER_BYTES, lastBatch: undefined };
}

/**
 * Opens the data directory, or creates it, and recovers its content. Rejects with LogError `locked` (another process
 * uses the directory), `other-node`, `format`, `corrupt` (nothing was changed), `full` (too little space for a new
 * directory) or `disk`.
 */
export async function openLog(options: LogOptions): Promise<Log> {
  const allSettings = settings(options);
  try {
    allSettings.disk.mkdir(allSettings.directory);
    const lock = await allSettings.disk.lock(allSettings.directory);
    if (!lock) throw new LogError('locked', `${allSettings.directory} is in use by another process`);
    if (lock.gap !== undefined) allSettings.onWarning(lock.gap, { event: 'folder.lock-incomplete' });
    try {
      return await recover(allSettings, () => lock.release());
    } catch (error) {
      lock.release();
      throw error;
    }
  } catch (error) {
    throw asLogError(error);
  }
}

export type ReadOnlyLog = Awaited<ReturnType<typeof inspectLog>>;

/**
 * Reads a data directory as `openLog` would, but changes nothing. The caller holds the lock, and closes the result.
 * Throws LogError `corrupt` or `format`, or DiskError.
 */
export async function inspectLog(options: Pick<LogOptions, 'disk' | 'directory' | 'crc32c' | 'preload' | 'onScan'>) {
  const { disk, directory, crc32c, preload } = options;
  const meta = readMeta(disk, directory, crc32c);
  if (!meta) throw corrupt(join(directory, META_FILE), 0, 'it is missing');
  const dataDir = { ...options, identity: meta.identity };
  const { bootstrap, snapshots, table } = readDataDir(dataDir, await offerSnapshot(dataDir, preload));
  const { newest } = snapshots;
  const reader = new EntryReader(dataDir, newest?.generation ?? FIRST_GENERATION, table);
  return {
    nodeId: meta.nodeId,
    bootstrap,
    snapshot: newest?.info,
    lastIndex: table.last,
    lastTerm: table.term(table.last),
    term: (index: number) => table.term(index),
    openSnapshot: () => newest && SnapshotFile.open(dataDir, newest.path),
    /** The entries that the log still holds, from `index` on. */
    *entriesFrom(index: number): Generator<Entry> {
      for (let nextIndex = Math.max(index, table.base + 1); nextIndex <= table.last; ) {
        const entries = reader.read(nextIndex, table.last);
        nextIndex += entries.length;
        yield* entries;
      }
    },
    close: () => reader.close(),
  };
}
