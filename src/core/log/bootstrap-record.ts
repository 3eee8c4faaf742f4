/**
 * The bootstrap record says which cluster the directory belongs to. Its file, `founding`, is written durably once and
 * never changes.
 *
 * ```
 *  0  u32   magic 0x31464c44 ("DLF1")
 *  4  u32   CRC32C of all bytes from 8 on
 *  8  u32   format: 1
 * 12  u32   number of members
 * 16  16 B  cluster id
 * 32  16 B  identity of the directory that the file lies in
 * 48  members
 * ```
 *
 * Each member is `u32 id, u32 length of the address, 16 B directory identity`, then the address in UTF-8.
 */
import { equalBytes, getU32, putU32 } from '../../shared/base/bytes.js';
import { corrupt, type DataDir, join, readWhole, writeAtomically } from './files.js';
import { IDENTITY_BYTES } from './meta.js';
import type { BootstrapRecord, Crc32c } from './types.js';

export const BOOTSTRAP_FILE = 'founding';
export const BOOTSTRAP_MAGIC = 0x31464c44;
const BOOTSTRAP_FORMAT = 1;

/** Field offsets of the layout above. */
export const BootstrapOffset = {
  magic: 0,
  crc: 4,
  format: 8,
  count: 12,
  clusterId: 16,
  identity: 32,
  members: 48,
} as const;
const MEMBER_BYTES = 24;

type Member = BootstrapRecord['members'][number];

function checkIdentities(bootstrap: BootstrapRecord): void {
  const identities = [bootstrap.clusterId, ...bootstrap.members.map((member) => member.identity)];
  if (identities.some((identity) => identity.length !== IDENTITY_BYTES)) {
    throw new Error(`log: cluster id and directory identities have ${IDENTITY_BYTES} bytes`);
  }
}

export function encodeBootstrap(bootstrap: BootstrapRecord, identity: Uint8Array, crc32c: Crc32c): Uint8Array {
  checkIdentities(bootstrap);
  const addresses = bootstrap.members.map((member) => new TextEncoder().encode(member.address));
  const length = addresses.reduce<number>(
    (sum, address) => sum + MEMBER_BYTES + address.length,
    BootstrapOffset.members,
  );
  const bytes = new Uint8Array(length);
  putU32(bytes, BootstrapOffset.magic, BOOTSTRAP_MAGIC);
  putU32(bytes, BootstrapOffset.format, BOOTSTRAP_FORMAT);
  putU32(bytes, BootstrapOffset.count, bootstrap.members.length);
  bytes.set(bootstrap.clusterId, BootstrapOffset.clusterId);
  bytes.set(identity, BootstrapOffset.identity);
  let at: number = BootstrapOffset.members;
  for (const [i, member] of bootstrap.members.entries()) {
    const address = addresses[i]!;
    putU32(bytes, at, member.id);
    putU32(bytes, at + 4, address.length);
    bytes.set(member.identity, at + 8);
    bytes.set(address, at + MEMBER_BYTES);
    at += MEMBER_BYTES + address.length;
  }
  putU32(bytes, BootstrapOffset.crc, crc32c(bytes.subarray(8)));
  return bytes;
}

function readMembers(path: string, bytes: Uint8Array, count: number): Member[] {
  const members: Member[] = [];
  let at: number = BootstrapOffset.members;
  for (let i = 0; i < count; i++) {
    if (at + MEMBER_BYTES > bytes.length) throw corrupt(path, at, `it ends before member ${i + 1} of ${count}`);
    const end = at + MEMBER_BYTES + getU32(bytes, at + 4);
    if (end > bytes.length) throw corrupt(path, at, `the address of member ${i + 1} goes past the end`);
    members.push({
      id: getU32(bytes, at),
      identity: bytes.slice(at + 8, at + MEMBER_BYTES),
      address: new TextDecoder().decode(bytes.subarray(at + MEMBER_BYTES, end)),
    });
    at = end;
  }
  if (at !== bytes.length) throw corrupt(path, at, 'there are bytes after the last member');
  return members;
}

/** Reads and checks the bootstrap record. Returns undefined if there is none. Throws LogError `corrupt`. */
export function readBootstrap({ disk, directory, identity, crc32c }: DataDir): BootstrapRecord | undefined {
  const path = join(directory, BOOTSTRAP_FILE);
  const bytes = readWhole(disk, path);
  if (!bytes) return undefined;
  if (bytes.length < BootstrapOffset.members) throw corrupt(path, bytes.length, 'it is cut short');
  if (getU32(bytes, BootstrapOffset.magic) !== BOOTSTRAP_MAGIC) throw corrupt(path, 0, 'it does not begin with DLF1');
  if (crc32c(bytes.subarray(8)) >>> 0 !== getU32(bytes, BootstrapOffset.crc)) throw corrupt(path, 4, 'wrong CRC');
  if (getU32(bytes, BootstrapOffset.format) !== BOOTSTRAP_FORMAT) throw corrupt(path, 8, 'unknown format');
  const ownerIdentity = bytes.subarray(BootstrapOffset.identity, BootstrapOffset.members);
  if (!equalBytes(ownerIdentity, identity))
    throw corrupt(path, BootstrapOffset.identity, 'it was made for another directory');
  return {
    clusterId: bytes.slice(BootstrapOffset.clusterId, BootstrapOffset.identity),
    members: readMembers(path, bytes, getU32(bytes, BootstrapOffset.count)),
  };
}

export function writeBootstrap({ disk, directory, identity, crc32c }: DataDir, bootstrap: BootstrapRecord): void {
  writeAtomically(disk, directory, BOOTSTRAP_FILE, encodeBootstrap(bootstrap, identity, crc32c));
}
