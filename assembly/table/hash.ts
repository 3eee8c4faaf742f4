/**
 * SipHash-1-3 of a key: one round per word and three at the end (Aumasson and Bernstein, "SipHash: a fast short-input
 * PRF"). The host draws a random seed at start, so an attacker without it cannot choose keys that degrade the
 * table. No replicated data depends on the seed, and `renewHash` replaces it when a snapshot is loaded. Clients stay
 * connected during a load, so fronts index their own structures by `stableHash`, which keeps the first seed.
 */
import { HASH_STATE } from '../layout';

/** The four words of SipHash after mixing in the seed. */
@unmanaged
class HashState {
  v0: u64;
  v1: u64;
  v2: u64;
  v3: u64;
  next: u64; // first half of the next seed
  nextHalf: u64; // second half of the next seed
}
const state = changetype<HashState>(HASH_STATE);
const FIRST_STATE: u32 = HASH_STATE + <u32>offsetof<HashState>();

/** Sets the first seed, 16 bytes at `seed`. */
export function initHash(seed: u32): void {
  setSeed(seed);
  memory.copy(FIRST_STATE, HASH_STATE, offsetof<HashState>());
}


@unmanaged
class Seed {
  k0: u64;
  k1: u64;
}

function setSeed(seed: u32): void {
  const k0 = changetype<Seed>(seed).k0;
  const k1 = changetype<Seed>(seed).k1;
  state.v0 = k0 ^ 0x736f6d6570736575;
  state.v1 = k1 ^ 0x646f72616e646f6d;
  state.v2 = k0 ^ 0x6c7967656e657261;
  state.v3 = k1 ^ 0x7465646279746573;
}

/**
 * Replaces the seed by two hashes made with it, which an attacker cannot predict without the old seed. All earlier
 * results of `hashKey` become invalid.
 *
 * A snapshot load needs a new seed, because its records arrive in hash order. Under the same seed, the early records
 * would all cluster at the front of the still small table, making probe sequences very long.
 */
export function renewHash(): void {
  state.next = 1;
  state.nextHalf = hashKey(HASH_STATE + <u32>offsetof<HashState>('next'), 8);
  state.next = hashKey(HASH_STATE + <u32>offsetof<HashState>('next'), 16);
  setSeed(HASH_STATE + <u32>offsetof<HashState>('next'));
}

/** The last 0 to 7 bytes of `n` at `ptr`, as the low bytes of a word. */
// @ts-ignore: decorator
@inline
function lastBytes(ptr: u32, n: u32): u64 {
  const tailBytes = n & 7;
  if (tailBytes == 0) return 0;
  if (n >= 8) return load<u64>(ptr + n - 8) >> (64 - ((<u64>tailBytes) << 3));
  if (n >= 4) {
    const high: u64 = load<u32>(ptr + n - 4);
    return (<u64>load<u32>(ptr)) | (high << (((<u64>n) << 3) - 32));
  }
  const half: u64 = n >> 1;
  const low: u64 = load<u8>(ptr);
  const middle: u64 = load<u8>(ptr + <u32>half);
  const high: u64 = load<u8>(ptr + n - 1);
  return low | (middle << (half << 3)) | (high << (((<u64>n) << 3) - 8));
}

/** The hash of a key in the table. It is valid until the next snapshot is loaded. */
export function hashKey(ptr: u32, n: u32): u64 {
  return sipHash(state, ptr, n);
}

/** A hash that is valid for the life of the kernel. */
export function stableHash(ptr: u32, n: u32): u64 {
  return sipHash(changetype<HashState>(FIRST_STATE), ptr, n);
}

// @ts-ignore: decorator
@inline
function sipHash(seedState: HashState, ptr: u32, n: u32): u64 {
  let v0 = seedState.v0;
  let v1 = seedState.v1;
  let v2 = seedState.v2;
  let v3 = seedState.v3;
  const end = ptr + (n & ~7);
  let word: u64 = 0;
  let rounds: u32 = 0;
  const lastWord = ((<u64>n) << 56) | lastBytes(ptr, n);
  for (let p = ptr; p <= end; p += 8) {
    word = p < end ? load<u64>(p) : lastWord;
    v3 ^= word;
    v0 += v1;
    v2 += v3;
    v1 = rotl<u64>(v1, 13) ^ v0;
    v3 = rotl<u64>(v3, 16) ^ v2;
    v0 = rotl<u64>(v0, 32);
    v2 += v1;
    v0 += v3;
    v1 = rotl<u64>(v1, 17) ^ v2;
    v3 = rotl<u64>(v3, 21) ^ v0;
    v2 = rotl<u64>(v2, 32);
    v0 ^= word;
  }
  v2 ^= 0xff;
  for (; rounds < 3; rounds++) {
    v0 += v1;
    v2 += v3;
    v1 = rotl<u64>(v1, 13) ^ v0;
    v3 = rotl<u64>(v3, 16) ^ v2;
    v0 = rotl<u64>(v0, 32);
    v2 += v1;
    v0 += v3;
    v1 = rotl<u64>(v1, 17) ^ v2;
    v3 = rotl<u64>(v3, 21) ^ v0;
    v2 = rotl<u64>(v2, 32);
  }
  return v0 ^ v1 ^ v2 ^ v3;
}
