/**
 * What the encoded operations of an entry would do (docs/formats.md, "Operation"). The node asks only while disks are
 * full, or keys are reserved.
 */
import {
  Effect,
  HEAD_BYTES,
  HEADER_BYTES,
  Op,
  OpFlag,
  PAYLOAD_HEADER_BYTES,
  pad4,
  TTL_BYTES,
} from '../format/format.js';
import { isRound, readRound } from './rounds.js';
import type { KeyTest } from './store.js';

/** The effects of a STEP that only checks, and of one that deletes. Neither has a time. */
const freeingEffects: ReadonlySet<number> = new Set([Effect.keep, Effect.delete]);
/** DEL, SESSION, SEQ and FENCE: a client needs the last three to delete exactly once. */
const deletionsAndSessions: ReadonlySet<number> = new Set([Op.del, Op.session, Op.seq, Op.fence]);
const deletions: ReadonlySet<number> = new Set([Op.del]);

/** Whether a sealed data entry or a round only deletes or manages sessions. False for a malformed entry. */
export function onlyDeletes(record: Uint8Array): boolean {
  if (isRound(record)) return readRound(record)?.onlyFrees === true;
  const view = new DataView(record.buffer, record.byteOffset, record.length);
  return onlyAllowed(deletionsAndSessions, view, HEADER_BYTES + PAYLOAD_HEADER_BYTES, record.length);
}

/** Whether every operation from `from` to `end` has an `allowed` code or is a COMMIT that only deletes. */
function onlyAllowed(allowed: ReadonlySet<number>, view: DataView, from: number, end: number): boolean {
  let at = from;
  while (at + HEAD_BYTES <= end) {
    const code = view.getUint8(at);
    const [keyBytes, valueBytes] = [view.getUint32(at + 4, true), view.getUint32(at + 8, true)];
    const body = at + HEAD_BYTES;
    if (code === Op.commit && allowed === deletionsAndSessions) {
      const isGuarded = view.getUint8(at + 1) === OpFlag.guard;
      at = body + valueBytes;
      if (at > end || (isGuarded && valueBytes < HEAD_BYTES)) return false;
      const checks = isGuarded ? afterOperation(view, body) : body;
      if (!onlyAllowed(deletions, view, skipChecks(view, checks, keyBytes, at), at)) return false;
    } else if (code === Op.step ? freeingEffects.has(view.getUint8(at + 3)) : allowed.has(code)) {
      at = afterOperation(view, at);
    } else return false;
  }
  return at === end;
}

/** The operations that have no key of a user, or only read it. */
const writesNoKey: ReadonlySet<number> = new Set([Op.session, Op.seq, Op.fence, Op.range]);

/** Whether a data entry wipes, or has a write to such a key. Its conditions need not hold. */
export function mayWrite(record: Uint8Array, isKey: KeyTest): boolean {
  const view = new DataView(record.buffer, record.byteOffset, record.length);
  for (let at = HEADER_BYTES + PAYLOAD_HEADER_BYTES; at + HEAD_BYTES <= record.length; ) {
    const [code, flags, effects] = [record[at]!, record[at + 1]!, record[at + 3]!];
    const [keyAt, keyBytes] = [at + HEAD_BYTES, view.getUint32(at + 4, true)];
    if (code === Op.commit) {
      // The operations of its body follow as if they were the entry's.
      const isGuarded = flags === OpFlag.guard && keyAt + HEAD_BYTES <= record.length;
      at = skipChecks(view, isGuarded ? afterOperation(view, keyAt) : keyAt, keyBytes, record.length);
      continue;
    }
    if (code === Op.step && effects === Effect.wipe) return true;
    const writes = code === Op.step ? effects !== 0 : !writesNoKey.has(code);
    if (writes && isKey(record, keyAt, Math.min(keyAt + keyBytes, record.length))) return true;
    at = afterOperation(view, at) + (flags & OpFlag.ttl ? TTL_BYTES : 0);
  }
  return false;
}

function afterOperation(view: DataView, at: number): number {
  return at + HEAD_BYTES + pad4(view.getUint32(at + 4, true) + view.getUint32(at + 8, true));
}

/** Returns the offset of a COMMIT's first operation, after its checks. */
function skipChecks(view: DataView, from: number, checks: number, end: number): number {
  let at = from;
  for (let i = 0; i < checks && at + HEAD_BYTES <= end; i++) at += HEAD_BYTES + pad4(view.getUint32(at, true));
  return at;
}
