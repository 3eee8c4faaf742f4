/**
 * Decides whether an entry only checks keys, deletes data or manages sessions, from its encoded operations
 * (docs/formats.md, "Operation"). The node asks only while disks are full.
 */
import { isRound, readRound } from './rounds.js';
import { HEADER_BYTES } from './store.js';

/** Bytes of the payload before the operations. */
const ORIGIN_BYTES = 40;
/** Bytes before the key of an operation or of a check. */
const HEAD_BYTES = 12;
const DEL = 2;
const COMMIT = 5;
const STEP = 10;
/** Flag of a COMMIT: a STEP comes before its checks. */
const GUARD = 128;
/** The effects of a STEP that only checks, and of one that deletes. Neither has a time. */
const freeingEffects: ReadonlySet<number> = new Set([0, 2]);
/** DEL, SESSION, SEQ and FENCE: a client needs the last three to delete exactly once. */
const deletionsAndSessions: ReadonlySet<number> = new Set([DEL, 7, 8, 9]);
const deletions: ReadonlySet<number> = new Set([DEL]);

/** Whether a sealed data entry or a round only deletes or manages sessions. False for a malformed entry. */
export function onlyDeletes(record: Uint8Array): boolean {
  if (isRound(record)) return readRound(record)?.onlyFrees === true;
  const view = new DataView(record.buffer, record.byteOffset, record.length);
  return onlyAllowed(deletionsAndSessions, view, HEADER_BYTES + ORIGIN_BYTES, record.length);
}

/** Whether every operation from `from` to `end` has an `allowed` code or is a COMMIT that only deletes. */
function onlyAllowed(allowed: ReadonlySet<number>, view: DataView, from: number, end: number): boolean {
  let at = from;
  while (at + HEAD_BYTES <= end) {
    const code = view.getUint8(at);
    const [keyBytes, valueBytes] = [view.getUint32(at + 4, true), view.getUint32(at + 8, true)];
    const body = at + HEAD_BYTES;
    if (code === COMMIT && allowed === deletionsAndSessions) {
      const isGuarded = view.getUint8(at + 1) === GUARD;
      at = body + valueBytes;
      if (at > end || (isGuarded && valueBytes < HEAD_BYTES)) return false;
      const checks = isGuarded ? afterOperation(view, body) : body;
      if (!onlyAllowed(deletions, view, skipChecks(view, checks, keyBytes, at), at)) return false;
    } else if (code === STEP ? freeingEffects.has(view.getUint8(at + 3)) : allowed.has(code)) {
      at = afterOperation(view, at);
    } else return false;
  }
  return at === end;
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

function pad4(bytes: number): number {
  return 4 * Math.ceil(bytes / 4);
}
