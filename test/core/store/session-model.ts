/**
 * Session records as release 0.7 reads and writes them: each function parses and encodes a whole record. This is the
 * reference for `SessionRecord`, so it must not follow changes of the source.
 */
import { Outcome, PlainOutcome, plainOutcomeNames, type StoredReply } from '../../../src/core/store/session-record.js';
import { defaultLimits, type Sequenced } from '../../../src/core/store/store.js';
import { Texts } from '../../../src/core/store/texts.js';

const MAX_KEPT_REPLY = 1_024;
const SHORT_REPLY = 63;
const MAX_LONG_REPLIES = 16_384;
const NUMBER_BYTES = 8;
const HAS_OWNER = 0x80;
const WINDOW = 256;
const TWO_32 = 4_294_967_296;
const QUOTED_KEY_BYTES = 64;
const ANSWER_BYTES = 2;
const WRITTEN_DATA = 12;
const INTEGER_DATA = 8;
const LINE_HEAD_BYTES = 2;

interface Answer extends StoredReply {
  readonly sequence: number;
}

const defaultTexts = new Texts(defaultLimits);

/**
 * The reply, a line without its end, to a command that must not be executed: an error, or the reply that it has got
 * before. Returns undefined if the command should run. `record` is that of its session, if that is live.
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
  return withAnswer(record, command, { outcome: PlainOutcome.replyLost, data: '' });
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

export function withAnswer(record: string, { sequence, lowest: stated }: Sequenced, kept: StoredReply): string {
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

function lineOf({ outcome, data }: StoredReply, texts: Texts): string {
  if (outcome === Outcome.integer) return `(integer) ${Buffer.from(data, 'latin1').readBigInt64LE()}`;
  if (outcome === Outcome.line) return data.slice(LINE_HEAD_BYTES);
  const bytes = Buffer.from(data, 'latin1');
  if (outcome === Outcome.failed) return `{"failed":${bytes.readBigInt64LE()}}`;
  if (outcome === Outcome.written) return `{"revision":${bytes.readBigInt64LE()},"deleted":${bytes.readUInt32LE(8)}}`;
  if (outcome === Outcome.conflict) return texts.arg('conflict', data.slice(1));
  // One byte more than the message quotes, so that the message shows that the key was longer.
  if (outcome === Outcome.conflictLong) return texts.arg('conflict', `${data} `);
  return texts.fixed[plainOutcomeNames.find((name) => PlainOutcome[name] === outcome) ?? 'fenced'];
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

function i64(value: bigint): string {
  const bytes = Buffer.alloc(8);
  bytes.writeBigInt64LE(value);
  return bytes.toString('latin1');
}

function u64(value: number): string {
  return i64(BigInt(value));
}

function readU64(text: string, at: number): number {
  const bytes = Buffer.from(text.slice(at, at + 8), 'latin1');
  return bytes.readUInt32LE(4) * TWO_32 + bytes.readUInt32LE(0);
}
