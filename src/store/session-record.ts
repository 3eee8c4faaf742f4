/**
 * The record of a session, as a Latin-1 string: which sequences have been answered, and how (docs/internals/formats.md,
 * "Sessions"). The leader decides the SEQs of a round with `repliedTo` and `withReply`, and the twin those of data
 * entries. assembly/apply/operations/sessions.ts explains the reasons for the rules.
 *
 * The answers of a session are one record, at most 256 of them. One record for each answer would turn each write into
 * two, and forgetting into deletions. A session's number is the revision of its registration.
 */
import { defaultLimits, logicalSize, type Sequenced } from './store.js';
import { Texts } from './texts.js';

/** The longest reply that a record keeps, in bytes. */
const MAX_KEPT_REPLY = 1_024;
/** A reply up to this length is always kept: it takes no more space than a conflict. Any other is long. */
const SHORT_REPLY = 63;
/** Limit for the bytes of all long replies in a record. Each SEQ of an entry copies the record, and reserves for it. */
const MAX_LONG_REPLIES = 16_384;
const PREFIX = 's';
const KEY_BYTES = 9;
/** Bytes of the lowest sequence, and of the owner. */
const NUMBER_BYTES = 8;
/** In the last byte of the lowest sequence: the owner follows. */
const HAS_OWNER = 0x80;
/**
 * Sequences with a stored answer are less than this above the lowest unanswered one: the distance is stored in one
 * byte.
 */
const WINDOW = 256;
const TWO_32 = 4_294_967_296;
/** Bytes of a key that a message quotes. */
export const QUOTED_KEY_BYTES = 64;
/** Bytes of an answer without the data after its outcome. */
const ANSWER_BYTES = 2;
/** Bytes of the revision and the deleted keys of an ATOMIC. */
export const WRITTEN_DATA = 12;
/** Maximum bytes after the outcome in the answer to a COMMIT, and in an answer that may be an integer. */
export const MAX_COMMIT_DATA = 1 + QUOTED_KEY_BYTES;
export const INTEGER_DATA = 8;
/** Bytes of the length in front of a line. */
const LINE_HEAD_BYTES = 2;

/** Outcomes without data. Each has the name of its message. */
export const Plain = {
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
export const plain = Object.keys(Plain) as (keyof typeof Plain)[];
/** Outcomes with data. */
export const Outcome = { integer: 2, conflict: 6, conflictLong: 7, written: 11, failed: 12, line: 13 } as const;

/** What a record keeps of a reply. */
export interface Kept {
  readonly outcome: number;
  /**
   * The data after the outcome: an integer, the numbers in the reply to an ATOMIC, or the key of a conflict. A key of
   * at most 64 bytes has its length in front, and so has a line.
   */
  readonly data: string;
}

interface Answer extends Kept {
  readonly sequence: number;
}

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
 * The reply, a line without its end, to a command that must not be carried out: an error, or the reply that it has got
 * before. Undefined: carry it out. `record` is that of its session, if that is live.
 */
export function repliedTo(record: string | undefined, command: Sequenced, texts = defaultTexts): string | undefined {
  if (record === undefined) return texts.number('sessionUnknown', command.session);
  const { sequence } = command;
  const lowest = Math.max(lowestOf(record), command.lowest);
  if (sequence < lowest) return texts.number('sessionAnswered', sequence);
  if (sequence - lowest >= WINDOW) return texts.number('sessionWindow', sequence);
  const answers = answersIn(record);
  const answer = answers.find((one) => one.sequence === sequence);
  if (answer !== undefined) return lineOf(answer, texts);
  const isInOrder = !command.ordered || sequence === lowest || answers.some((one) => one.sequence === sequence - 1);
  return isInOrder ? undefined : texts.number('sessionOrder', sequence);
}

/**
 * The record after a command that `repliedTo` has let pass. `line` is its reply in the line protocol, without the end
 * of the line. One that is longer than MAX_KEPT_REPLY, or for which the record has no space, is marked as lost.
 */
export function withReply(record: string, command: Sequenced, line: string): string {
  if (line.length <= MAX_KEPT_REPLY) {
    const data = String.fromCharCode(line.length & 255, line.length >> 8) + line;
    const after = withAnswer(record, command, { outcome: Outcome.line, data });
    if (longRepliesFit(after)) return after;
  }
  return withAnswer(record, command, { outcome: Plain.replyLost, data: '' });
}

function longRepliesFit(record: string): boolean {
  if (record.length <= MAX_LONG_REPLIES) return true;
  let bytes = 0;
  for (const { outcome, data } of answersIn(record)) {
    const length = data.length - LINE_HEAD_BYTES;
    if (outcome === Outcome.line && length > SHORT_REPLY) bytes += length;
  }
  return bytes <= MAX_LONG_REPLIES;
}

export function withAnswer(record: string, { sequence, lowest: stated }: Sequenced, kept: Kept): string {
  const lowest = Math.max(lowestOf(record), stated);
  const answers = answersIn(record).filter((one) => one.sequence >= lowest);
  const place = answers.findIndex((one) => one.sequence > sequence);
  answers.splice(place < 0 ? answers.length : place, 0, { sequence, ...kept });
  let value = head(lowest, ownerOf(record));
  for (const answer of answers) value += String.fromCharCode(answer.sequence - lowest, answer.outcome) + answer.data;
  return value;
}

/** The size of the record without the answers below `lowest`, and with a new one of `dataBytes` after its outcome. */
export function keptBytes(record: string, lowest: number, dataBytes: number): number {
  let bytes = headBytes(record) + ANSWER_BYTES + dataBytes;
  for (const { sequence, data } of answersIn(record)) if (sequence >= lowest) bytes += ANSWER_BYTES + data.length;
  return bytes;
}

function lineOf({ outcome, data }: Kept, texts: Texts): string {
  if (outcome === Outcome.integer) return `(integer) ${Buffer.from(data, 'latin1').readBigInt64LE()}`;
  if (outcome === Outcome.line) return data.slice(LINE_HEAD_BYTES);
  const bytes = Buffer.from(data, 'latin1');
  if (outcome === Outcome.failed) return `{"failed":${bytes.readBigInt64LE()}}`;
  if (outcome === Outcome.written) return `{"revision":${bytes.readBigInt64LE()},"deleted":${bytes.readUInt32LE(8)}}`;
  if (outcome === Outcome.conflict) return texts.word('conflict', data.slice(1));
  // One byte more than the message quotes, so that the message shows that the key was longer.
  if (outcome === Outcome.conflictLong) return texts.word('conflict', `${data} `);
  return texts.fixed[plain.find((name) => Plain[name] === outcome) ?? 'fenced'];
}

/** Whether a system record's key is the key of a session. */
export function isSessionKey(key: string): boolean {
  return key.length === KEY_BYTES && key[0] === PREFIX;
}

/** Whether a session's key and value, from a snapshot or a round, are well-formed. */
export function isGoodSession(key: string, value: string): boolean {
  if (!isSessionKey(key) || value.length < headBytes(value)) return false;
  if (!isNumber(readU64(key, 1)) || !isNumber(lowestOf(value))) return false;
  if (hasOwner(value) && !isNumber(ownerOf(value))) return false;
  let minAbove = 0;
  for (let at = headBytes(value); at < value.length; ) {
    if (value.length - at < ANSWER_BYTES) return false;
    const above = value.charCodeAt(at);
    const outcome = value.charCodeAt(at + 1);
    if (above < minAbove || outcome > Plain.tooManyKeys) return false;
    at += ANSWER_BYTES;
    if (outcome === Outcome.conflict && !(value.charCodeAt(at) <= QUOTED_KEY_BYTES)) return false;
    if (outcome === Outcome.line && !(lineLength(value, at) <= MAX_KEPT_REPLY)) return false;
    at += dataBytes(value, at, outcome);
    if (at > value.length) return false;
    minAbove = above + 1;
  }
  return longRepliesFit(value);
}

/** Whether a number is valid for a session or a sequence. */
export function isNumber(number: number): boolean {
  return number >= 1 && number <= Number.MAX_SAFE_INTEGER;
}

const hasOwner = (value: string): boolean => (value.charCodeAt(7) & HAS_OWNER) !== 0;
const headBytes = (value: string): number => (hasOwner(value) ? 2 * NUMBER_BYTES : NUMBER_BYTES);
const ownerOf = (value: string): number => (hasOwner(value) ? readU64(value, NUMBER_BYTES) : 0);
const lowestOf = (value: string): number =>
  readU64(value.slice(0, 7) + String.fromCharCode(value.charCodeAt(7) & ~HAS_OWNER), 0);

/** A record's value before its answers. `owner`: 0 for none. */
export function head(lowest: number, owner: number): string {
  return owner === 0 ? u64(lowest) : u64(lowest).slice(0, 7) + String.fromCharCode(HAS_OWNER) + u64(owner);
}

const lineLength = (value: string, at: number): number => value.charCodeAt(at) + 256 * value.charCodeAt(at + 1);

function dataBytes(value: string, at: number, outcome: number): number {
  if (outcome === Outcome.integer || outcome === Outcome.failed) return INTEGER_DATA;
  if (outcome === Outcome.written) return WRITTEN_DATA;
  if (outcome === Outcome.conflict) return 1 + value.charCodeAt(at);
  if (outcome === Outcome.line) return LINE_HEAD_BYTES + lineLength(value, at);
  return outcome === Outcome.conflictLong ? QUOTED_KEY_BYTES : 0;
}

function answersIn(value: string): Answer[] {
  const lowest = lowestOf(value);
  const answers: Answer[] = [];
  for (let at = headBytes(value); at < value.length; ) {
    const outcome = value.charCodeAt(at + 1);
    const end = at + ANSWER_BYTES + dataBytes(value, at + ANSWER_BYTES, outcome);
    answers.push({ sequence: lowest + value.charCodeAt(at), outcome, data: value.slice(at + ANSWER_BYTES, end) });
    at = end;
  }
  return answers;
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
