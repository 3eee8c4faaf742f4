/**
 * The codes, flags and sizes of the operations in a data entry (docs/internals/formats.md, "Operation" and "Steps").
 * The build generates the kernel's codes and flags from this file (scripts/numbers.mjs), which therefore imports
 * nothing.
 *
 * Invariant: released logs hold these numbers, so none of them changes. A new one needs a new data version.
 *
 * Caveat: the kernel has its own sizes and limits. test/core/kernel/layout.portable.test.ts compares them with these.
 */

/** Rounds up to a multiple of 4. It does not overflow, so a length need not be validated first. */
export function pad4(length: number): number {
  return length + (-length & 3);
}

/** Bytes reserved for the leader's header before every payload. */
export const HEADER_BYTES = 64;
/** Bytes of an origin: identity (16), starts (4), nonce (4). */
export const ORIGIN_BYTES = 24;
/** Bytes of a data entry's payload before its operations: origin (24), sequence (8), commands (4), reserved (4). */
export const PAYLOAD_HEADER_BYTES = 40;

/** Codes of operations. */
export const Op = {
  set: 1,
  del: 2,
  incr: 3,
  cas: 4,
  commit: 5,
  persist: 6,
  session: 7,
  seq: 8,
  fence: 9,
  step: 10,
  range: 11,
  author: 12,
  get: 16,
} as const;
/**
 * Flags of operations:
 * - `ttl`: a time field follows the SET or STEP.
 * - `keep`: the SET keeps the deadline of the record that it replaces.
 * - `keepType`: a SET in a COMMIT keeps the type of the record that it replaces.
 * - `list`: the COMMIT holds steps.
 * - `atomic`: the COMMIT holds one step, and replies as ATOMIC does.
 * - `guard`: the COMMIT begins with a condition.
 * - `ordered`: the SEQ requires that the previous sequence number has been decided.
 * - `close`: the SESSION ends its session.
 */
export const OpFlag = {
  nx: 1,
  xx: 2,
  more: 4,
  ttl: 8,
  keep: 16,
  keepType: 32,
  list: 32,
  atomic: 64,
  guard: 128,
  ordered: 1,
  close: 1,
} as const;
/**
 * Operations used only to replay a transaction (src/execution/executor/transactions/operations.ts), never in the log.
 */
export const ReplayOp = {
  guard: 32,
  check: 33,
  fields: 34,
  command: 35,
  exists: 36,
  hasFields: 37,
  fieldCount: 38,
  keepsIds: 39,
} as const;
export const ReplayLimit = {
  /** Beyond this size of a replay, reads check revisions. That bounds the work that reads add for the leader. */
  readBytes: 16 * 1024,
} as const;
/** Size of the TTL field, a u64 in milliseconds. */
export const TTL_BYTES = 8;
export const MAX_TTL_MS = 10_000_000_000_000;
export const MAX_PERSISTS = 64;
/** Largest number of SESSIONs and SEQs in an entry. */
export const MAX_SESSIONS = 1_024;
/** Size of the head of an operation or a check. */
export const HEAD_BYTES = 12;

/**
 * Codes of a STEP's conditions, effects and outcomes. `wipe` deletes all users' keys. `stamp` puts the revision of the
 * write as decimal digits, followed by the data.
 */
export const Condition = { none: 0, absent: 1, present: 2, equal: 3, different: 4, revision: 5 } as const;
export const DeadlineCondition = { none: 0, unset: 1, set: 2, later: 3, earlier: 4, setEarlier: 5 } as const;
export const Effect = { keep: 0, put: 1, delete: 2, add: 3, splice: 4, wipe: 5, stamp: 6 } as const;
export const DeadlineEffect = { keep: 0, clear: 1, ttl: 2, moment: 3, logTime: 4, firstTtl: 5 } as const;
export const Outcome = { status: 0, count: 1, integer: 2, length: 3, value: 4, timeLeft: 5, date: 6 } as const;

/** The value types of user records. A large string's record is a head record; its bytes are in pages. */
export const ValueType = { string: 0, list: 1, set: 2, zset: 3, hash: 4, stream: 5, largeString: 6 } as const;
export type ValueType = (typeof ValueType)[keyof typeof ValueType];

/** Heads and pages (docs/internals/formats.md, "Pages of collections"). The executor and the kernel both read them. */
export const PageFormat = {
  /** A collection's head record begins with the collection id. */
  idBytes: 8,
  /** Size of the fields after the id in a head with pages: next page number (u32), logical page bytes (u48). */
  stateBytes: 10,
  /** Keys and values longer than this are "large": they are stored separately, behind a page reference. */
  maxShortBytes: 253,
  /** Special values of a length byte: `endMark` ends the root in a head; `largeMark` flags a large key or value. */
  endMark: 254,
  largeMark: 255,
  /** Size of a page reference: page number (u32) and length (u24). Length 0 refers to the first page of a sequence. */
  referenceBytes: 7,
  /** Length of the prefix of a large key that is stored before its reference. It decides most comparisons. */
  prefixBytes: 32,
} as const;
