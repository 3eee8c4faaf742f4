/** `backup restore`: makes an empty directory a new cluster of one, with the state in a backup. */

import type { Disk, Env } from '../../../shared/env/env.js';
import { NodeError } from '../../config/options.js';
import { join } from '../../log/files.js';
import { readMeta } from '../../log/meta.js';
import { contentOf, finishReplacement, isBeingReplaced } from '../../log/recovery/replacement.js';
import { crc32c } from '../../store/crc32c.js';
import { HEAP_LIMIT_BYTES } from '../../store/resident.js';
import type { Store } from '../../store/store.js';
import type { BackupHeader, OpenedBackup } from '../backup/file.js';
import { isInUse } from '../data-directory.js';
import { arenaBytes, arenaLimit, fittingLimit, heapBytes } from '../health/memory.js';
import { readNote } from '../membership/notes.js';
import { LoadProgress } from '../snapshots/progress.js';
import {
  asNodeError,
  emptyStore,
  firstRevision,
  inUse,
  makeSuccessor,
  type Successor,
  type SuccessorOptions,
  tooLarge,
  withLock,
} from './successor.js';

export interface RestoreOptions extends SuccessorOptions {
  /** Opens the backup. Called only after the data directory has been checked. */
  readonly open: () => Promise<OpenedBackup>;
  readonly id: number;
}

export interface RestoreResult {
  readonly header: BackupHeader;
  /** The new cluster's memory limit. It is lower than the backup's if this machine has too little memory. */
  readonly limitBytes: number;
  /** The new cluster, or undefined if this call only completed an interrupted restore of the same backup. */
  readonly successor: Successor | undefined;
}

/** Restores a backup, verifying all of it before touching the directory. Rejects with NodeError or `open`'s error. */
export async function restoreBackup(env: Env, options: RestoreOptions): Promise<RestoreResult> {
  const { disk } = env;
  const { dataDir, id } = options;
  try {
    if (disk.exists(join(dataDir, 'lock')) && (await isInUse(env, dataDir))) throw inUse(dataDir);
    if (disk.exists(dataDir) && !isBeingReplaced(disk, dataDir)) checkEmpty(disk, dataDir);
    const { header, store } = await load(env, options);
    const limitBytes = limitFor(header, options);
    disk.mkdir(dataDir);
    const successor = await withLock(env, dataDir, async () => {
      const wasInterrupted = isBeingReplaced(disk, dataDir);
      finishReplacement(disk, dataDir);
      if (wasInterrupted && isRestoreOf(disk, options, header)) return undefined;
      checkEmpty(disk, dataDir);
      const { cluster, dateMs } = header;
      return await makeSuccessor(env, options, { kind: 'backup', store, cluster, dateMs, id, limitBytes });
    });
    return { header, limitBytes, successor };
  } catch (error) {
    throw asNodeError(error);
  }
}

function checkEmpty(disk: Disk, dataDir: string): void {
  const [name] = contentOf(disk, dataDir);
  if (name !== undefined)
    throw new NodeError(
      `${dataDir} is not empty: it holds ${name}; move the whole directory away, or pass another --data-dir`,
    );
}

/** Whether the directory is a restore of this backup. */
function isRestoreOf(disk: Disk, { dataDir, id }: RestoreOptions, { state }: BackupHeader): boolean {
  const [, kind, stateHash] = readNote(disk, dataDir, 'restored');
  return kind === 'backup' && stateHash === state.stateHash && readMeta(disk, dataDir, crc32c)?.nodeId === id;
}

/** Loads the backup into a store, which verifies every record and the state hash, and that the data fits in memory. */
async function load(env: Env, options: RestoreOptions): Promise<{ header: BackupHeader; store: Store }> {
  const { memoryBytes } = options;
  const { header, chunks, name, share, store: preloadedStore } = await options.open();
  const { state } = header;
  const maxHeapBytes = heapBytes(memoryBytes) ?? Number.POSITIVE_INFINITY;
  firstRevision(env.clock.wall(), state.revision, header.dateMs);
  const refusal = tooLarge(name, state.logicalBytes, memoryBytes, 'restore');
  if (state.logicalBytes > Math.min(maxHeapBytes, memoryBytes ?? maxHeapBytes)) throw refusal;
  if (preloadedStore && preloadedStore.stats().usedBytes > maxHeapBytes) throw refusal;
  if (preloadedStore) return { header, store: preloadedStore };
  const store = emptyStore(env, options);
  store.loadBegin(state);
  const progress = new LoadProgress(env.clock, options.log);
  for await (const chunk of chunks) {
    if (!store.loadChunk(chunk)) break;
    if (share) progress.report('backup', share());
  }
  const outcome = store.loadEnd(state);
  if (outcome === 'no-memory' || (outcome === 'ok' && store.stats().usedBytes > maxHeapBytes)) throw refusal;
  if (outcome !== 'ok' || state.applied === 0)
    throw new NodeError(`${name} is damaged: its records do not match its header (${outcome}); use another backup`);
  return { header, store };
}

/**
 * Chooses the restored cluster's memory limit. It is lowered to fit this machine, but never below the size of the data.
 * In that case the running node adjusts it later (capacity.ts).
 */
function limitFor({ state }: BackupHeader, { memoryBytes }: RestoreOptions): number {
  const fittingBytes =
    fittingLimit(memoryBytes) ?? (memoryBytes && (arenaLimit(arenaBytes(memoryBytes)) || HEAP_LIMIT_BYTES));
  return fittingBytes !== undefined && fittingBytes < state.limitBytes && state.logicalBytes < fittingBytes
    ? fittingBytes
    : state.limitBytes;
}
