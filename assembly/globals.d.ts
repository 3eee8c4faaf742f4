/** The build sets this (asconfig.json): 1 adds canaries around each block. */
declare const CHECKS: i32;

/**
 * Packs a literal of at most 8 ASCII characters into a little-endian integer. The build replaces the call with
 * the number (scripts/build-kernel.mjs), so the kernel holds no string.
 */
declare function ascii(text: string): u64;

/**
 * Makes the fields of a class begin at this offset, a constant of layout.ts. A class for a part of a front's region is
 * then cast from OWN itself, and each field is one load with a constant offset, without an addition before it.
 */
declare function at(offset: usize): (constructor: object) => void;
