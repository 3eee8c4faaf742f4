/**
 * The state hash of one record (docs/internals/formats.md, "State hash"). The hash of the whole state is the sum of all
 * of these, mod 2^64, so each write changes it by one addition and one subtraction. It is replicated, so it must not
 * depend on a seed.
 *
 *     lanes     v1           v2           v3           v4
 *     block     w1  4 bytes  w2  4 bytes  w3  4 bytes  w4  4 bytes       of key and value, then revision and deadline
 *
 * The four lanes are one vector.
 */
import { loadShort } from '../memory/memory';

const P1: u32 = 0x9e3779b1;
const P2: u32 = 0x85ebca77;
const P3: u32 = 0xc2b2ae3d;
const P4: u32 = 0x27d4eb2f;
const P5: u32 = 0x165667b1;

function mix(lanes: v128, block: v128, p1: v128, p2: v128): v128 {
  const sum = i32x4.add(lanes, i32x4.mul(block, p2));
  return i32x4.mul(v128.or(i32x4.shl(sum, 13), i32x4.shr_u(sum, 19)), p1);
}

function avalanche(x: u32): u32 {
  let h = x;
  h ^= h >> 15;
  h *= P2;
  h ^= h >> 13;
  h *= P3;
  return h ^ (h >> 16);
}

/** Hashes one record. `data` is the address of the key, directly followed by the value. For `kind`, see record.ts. */
export function stateHash(data: u32, keyLen: u32, valueLen: u32, kind: u32, revision: u64, deadline: u64): u64 {
  const p1 = i32x4.splat(P1);
  const p2 = i32x4.splat(P2);
  let lanes = i32x4(P1 + P2 + keyLen, P2 ^ valueLen, P3 + kind, P4);
  let p = data;
  const end = data + keyLen + valueLen;
  for (; p + 16 <= end; p += 16) lanes = mix(lanes, v128.load(p), p1, p2);
  if (p != end) lanes = mix(lanes, loadShort(p, end), p1, p2);
  lanes = mix(lanes, i64x2(revision, deadline), p1, p2);
  const v1: u32 = i32x4.extract_lane(lanes, 0);
  const v2: u32 = i32x4.extract_lane(lanes, 1);
  const v3: u32 = i32x4.extract_lane(lanes, 2);
  const v4: u32 = i32x4.extract_lane(lanes, 3);
  const lo = avalanche(rotl<u32>(v1, 1) + rotl<u32>(v2, 7) + rotl<u32>(v3, 12) + rotl<u32>(v4, 18));
  const hi = avalanche((v1 ^ rotl<u32>(v3, 17)) * P4 + (v2 ^ rotl<u32>(v4, 11)) * P5);
  return ((<u64>hi) << 32) | (<u64>lo);
}
