/**
 * The record of a session, as a Latin-1 string: which sequences have been answered, and how (docs/internals/formats.md,
 * "Sessions"). The leader uses `SessionRecord` to deduplicate SEQ commands in rounds, and the twin uses it for data
 * entries. assembly/apply/operations/sessions.ts explains the reasons for the rules.
 *
 * All of a session's answers, at most 256, share one record. Separate records would double each write, and would have
 * to be deleted one by one. A session's number is the revision of its registration.
 */
import { defaultLimits, logicalSize, type Sequenced } from './store.js';
import { Texts } from './texts.js';

/** The longest reply that a record keeps, in bytes. */
export const MAX_KEPT_REPLY = 1_024;
/**
 * Replies up to this length are always stored, as they are no larger than a conflict answer. Longer replies are "long".
 */
const SHORT_REPLY_BYTES = 63;
/** Limit for the total bytes of long replies in a session record, because every sequenced command copies the record. */
const MAX_LONG_REPLY_BYTES = 16_384;
const PREFIX = 's';
const KEY_BYTES = 9;
/** Size of each header field of a session record: the lowest unacknowledged sequence, and the owner id. */
const NUMBER_BYTES = 8;
/** Flag in the last byte of the lowest sequence number: an owner field follows. */
const HAS_OWNER = 0x80;
/** Stored answers lie less than this far above the lowest unanswered sequence, so the distance fits in one byte. */
const WINDOW = 256;
const TWO_32 = 4_294_967_296;
/** An error message quotes at most this many bytes of a key. */
export const QUOTED_KEY_BYTES = 64;
/** Size of a stored answer's header: the sequence offset and the outcome code. */
const ANSWER_BYTES = 2;
/** Size of a stored ATOMIC answer: the revision (8 bytes) and the number of deleted keys (4 bytes). */
export const WRITTEN_DATA_BYTES = 12;
/** Maximum data bytes in a stored COMMIT answer, and in a stored integer answer. */
export const MAX_COMMIT_DATA = 1 + QUOTED_KEY_BYTES;
export const INTEGER_DATA_BYTES = 8;
/** Size of the length prefix of a stored reply line. */
const LINE_HEAD_BYTES = 2;

/** Codes of stored replies that need no further data, keyed by the name of the reply message. */
export const PlainOutcome = {
  ok: 0,
  nil: 1,
  notInteger: 3,
  overflow: 4,
  outOfMemory: 5,
  fenced: 8,
  valueGrown: 9,
  valuesCarried: 10,
  replyLost: 14,
  wrongType: 15,
  tooManyKeys: 16,
} as const;
export const plainOutcomeNames = Object.keys(PlainOutcome) as (keyof typeof PlainOutcome)[];
/** Codes of stored replies that are followed by `StoredReply.data`. */
export const Outcome = { integer: 2, conflict: 6, conflictLong: 7, written: 11, failed: 12, line: 13 } as const;

/** A reply in the form in which a session record stores it. */
export interface StoredReply {
  readonly outcome: number;
  /**
   * The data after the outcome: an integer, the numbers in the reply to an ATOMIC, or the key of a conflict. Reply
   * lines, and keys of at most 64 bytes, are stored with a length prefix.
   */
  readonly data: string;
}

const lostReply: StoredReply = { outcome: PlainOutcome.replyLost, data: '' };
const defaultTexts = new Texts(defaultLimits);

/** The key of a session's system record. */
export function sessionKey(number: number): string {
  return PREFIX + u64(number);
}

/** The logical size of a session whose record has `bytes` bytes. */
export function sessionSize(bytes: number): number {
  return logicalSize(KEY_BYTES, bytes);
}

/**
 * Returns the reply line for a command that must not be executed: an error, or its stored earlier reply. Returns
 * undefined if it should be executed. `record` is undefined if the session is not live.
 */
export function replyWithoutExecuting(
  record: SessionRecord | undefined,
  command: Sequenced,
  texts = defaultTexts,
): string | undefined {
  if (record === undefined) return texts.number('sessionUnknown', command.session);
  const { sequence } = command;
  const lowest = Math.max(record.lowest, command.lowest);
  if (sequence < lowest) return texts.number('sessionAnswered', sequence);
  if (sequence - lowest >= WINDOW) return texts.number('sessionWindow', sequence);
  const answer = record.answerTo(sequence);
  if (answer !== undefined) return lineOf(answer, texts);
  const isInOrder = !command.ordered || sequence === lowest || record.answerTo(sequence - 1) !== undefined;
  return isInOrder ? undefined : texts.number('sessionOrder', sequence);
}

export const parseSession = (value: string | undefined): SessionRecord | undefined =>
  value === undefined ? undefined : new SessionRecord(value);

/**
 * A parsed session record. Handling a command touches only the answers that the command acknowledges. Commands must
 * have passed `replyWithoutExecuting`. Only `add` changes the record.
 */
export class SessionRecord {
  #lowest: number;
  readonly #owner: number;
  /** The stored replies, indexed by sequence number minus `#lowest`. */
  readonly #answers: (StoredReply | undefined)[] = [];
  #bytes: number;
  #longBytes = 0;

  constructor(value: string) {
    this.#lowest = lowestOf(value);
    this.#owner = ownerOf(value);
    this.#bytes = value.length;
    for (let at = headBytes(value); at < value.length; ) {
      const outcome = value.charCodeAt(at + 1);
      const end = at + ANSWER_BYTES + dataBytes(value, at + ANSWER_BYTES, outcome);
      const answer = { outcome, data: value.slice(at + ANSWER_BYTES, end) };
      this.#answers[value.charCodeAt(at)] = answer;
      this.#longBytes += longBytesOf(answer);
      at = end;
    }
  }

  /** The client has acknowledged all sequences below this one. */
  get lowest(): number {
    return this.#lowest;
  }

  /** The length of the encoded record. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The total length of the stored replies that exceed SHORT_REPLY_BYTES. */
  get longBytes(): number {
    return this.#longBytes;
  }

  answerTo(sequence: number): StoredReply | undefined {
    return this.#answers[sequence - this.#lowest];
  }

  /**
   * Converts a reply line (without its newline) to the stored form. The reply is marked as lost if it exceeds
   * MAX_KEPT_REPLY or the record has no room.
   */
  answerFor(command: Sequenced, line: string): StoredReply {
    if (line.length > MAX_KEPT_REPLY) return lostReply;
    const answer = { outcome: Outcome.line, data: String.fromCharCode(line.length & 255, line.length >> 8) + line };
    return this.#longBytesWith(command, answer) <= MAX_LONG_REPLY_BYTES ? answer : lostReply;
  }

  /** The value of `bytes` after adding an answer with `dataBytes` after its outcome. */
  bytesWith(command: Sequenced, dataBytes: number): number {
    return this.#bytes - this.#sumAcknowledged(command, bytesOf) + ANSWER_BYTES + dataBytes;
  }

  /** Stores a command's answer, and drops the answers that the command acknowledges. */
  add(command: Sequenced, answer: StoredReply): void {
    this.#bytes = this.bytesWith(command, answer.data.length);
    this.#longBytes = this.#longBytesWith(command, answer);
    if (command.lowest > this.#lowest) {
      this.#answers.splice(0, command.lowest - this.#lowest);
      this.#lowest = command.lowest;
    }
    this.#answers[command.sequence - this.#lowest] = answer;
  }

  encode(): string {
    let value = encodeSessionHead(this.#lowest, this.#owner);
    this.#answers.forEach((answer, sequenceOffset) => {
      if (answer) value += String.fromCharCode(sequenceOffset, answer.outcome) + answer.data;
    });
    return value;
  }

  #longBytesWith(command: Sequenced, answer: StoredReply): number {
    return this.#longBytes - this.#sumAcknowledged(command, longBytesOf) + longBytesOf(answer);
  }

  #sumAcknowledged({ lowest }: Sequenced, sizeOf: (answer: StoredReply) => number): number {
    const end = Math.min(lowest - this.#lowest, this.#answers.length);
    let sum = 0;
    for (let sequenceOffset = 0; sequenceOffset < end; sequenceOffset++) {
      const answer = this.#answers[sequenceOffset];
      if (answer) sum += sizeOf(answer);
    }
    return sum;
  }
}

const bytesOf = ({ data }: StoredReply): number => ANSWER_BYTES + data.length;

function longBytesOf({ outcome, data }: StoredReply): number {
  const length = data.length - LINE_HEAD_BYTES;
  return outcome === Outcome.line && length > SHORT_REPLY_BYTES ? length : 0;
}

function lineOf({ outcome, data }: StoredReply, texts: Texts): string {
  if (outcome === Outcome.integer) return `(integer) ${Buffer.from(data, 'latin1').readBigInt64LE()}`;
  if (outcome === Outcome.line) return data.slice(LINE_HEAD_BYTES);
  const bytes = Buffer.from(data, 'latin1');
  if (outcome === Outcome.failed) return `{"failed":${bytes.readBigInt64LE()}}`;
  if (outcome === Outcome.written) return `{"revision":${bytes.readBigInt64LE()},"deleted":${bytes.readUInt32LE(8)}}`;
  if (outcome === Outcome.conflict) return texts.arg('conflict', data.slice(1));
  // Append a byte, so that the error message shows the key as truncated.
  if (outcome === Outcome.conflictLong) return texts.arg('conflict', `${data} `);
  return texts.fixed[plainOutcomeNames.find((name) => PlainOutcome[name] === outcome) ?? 'fenced'];
}

/** Whether a system record's key is the key of a session. */
export function isSessionKey(key: string): boolean {
  return key.length === KEY_BYTES && key[0] === PREFIX;
}

/** Whether a session's key and value, from a snapshot or a round, are well-formed. */
export function isValidSession(key: string, value: string): boolean {
  if (!isSessionKey(key) || value.length < headBytes(value)) return false;
  if (!isSessionNumber(readU64(key, 1)) || !isSessionNumber(lowestOf(value))) return false;
  if (hasOwner(value) && !isSessionNumber(ownerOf(value))) return false;
  let minDistance = 0;
  for (let at = headBytes(value); at < value.length; ) {
    if (value.length - at < ANSWER_BYTES) return false;
    const sequenceOffset = value.charCodeAt(at);
    const outcome = value.charCodeAt(at + 1);
    if (sequenceOffset < minDistance || outcome > PlainOutcome.tooManyKeys) return false;
    at += ANSWER_BYTES;
    if (outcome === Outcome.conflict && !(value.charCodeAt(at) <= QUOTED_KEY_BYTES)) return false;
    if (outcome === Outcome.line && !(lineLength(value, at) <= MAX_KEPT_REPLY)) return false;
    at += dataBytes(value, at, outcome);
    if (at > value.length) return false;
    minDistance = sequenceOffset + 1;
  }
  return value.length <= MAX_LONG_REPLY_BYTES || new SessionRecord(value).longBytes <= MAX_LONG_REPLY_BYTES;
}

/** Whether a number is valid for a session or a sequence. */
export function isSessionNumber(number: number): boolean {
  return number >= 1 && number <= Number.MAX_SAFE_INTEGER;
}

const hasOwner = (value: string): boolean => (value.charCodeAt(7) & HAS_OWNER) !== 0;
const headBytes = (value: string): number => (hasOwner(value) ? 2 * NUMBER_BYTES : NUMBER_BYTES);
const ownerOf = (value: string): number => (hasOwner(value) ? readU64(value, NUMBER_BYTES) : 0);
const lowestOf = (value: string): number =>
  readU64(value.slice(0, 7) + String.fromCharCode(value.charCodeAt(7) & ~HAS_OWNER), 0);

/** Encodes the header of a session record. `owner` is 0 if the session has no owner. */
export function encodeSessionHead(lowest: number, owner: number): string {
  return owner === 0 ? u64(lowest) : u64(lowest).slice(0, 7) + String.fromCharCode(HAS_OWNER) + u64(owner);
}

const lineLength = (value: string, at: number): number => value.charCodeAt(at) + 256 * value.charCodeAt(at + 1);

function dataBytes(value: string, at: number, outcome: number): number {
  if (outcome === Outcome.integer || outcome === Outcome.failed) return INTEGER_DATA_BYTES;
  if (outcome === Outcome.written) return WRITTEN_DATA_BYTES;
  if (outcome === Outcome.conflict) return 1 + value.charCodeAt(at);
  if (outcome === Outcome.line) return LINE_HEAD_BYTES + lineLength(value, at);
  return outcome === Outcome.conflictLong ? QUOTED_KEY_BYTES : 0;
}

export function i64(value: bigint): string {
  const bytes = Buffer.alloc(8);
  bytes.writeBigInt64LE(value);
  return bytes.toString('latin1');
}

export function u64(value: number): string {
  return i64(BigInt(value));
}

function readU64(text: string, at: number): number {
  const bytes = Buffer.from(text.slice(at, at + 8), 'latin1');
  return bytes.readUInt32LE(4) * TWO_32 + bytes.readUInt32LE(0);
}
