/**
 * Helpers that every part uses: checks of invariants, which stay on in the release build, and copying and comparing
 * bytes.
 *
 * `copy` and `equal` work in words of 16 and 8 bytes. The last word overlaps the one before it:
 *
 *     |0 .............. 15|16 ............. 31|
 *                    |n-16 ............. n-1|
 *
 * So they touch no byte outside [p, p + n) and need no loop over single bytes.
 *
 * Fixed structures are `@unmanaged` classes, whose fields compile to one load or store each. Caveat: asc crashes on a
 * field among the arguments of a call in `inline.always`, so load the field into a variable first.
 */

/** The host implements this: it throws an error that names the failed check. */
// @ts-ignore: decorator
@external("env", "fail")
declare function fail(code: u32): void;

/** Codes of failed checks; the texts are in src/core/kernel/failures.ts. A front uses 200 and above. */
export const FAIL_FREE: u32 = 1;
export const FAIL_CANARY: u32 = 2;
export const FAIL_ACCOUNTING: u32 = 3;
export const FAIL_TABLE_FULL: u32 = 4;
export const FAIL_PINS_FULL: u32 = 5;
export const FAIL_UNPIN: u32 = 6;
export const FAIL_MEMORY: u32 = 7;
export const FAIL_HEADER: u32 = 8;
export const FAIL_STAGE: u32 = 9;
export const FAIL_VERSIONS: u32 = 10;
export const FAIL_SCAN: u32 = 11;
export const FAIL_PAGES: u32 = 12;
export const FAIL_REVISION: u32 = 13;
export const FAIL_READER: u32 = 14;
export const FAIL_SNAPSHOT: u32 = 15;
export const FAIL_LOAD: u32 = 16;
export const FAIL_EXPIRY: u32 = 17;
export const FAIL_COMPACT: u32 = 18;
export const FAIL_SESSION: u32 = 19;
export const FAIL_CHAIN: u32 = 20;
export const FAIL_REQUESTS: u32 = 21;
export const FAIL_SEQUENCE: u32 = 22;
export const FAIL_NAME: u32 = 23;
export const FAIL_ORDER: u32 = 24;
export const FAIL_ARENAS: u32 = 25;

/** Throws an error in the host unless `condition` holds. For invariants only: bad input gets an error reply instead. */
export function check(condition: bool, code: u32): void {
  if (condition) return;
  fail(code);
  // Tells V8 that the call does not return, so that it saves no registers for it.
  unreachable();
}

/**
 * Orders all accesses before the call before all accesses after it, for other threads. `word` is any word that this
 * thread may write; it keeps its value. (The compiler rejects its own `atomic.fence`.)
 */
// @ts-ignore: decorator
@inline
export function barrier(word: usize): void {
  atomic.add<u32>(word, 0);
}

/** The address of a structure. */
// @ts-ignore: decorator
@inline
export function addressOf<T>(structure: T): u32 {
  return changetype<u32>(structure);
}

/** A null pointer of type T, which is falsy. A nullable type would add run-time checks. */
// @ts-ignore: decorator
@inline
export function none<T>(): T {
  return changetype<T>(0);
}

/** Copies `n` bytes. The areas must not overlap. */
export function copy(dst: u32, src: u32, n: u32): void {
  if (n >= 16) {
    if (n > 512) {
      memory.copy(dst, src, n);
      return;
    }
    const lastOffset = n - 16;
    for (let i: u32 = 0; i < lastOffset; i += 16) v128.store(dst + i, v128.load(src + i));
    v128.store(dst + lastOffset, v128.load(src + lastOffset));
  } else if (n >= 8) {
    const lastOffset = n - 8;
    const tail = load<u64>(src + lastOffset);
    store<u64>(dst, load<u64>(src));
    store<u64>(dst + lastOffset, tail);
  } else if (n >= 4) {
    const lastOffset = n - 4;
    const tail = load<u32>(src + lastOffset);
    store<u32>(dst, load<u32>(src));
    store<u32>(dst + lastOffset, tail);
  } else if (n > 0) {
    store<u8>(dst, load<u8>(src));
    if (n > 1) {
      store<u8>(dst + (n >> 1), load<u8>(src + (n >> 1)));
      store<u8>(dst + n - 1, load<u8>(src + n - 1));
    }
  }
}

/** Whether the `n` bytes at `a` equal those at `b`. */
export function equal(a: u32, b: u32, n: u32): bool {
  if (n >= 8) {
    const lastOffset = n - 8;
    for (let i: u32 = 0; i < lastOffset; i += 8) if (load<u64>(a + i) != load<u64>(b + i)) return false;
    return load<u64>(a + lastOffset) == load<u64>(b + lastOffset);
  }
  if (n >= 4) {
    const lastOffset = n - 4;
    return load<u32>(a) == load<u32>(b) && load<u32>(a + lastOffset) == load<u32>(b + lastOffset);
  }
  for (let i: u32 = 0; i < n; i++) if (load<u8>(a + i) != load<u8>(b + i)) return false;
  return true;
}

/**
 * Loads the 1 to 15 bytes from `p` to `end` into a zero-padded vector. Reads backwards from `end`, so that it never
 * runs past the end of memory.
 */
export function loadShort(p: usize, end: usize): v128 {
  const laneIndexes = i8x16(16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 31);
  return i8x16.swizzle(v128.load(end - 16), i8x16.sub(laneIndexes, i8x16.splat(<i8>(end - p))));
}

/** n rounded up to a multiple of 4. */
export function pad4(n: u32): u32 {
  return (n + 3) & ~3;
}
