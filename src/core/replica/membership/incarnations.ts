/**
 * Remembers the newest incarnation of each data directory that this node has accepted: how often the directory had been
 * started, and the random number (nonce) of that start. An old copy of a disk has forgotten the votes and
 * acknowledgements that its node gave since. Such a copy can be detected, because it has fewer starts, or as many with
 * another nonce.
 *
 * A file keeps the list, because every other node may have restarted by the time an old disk comes back. The list is
 * only a hint: the node starts a new one if the file is unreadable, and goes on without it if the disk is full. An old
 * copy that is started often enough overtakes the count, and is not recognised.
 *
 *     seen-incarnations    CRC32C of the rest, 8 hexadecimal digits; then a line each: identity, starts, nonce
 */

import { catchDiskError } from '../../../shared/env/disk-errors.js';
import { readWhole, writeAtomically } from '../../log/files.js';
import { crc32c } from '../../store/crc32c.js';
import { type Origin, originKey, type Store } from '../../store/store.js';
import type { BaseHost } from '../host.js';

const FILE = 'seen-incarnations';
/** Maximum number of directories in the list; the one that was added first is dropped first. */
const maxDataDirs = 1_024;

export type Incarnation = Omit<Origin, 'identity'>;

/** The newest incarnation of a directory from which the store has applied an entry. */
export function originIn(store: Pick<Store, 'system'>, identity: Uint8Array): Incarnation | undefined {
  const record = store.system(originKey(identity));
  if (record === undefined) return undefined;
  const view = new DataView(record.buffer, record.byteOffset, record.length);
  return { starts: view.getUint32(0, true), nonce: view.getUint32(4, true) };
}

export class Incarnations {
  readonly #host: BaseHost;
  readonly #incarnationByIdentity = new Map<string, Incarnation>();

  constructor(host: BaseHost) {
    this.#host = host;
    this.#warnOnDiskError(() => this.#read());
  }

  /** Returns the newest known incarnation of the data directory with this hexadecimal identity. */
  get(identity: string): Incarnation | undefined {
    return this.#incarnationByIdentity.get(identity);
  }

  /** Records an incarnation. It is durable when this returns, unless the disk fails. */
  set(identity: string, incarnation: Incarnation): void {
    this.#incarnationByIdentity.set(identity, incarnation);
    for (const oldestIdentity of this.#incarnationByIdentity.keys()) {
      if (this.#incarnationByIdentity.size <= maxDataDirs) break;
      this.#incarnationByIdentity.delete(oldestIdentity);
    }
    this.#warnOnDiskError(() => this.#write());
  }

  #read(): void {
    const { env, options } = this.#host;
    const path = `${options.dataDir}/${FILE}`;
    const bytes = readWhole(env.disk, path);
    if (bytes === undefined) return;
    const [checksum, ...lines] = new TextDecoder().decode(bytes).split('\n');
    if (checksum !== checksumOf(lines)) {
      const effect = 'this node may not recognise an old copy of a disk';
      options.log('warn', `${path} is damaged, and starts again empty: ${effect}`, {
        event: 'incarnations.damaged',
        path,
      });
      return;
    }
    for (const line of lines) {
      const [identity, starts, nonce] = line.split(' ');
      if (identity) this.#incarnationByIdentity.set(identity, { starts: Number(starts), nonce: Number(nonce) });
    }
  }

  #write(): void {
    const lines = [...this.#incarnationByIdentity].map(
      ([identity, { starts, nonce }]) => `${identity} ${starts} ${nonce >>> 0}`,
    );
    const text = [checksumOf(lines), ...lines].join('\n');
    writeAtomically(this.#host.env.disk, this.#host.options.dataDir, FILE, new TextEncoder().encode(text));
  }

  #warnOnDiskError(work: () => void): void {
    const error = catchDiskError(work);
    const problemText = 'cannot read or write the list of known data directories';
    if (error)
      this.#host.options.log('warn', `${problemText}: ${error.message}`, { event: 'incarnations.disk-failed' });
  }
}

function checksumOf(lines: readonly string[]): string {
  const checksum = crc32c(new TextEncoder().encode(lines.join('\n'))) >>> 0;
  return checksum.toString(16).padStart(8, '0');
}
