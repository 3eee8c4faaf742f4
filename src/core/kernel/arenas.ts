/**
 * The buffers that hold spilled values, and the kernel's functions on them (assembly/memory/arenas.ts has the format).
 *
 * A reader on another thread is synchronous, and cannot receive a new buffer. So all arenas exist from the start. They
 * are growable and empty, which reserves addresses but commits no memory: a process with committed gigabytes could not
 * fork, or not start at all under strict overcommit.
 */
import { hasAddressLimit } from '../../shared/env/descriptors.js';

export const ARENA_BYTES = 2 ** 30;
export const SEGMENT_BYTES = 2 ** 23;
/** The number of arenas that 32-bit handles can address, minus one so that sums of sizes cannot overflow. */
export const MAX_ARENAS = 63;

export interface ArenaOptions {
  /** Total capacity of all arenas. */
  readonly bytes: number;
  /** Values are spilled to the arenas while the heap exceeds this size. Default: 1 GiB. */
  readonly heapBudgetBytes?: number;
  /** For tests: a smaller segment size, and whether to spill even without a resident limit. */
  readonly segmentBytes?: number;
  readonly isForced?: boolean;
}

export type Arena = SharedArrayBuffer & { grow(bytes: number): void };
const GrowableBuffer = SharedArrayBuffer as unknown as new (bytes: 0, options: { maxByteLength: number }) => Arena;

/** Reserves up to `count` arenas. Reserves none under `ulimit -v`, because arenas would exhaust that limit. */
export function newArenas(count: number): Arena[] {
  const arenas: Arena[] = [];
  if (count === 0 || hasAddressLimit()) return arenas;
  try {
    while (arenas.length < Math.min(count, MAX_ARENAS))
      arenas.push(new GrowableBuffer(0, { maxByteLength: ARENA_BYTES }));
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
  }
  return arenas;
}

interface Heap {
  bytesTo(end: number): Uint8Array;
  view(from: number, to: number): Uint8Array;
}

const ITEM_HEAD = 8;
const segmentOf = (handle: number): number => handle >>> 19;
const inSegment = (handle: number): number => (handle & 0x7ffff) << 4;
const inArena = (handle: number): number => (handle & 0x3ffffff) << 4;
/** `fill` acts as a `memcpy` (see `copyBytes`). The source view is the only allocation per spilled value. */
const { fill } = Buffer.prototype;

export function arenaImports(arenas: readonly Arena[], heap: Heap) {
  const segments: { readonly bytes: Uint8Array; readonly words: Int32Array }[] = [];
  const view = (handle: number, offset: number, length: number): Uint8Array =>
    new Uint8Array(arenas[handle >>> 26]!, inArena(handle) + offset, length);
  const wordsOf = (handle: number): Int32Array => segments[segmentOf(handle)]!.words;
  const put = (handle: number, offset: number, source: Uint8Array, length: number): void => {
    const at = inSegment(handle) + offset;
    fill.call(segments[segmentOf(handle)]!.bytes, source, at, at + length);
  };
  return {
    /** Any kernel instance may call `read`. Only the state half calls the other functions. */
    read(handle: number, offset: number, address: number, length: number): void {
      const to = address >>> 0;
      if (length > 0) fill.call(heap.bytesTo(to + length), view(handle, ITEM_HEAD + offset, length), to, to + length);
    },
    commit(segment: number): boolean {
      const [arena, at] = [arenas[segment >>> 7]!, inArena(segment << 19)];
      try {
        arena.grow(at + SEGMENT_BYTES);
      } catch (error) {
        if (error instanceof RangeError) return false;
        throw error;
      }
      const words = new Int32Array(arena, at, SEGMENT_BYTES / 4);
      segments[segment] = { bytes: new Uint8Array(arena, at, SEGMENT_BYTES), words };
      return true;
    },
    write(handle: number, owner: number, from: number, length: number): void {
      const words = wordsOf(handle);
      words[inSegment(handle) >> 2] = owner;
      words[(inSegment(handle) >> 2) + 1] = length;
      put(handle, ITEM_HEAD, heap.view(from >>> 0, (from >>> 0) + length), length);
    },
    copy(to: number, from: number, length: number): void {
      put(to, 0, view(from, 0, ITEM_HEAD + length), ITEM_HEAD + length);
    },
    owner: (handle: number): number => wordsOf(handle)[inSegment(handle) >> 2]!,
    length: (handle: number): number => wordsOf(handle)[(inSegment(handle) >> 2) + 1]!,
    setOwner(handle: number, owner: number): void {
      wordsOf(handle)[inSegment(handle) >> 2] = owner;
    },
  };
}
