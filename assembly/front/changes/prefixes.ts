/**
 * Sets of prefixes: hash tables that find the prefixes of a key in one pass over its bytes, however many they hold.
 * The hash grows byte by byte, and the table is probed only at the lengths that its prefixes have.
 *
 * Each watcher has its own set, and the front has a shared set with all watchers' prefixes. The shared set links only
 * one copy of a duplicated prefix into its bucket, so a popular prefix does not slow down other lookups.
 */
import { heapAllocate, heapFree } from '../heap';
import { F_PREFIXES, OWN } from '../../layout';
import { addressOf, equal, none } from '../../memory/memory';
import { stableHash } from '../../table/hash';


@unmanaged
export class Prefix {
  next: Prefix; // next in the bucket; must come first, so that a bucket can act as the list's dummy head
  hash: u32;
  start: u32;
  length: u32;
  /** Used in the front's shared set only: the watcher's address, and a circular list of equal prefixes. */
  owner: u32;
  duplicate: Prefix;
  prevDuplicate: Prefix;
  /** The pass in which the duplicates were last notified of a change (waits.ts). */
  notified: u64;
}


@unmanaged
export class PrefixSet {
  lengths: u64; // bit n: some prefix has the length n, modulo 64
  maxLength: u32; // upper bound for the prefix lengths
  buckets: u32;
  mask: u32;
  count: u32; // number of distinct prefixes
}


@unmanaged @at(F_PREFIXES)
export class Prefixes {
  seed: u64;
  /** Statistics: prefixes that were added to a set, or found for a key. */
  work: u64;
  /** Where `nextPrefixOf` continues: the hash of the key's first `length` bytes. */
  hash: u64;
  length: u32;
}
export const prefixes = changetype<Prefixes>(OWN);

/** Offsets of the front's shared set, and of the prefix count for each of the 64 bits in its `lengths`. */
const ALL: usize = F_PREFIXES + 32;
const LENGTH_COUNTS: usize = ALL + 32;
const FIRST_BUCKETS: u32 = 256;

export function allPrefixes(): PrefixSet {
  return changetype<PrefixSet>(OWN + ALL);
}

/** Derives the seed from the table's seed, so that clients cannot choose prefixes that share a bucket. */
export function prefixesInit(): void {
  prefixes.seed = stableHash(<u32>(OWN + F_PREFIXES), 8);
}

function mix(hash: u64, byte: u32): u64 {
  return rotl<u64>((hash ^ byte) * 0x9e3779b97f4a7c15, 32);
}

function bucketOf(set: PrefixSet, hash: u32): Prefix {
  return changetype<Prefix>(set.buckets + ((hash & set.mask) << 2));
}

function find(set: PrefixSet, hash: u32, start: u32, length: u32): Prefix {
  let p = bucketOf(set, hash).next;
  while (p && (p.hash != hash || p.length != length || !equal(p.start, start, length))) p = p.next;
  return p;
}

function link(set: PrefixSet, prefix: Prefix): void {
  const bucket = bucketOf(set, prefix.hash);
  prefix.next = bucket.next;
  bucket.next = prefix;
}

/** Adds a prefix and returns 0. If the set already has an equal prefix, returns that prefix instead. */
function add(set: PrefixSet, prefix: Prefix): Prefix {
  prefixes.work++;
  const duplicate = find(set, prefix.hash, prefix.start, prefix.length);
  if (duplicate) return duplicate;
  link(set, prefix);
  set.count++;
  set.lengths |= (<u64>1) << prefix.length;
  set.maxLength = max(set.maxLength, prefix.length);
  return duplicate;
}

/** Adds the bytes at `start` to a watcher's own set, as `prefix`. False for a duplicate. */
export function addOwn(set: PrefixSet, prefix: Prefix, start: u32, length: u32): bool {
  let hash = prefixes.seed;
  for (let i: u32 = 0; i < length; i++) hash = mix(hash, load<u8>(start + i));
  prefix.hash = <u32>hash;
  prefix.start = start;
  prefix.length = length;
  return !add(set, prefix);
}

// ---- lookups

/** Returns the shortest prefix in `set` that matches the key, or 0. */
export function firstPrefixOf(set: PrefixSet, key: u32, keyLength: u32): Prefix {
  return search(set, key, keyLength, 0, prefixes.seed);
}

/** Continues `firstPrefixOf`: returns the next longer matching prefix, or 0. */
export function nextPrefixOf(set: PrefixSet, key: u32, keyLength: u32): Prefix {
  const length = prefixes.length;
  if (length == keyLength) return none<Prefix>();
  return search(set, key, keyLength, length + 1, mix(prefixes.hash, load<u8>(key + length)));
}

function search(set: PrefixSet, key: u32, keyLength: u32, length: u32, hash: u64): Prefix {
  const lastLength = min(keyLength, set.maxLength);
  const lengths = set.lengths;
  for (; ; length++) {
    const found = ((lengths >> length) & 1) != 0 ? find(set, <u32>hash, key, length) : none<Prefix>();
    if (found) {
      prefixes.work++;
      prefixes.hash = hash;
      prefixes.length = length;
      return found;
    }
    if (length >= lastLength) break;
    hash = mix(hash, load<u8>(key + length));
  }
  return none<Prefix>();
}

// ---- the front's set

/** Grows the front's shared set to make room for `addedCount` prefixes. Returns false if out of memory. */
export function reserveShared(addedCount: u32): bool {
  const set = allPrefixes();
  const oldBuckets = set.buckets;
  const before: u32 = oldBuckets == 0 ? 0 : set.mask + 1;
  if (set.count + addedCount <= before) return true;
  const bucketCount = max(bucketsFor(set.count + addedCount), FIRST_BUCKETS);
  const buckets = heapAllocate(bucketCount << 2);
  if (buckets == 0) return false;
  memory.fill(buckets, 0, bucketCount << 2);
  set.buckets = buckets;
  set.mask = bucketCount - 1;
  for (let i: u32 = 0; i < before; i++) {
    for (let p = load<Prefix>(oldBuckets + (i << 2)), next = p; p; p = next) {
      next = p.next;
      link(set, p);
    }
  }
  if (oldBuckets != 0) heapFree(oldBuckets);
  return true;
}

/** The bucket count for `count` prefixes: a power of two, at least twice `count`. */
export function bucketsFor(count: u32): u32 {
  return 2 << (32 - clz(count - 1));
}

function countLength(length: u32, delta: i32): u32 {
  const at = OWN + LENGTH_COUNTS + ((length & 63) << 2);
  store<u32>(at, load<u32>(at) + delta);
  return load<u32>(at);
}

/** Adds `prefix` to the front's set, as a copy of `ownPrefix` for the watcher at `owner`. */
export function addShared(prefix: Prefix, ownPrefix: Prefix, owner: u32): void {
  memory.copy(addressOf(prefix), addressOf(ownPrefix), offsetof<Prefix>());
  prefix.owner = owner;
  countLength(prefix.length, 1);
  const duplicate = add(allPrefixes(), prefix);
  prefix.duplicate = duplicate ? duplicate : prefix;
  prefix.prevDuplicate = duplicate ? duplicate.prevDuplicate : prefix;
  prefix.duplicate.prevDuplicate = prefix;
  prefix.prevDuplicate.duplicate = prefix;
}

export function removeShared(prefix: Prefix): void {
  const set = allPrefixes();
  const duplicate = prefix.duplicate;
  duplicate.prevDuplicate = prefix.prevDuplicate;
  prefix.prevDuplicate.duplicate = duplicate;
  if (countLength(prefix.length, -1) == 0) set.lengths &= ~((<u64>1) << prefix.length);
  let before = bucketOf(set, prefix.hash);
  while (before.next && before.next != prefix) before = before.next;
  if (!before.next) return;
  before.next = prefix.next;
  if (duplicate != prefix) link(set, duplicate);
  else if (--set.count == 0) {
    heapFree(set.buckets);
    memory.fill(addressOf(set), 0, offsetof<PrefixSet>());
  }
}
