/**
 * Gives a data directory a new identity. This happens when its node bootstrapped a cluster by mistake and nothing was
 * written there.
 *
 * `abandon` durably renames the file `meta` to `abandoned`. The next start moves all files of the old identity to a
 * directory `abandoned-<n>` before it creates a new one. Nothing is deleted: a node can still be started on the moved
 * directory. After a crash at any point, the directory is either unchanged or marked as abandoned.
 */
import type { Disk } from '../../../shared/env/env.js';
import { join } from '../files.js';
import { META_FILE } from '../meta.js';
import { parseSegmentName } from '../segments/segment.js';
import { parseSnapshotName } from '../snapshots/snapshot-file.js';

export const ABANDONED_FILE = 'abandoned';

/** Whether this file is tied to the directory's identity, and must be moved away when the identity changes. */
export function belongsToIdentity(name: string): boolean {
  return (
    /^(vote-|(founding|began|alone|clock)$)/.test(name) ||
    parseSegmentName(name) !== undefined ||
    parseSnapshotName(name) !== undefined
  );
}

/**
 * Marks the directory, so that the next start gives it a new identity. The caller must not need the directory any more.
 */
export function abandon(disk: Disk, directory: string): void {
  disk.rename(join(directory, META_FILE), join(directory, ABANDONED_FILE));
  disk.syncDir(directory);
}

/**
 * Moves the files of an abandoned directory to `abandoned-<n>` and returns that path. Returns undefined if the
 * directory is not abandoned.
 */
export function quarantineAbandoned(disk: Disk, directory: string): string | undefined {
  if (!disk.exists(join(directory, ABANDONED_FILE))) return undefined;
  let suffixNumber = 1;
  while (disk.exists(join(directory, `abandoned-${suffixNumber}/${META_FILE}`))) suffixNumber++;
  const quarantinePath = join(directory, `abandoned-${suffixNumber}`);
  disk.mkdir(quarantinePath);
  const move = (name: string, to = name): void => {
    disk.rename(join(directory, name), join(quarantinePath, to));
    disk.syncDir(quarantinePath);
    disk.syncDir(directory);
  };
  for (const name of disk.list(directory)) if (belongsToIdentity(name)) move(name);
  // Move the marker file last, so that the next start resumes the moves after a crash.
  move(ABANDONED_FILE, META_FILE);
  return quarantinePath;
}
