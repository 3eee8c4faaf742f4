/** The warnings of commands that meet an unfinished `import --follow` (position.ts). They never change an exit code. */
import type { Address } from '../../client/address.js';
import type { Backup } from '../../core/replica/backup/file.js';
import { recordsIn } from '../../core/replica/backup/records.js';
import { isUserKind } from '../../core/store/collections.js';
import { CliError, printNotice } from '../terminal/report.js';
import { ClusterReader } from './cluster-reader.js';
import { POSITION_KEY } from './position.js';

function hasPositionKey(bytes: Uint8Array): boolean {
  const chunk = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  if (!chunk.includes(POSITION_KEY)) return false;
  for (const { at, keyLength, kind } of recordsIn(chunk))
    if (isUserKind(kind) && chunk.toString('latin1', at, at + keyLength) === POSITION_KEY) return true;
  return false;
}

/**
 * Wraps a backup so that it warns of an unfinished import. It looks for the position key in the backup's records,
 * because the backup user may lack permission to read keys.
 */
export function withImportWarning<T extends Backup>(backup: T): T {
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for await (const chunk of backup.chunks) {
      if (hasPositionKey(chunk))
        printNotice(
          'an import is unfinished in this data, so it may be incomplete, and its TTLs are 95 years too long',
        );
      yield chunk;
    }
  }
  return { ...backup, chunks: chunks() };
}

/** Warns of an unfinished `import --follow`, if the user may read the position key. */
export async function warnOfFollowing(addresses: readonly Address[]): Promise<void> {
  const cluster = new ClusterReader(addresses);
  try {
    if ((await cluster.askOne(['EXISTS', POSITION_KEY])) !== 1) return;
    printNotice(
      'an import --follow is unfinished, and owns the cluster: it may overwrite or delete the keys of this import',
    );
  } catch (error) {
    if (!(error instanceof CliError)) throw error;
  } finally {
    cluster.close();
  }
}
