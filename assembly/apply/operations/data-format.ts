/**
 * What follows the head of an operation (docs/internals/formats.md). A class aligns its fields, so a 64-bit number at
 * an offset that is no multiple of 8 has a getter.
 */
import { Operation } from './step-format';

/** A check of a COMMIT. Its key and pad4 follow. */
@unmanaged
export class CommitCheck {
  keyLength: u32;

  get revision(): u64 {
    return load<u64>(changetype<usize>(this), 4);
  }
  set revision(revision: u64) {
    store<u64>(changetype<usize>(this), revision, 4);
  }
}

// @ts-ignore: decorator
@inline
export function asCheck(at: usize): CommitCheck {
  return changetype<CommitCheck>(at);
}

/** The start of the value of a RANGE. The key at which the range ends follows. */
@unmanaged
export class RangeData {
  seed: u64;
  hashSum: u64;
  keyCount: u32;
  withRevisions: u32; // 1: the sum covers the revisions of the keys
}

// @ts-ignore: decorator
@inline
export function asRangeData(at: usize): RangeData {
  return changetype<RangeData>(at);
}

/** A whole SESSION or SEQ. A SESSION has at most the first number. */
@unmanaged
export class SessionOperation extends Operation {
  /** The number of the session; in a SESSION that registers one, its owner. */
  get session(): u64 {
    return load<u64>(changetype<usize>(this), 12);
  }
  get sequence(): u64 {
    return load<u64>(changetype<usize>(this), 20);
  }
  /** The lowest sequence that the client may still ask for. */
  get lowest(): u64 {
    return load<u64>(changetype<usize>(this), 28);
  }
  /** The code of the operation after a SEQ. */
  get nextCode(): u8 {
    return load<u8>(changetype<usize>(this), 36);
  }
}

// @ts-ignore: decorator
@inline
export function asSessionOperation(at: usize): SessionOperation {
  return changetype<SessionOperation>(at);
}

/** The numbers of a SEQ without its head, as a front writes them. */
@unmanaged
export class SequenceData {
  session: u64;
  sequence: u64;
  lowest: u64;
}

// @ts-ignore: decorator
@inline
export function asSequenceData(at: usize): SequenceData {
  return changetype<SequenceData>(at);
}

/** The key of a session's record. */
@unmanaged
export class SessionKey {
  prefix: u8;

  get number(): u64 {
    return load<u64>(changetype<usize>(this), 1);
  }
  set number(number: u64) {
    store<u64>(changetype<usize>(this), number, 1);
  }
}

// @ts-ignore: decorator
@inline
export function asSessionKey(at: usize): SessionKey {
  return changetype<SessionKey>(at);
}
