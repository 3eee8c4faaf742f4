/** Helpers for all files of the data directory: names, errors, and small files that are replaced atomically. */
import { type Disk, DiskError, type DiskFile } from '../../shared/env/env.js';
import { type Crc32c, LogError } from './types.js';

/** A data directory's path and identity, plus the disk and checksum function used to access its files. */
export interface DataDir {
  readonly disk: Disk;
  readonly directory: string;
  /** The directory's random id. It is stored in the files, so that files from another directory are detected. */
  readonly identity: Uint8Array;
  readonly crc32c: Crc32c;
}

/** Suffix of a file that is not finished. The next start removes such files. */
export const TEMP_SUFFIX = '.tmp';

export function join(directory: string, name: string): string {
  return `${directory}/${name}`;
}

/** The error for a corrupt file. `offset` is the first corrupt byte. */
export function corrupt(path: string, offset: number, problem: string): LogError {
  return new LogError('corrupt', `${path} is corrupt at offset ${offset}: ${problem}`);
}

export const isCorrupt = (error: unknown): error is LogError => error instanceof LogError && error.code === 'corrupt';

/** Runs `work`. Returns undefined if it finds corruption. */
export function unlessCorrupt<T>(work: () => T): T | undefined {
  try {
    return work();
  } catch (error) {
    if (isCorrupt(error)) return undefined;
    throw error;
  }
}

/** Turns a DiskError into a LogError and returns every other error unchanged. */
export function asLogError(error: unknown): unknown {
  return error instanceof DiskError ? new LogError('disk', error.message) : error;
}

/** Reads a whole file. Returns undefined if it does not exist. */
export function readWhole(disk: Disk, path: string): Uint8Array | undefined {
  if (!disk.exists(path)) return undefined;
  const file = disk.open(path);
  try {
    const bytes = new Uint8Array(file.size());
    const bytesRead = file.readSync(bytes, 0);
    return bytes.subarray(0, bytesRead);
  } finally {
    file.close();
  }
}

/**
 * Writes a small file atomically and durably: writes a temporary file, syncs it, renames it, and syncs the directory.
 * After a crash, either the old or the new file is there.
 */
export function writeAtomically(disk: Disk, directory: string, name: string, bytes: Uint8Array): void {
  const path = join(directory, name);
  const tempPath = path + TEMP_SUFFIX;
  if (disk.exists(tempPath)) disk.unlink(tempPath);
  const file = disk.open(tempPath, { create: true, exclusive: true });
  try {
    file.writeSync(bytes, 0);
    file.syncSync();
  } finally {
    file.close();
  }
  disk.rename(tempPath, path);
  disk.syncDir(directory);
}

/** `DiskFile.write` as a promise. */
export function write(file: DiskFile, bytes: Uint8Array, position: number): Promise<void> {
  return new Promise((resolve, reject) => {
    file.write(bytes, position, (error) => (error ? reject(error) : resolve()));
  });
}
