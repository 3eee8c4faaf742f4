/** Opens what `backup verify`, `backup restore` and `export --from` read. */
import { existsSync, statSync } from 'node:fs';
import { dateOf, type OpenedBackup } from '../../core/replica/backup/file.js';
import { decodeBackup } from '../../core/replica/backup/transfer.js';
import { CliError, printNotice } from '../terminal/report.js';
import { bytesOf, nameOf } from '../transfer/streams.js';
import { readIdentities } from './age-keys.js';
import { type Keys, unseal } from './codec.js';
import type { Target } from './plan.js';
import { isArchive, openStorage } from './storage.js';

/** The flags that the three commands share. */
export interface OpenOptions extends Target {
  /** A file with secret keys of age. */
  readonly identity?: string | undefined;
}

export interface Opened extends OpenedBackup {
  /** Damaged bases that were skipped in favour of an older one. */
  readonly damaged?: readonly string[];
}

/**
 * Opens an archive, a backup file (possibly gzipped and encrypted), or standard input (`-`). Corruption may be detected
 * only after all chunks have been read.
 */
export async function openBackup(location: string, options: OpenOptions): Promise<Opened> {
  const keys = { identities: readIdentities(options.identity) };
  if (location !== '-' && isArchive(location)) return await openArchive(location, keys, options);
  const inputExists = location === '-' || existsSync(location);
  if (inputExists && (options.until ?? options.beforeIndex ?? options.cluster) !== undefined)
    throw new CliError(`${nameOf(location)} is one backup; --until, --before-index and --cluster need an archive`, 2);
  return await openFile(location, keys);
}

async function openArchive(location: string, keys: Keys, target: Target): Promise<Opened> {
  const storage = await openStorage(location, { warn: printNotice });
  const { openMoment } = await import('./moment.js');
  const state = await openMoment({ storage, keys }, target, printNotice);
  return { ...state, name: `${storage.name} at ${dateOf(state.header)}` };
}

async function openFile(path: string, keys: Keys): Promise<OpenedBackup> {
  const name = nameOf(path);
  let bytesRead = 0;
  async function* countBytes(): AsyncGenerator<Uint8Array> {
    for await (const bytes of bytesOf(path)) {
      bytesRead += bytes.length;
      yield bytes;
    }
  }
  const backup = await decodeBackup(unseal(countBytes(), name, keys), name);
  const size = path === '-' ? 0 : statSync(path, { throwIfNoEntry: false })?.size;
  return { ...backup, name, share: size ? () => bytesRead / size : undefined };
}
