/** Opens what `backup verify`, `backup restore` and `export --from` read. */
import { statSync } from 'node:fs';
import type { OpenedBackup } from '../replica/backup/file.js';
import { decodeBackup } from '../replica/backup/transfer.js';
import { bytesOf, nameOf } from '../transfer/streams.js';
import { type Keys, unseal } from './codec.js';
import { readIdentities } from './encryption.js';

/** The flags that the three commands share. */
export interface OpenOptions {
  /** A file with secret keys of age. */
  readonly identity?: string | undefined;
}

/** `location`: a backup, which may be gzipped and encrypted, or `-`. Damage may show only at the end of the chunks. */
export async function openBackup(location: string, options: OpenOptions): Promise<OpenedBackup> {
  const keys = { identities: readIdentities(options.identity) };
  return await openFile(location, keys);
}

async function openFile(path: string, keys: Keys): Promise<OpenedBackup> {
  const name = nameOf(path);
  let read = 0;
  async function* counting(): AsyncGenerator<Uint8Array> {
    for await (const bytes of bytesOf(path)) {
      read += bytes.length;
      yield bytes;
    }
  }
  const backup = await decodeBackup(unseal(counting(), name, keys), name);
  const size = path === '-' ? 0 : statSync(path, { throwIfNoEntry: false })?.size;
  return { ...backup, name, share: size ? () => read / size : undefined };
}
