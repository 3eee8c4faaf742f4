/**
 * What a node knows of the reads of cache keys: for each hash, when the key was read last, and how often. Time is
 * counted in revisions, so a key's own revision already records its last write.
 *
 * A key's *idleness* is the time since its last use, divided by a weight that grows with its reads. So write-only keys
 * are evicted before keys that are read, a new key has time to be read, and a key that was once hot ages out. A hash
 * outlives the eviction of its key, until a full bucket drops its idlest slot.
 *
 *     slot   0  u32  the high 29 bits of the hash, and 3 bits for the reads; 0: free     4  u32  revision, modulo 2^32
 */

const bucketWords = 8;
const maxReads = 7;
const weightPerRead = 3;
/** One slot per this many bytes of the memory limit, and at most 16 MiB of slots. */
const dataBytesPerSlot = 256;
const maxBuckets = 2 ** 19;

/** FNV-1a, over the bytes of a key in an array or in Latin-1 text. */
const hashBasis = 0x811c9dc5;
const hashStep = (hash: number, byte: number): number => Math.imul(hash ^ byte, 0x01000193);
const finalizeHash = (hash: number): number => Math.imul(hash ^ (hash >>> 15), 0x85ebca6b) >> 3;

export function hashOfBytes(bytes: Uint8Array, start: number, end: number): number {
  let hash = hashBasis;
  for (let at = start; at < end; at++) hash = hashStep(hash, bytes[at]!);
  return finalizeHash(hash);
}

export function hashOfText(key: string): number {
  let hash = hashBasis;
  for (let at = 0; at < key.length; at++) hash = hashStep(hash, key.charCodeAt(at));
  return finalizeHash(hash);
}

export class Usage {
  #slots = new Int32Array(0);

  /** Grows the table. It never shrinks, because evicting for a lower limit needs all the usage data. */
  #grow(limitBytes: number): void {
    const oldSlots = this.#slots;
    const buckets = 2 ** Math.round(Math.log2(1 + limitBytes / dataBytesPerSlot / 4));
    const words = bucketWords * Math.min(buckets, maxBuckets);
    if (words <= oldSlots.length) return;
    this.#slots = new Int32Array(words);
    // Repeat the old table, so that each hash finds its slot in one copy. The other copies age out.
    for (let at = 0; oldSlots.length > 0 && at < words; at += oldSlots.length) this.#slots.set(oldSlots, at);
  }

  /** Notes one read of each hash at revision `currentRevision`. */
  add(hashes: Iterable<number>, currentRevision: number, limitBytes: number): void {
    this.#grow(limitBytes);
    for (const hash of hashes) {
      const existingSlot = this.#find(hash);
      const at = existingSlot < 0 ? this.#slotToReplace(hash, currentRevision) : existingSlot;
      this.#slots[at] = (hash << 3) | (existingSlot < 0 ? 1 : Math.min(this.#readsAt(at) + 1, maxReads));
      this.#slots[at + 1] = currentRevision;
    }
  }

  /** The idleness of a key that was last written at `revision`. */
  idleness(key: string, revision: number, currentRevision: number): number {
    const at = this.#slots.length === 0 ? -1 : this.#find(hashOfText(key));
    return at < 0 ? currentRevision - revision : this.#idlenessAt(at, currentRevision, currentRevision - revision);
  }

  #readsAt(at: number): number {
    return this.#slots[at]! & maxReads;
  }

  #idlenessAt(at: number, currentRevision: number, maxAge: number): number {
    return Math.min((currentRevision - this.#slots[at + 1]!) >>> 0, maxAge) / (1 + weightPerRead * this.#readsAt(at));
  }

  #bucketOf(hash: number): number {
    return ((hash >>> 1) % (this.#slots.length / bucketWords)) * bucketWords;
  }

  #find(hash: number): number {
    const bucketStart = this.#bucketOf(hash);
    for (let at = bucketStart; at < bucketStart + bucketWords && this.#slots[at] !== 0; at += 2)
      if (this.#slots[at]! >> 3 === hash) return at;
    return -1;
  }

  /** A free slot of the hash's bucket, or else the idlest one. */
  #slotToReplace(hash: number, currentRevision: number): number {
    const bucketStart = this.#bucketOf(hash);
    let idlestSlot = bucketStart;
    for (let at = bucketStart; at < bucketStart + bucketWords; at += 2) {
      if (this.#slots[at] === 0) return at;
      if (
        this.#idlenessAt(at, currentRevision, currentRevision) >
        this.#idlenessAt(idlestSlot, currentRevision, currentRevision)
      )
        idlestSlot = at;
    }
    return idlestSlot;
  }
}
