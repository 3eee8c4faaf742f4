/**
 * Makes a new cluster of one from the state in a store: the common part of `backup restore` and `recover`.
 *
 * The new directory has a new identity and cluster id (lineage.ts), and one snapshot, with these changes:
 *
 * - *Members.* The only one is this directory, at no address yet. No address of the old cluster is left to dial.
 * - *Origins.* Those of the old directories are removed. The new directory gets one, because a cluster of one without
 *   an origin counts as never written to, and yields to any cluster that lists its node (cluster-choice.ts).
 * - *Revision.* The old cluster's highest revision is unknown, and two restores of one file must not reuse revisions.
 *   So revisions restart at the number of microseconds since 2025, which grows faster than any cluster writes.
 *   Each history notes the revisions in between as lost.
 * - *Log time.* It advances by the time since the state's date, so that old locks and sessions do not come back.
 *   The time until the node starts counts as an outage.
 *
 * Invariant: after a crash at any point, the directory has its old content or the whole new one (replacement.ts).
 */

import { dateText } from '../../../shared/env/date-text.js';
import { catchDiskError } from '../../../shared/env/disk-errors.js';
import { DiskError, type Env } from '../../../shared/env/env.js';
import { NodeError, type NodeLog } from '../../config/options.js';
import { writeAtomically } from '../../log/files.js';
import { type Log, openLog } from '../../log/log.js';
import { clearStaging, commitReplacement, finishReplacement, stagingOf } from '../../log/recovery/replacement.js';
import { type Done, LogError } from '../../log/types.js';
import { LIMIT_KEY, MEMBERS_KEY } from '../../store/config.js';
import { be64, declarationsIn, le64, spaceOf } from '../../store/history.js';
import { originKey, type Store, type StoreOptions } from '../../store/store.js';
import { WasmStore } from '../../store/wasm-store.js';
import { arenaBytes, heapBytes, inMiB } from '../health/memory.js';
import { successorId } from '../membership/lineage.js';
import { formatMembers, pendingAddress, toInitialMembers } from '../membership/members.js';
import { versionIn } from '../membership/versions.js';
import { encodeNote } from '../sector-note.js';
import { LoadProgress } from '../snapshots/progress.js';
import { encodeSnapshotMeta, NONCE_BYTES } from '../snapshots/snapshot-meta.js';
import { clockWords } from '../time/member-clock.js';
import { type AddedRecord, rewrite } from './rewrite.js';

/** 2025-01-01. A restored cluster's first revision is the number of microseconds since this date. */
const EPOCH_MS = 1_735_689_600_000;
/** The term of the snapshot. */
const FIRST_TERM = 1;

export interface SuccessorOptions {
  readonly dataDir: string;
  /** Bytes that the process may use; undefined: unknown. */
  readonly memoryBytes?: number | undefined;
  /** Receives the progress of long steps. */
  readonly log?: NodeLog;
  /** Bytes of a log segment; smaller in tests. */
  readonly segmentBytes?: number;
  /** Lets tests use a store other than the Wasm kernel. */
  readonly makeStore?: (options: StoreOptions) => Store;
}

/** A state of the old cluster. */
export interface Source {
  readonly kind: 'backup' | 'folder';
  readonly store: Store;
  readonly cluster: string;
  /** The wall clock at the log time of the state. */
  readonly dateMs: number;
  /** The id of the new cluster's node. */
  readonly id: number;
  /** The memory limit of the new cluster; by default that of the state. */
  readonly limitBytes?: number;
  /** Overrides the initial counters. Used only to simulate a long-running cluster. */
  readonly start?: Start;
}

/** The initial values of the new cluster's counters. */
interface Start {
  readonly index: number;
  readonly term: number;
  readonly revision: number;
  /** The initial sequence number in the new data directory's origin record. */
  readonly sequence: number;
  readonly records: readonly AddedRecord[];
  /** The data version that `records` set. */
  readonly version: number;
}

export interface Successor {
  readonly id: number;
  readonly cluster: string;
  readonly revision: number;
  readonly keys: number;
  /** The path to which the data directory's old files were moved, if it had any. */
  readonly kept: string;
}

/** Creates an empty store for loading the old state. The store never creates log entries. */
export function emptyStore({ random }: Env, { memoryBytes, makeStore }: Omit<SuccessorOptions, 'dataDir'>): Store {
  const origin = { identity: random.bytes(16), starts: 0, nonce: 0 };
  const arenas = { bytes: arenaBytes(memoryBytes) };
  const options = { ...origin, seed: random.bytes(16), heapBytes: heapBytes(memoryBytes), arenas };
  return makeStore?.(options) ?? new WasmStore(options);
}

/** Returns a restored cluster's first revision. Throws NodeError if the clock is behind the state being restored. */
export function firstRevision(nowMs: number, revision: number, dateMs: number): number {
  const first = (nowMs - EPOCH_MS) * 1_000;
  if (nowMs >= dateMs && first > revision && first < 2 ** 52) return first;
  const why =
    nowMs < dateMs
      ? `which is before the date of the data, ${dateText(dateMs)}`
      : `from which no revision above ${revision} follows`;
  throw new NodeError(`the clock of this machine shows ${dateText(nowMs)}, ${why}; set the clock`);
}

/** Runs `work` with the lock on the directory, which must exist. */
export async function withLock<T>({ disk }: Env, dataDir: string, work: () => Promise<T>): Promise<T> {
  const lock = await disk.lock(dataDir);
  if (!lock) throw inUse(dataDir);
  try {
    return await work();
  } finally {
    lock.release();
  }
}

export const inUse = (dataDir: string): NodeError =>
  new NodeError(`${dataDir} is in use by another process; stop its node first`);

export function tooLarge(path: string, dataBytes: number, memoryBytes: number | undefined, verb: string): NodeError {
  const memoryText = memoryBytes === undefined ? '' : `, and this process may use ${inMiB(memoryBytes)} in all`;
  const problemText = `${path} does not fit in memory: it holds ${inMiB(dataBytes)} of data${memoryText}`;
  return new NodeError(`${problemText}; ${verb} it on a machine with more`);
}

/** Converts log and disk errors to a NodeError for the user. */
export function asNodeError(error: unknown): unknown {
  return error instanceof LogError || error instanceof DiskError ? new NodeError(error.message) : error;
}

/** Replaces the content of the directory, whose lock the caller holds. */
export async function makeSuccessor(env: Env, options: SuccessorOptions, source: Source): Promise<Successor> {
  const { disk } = env;
  const { dataDir } = options;
  clearStaging(disk, dataDir);
  const newCluster = await build(env, options, source).catch((error: unknown) => {
    catchDiskError(() => clearStaging(disk, dataDir));
    const isFull = (error instanceof LogError || error instanceof DiskError) && error.code === 'full';
    throw isFull ? new NodeError(`the disk is too full: ${error.message}; free some space, and try again`) : error;
  });
  const kept = commitReplacement(disk, dataDir);
  finishReplacement(disk, dataDir);
  return { ...newCluster, kept };
}

async function build(env: Env, options: SuccessorOptions, source: Source) {
  const { dataDir, segmentBytes } = options;
  const { disk, random } = env;
  const { kind, store, id } = source;
  const directory = stagingOf(dataDir);
  const settings = { disk, random, crc32c: store.crc32c, directory, nodeId: id };
  const log = await openLog({ ...settings, ...(segmentBytes ? { segmentBytes } : {}) });
  try {
    const cluster = successorId(source.cluster, random);
    const initialMember = { id, address: pendingAddress, identity: log.dataDir.identity };
    log.found({ clusterId: Buffer.from(cluster, 'hex'), members: [initialMember] });
    log.saveVote({ term: source.start?.term ?? FIRST_TERM, vote: 0, starts: 0 });
    const { revision, keys } = await writeSnapshot(env, log, source, new LoadProgress(env.clock, options.log));
    const { term, logTime } = log.snapshot!;
    writeAtomically(disk, directory, 'clock', encodeNote(clockWords(env.clock, term, logTime), store.crc32c));
    writeAtomically(disk, directory, 'restored', Buffer.from(['new', kind, store.stats().stateHash].join('\n')));
    return { id, cluster, revision, keys };
  } finally {
    await log.close();
  }
}

async function writeSnapshot({ clock, random }: Env, log: Log, source: Source, progress: LoadProgress) {
  const { store, dateMs, limitBytes, start } = source;
  const { identity } = log.dataDir;
  const members = toInitialMembers(log.bootstrap!.members);
  const oldStats = store.stats();
  const nowMs = clock.wall();
  const limit = limitBytes ?? oldStats.limitBytes;
  const revision = start?.revision ?? firstRevision(nowMs, oldStats.revision, dateMs);
  const gap = Buffer.from([oldStats.revision, dateMs, nowMs].map(le64).join(''), 'latin1');
  const gaps = declarationsIn(store).list.map(({ id }): AddedRecord => [spaceOf(id, 'g') + be64(revision), gap, 0]);
  const { size, chunks, ...rewritten } = rewrite(store, {
    revision,
    logTimeMs: store.logTime + (nowMs - dateMs),
    limitBytes: limit,
    drops: (key) => key === MEMBERS_KEY || key === LIMIT_KEY || key.startsWith(originKey(new Uint8Array(0))),
    adds: [
      [MEMBERS_KEY, formatMembers(members)],
      [LIMIT_KEY, new Uint8Array(BigUint64Array.of(BigInt(limit)).buffer)],
      // Use start count 0, so that the node's first real start counts as newer.
      [originKey(identity), new Uint8Array(BigUint64Array.of(0n, BigInt(start?.sequence ?? 0)).buffer)],
      ...gaps,
      ...(start?.records ?? []),
    ],
  });
  const state = { ...rewritten.state, applied: start?.index ?? rewritten.state.applied };
  const term = start?.term ?? FIRST_TERM;
  const version = start?.version ?? versionIn(store);
  const meta = encodeSnapshotMeta({ state, members, version }, identity, random.bytes(NONCE_BYTES));
  const { applied: index, logTimeMs: logTime, stateHash, keys: count } = state;
  const receiver = await log.receiveSnapshot({ index, term, logTime, stateHash, meta, size, count });
  let writtenBytes = 0;
  for (const chunk of chunks) {
    await awaitStep((done) => receiver.write(chunk, done));
    writtenBytes += chunk.length;
    progress.report('folder', writtenBytes / size);
  }
  await awaitStep((done) => receiver.install(done));
  return state;
}

const awaitStep = (step: (done: Done) => void): Promise<void> =>
  new Promise((resolve, reject) => step((error) => (error ? reject(error) : resolve())));
