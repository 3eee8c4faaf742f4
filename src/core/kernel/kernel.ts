/**
 * Loads the kernel (assembly/, compiled to WebAssembly) and provides views of its memory.
 *
 * ## Concept
 *
 * The kernel's whole state is in one shared `WebAssembly.Memory`, which this file creates. The state half is an
 * instance of the .wasm over this memory, and so is each front (`Kernel.front`), with a region of the memory that is
 * its own. The host passes addresses and lengths to the exports, never objects. It reads and writes the memory through
 * typed-array views.
 *
 * ## Invariants
 *
 * - Only this file loads the .wasm and makes views of kernel memory. Memory can grow during a call, and a view of
 *   shared memory then keeps its old length. So `u8`, `u32` and `f64` are getters that check whether the buffer was
 *   replaced. That check takes longer than a short call of an export, so `bytesTo` and `wordsTo` only compare lengths.
 * - Raw exports return addresses as signed integers; `address` makes them unsigned.
 * - A failed check in the kernel throws a `KernelError` that names the check. The kernel's memory must not be used
 *   after that.
 *
 * ## Caveats
 *
 * A `WebAssembly.Memory` reserves address space for its maximum (4 GiB), but uses physical memory only for pages that
 * were written. The memory is released when the kernel is garbage-collected.
 */

import { readFileSync } from 'node:fs';
import { ProcessorError } from '../../shared/env/env.js';
import { packageFile } from '../../shared/env/package-files.js';
import { RELEASE } from '../../shared/protocol/release.js';
import { ARENA_BYTES, type Arena, type ArenaOptions, arenaImports, newArenas, SEGMENT_BYTES } from './arenas.js';
import type { KernelExports } from './exports.js';
import { KernelError } from './failures.js';
import { type WasmMemory, wasm } from './wasm.js';

export type { KernelExports } from './exports.js';
export { KernelError } from './failures.js';

/** Memory sizes in pages of 64 KiB, as in asconfig.json. */
export const INITIAL_PAGES = 640;
export const MAXIMUM_PAGES = 65_536;
const PAGE_BYTES = 65_536;

/** Where the state half's own state begins (assembly/layout.ts, STATE). */
const STATE_BASE = 65_536;

const SEED_BYTES = 16;

/** Results of `apply` and `run`. */
export const Outcome = { done: 0, more: 1, noMemory: 2, malformed: 3, busy: 4 } as const;

interface KernelOptions {
  /** 16 random bytes that seed the hash table. */
  readonly seed: Uint8Array;
  /** The debug build has canaries around allocations. Default: `release`. */
  readonly build?: 'release' | 'debug' | 'test-release' | 'test-debug';
  /** Maximum memory pages, excluding the fronts' regions, for out-of-memory tests. Default: 4 GiB in pages. */
  readonly maximumPages?: number;
  /**
   * Target for the size of the heap in bytes. The kernel exceeds it only for data that would otherwise find no space.
   */
  readonly heapBytes?: number | undefined;
  /** Default: none, so all data has to fit the heap. */
  readonly arenas?: ArenaOptions | undefined;
}

/** Everything needed to create a kernel instance on another thread. It can be sent with `postMessage`. */
export interface SharedKernel {
  readonly release: string;
  readonly module: object;
  readonly memory: object;
  readonly arenas: readonly Arena[];
}

/**
 * Returns why the user of a connection may not execute a command, or 0 (assembly/front/permissions.ts). `words` is
 * the address of its arguments.
 */
export type Authorizer = (slot: number, command: number, words: number, count: number) => number;

/** Compiled modules by name of the build. All instances share them. */
const modules = new Map<string, object>();

function compile(bytes: Buffer): object {
  try {
    return new wasm.Module(bytes);
  } catch (error) {
    if (!/SIMD unsupported/i.test(`${error}`)) throw error;
    throw new ProcessorError(
      'this processor lacks SSE4.1, which WebAssembly needs for SIMD; give a virtual machine the processor type ' +
        'host or x86-64-v2, as with -cpu host of QEMU',
      { cause: error },
    );
  }
}

function compiled(build: string): object {
  let module = modules.get(build);
  if (module === undefined) {
    module = compile(readFileSync(packageFile(`build/${build}.wasm`)));
    modules.set(build, module);
  }
  return module;
}

/** Converts an address or a length that an export returned to an unsigned number. */
export function address(value: number): number {
  return value >>> 0;
}

/** From this length on, a native copy is faster despite the call overhead. */
const LONG_COPY = 512;

/**
 * Copies `bytes` into `target` at `at`, where one of the two is kernel memory. With shared memory, `set` copies word by
 * word, and byte by byte unless both are aligned alike. So long copies use `fill`, which is a `memcpy` when the pattern
 * is as long as the range.
 */
export function copyBytes(bytes: Uint8Array, target: Uint8Array, at: number): void {
  if (bytes.length < LONG_COPY) target.set(bytes, at);
  else Buffer.prototype.fill.call(target, bytes, at, at + bytes.length);
}

function fail(code: number): never {
  throw new KernelError(code);
}

/** Creates a kernel with an empty state. Throws RangeError if the system has no address space for its memory. */
export function loadKernel(options: KernelOptions): Kernel {
  if (options.seed.length !== SEED_BYTES)
    throw new RangeError(`a seed has ${SEED_BYTES} bytes, not ${options.seed.length}`);
  const memory = newMemory();
  const { bytes = 0, segmentBytes = SEGMENT_BYTES, heapBudgetBytes = 2 ** 30, isForced = false } = options.arenas ?? {};
  const [segments, each] = [Math.floor(bytes / segmentBytes), ARENA_BYTES / SEGMENT_BYTES];
  const arenas = newArenas(segments / each);
  const kernel = new Kernel(
    { release: RELEASE, module: compiled(options.build ?? 'release'), memory, arenas },
    STATE_BASE,
  );
  kernel.u8.set(options.seed, kernel.constant('ARGS_BASE'));
  const { heapBytes, maximumPages = 0 } = options;
  kernel.exports.init(maximumPages);
  if (heapBytes !== undefined)
    kernel.exports.shouldHave(Math.floor((kernel.constant('HEAP_BASE') + heapBytes) / PAGE_BYTES));
  if (arenas.length > 0 && !kernel.exports.initArenas(Math.min(segments, arenas.length * each), segmentBytes))
    throw new RangeError('the kernel has no memory for the table of its arenas');
  kernel.exports.initSpilling(heapBudgetBytes, Number(isForced));
  return kernel;
}

/** Creates another instance over the memory of a kernel that `loadKernel` made, perhaps on another thread. */
export function attachKernel(shared: SharedKernel, own: number): Kernel {
  if (shared.release !== RELEASE)
    throw new Error(`this thread has loaded release ${RELEASE}, but the node runs another; restart the process`);
  return new Kernel(shared, own);
}

function newMemory(): WasmMemory {
  if (wasm === undefined) throw new RangeError('the store needs WebAssembly: run Node.js without --jitless');
  try {
    return new wasm.Memory({ initial: INITIAL_PAGES, maximum: MAXIMUM_PAGES, shared: true });
  } catch (error) {
    const hint = 'the store reserves some 10 GiB of addresses but uses few; lift the limit with: ulimit -v unlimited';
    throw new RangeError(
      `the system gives this process no address space for the store (${(error as Error).message}): ${hint}`,
    );
  }
}

/** An instance of the kernel (state half, front or reader): its exports, and views of the memory that all share. */
export class Kernel {
  readonly exports: KernelExports;
  /** Address of the part of the memory that belongs to this instance. */
  readonly own: number;
  /** Called by a front to authorize commands on connections with restricted permissions. */
  authorize: Authorizer = () => 0;
  /** Called when a front has replied with the refusal that `authorize` returned last. */
  denied: (slot: number, isQueued: boolean) => void = () => {};
  /** Called by a front to get the owner of a connection's sessions. */
  owner: (slot: number) => number = () => 0;
  /** Called by a front to write the name of a connection's user (assembly/front/encode.ts). */
  author: (slot: number, to: number, isNamed: boolean) => number = () => -1;
  /** Called by a front to check whether the key at this address is reserved. */
  reserves: (key: number, length: number) => boolean = () => false;
  /** Called when a client with tracking enabled reads the key at this address. */
  tracks: (slot: number, key: number, length: number) => void = () => {};
  /** Called when a front answers a RESP command with an error. */
  failed: (command: number, message: number) => void = () => {};
  readonly shared: SharedKernel;
  private readonly memory: WasmMemory;
  private readonly raw: Readonly<Record<string, unknown>>;
  private buffer: ArrayBuffer;
  private bytes: Uint8Array;
  private words: Uint32Array;
  private doubles: Float64Array;

  constructor(shared: SharedKernel, own: number) {
    const memory = shared.memory as WasmMemory;
    this.shared = shared;
    this.memory = memory;
    this.own = own;
    const authorize: Authorizer = (slot, command, words, count) => this.authorize(slot, command, address(words), count);
    const denied = (slot: number, isQueued: number): void => this.denied(slot, isQueued !== 0);
    const owner = (slot: number): number => this.owner(slot);
    const author = (slot: number, to: number, isNamed: number): number => this.author(slot, address(to), isNamed !== 0);
    const reserves = (key: number, length: number): boolean => this.reserves(address(key), length);
    const tracks = (slot: number, key: number, length: number): void => this.tracks(slot, address(key), length);
    const failed = (command: number, message: number): void => this.failed(command, message);
    this.raw = new wasm.Instance(shared.module, {
      env: { memory, fail, own, authorize, denied, owner, author, reserves, tracks, failed },
      arenas: arenaImports(shared.arenas, this),
    }).exports;
    this.exports = this.raw as KernelExports;
    this.buffer = memory.buffer;
    this.bytes = new Uint8Array(memory.buffer);
    this.words = new Uint32Array(memory.buffer);
    this.doubles = new Float64Array(memory.buffer);
  }

  /** All of the kernel's memory at this moment. Do not keep a view across a call of an export. */
  get u8(): Uint8Array {
    if (this.bytes.buffer !== this.memory.buffer) this.refresh();
    return this.bytes;
  }

  get u32(): Uint32Array {
    if (this.words.buffer !== this.memory.buffer) this.refresh();
    return this.words;
  }

  get f64(): Float64Array {
    if (this.doubles.buffer !== this.memory.buffer) this.refresh();
    return this.doubles;
  }

  /** Returns a byte view of the memory that extends at least to the address `end`. */
  bytesTo(end: number): Uint8Array {
    if (end > this.bytes.length) this.refresh();
    return this.bytes;
  }

  /** Returns a 32-bit view of the memory that extends at least to the address `end`. */
  wordsTo(end: number): Uint32Array {
    if (end > this.bytes.length) this.refresh();
    return this.words;
  }

  /** The bytes between two addresses. This takes less time than `subarray`, which has to look for the buffer. */
  view(from: number, to: number): Uint8Array {
    if (to > this.bytes.length) this.refresh();
    return new Uint8Array(this.buffer, from, to - from);
  }

  /** The value of an exported constant. Throws if there is no constant of that name. */
  constant(name: string): number {
    const value = this.raw[name];
    if (!(value instanceof wasm.Global)) throw new Error(`the kernel exports no constant ${name}; build it again`);
    return address(Number(value.value));
  }

  /** Creates the instance of a new front. Throws RangeError when there is no memory or place for another one. */
  front(): Kernel {
    const region = address(this.exports.beginFront());
    if (region === 0) throw new RangeError('the kernel has no memory or no place for another front');
    return new Kernel(this.shared, region);
  }

  private refresh(): void {
    this.buffer = this.memory.buffer;
    this.bytes = new Uint8Array(this.buffer);
    this.words = new Uint32Array(this.memory.buffer);
    this.doubles = new Float64Array(this.memory.buffer);
  }
}
