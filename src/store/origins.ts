/** What both stores know of origins and their sequences (docs/internals/formats.md, "System records"). */

import { HEADER_BYTES, ORIGIN_BYTES, PAYLOAD_HEADER_BYTES } from '../format/format.js';
import type { Crc32c } from '../log/types.js';
import { type Batch, MAX_RECORD_BYTES, type Origin, type SealedEntry } from './store.js';

const STARTS_AT = 16;
const NONCE_AT = 20;
const COMMANDS_AT = HEADER_BYTES + 32;
const OPERATIONS_AT = HEADER_BYTES + PAYLOAD_HEADER_BYTES;

/** An origin as entries hold it. */
export function originBytes({ identity, starts, nonce }: Origin): Uint8Array {
  const bytes = Buffer.alloc(ORIGIN_BYTES);
  bytes.set(identity);
  bytes.writeUInt32LE(starts, STARTS_AT);
  bytes.writeUInt32LE(nonce, NONCE_AT);
  return bytes;
}

/** See `Store.sequenceOf`. `record` is the value of the system record of the origin's folder. */
export function lastSequence(record: Uint8Array | undefined, origin: Uint8Array): number {
  if (record === undefined) return 0;
  const last = new DataView(record.buffer, record.byteOffset);
  const own = new DataView(origin.buffer, origin.byteOffset);
  if (last.getBigUint64(0) === own.getBigUint64(STARTS_AT)) return Number(last.getBigUint64(8, true));
  return own.getUint32(STARTS_AT, true) > last.getUint32(0, true) ? 0 : Number.POSITIVE_INFINITY;
}

/** See `Store.sealOperations`. */
export function sealOperations(store: { sealBatch(): Batch; crc32c: Crc32c }, operations: Uint8Array): SealedEntry {
  const bytes = OPERATIONS_AT + operations.length;
  if (bytes > MAX_RECORD_BYTES) throw new RangeError(`a record has at most ${MAX_RECORD_BYTES} bytes, not ${bytes}`);
  const { origin, sequence } = store.sealBatch();
  const record = Buffer.alloc(bytes);
  record.set(origin, HEADER_BYTES);
  record.writeBigUInt64LE(BigInt(sequence), HEADER_BYTES + ORIGIN_BYTES);
  record.writeUInt32LE(1, COMMANDS_AT);
  record.set(operations, OPERATIONS_AT);
  return { sequence, record, payloadCrc: store.crc32c(record.subarray(HEADER_BYTES)) };
}
