/**
 * Files and directories that a node keeps for the operator and never reads: `abandoned-<n>`, `damaged-<n>`,
 * `before-recovery-<n>`, `diverged-<index>.state`. No program deletes them to free space, so messages about a full disk
 * list them.
 */
import { type Disk, DiskError } from '../../../shared/env/env.js';
import { join } from '../files.js';

export const QUARANTINE_NAME_PATTERN = /^(abandoned|before-recovery|damaged|diverged)-\d+(\.state)?$/;
const UNITS = ['bytes', 'KiB', 'MiB', 'GiB', 'TiB'] as const;

/**
 * The size of a file in bytes; 0 if it does not exist or cannot be read. Rethrows every error that is not a DiskError.
 */
export function sizeOf(disk: Disk, path: string): number {
  try {
    const file = disk.open(path);
    const size = file.size();
    file.close();
    return size;
  } catch (error) {
    if (error instanceof DiskError) return 0;
    throw error;
  }
}

/** Formats a number of bytes for messages: `3.2 MiB`. */
export function readableSize(bytes: number): string {
  const unitIndex = bytes < 1 ? 0 : Math.min(Math.floor(Math.log2(bytes) / 10), UNITS.length - 1);
  const amount = bytes / 1024 ** unitIndex;
  return `${amount < 10 ? Number(amount.toFixed(1)) : Math.round(amount)} ${UNITS[unitIndex]}`;
}

function sizeOfFileOrDirectory(disk: Disk, path: string): number {
  const isDirectory = !path.endsWith('.state');
  if (!isDirectory) return sizeOf(disk, path);
  return disk.list(path).reduce((sum, name) => sum + sizeOf(disk, join(path, name)), 0);
}

/** A sentence for disk-full messages that lists the quarantined files; empty if there are none. */
export function describeKeptFiles(disk: Disk, directory: string): string {
  try {
    const names = disk.list(directory).filter((name) => QUARANTINE_NAME_PATTERN.test(name));
    if (names.length === 0) return '';
    const descriptions = names.map(
      (name) => `${name} (${readableSize(sizeOfFileOrDirectory(disk, join(directory, name)))})`,
    );
    const filesText = `the quarantined files in ${directory}: ${descriptions.join(', ')}`;
    return `. No node reads ${filesText}. Inspect them, then move them to another disk or delete them`;
  } catch (error) {
    if (error instanceof DiskError) return '';
    throw error;
  }
}
