/**
 * The metadata that a node stores with a snapshot's content. The log itself knows the index, term, log time and state
 * hash. This adds the rest of the store's state, the membership, and a nonce that identifies the snapshot.
 *
 * ```
 *  0  u32   format: 1
 *  4  u32   reserved: 0
 *  8  16 B  directory identity of the member that made it
 * 24  8 B   nonce: drawn for this snapshot
 * 32  u64   revision
 * 40  u64   users' keys
 * 48  u64   logical bytes
 * 56  u64   limit of logical bytes
 * 64  u64   index of the last checkpoint
 * 72  8 B   state hash at the checkpoint, as in the log's header
 * 80  u32   length of the record of the members
 * 84  u32   version in force (versions.ts)
 * 88  the record of the members (members.ts)
 * ```
 *
 * Members and version are those as of the snapshot's last entry. The content has them too, but the node needs them
 * before it loads the content: Raft must know the members, and the node must not load a version that it does not
 * support.
 */
import { getHash, getU32, getU64, putHash, putU32, putU64 } from '../../../shared/base/bytes.js';
import type { NewSnapshot } from '../../log/types.js';
import { membershipProblem } from '../../raft/membership.js';
import { isValidState, type SnapshotState } from '../../store/snapshot.js';
import { formatMembers, type Members, membershipOf, parseMembers } from '../membership/members.js';

const META_FORMAT = 1;
export const MetaOffset = {
  format: 0,
  reserved: 4,
  identity: 8,
  nonce: 24,
  revision: 32,
  keys: 40,
  logicalBytes: 48,
  limitBytes: 56,
  checkpoint: 64,
  checkpointHash: 72,
  membersBytes: 80,
  version: 84,
  members: 88,
} as const;
export const NONCE_BYTES = 8;

/** What a snapshot contains, besides the records. */
export interface SnapshotContents {
  readonly state: SnapshotState;
  readonly members: Members;
  readonly version: number;
}

/** Encodes a snapshot's metadata. `identity` has 16 bytes, and `nonce` has 8. */
export function encodeSnapshotMeta(contents: SnapshotContents, identity: Uint8Array, nonce: Uint8Array): Uint8Array {
  const { state } = contents;
  const members = formatMembers(contents.members);
  const bytes = new Uint8Array(MetaOffset.members + members.length);
  putU32(bytes, MetaOffset.format, META_FORMAT);
  bytes.set(identity, MetaOffset.identity);
  bytes.set(nonce, MetaOffset.nonce);
  const put = (at: number, value: number): void => putU64(bytes, at, 'node: state of a snapshot', value);
  put(MetaOffset.revision, state.revision);
  put(MetaOffset.keys, state.keys);
  put(MetaOffset.logicalBytes, state.logicalBytes);
  put(MetaOffset.limitBytes, state.limitBytes);
  put(MetaOffset.checkpoint, state.checkpoint.index);
  putHash(bytes, MetaOffset.checkpointHash, state.checkpoint.stateHash);
  putU32(bytes, MetaOffset.membersBytes, members.length);
  putU32(bytes, MetaOffset.version, contents.version);
  bytes.set(members, MetaOffset.members);
  return bytes;
}

/** Decodes untrusted metadata; undefined if `encodeSnapshotMeta` could not have written it. */
export function decodeSnapshotMeta(info: NewSnapshot): SnapshotContents | undefined {
  const { meta } = info;
  if (meta.length < MetaOffset.members) return undefined;
  const version = getU32(meta, MetaOffset.version);
  if (getU32(meta, MetaOffset.format) !== META_FORMAT || version === 0) return undefined;
  if (getU32(meta, MetaOffset.reserved) !== 0) return undefined;
  const state = {
    applied: info.index,
    revision: getU64(meta, MetaOffset.revision),
    stateHash: info.stateHash,
    keys: getU64(meta, MetaOffset.keys),
    logicalBytes: getU64(meta, MetaOffset.logicalBytes),
    limitBytes: getU64(meta, MetaOffset.limitBytes),
    logTimeMs: info.logTime,
    checkpoint: {
      index: getU64(meta, MetaOffset.checkpoint),
      stateHash: getHash(meta, MetaOffset.checkpointHash),
    },
  };
  const members = readMembers(meta);
  return members && isValidState(state) ? { state, members, version } : undefined;
}

function readMembers(meta: Uint8Array): Members | undefined {
  const record = meta.subarray(MetaOffset.members);
  if (getU32(meta, MetaOffset.membersBytes) !== record.length) return undefined;
  try {
    const members = parseMembers(record);
    const membership = membershipOf(members);
    return membership.voters.length > 0 && membershipProblem(membership) === undefined ? members : undefined;
  } catch {
    return undefined;
  }
}
