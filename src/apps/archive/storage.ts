/**
 * An archive keeps continuous backups as objects in a storage: a directory, or a bucket of S3.
 *
 * Objects never change, and there is no manifest, so a storage needs only four operations and no lock. An object is
 * either absent or complete. codec.ts compresses and encrypts the objects; a storage sees only their bytes.
 * Its errors are meant for the user, and name the object.
 */
import { statSync } from 'node:fs';
import { CliError } from '../terminal/report.js';
import { DirectoryStorage } from './directory.js';
import type { Storage, StorageOptions } from './types.js';

export type { Body, Storage } from './types.js';

const isUrl = (location: string): boolean => /^[a-z][a-z\d+.-]+:\/\//i.test(location);

/** Whether a location names an archive, and not the file of one backup. */
export function isArchive(location: string): boolean {
  try {
    return isUrl(location) || statSync(location).isDirectory();
  } catch {
    return false;
  }
}

/** Opens a storage without creating anything. A missing directory lists as empty until the first `put` creates it. */
export async function openStorage(location: string, options: StorageOptions = {}): Promise<Storage> {
  if (/^s3:\/\//i.test(location)) return (await import('./s3/s3.js')).openS3(location, process.env, options);
  if (isUrl(location)) throw new CliError('an archive is a directory or s3://BUCKET/PREFIX, and no other URL', 2);
  if (location === '-') throw new CliError('an archive is a directory or s3://BUCKET/PREFIX, and cannot be a pipe', 2);
  return new DirectoryStorage(location);
}
