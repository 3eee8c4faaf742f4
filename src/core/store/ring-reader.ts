/** The host's reader of the ring of changes (assembly/table/ring.ts). */

import { latin1View } from '../../shared/base/latin1.js';
import type { Kernel } from '../kernel/kernel.js';

/** The change types that the host distinguishes. Any other type is a write. */
export const ChangeType = { set: 0, delete: 1, expire: 2, touch: 3, flush: 4, evict: 5 } as const;

const HEAD_BYTES = 16;
const TYPE_SHIFT = 26;
/** Flag for a write that replaced an expired key. The expiry is visited first. */
const AFTER_EXPIRY = 32;
/** The type of a write whose value is erased. */
const ERASED = 6;

export class RingReader {
  readonly #kernel: Kernel;
  /** All changes up to this revision are read. */
  #revision: number;

  /** Starts reading after the currently published revision. */
  constructor(kernel: Kernel) {
    this.#kernel = kernel;
    this.#revision = kernel.exports.publishedRevision();
  }

  /**
   * Visits the newly published changes whose type has its bit in `typeMask`. Returns a bit mask of the databases for
   * which the ring has omitted deletions; or `overrun` if it has lost any other change.
   */
  read(typeMask: number, visit: (type: number, storedKey: string, revision: number) => void): number | 'overrun' {
    const { exports, u8, u32 } = this.#kernel;
    const lastReadRevision = this.#revision;
    this.#revision = exports.publishedRevision();
    if (lastReadRevision === this.#revision) return 0;
    if (lastReadRevision < exports.ringFloor()) return 'overrun';
    const bytes = latin1View(u8);
    for (
      let at = exports.publishedChange(0, lastReadRevision) >>> 0;
      at !== 0;
      at = exports.publishedChange(at, 0) >>> 0
    ) {
      const typeAndLength = u32[at / 4 + 2]!;
      const [code, length] = [typeAndLength >>> TYPE_SHIFT, typeAndLength & ((1 << TYPE_SHIFT) - 1)];
      const type = (code & ~AFTER_EXPIRY) === ERASED ? ChangeType.set : code & ~AFTER_EXPIRY;
      const hasExpiry = (code & AFTER_EXPIRY) !== 0 && (typeMask & (1 << ChangeType.expire)) !== 0;
      if (!hasExpiry && (typeMask & (1 << type)) === 0) continue;
      const key = bytes.latin1Slice(at + HEAD_BYTES, at + HEAD_BYTES + length);
      const revision = u32[at / 4]! + u32[at / 4 + 1]! * 2 ** 32;
      if (hasExpiry) visit(ChangeType.expire, key, revision);
      if (typeMask & (1 << type)) visit(type, key, revision);
    }
    return exports.omittedDatabases(lastReadRevision);
  }
}
