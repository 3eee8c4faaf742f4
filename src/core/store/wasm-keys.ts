/**
 * Synchronous reads of the kernel's published state, for the executor (assembly/apply/inspect.ts). A read crosses into
 * the kernel once, and makes one string.
 */

import { pad4 } from '../../shared/base/format.js';
import { type Latin1Buffer, latin1View } from '../../shared/base/latin1.js';
import { MAX_STORED_KEY_BYTES } from '../../shared/protocol/databases.js';
import type { Kernel } from '../kernel/kernel.js';
import { ValueType } from './collections.js';
import {
  type KeyRange,
  type LiveRecord,
  type OnLookup,
  type OnSkip,
  type RangeSize,
  type SampledKey,
  SKIPPED_KEYS,
} from './store.js';

/** Up to this length, a loop copies a key faster than a native call. */
const SHORT_KEY_BYTES = 32;
/** Maximum and minimum number of keys that one kernel call examines. */
const MAX_EXAMINED = 1_024;
const MIN_EXAMINED = 16;
/** Where a listing begins, relative to its key. Must match assembly/order/walk.ts. */
const Start = { from: 0, after: 1, before: 3 } as const;
/** Keys are sampled in groups of this many neighbours, which share one index search. */
const SAMPLED_RUN = 8;
/** A small offset for key index positions: larger than their rounding error, smaller than the gap between two keys. */
const NUDGE = 1e-12;

export class WasmKeys {
  private readonly kernel: Kernel;
  private readonly argsAt: number;
  /** Views of the kernel's fixed-address memory regions. */
  private readonly u32: Uint32Array;
  private readonly f64: Float64Array;
  /** A view of kernel memory. It does not cover memory that was added after it was created. */
  private bytes: Latin1Buffer;

  constructor(kernel: Kernel) {
    this.kernel = kernel;
    this.argsAt = kernel.constant('ARGS_BASE');
    this.u32 = kernel.u32;
    this.f64 = kernel.f64;
    this.bytes = latin1View(kernel.u8);
  }

  /** See `Store.read`. `kind`: 0 for a user's record of any type, or else one of `Kind`. */
  read(key: string, kind: number, timeMs: number, pinnedRevision = 0): LiveRecord | undefined {
    if (key.length > MAX_STORED_KEY_BYTES) return undefined;
    const length = this.kernel.exports.findValue(this.putKey(key), kind, timeMs, pinnedRevision, 0);
    if (length < 0) return undefined;
    const { argsAt, f64 } = this;
    const value = this.text(this.u32[argsAt / 4]!, length);
    const type = this.u32[argsAt / 4 + 1] as ValueType;
    return { type, value, revision: f64[argsAt / 8 + 1]!, deadline: f64[argsAt / 8 + 2]! };
  }

  /** See `Pin.viewOfPage`. */
  view(key: string, kind: number, pinnedRevision: number): Uint8Array | undefined {
    const length = this.kernel.exports.findValue(this.putKey(key), kind, 0, pinnedRevision, 0);
    const at = this.u32[this.argsAt / 4]!;
    return length < 0 ? undefined : this.kernel.u8.subarray(at, at + length);
  }

  /** See `Store.keys` and `Store.keysBefore`. */
  keys(from: string, to: string, limit: number, timeMs: number, onSkip?: OnSkip, isReverse = false): string[] {
    const { u32 } = this;
    const argsWordIndex = this.argsAt / 4;
    const keys: string[] = [];
    let isAfter = from.length > MAX_STORED_KEY_BYTES;
    let skippedCount = 0;
    const isBeyond = (key: string): boolean => (isReverse ? key < from : to !== '' && key >= to);
    for (
      let start = isReverse ? to : from, minBatchSize = MIN_EXAMINED;
      keys.length < limit;
      minBatchSize *= 2, isAfter = true
    ) {
      const batchSize = Math.min(Math.max(limit - keys.length, minBatchSize), MAX_EXAMINED);
      const mode = isReverse ? Start.before : isAfter ? Start.after : Start.from;
      const foundCount = this.kernel.exports.findKeys(this.putKey(start), mode, batchSize, timeMs);
      for (let i = 1; i <= foundCount && keys.length < limit; i++) {
        const key = this.text(u32[argsWordIndex + 2 * i]!, u32[argsWordIndex + 2 * i + 1]!);
        if (isBeyond(key)) return keys;
        keys.push(key);
      }
      if (u32[argsWordIndex] === 0) break;
      start = this.text(u32[argsWordIndex]!, u32[argsWordIndex + 1]!);
      if (isBeyond(start)) break;
      skippedCount += batchSize - foundCount;
      if (skippedCount < SKIPPED_KEYS || keys.length === limit) continue;
      if (onSkip?.(`${start}\0`)) break;
      skippedCount = 0;
    }
    return keys;
  }

  /** See `Store.sampleKeys`. */
  sampleKeys(ranges: readonly KeyRange[], count: number, timeMs: number, random: () => number): SampledKey[] {
    const { u32, f64, argsAt, kernel } = this;
    const positionOf = (key: string): number => kernel.exports.keyPosition(this.putKey(key));
    const spans = ranges.map(([from, to]) => ({
      from,
      to,
      start: positionOf(from),
      end: to === '' ? 1 : positionOf(to),
    }));
    const step = (spans.reduce((sum, { start, end }) => sum + end - start, 0) * SAMPLED_RUN) / count;
    const sample: SampledKey[] = [];
    // Sample evenly spaced groups of keys from a random offset. A tiny step means that the ranges are empty.
    if (step < 4 * Number.EPSILON) return sample;
    let offset = random() * step;
    /** Samples up to `length` adjacent keys at `position`. Returns how many lie before the end of the range. */
    const addSampleGroup = (from: string, to: string, position: number, length: number): number => {
      let keysBeforeEnd = 0;
      const foundCount = kernel.exports.sampleKeys(position, length, timeMs);
      for (let at = argsAt; at < argsAt + 16 * foundCount; at += 16, keysBeforeEnd++) {
        const key = this.text(u32[at / 4]!, u32[at / 4 + 1]!);
        if (to !== '' && key >= to) break;
        if (key >= from) sample.push({ key, revision: f64[at / 8 + 1]! });
      }
      return keysBeforeEnd;
    };
    for (const { from, to, start, end } of spans) {
      for (; offset < end - start; offset += step) {
        // Wrap around to the start of the range, or its first keys would be sampled less often.
        const missingCount = SAMPLED_RUN - addSampleGroup(from, to, start + offset, SAMPLED_RUN);
        if (missingCount > 0) addSampleGroup(from, to, start + NUDGE, missingCount);
      }
      offset -= end - start;
    }
    return sample;
  }

  /** See `Store.measureKeys`. */
  measureKeys([from, to]: KeyRange, samples: number): RangeSize {
    const { keyPosition, measureKeys } = this.kernel.exports;
    measureKeys!(keyPosition!(this.putKey(from)), to === '' ? 1 : keyPosition!(this.putKey(to)), samples);
    return { keys: Math.round(this.f64[this.argsAt / 8]!), bytes: Math.round(this.f64[this.argsAt / 8 + 1]!) };
  }

  /** See `Store.takeHits`. */
  takeHits(visit: OnLookup): void {
    const { bytes, u32, kernel } = this;
    const end = kernel.constant('HITS_BASE') + kernel.constant('HITS_SIZE');
    for (let at = kernel.exports.takeHits(); at < end; at += 4 + pad4(u32[at / 4]! >> 1))
      visit(bytes, at + 4, at + 4 + (u32[at / 4]! >> 1), (u32[at / 4]! & 1) === 1);
  }

  /** See `Store.typeOf`. */
  typeOf(key: string, timeMs: number): LiveRecord['type'] | undefined {
    return this.revisionOf(key, timeMs) === 0 ? undefined : (this.u32[this.argsAt / 4 + 1] as ValueType);
  }

  /** See `Store.stringLength`. */
  stringLength(key: string, timeMs: number): number | undefined {
    if (key.length > MAX_STORED_KEY_BYTES) return undefined;
    const length = this.kernel.exports.findValue(this.putKey(key), 0, timeMs, 0, 1);
    return length >= 0 && this.u32[this.argsAt / 4 + 1] === ValueType.string ? length : undefined;
  }

  /** See `Store.stringPart`. */
  stringPart(key: string, timeMs: number, from: number, to: number): string {
    return this.text(this.kernel.exports.findPart(this.putKey(key), timeMs, from, to - from) >>> 0, to - from);
  }

  /** See `Store.revisionOf`. */
  revisionOf(key: string, timeMs: number): number {
    if (key.length > MAX_STORED_KEY_BYTES || this.kernel.exports.findValue(this.putKey(key), 0, timeMs, 0, 1) < 0)
      return 0;
    return this.f64[this.argsAt / 8 + 1]!;
  }

  /** Copies a key, or as much of it as fits, to the kernel's argument region. Returns the number of bytes copied. */
  putKey(key: string): number {
    const { bytes, argsAt } = this;
    if (key.length > SHORT_KEY_BYTES) return bytes.latin1Write(key, argsAt, MAX_STORED_KEY_BYTES);
    for (let at = 0; at < key.length; at++) bytes[argsAt + at] = key.charCodeAt(at);
    return key.length;
  }

  putText(at: number, text: string): void {
    if (at + text.length > this.bytes.length) this.bytes = latin1View(this.kernel.u8);
    if (text !== '') this.bytes.latin1Write(text, at, text.length);
  }

  text(at: number, length: number): string {
    if (at + length > this.bytes.length) this.bytes = latin1View(this.kernel.u8);
    return this.bytes.latin1Slice(at, at + length);
  }
}
