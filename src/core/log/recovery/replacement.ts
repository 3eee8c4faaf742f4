/**
 * Replaces the content of a data directory by one that was built in its subdirectory `restoring`. A directory may be a
 * mount point, so it is not renamed itself. Instead its files are moved, and two marker files (marks) make the moves
 * atomic:
 *
 *     build restoring/ ─▶ mark `replacing` ─▶ old files to a subdirectory ─▶ mark `installing` ─▶ new files in
 *
 * Invariants: before the first mark, the old content is untouched and authoritative. From then on the new content is
 * authoritative, and the next process that locks the directory finishes the moves. No old file is deleted. The old
 * `meta` leaves first and the new one comes last, so a directory with files of both never opens without its marks.
 */
import { catchDiskError } from '../../../shared/env/disk-errors.js';
import type { Disk } from '../../../shared/env/env.js';
import { join, readWhole, TEMP_SUFFIX, writeAtomically } from '../files.js';
import { META_FILE } from '../meta.js';

const STAGING_DIRECTORY = 'restoring';
/** This marker file contains the name of the directory that receives the old files. */
const REPLACING_FILE = 'replacing';
const INSTALLING_FILE = 'installing';

export const stagingOf = (directory: string): string => join(directory, STAGING_DIRECTORY);

/** Lists the directory, omitting lock files, `lost+found` and the files of an unfinished replacement. */
export function contentOf(disk: Disk, directory: string): string[] {
  const ignoredNames = [STAGING_DIRECTORY, REPLACING_FILE, REPLACING_FILE + TEMP_SUFFIX, INSTALLING_FILE, 'lost+found'];
  return disk.list(directory).filter((name) => !ignoredNames.includes(name) && !/^lock(-|$)/.test(name));
}

/** Whether a replacement is committed but its files are not all in place yet. */
export function isBeingReplaced(disk: Disk, directory: string): boolean {
  return [REPLACING_FILE, INSTALLING_FILE].some((markerFile) => disk.exists(join(directory, markerFile)));
}

/** Removes the staging directory and its contents. No committed replacement may be pending. */
export function clearStaging(disk: Disk, directory: string): void {
  const stagingPath = stagingOf(directory);
  if (!disk.exists(stagingPath)) return;
  for (const name of disk.list(stagingPath)) disk.unlink(join(stagingPath, name));
  disk.syncDir(stagingPath);
  disk.rmdir(stagingPath);
}

/** Commits the staged content, which must be durable. Returns the path to which any old files will be moved. */
export function commitReplacement(disk: Disk, directory: string): string {
  let suffixNumber = 1;
  while (disk.exists(join(directory, `before-recovery-${suffixNumber}`))) suffixNumber++;
  const backupName = `before-recovery-${suffixNumber}`;
  writeAtomically(disk, directory, REPLACING_FILE, Buffer.from(backupName));
  return join(directory, backupName);
}

/** Completes the remaining moves of a committed replacement, if any. The caller holds the lock. */
export function finishReplacement(disk: Disk, directory: string): void {
  const backupName = readWhole(disk, join(directory, REPLACING_FILE));
  if (backupName) {
    const isFile = (name: string): boolean => catchDiskError(() => disk.list(join(directory, name))) !== undefined;
    const oldFiles = metaFirst(contentOf(disk, directory).filter(isFile));
    move(disk, oldFiles, directory, join(directory, Buffer.from(backupName).toString()));
    disk.rename(join(directory, REPLACING_FILE), join(directory, INSTALLING_FILE));
    disk.syncDir(directory);
  }
  if (!disk.exists(join(directory, INSTALLING_FILE))) return;
  const stagingPath = stagingOf(directory);
  if (disk.exists(stagingPath)) move(disk, metaFirst(contentOf(disk, stagingPath)).reverse(), stagingPath, directory);
  clearStaging(disk, directory);
  disk.unlink(join(directory, INSTALLING_FILE));
  disk.syncDir(directory);
}

function metaFirst(names: readonly string[]): string[] {
  return names.toSorted((a, b) => Number(b === META_FILE) - Number(a === META_FILE));
}

function move(disk: Disk, names: readonly string[], from: string, to: string): void {
  if (names.length > 0) disk.mkdir(to);
  for (const name of names) {
    disk.rename(join(from, name), join(to, name));
    disk.syncDir(to);
    disk.syncDir(from);
  }
}
