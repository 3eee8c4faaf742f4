/**
 * Saves a store's wrong state in a file, so that an engineer can look for the cause.
 *
 * `diverged-<index>.state` in the data directory: a line of JSON with the snapshot's state, then the entries of a
 * snapshot one after another (docs/internals/formats.md, "Snapshot"). The node keeps the newest two files. Nothing
 * depends on them: they are not synced. The node never deletes them to free space, so it writes a file only if the disk
 * then still has space for the snapshot that repairs the state.
 */

import { catchDiskError } from '../../../shared/env/disk-errors.js';
import { type Disk, DiskError, type DiskFile } from '../../../shared/env/env.js';
import { write } from '../../log/files.js';
import type { ReplicaCore } from '../host.js';

type Dependencies = Pick<ReplicaCore, 'env' | 'store' | 'options'>;

const chunkBytes = 65_536;
const maxKeptFiles = 2;

const indexOf = (name: string): number => Number(/^diverged-(\d+)\.state$/.exec(name)?.[1] ?? 0);

/**
 * Writes the store's present state, between loop iterations, and resolves with the path of the file. The node must not
 * apply or load anything meanwhile. Once `isStopped` returns true, the file stays incomplete. Rejects with DiskError.
 */
export async function saveState({ env, store, options }: Dependencies, isStopped: () => boolean): Promise<string> {
  const { disk, timers } = env;
  const { dataDir: directory } = options;
  const state = store.snapshotBegin();
  const path = `${directory}/diverged-${state.applied}.state`;
  let file: DiskFile | undefined;
  try {
    // Require space for both the evidence file and the repair snapshot. Each takes at most about the logical bytes.
    if (disk.free(directory) < 2 * state.logicalBytes)
      throw new DiskError('full', `${directory} has no space for it beside the snapshot that repairs the state`);
    removeOlderFiles(disk, directory);
    if (disk.exists(path)) disk.unlink(path);
    file = disk.open(path, { create: true });
    let position = 0;
    let chunk: Uint8Array | undefined = Buffer.from(`${JSON.stringify(state)}\n`);
    while (chunk !== undefined && !isStopped()) {
      if (chunk.length > 0) await write(file, chunk, position);
      else await new Promise<void>((resolve) => timers.defer(resolve));
      position += chunk.length;
      chunk = isStopped() ? undefined : store.snapshotNext(chunkBytes);
    }
    return path;
  } catch (error) {
    // Do not delete the file once the node has stopped, because a new process may have rewritten it.
    catchDiskError(() => {
      if (!isStopped() && disk.exists(path)) disk.unlink(path);
    });
    throw error;
  } finally {
    file?.close();
    store.snapshotEnd();
  }
}

function removeOlderFiles(disk: Disk, directory: string): void {
  const olderFiles = disk.list(directory).filter((name) => indexOf(name) > 0);
  olderFiles.sort((a, b) => indexOf(b) - indexOf(a));
  for (const name of olderFiles.slice(maxKeptFiles - 1)) disk.unlink(`${directory}/${name}`);
}
