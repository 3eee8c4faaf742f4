/**
 * Payloads of entries as any peer could send them, and a second reading of docs/internals/formats.md, that shares
 * nothing with the stores: logical sizes and the state hash.
 */
import { bytesOf } from './harness.js';

export interface TestOrigin {
  readonly identity: number;
  readonly starts: number;
  readonly nonce: number;
}

export const peer: TestOrigin = { identity: 99, starts: 1, nonce: 5 };

export function u32(...values: number[]): Uint8Array {
  // A DataView would move these few bytes out of V8's heap, which takes a microsecond.
  const bytes = new Uint8Array(4 * values.length);
  for (let at = 0; at < bytes.length; at++) bytes[at] = values[at >> 2]! >>> (8 * (at & 3));
  return bytes;
}

export function join(...parts: readonly Uint8Array[]): Uint8Array {
  return joinAll(parts);
}

/** Joins more parts than a call can take as arguments. */
export function joinAll(parts: readonly Uint8Array[]): Uint8Array {
  const bytes = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let at = 0;
  for (const part of parts) {
    bytes.set(part, at);
    at += part.length;
  }
  return bytes;
}

function padded(bytes: Uint8Array): Uint8Array {
  return join(bytes, new Uint8Array(-bytes.length & 3));
}

/** One operation; `value` as bytes or as text. */
export function operation(code: number, key: string, value: string | Uint8Array = '', flags = 0): Buffer {
  const bytes = Buffer.allocUnsafe(12 + ((key.length + value.length + 3) & -4)).fill(0);
  bytes.writeUInt32LE(code | (flags << 8), 0);
  bytes.writeUInt32LE(key.length, 4);
  bytes.writeUInt32LE(value.length, 8);
  bytes.write(key, 12, 'latin1');
  if (typeof value === 'string') bytes.write(value, 12 + key.length, 'latin1');
  else bytes.set(value, 12 + key.length);
  return bytes;
}

export const set = (key: string, value: string, flags = 0) => operation(1, key, value, flags);
export const del = (key: string, more = false) => operation(2, key, '', more ? 4 : 0);
/** A SET with a time to live. */
export const setFor = (key: string, value: string, ms: number, flags = 0) =>
  join(set(key, value, flags | 8), u64(BigInt(ms)));
export const persist = (key: string) => operation(6, key);
export const get = (key: string) => operation(16, key);
export const cas = (key: string, expected: string, value: string) =>
  operation(4, key, join(u32(expected.length), bytesOf(expected + value)));

export function incr(key: string, by: bigint): Uint8Array {
  const value = new Uint8Array(8);
  new DataView(value.buffer).setBigInt64(0, by, true);
  return operation(3, key, value);
}

export interface Check {
  readonly key: string;
  readonly revision: number;
}

export function commit(checks: readonly Check[], ...operations: readonly Uint8Array[]): Uint8Array {
  const encoded = checks.map(({ key, revision }) => join(u32(key.length, revision, 0), padded(bytesOf(key))));
  const body = join(joinAll(encoded), ...operations);
  return join(u32(5, checks.length, body.length), body);
}

export interface Range {
  readonly from: string;
  readonly to: string;
  readonly keys: readonly { readonly key: string; readonly revision?: number }[];
  readonly values?: boolean;
  readonly seed?: bigint;
  /** The number of keys to state, if not that of `keys`. */
  readonly number?: number;
}

/** A RANGE (docs/internals/formats.md, "Ranges"). */
export function range({ from, to, keys, values = false, seed = 0x1234_5678_9abcn, number = keys.length }: Range) {
  const hashes = keys.map(({ key, revision = 0 }) =>
    referenceHash({
      key: bytesOf(key),
      value: bytesOf(''),
      revision: values ? revision : 0,
      deadline: Number(seed),
    }),
  );
  const sum = hashes.reduce((total, hash) => total + hash, 0n);
  const value = join(u64(seed), u64(BigInt.asUintN(64, sum)), u32(number, values ? 1 : 0), bytesOf(to));
  return operation(11, from, value);
}

/** A number of a session or sequence, as a key's characters. */
function number(value: number): string {
  return Buffer.from(u64(BigInt(value))).toString('latin1');
}

/** SESSION without a number, or with one. */
export const session = (of?: number) => operation(7, of === undefined ? '' : number(of));
/** What stands in front of the operations of a sequenced command. */
export const seq = (of: number, sequence: number, from = 0, isOrdered = false) =>
  operation(8, number(of), join(u64(BigInt(sequence)), u64(BigInt(from))), isOrdered ? 1 : 0);
export const closeSession = (of: number) => operation(7, number(of), '', 1);
export const fence = () => operation(9, '');

/** The system record of a session: `answers` as bytes, in characters. */
export function sessionRecord(
  of: number,
  lowest: number,
  answers: string,
  revision: number,
  deadline: number,
): ReferenceRecord {
  return {
    key: bytesOf(`s${number(of)}`),
    value: bytesOf(number(lowest) + answers),
    revision,
    system: true,
    deadline,
  };
}

/** The payload of a data entry. */
export function dataPayload(
  origin: TestOrigin,
  sequence: number,
  commands: number,
  ...operations: readonly Uint8Array[]
): Uint8Array {
  const identity = new Uint8Array(16).fill(origin.identity);
  return join(identity, u32(origin.starts, origin.nonce, sequence, 0, commands, 0), ...operations);
}

export function configPayload(...records: readonly { readonly key: string; readonly value: Uint8Array }[]): Uint8Array {
  const encoded = records.map(({ key, value }) =>
    join(u32(key.length, value.length), padded(join(bytesOf(key), value))),
  );
  return join(u32(records.length), ...encoded);
}

export function u64(value: bigint): Uint8Array {
  return u32(Number(value & 0xffff_ffffn), Number(value >> 32n));
}

/** docs/internals/formats.md, "Logical size, and the memory limit". */
export function referenceSize(keyLength: number, valueLength: number): number {
  const n = 40 + keyLength + valueLength;
  let step = 16;
  if (n > 512) step = n > 32_768 ? 65_536 : 2 ** Math.floor(Math.log2(n - 1)) / 8;
  return Math.ceil(n / step) * step + 16;
}

const [P1, P2, P3, P4, P5] = [0x9e3779b1, 0x85ebca77, 0xc2b2ae3d, 0x27d4eb2f, 0x165667b1] as const;

/** This function and the next two compute modulo 2^32. */
const rotl = (x: number, by: number): number => (x << by) | (x >>> (32 - by));

function avalanche(x: number): bigint {
  let h = Math.imul(x ^ (x >>> 15), P2);
  h = Math.imul(h ^ (h >>> 13), P3);
  return BigInt((h ^ (h >>> 16)) >>> 0);
}

export interface ReferenceRecord {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly revision: number;
  readonly system?: boolean;
  /** The kind of a head or a page. */
  readonly kind?: number;
  readonly deadline?: number;
}

/** docs/internals/formats.md, "State hash": of one record. */
export function referenceHash(record: ReferenceRecord): bigint {
  const { key, value, revision, system = false, kind = system ? 1 : 0, deadline = 0 } = record;
  const filled = Buffer.allocUnsafe(Math.ceil((key.length + value.length) / 16) * 16 + 16).fill(0);
  filled.set(key);
  filled.set(value, key.length);
  filled.writeBigUInt64LE(BigInt(revision), filled.length - 16);
  filled.writeBigUInt64LE(BigInt(deadline), filled.length - 8);
  const v = [P1 + P2 + key.length, P2 ^ value.length, P3 + kind, P4];
  for (let at = 0; at < filled.length; at += 4) {
    const i = (at / 4) % 4;
    v[i] = Math.imul(rotl(v[i]! + Math.imul(filled.readInt32LE(at), P2), 13), P1);
  }
  const lo = avalanche(rotl(v[0]!, 1) + rotl(v[1]!, 7) + rotl(v[2]!, 12) + rotl(v[3]!, 18));
  const hi = avalanche(Math.imul(v[0]! ^ rotl(v[2]!, 17), P4) + Math.imul(v[1]! ^ rotl(v[3]!, 11), P5));
  return (hi << 32n) | lo;
}

/** The state hash of these records, as 16 digits. */
export function referenceState(records: readonly ReferenceRecord[]): string {
  const sum = records.reduce((total, record) => total + referenceHash(record), 0n);
  return BigInt.asUintN(64, sum).toString(16).padStart(16, '0');
}

/** The system record of an origin. */
export function originRecord(origin: TestOrigin, sequence: number, revision: number): ReferenceRecord {
  const key = join(bytesOf('o'), new Uint8Array(16).fill(origin.identity));
  const value = join(u32(origin.starts, origin.nonce), u64(BigInt(sequence)));
  return { key, value, revision, system: true };
}
