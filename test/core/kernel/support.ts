/** Test access to the kernel: the test builds, encoded operations, `run` and `apply`, and an independent state hash. */

import type { ArenaOptions } from '../../../src/core/kernel/arenas.js';
import { type Kernel, loadKernel } from '../../../src/core/kernel/kernel.js';
import { keyLengthIn } from '../../../src/core/store/snapshot.js';
import { operation } from '../store/payloads.js';

export { operation };

export const builds = ['test-debug', 'test-release'] as const;
export type Build = (typeof builds)[number];

export const Code = {
  set: 1,
  del: 2,
  incr: 3,
  cas: 4,
  commit: 5,
  persist: 6,
  session: 7,
  seq: 8,
  fence: 9,
  get: 16,
} as const;
export const Flag = { nx: 1, xx: 2, more: 4, ttl: 8, keep: 16 } as const;
export const Run = { done: 0, noMemory: 2, malformed: 3, busy: 4 } as const;

export function bytesOf(text: string): Buffer {
  return Buffer.from(text, 'latin1');
}

function padded(...parts: Uint8Array[]): Buffer {
  const bytes = Buffer.concat(parts);
  return Buffer.concat([bytes, Buffer.alloc((4 - (bytes.length & 3)) & 3)]);
}

export function set(key: string, value: string, flags = 0): Buffer {
  return operation(Code.set, key, value, flags);
}
/** A SET with a time to live. */
export function setFor(key: string, value: string, ms: number, flags = 0): Buffer {
  const ttl = Buffer.alloc(8);
  ttl.writeBigUInt64LE(BigInt(ms));
  return Buffer.concat([set(key, value, flags | Flag.ttl), ttl]);
}
export function persist(key: string): Buffer {
  return operation(Code.persist, key);
}
/** Encoders for SESSION, SESSION with a number, and the prefix of a sequenced command. */
export function session(number?: number): Buffer {
  return operation(Code.session, number === undefined ? '' : u64Text(number));
}
export function seq(number: number, sequence: number, from = 0): Buffer {
  return operation(Code.seq, u64Text(number), u64Text(sequence) + u64Text(from));
}
export function fence(): Buffer {
  return operation(Code.fence, '');
}

function u64Text(number: number): string {
  const bytes = Buffer.alloc(8);
  bytes.writeBigUInt64LE(BigInt(number));
  return bytes.toString('latin1');
}

export function del(...keys: string[]): Buffer {
  return Buffer.concat(keys.map((key, i) => operation(Code.del, key, '', i < keys.length - 1 ? Flag.more : 0)));
}
/** Deletes all users' keys. */
export function wipe(): Buffer {
  const step = operation(10, '');
  step[3] = 5;
  return step;
}
export function get(key: string): Buffer {
  return operation(Code.get, key);
}
export function incr(key: string, by: bigint): Buffer {
  const value = Buffer.alloc(8);
  value.writeBigInt64LE(by);
  return operation(Code.incr, key, value);
}
export function cas(key: string, expected: string, value: string): Buffer {
  const length = Buffer.alloc(4);
  length.writeUInt32LE(expected.length);
  return operation(Code.cas, key, Buffer.concat([length, bytesOf(expected), bytesOf(value)]));
}
export function commit(checks: readonly (readonly [string, number])[], ...operations: Buffer[]): Buffer {
  const parts = checks.map(([key, revision]) => {
    const head = Buffer.alloc(12);
    head.writeUInt32LE(key.length);
    head.writeBigUInt64LE(BigInt(revision), 4);
    return padded(head, bytesOf(key));
  });
  const body = Buffer.concat([...parts, ...operations]);
  const head = Buffer.alloc(12);
  head[0] = Code.commit;
  head.writeUInt32LE(checks.length, 4);
  head.writeUInt32LE(body.length, 8);
  return Buffer.concat([head, body]);
}

export interface Origin {
  readonly identity: string;
  readonly starts: number;
  readonly nonce: number;
}

/** The payload of a data entry. */
export function payload(origin: Origin, sequence: number, commands: number, ...operations: Buffer[]): Buffer {
  const head = Buffer.alloc(40);
  head.write(origin.identity.padEnd(16, '.'), 'latin1');
  head.writeUInt32LE(origin.starts, 16);
  head.writeUInt32LE(origin.nonce, 20);
  head.writeBigUInt64LE(BigInt(sequence), 24);
  head.writeUInt32LE(commands, 32);
  return Buffer.concat([head, ...operations]);
}

/** The payload of a config entry that sets these limits, one after the other. */
export function config(...limits: number[]): Buffer {
  const count = Buffer.alloc(4);
  count.writeUInt32LE(limits.length);
  return Buffer.concat([
    count,
    ...limits.map((limit) => {
      const lengths = Buffer.from([5, 0, 0, 0, 8, 0, 0, 0]);
      const value = Buffer.alloc(8);
      value.writeBigUInt64LE(BigInt(limit));
      return padded(lengths, bytesOf('limit'), value);
    }),
  ]);
}

export const EntryType = { noop: 0, data: 1, config: 2, round: 3 } as const;

/** A whole record; its checksums are not the kernel's business and are left out. */
export function record(index: number, type: number, body: Uint8Array, logTime = 0): Buffer {
  const head = Buffer.alloc(64);
  head.writeUInt32LE(0x31454c44);
  head.writeBigUInt64LE(BigInt(index), 8);
  head.writeBigUInt64LE(1n, 16);
  head.writeBigUInt64LE(BigInt(logTime), 24);
  head.writeUInt32LE(body.length, 40);
  head[48] = type;
  head[49] = 1;
  return Buffer.concat([head, body]);
}

export interface Statistics {
  readonly revision: number;
  readonly applied: number;
  readonly keys: number;
  readonly logical: number;
  readonly limit: number;
  readonly used: number;
  readonly reserved: number;
  readonly checkpoint: number;
  readonly checked: number;
  readonly commands: number;
  readonly hash: bigint;
  readonly checkpointHash: bigint;
}

/** The state half of a kernel, without a front. */
export class TestKernel {
  readonly kernel: Kernel;
  /** Where tests put what they give to the kernel: the second half of the region for staged records. */
  readonly at: number;
  private readonly outputBlocks: number;

  constructor(build: Build, seed = 1, maximumPages = 0, arenas?: ArenaOptions) {
    this.kernel = loadKernel({ build, seed: new Uint8Array(16).fill(seed), maximumPages, arenas });
    this.at = this.kernel.constant('STAGE_BASE') + this.kernel.constant('STAGE_SIZE') / 2;
    this.call('limitReads', 8 << 20);
    this.run(get('nothing'));
    this.outputBlocks = this.call('usedBlocks') - this.nodes;
  }

  /** Records that take memory, visible or not: blocks except those of outcomes and of the index of keys. */
  get records(): number {
    return this.call('usedBlocks') - this.outputBlocks - this.nodes;
  }

  /** Nodes of the index of keys. */
  get nodes(): number {
    return this.word('ORDER_STATE', 'OR_LEAVES') + this.word('ORDER_STATE', 'OR_INNER');
  }

  call(name: string, ...args: number[]): number {
    return Reflect.get(this.kernel.exports, name)(...args);
  }

  /** For functions that take or return 64 bits. */
  call64(name: string, ...args: (number | bigint)[]): bigint {
    return Reflect.get(this.kernel.exports, name)(...args);
  }

  word(constant: string, offset: string): number {
    const at = this.kernel.constant(constant) + this.kernel.constant(offset);
    return this.kernel.wordsTo(at + 4)[at >>> 2]!;
  }

  put(bytes: Uint8Array, offset = 0): number {
    if (this.word('APPLY_STATE', 'AP_NEXT') > this.at) throw new Error('staged records are there');
    this.kernel.bytesTo(this.at + offset + bytes.length).set(bytes, this.at + offset);
    return this.at + offset;
  }

  /** Runs operations. Returns the outcome and each command's result: an integer or value as text, otherwise empty. */
  run(...operations: Buffer[]): { outcome: number; lines: string[] } {
    const bytes = Buffer.concat(operations);
    const outcome = this.call('run', this.put(bytes), bytes.length);
    const stream = this.kernel.constant('FOR_CALLER');
    const lines: string[] = [];
    for (let at = 0; outcome === Run.done; this.call('outcomesRead', stream, this.call('afterOutcome', at))) {
      at = this.call('nextOutcome', stream) >>> 0;
      if (at === 0) break;
      lines.push(this.show(at));
    }
    return { outcome, lines };
  }

  /** Shows the outcome at this address (assembly/apply/outcomes.ts). */
  private show(at: number): string {
    const [u8, u32] = [this.kernel.bytesTo(at + 12), this.kernel.wordsTo(at + 12)];
    const kind = u8[at + 2];
    const [low, high] = [u32[(at >>> 2) + 1]!, u32[(at >>> 2) + 2]!];
    if (kind === this.kernel.constant('INTEGER'))
      return `(integer) ${BigInt.asIntN(64, (BigInt(high) << 32n) | BigInt(low))}`;
    if (kind !== this.kernel.constant('BYTES_AT')) return '';
    return `"${this.text(high, low)}"`;
  }

  /** Bytes of the memory as characters. */
  text(at: number, length: number): string {
    return Buffer.from(this.kernel.bytesTo(at + length).buffer, at, length).toString('latin1');
  }

  /** Stages a record; false when there is no free space. */
  stage(bytes: Uint8Array): boolean {
    const at = this.call('stageSpace', bytes.length) >>> 0;
    if (at === 0) return false;
    this.kernel.u8.set(bytes, at);
    this.call('stageRecord', bytes.length);
    return true;
  }

  /** Applies all that is staged, and frees old versions; the last outcome and the number of slices. */
  applyAll(): { outcome: number; slices: number } {
    for (let slices = 1; ; slices++) {
      const outcome = this.call('apply');
      if (outcome === 1) continue;
      while (this.call('reclaim', 4_096) !== 0);
      return { outcome, slices };
    }
  }

  pin(): bigint {
    return this.call64('pin');
  }
  unpin(revision: bigint): void {
    this.call64('unpin', revision);
  }
  get published(): bigint {
    return this.call64('published');
  }

  /** The value of a key as of a revision, or undefined if it is absent. */
  getAt(key: string, revision: bigint, time = 0n): string | undefined {
    const at = this.put(bytesOf(key));
    return this.valueOf(Number(this.call64('findAt', at, key.length, 0, revision, time)));
  }
  getCurrent(key: string): string | undefined {
    return this.valueOf(this.call('findCurrent', this.put(bytesOf(key)), key.length, 0));
  }
  /** The revision of a key's newest record, or 0 if it is absent. */
  revisionOf(key: string): number {
    const found = this.call('findCurrent', this.put(bytesOf(key)), key.length, 0) >>> 0;
    return found === 0 ? 0 : Number(this.call64('recRevision', found));
  }

  private valueOf(found: number): string | undefined {
    const at = found >>> 0;
    if (at === 0) return undefined;
    return this.text(this.call('recValue', at) >>> 0, this.call('recValueLen', at));
  }

  /** All records at a revision, listed in pages; between two of them `between` is called. */
  scan(revision: bigint, between = () => {}): [string, string][] {
    const base = this.kernel.constant('SCAN_BASE');
    const maximum = this.kernel.constant('SCAN_SIZE') / 4;
    const end = 1n << 36n;
    const found: [string, string][] = [];
    for (let tag = 0n; tag < end; between()) {
      const granule = this.call64('granule');
      const next = tag - (tag % granule) + 4_096n * granule;
      const to = next < end ? next : end;
      const listed = this.call64('listRange', tag, to, base, 0, maximum);
      const n = this.call64('keepVisible', base, listed, revision, 0n, 0);
      for (const at of this.kernel.u32.slice(base >>> 2, (base >>> 2) + Number(n))) {
        found.push([this.text(this.call('recKey', at) >>> 0, this.call('recKeyLen', at)), this.valueOf(at)!]);
      }
      tag = to;
    }
    return found;
  }

  stats(): Statistics {
    const at = this.call('stats') >>> 3;
    const numbers = this.kernel.f64.slice(at, at + 10);
    const hashes = new BigUint64Array(this.kernel.f64.slice(at + 10, at + 12).buffer);
    const [revision, applied, keys, logical, limit, used, reserved, checkpoint, checked, commands] = numbers;
    return {
      revision: revision!,
      applied: applied!,
      keys: keys!,
      logical: logical!,
      limit: limit!,
      used: used!,
      reserved: reserved!,
      checkpoint: checkpoint!,
      checked: checked!,
      commands: commands!,
      hash: hashes[0]!,
      checkpointHash: hashes[1]!,
    };
  }
}

/** A small deterministic random number generator. */
export class Dice {
  private state: number;
  constructor(seed: number) {
    this.state = seed;
  }
  below(n: number): number {
    this.state = (Math.imul(this.state, 1_664_525) + 1_013_904_223) >>> 0;
    return Math.floor((this.state / 2 ** 32) * n);
  }
}

/** A snapshot that a kernel writes, a chunk at a time. */
export class Snapshot {
  running = true;
  private readonly kernel: TestKernel;
  readonly chunks: Uint8Array[] = [];

  constructor(kernel: TestKernel) {
    this.kernel = kernel;
    kernel.call('snapshotBegin');
  }

  /** Writes the next chunk, of about this many bytes. Ends the snapshot after the last one. */
  step(maximum: number): void {
    if (!this.running) return;
    const bytes = this.kernel.call('snapshotPick', maximum) >>> 0;
    if (bytes === 0xffff_ffff) {
      this.running = false;
      this.kernel.call('snapshotEnd');
      return;
    }
    const window = this.kernel.kernel.constant('SNAPSHOT_WINDOW');
    for (let at = 0; at < bytes; ) {
      const copied = this.kernel.call('snapshotCopy');
      this.chunks.push(this.kernel.kernel.u8.slice(window, window + copied));
      at += copied;
    }
  }

  /** Finishes the snapshot, and returns all user keys and values in it. */
  rest(): Map<string, string> {
    while (this.running) this.step(50_000);
    return contents(this.chunks);
  }
}

/** Users' keys and pages in chunks, with their values. */
export function contents(chunks: readonly Uint8Array[]): Map<string, string> {
  const found = new Map<string, string>();
  const all = Buffer.concat(chunks);
  for (let at = 0; at < all.length; ) {
    const [word, value] = [all.readUInt32LE(at), all.readUInt32LE(at + 4)];
    const key = keyLengthIn(word);
    const text = all.toString('latin1', at + 24, at + 24 + key + value);
    if (word >>> 31 === 0) found.set(text.slice(0, key), text.slice(key));
    at += 24 + Math.ceil((key + value) / 4) * 4;
  }
  return found;
}

/** The state hash of one record, from docs/internals/formats.md alone. */
export function stateHash(key: string, value: string, revision: bigint, system: boolean, deadline = 0n): bigint {
  const [p1, p2, p3, p4, p5] = [0x9e3779b1, 0x85ebca77, 0xc2b2ae3d, 0x27d4eb2f, 0x165667b1];
  const rotl = (x: number, n: number) => ((x << n) | (x >>> (32 - n))) >>> 0;
  const avalanche = (x: number) => {
    let h = (x ^ (x >>> 15)) >>> 0;
    h = Math.imul(h, p2) >>> 0;
    h = (h ^ (h >>> 13)) >>> 0;
    h = Math.imul(h, p3) >>> 0;
    return (h ^ (h >>> 16)) >>> 0;
  };
  const data = bytesOf(key + value);
  const blocks = Buffer.concat([data, Buffer.alloc((16 - (data.length & 15)) & 15), Buffer.alloc(16)]);
  blocks.writeBigUInt64LE(revision, blocks.length - 16);
  blocks.writeBigUInt64LE(deadline, blocks.length - 8);
  const v = [p1 + p2 + key.length, (p2 ^ value.length) >>> 0, p3 + (system ? 1 : 0), p4].map((x) => x >>> 0);
  for (let at = 0; at < blocks.length; at += 16) {
    for (let i = 0; i < 4; i++) {
      const mixed = (v[i]! + Math.imul(blocks.readUInt32LE(at + 4 * i), p2)) >>> 0;
      v[i] = Math.imul(rotl(mixed, 13), p1) >>> 0;
    }
  }
  const [v1, v2, v3, v4] = v as [number, number, number, number];
  const lo = avalanche((rotl(v1, 1) + rotl(v2, 7) + rotl(v3, 12) + rotl(v4, 18)) >>> 0);
  const hi = avalanche((Math.imul((v1 ^ rotl(v3, 17)) >>> 0, p4) + Math.imul((v2 ^ rotl(v4, 11)) >>> 0, p5)) >>> 0);
  return (BigInt(hi) << 32n) | BigInt(lo);
}

/** Logical size of a record, from docs/internals/formats.md alone. */
export function logicalSize(key: string, value: string): number {
  const n = 40 + key.length + value.length;
  const up = (step: number) => Math.ceil(n / step) * step;
  if (n <= 512) return up(16) + 16;
  if (n > 32_768) return up(65_536) + 16;
  return up(2 ** Math.floor(Math.log2(n - 1)) / 8) + 16;
}
