/** Origin encoding and sequence lookup, shared by both stores (docs/internals/formats.md, "System records"). */

import { ORIGIN_BYTES } from '../../shared/base/format.js';
import type { Origin } from './store.js';

const STARTS_AT = 16;
const NONCE_AT = 20;

/** Encodes an origin as it is stored in entries. */
export function originBytes({ identity, starts, nonce }: Origin): Uint8Array {
  const bytes = Buffer.alloc(ORIGIN_BYTES);
  bytes.set(identity);
  bytes.writeUInt32LE(starts, STARTS_AT);
  bytes.writeUInt32LE(nonce, NONCE_AT);
  return bytes;
}

/** See `Store.sequenceOf`. `record` is the value of the system record of the origin's directory. */
export function lastSequence(record: Uint8Array | undefined, origin: Uint8Array): number {
  if (record === undefined) return 0;
  const recordView = new DataView(record.buffer, record.byteOffset);
  const originView = new DataView(origin.buffer, origin.byteOffset);
  if (recordView.getBigUint64(0) === originView.getBigUint64(STARTS_AT))
    return Number(recordView.getBigUint64(8, true));
  return originView.getUint32(STARTS_AT, true) > recordView.getUint32(0, true) ? 0 : Number.POSITIVE_INFINITY;
}
