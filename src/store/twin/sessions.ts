/**
 * Session records: which sequences have been answered, and how (docs/formats.md, "System records").
 * assembly/apply/operations/sessions.ts explains the reasons for the rules.
 */
import type { SystemRecords } from './system.js';
import { logicalSize, type Table } from './table.js';
import { quote, type Texts } from './text.js';

const PREFIX = 's';
const KEY_BYTES = 9;
/** Bytes of the lowest sequence, and of the owner. */
const NUMBER_BYTES = 8;
/** In the last byte of the lowest sequence: the owner follows. */
const HAS_OWNER = 0x80;
/** A session's lifetime after its last write, in ms of log time. */
const SESSION_MS = 3_600_000;
/**
 * Sequences with a stored answer are less than this above the lowest unanswered one: the distance is stored in one
 * byte.
 */
const WINDOW = 256;
const TWO_32 = 4_294_967_296;
/** Bytes of a key that a message quotes. */
const QUOTED_KEY_BYTES = 64;
/** Bytes of an answer without the data after its outcome. */
const ANSWER_BYTES = 2;
/** Bytes of the revision and the deleted keys of an ATOMIC. */
const WRITTEN_DATA = 12;

/** Outcomes without data. Each has the name of its message. */
const Plain = {
  ok: 0,
  nil: 1,
  notInteger: 3,
  overflow: 4,
  outOfMemory: 5,
  fenced: 8,
  valueGrown: 9,
  valuesCarried: 10,
} as const;
const plain = Object.keys(Plain) as (keyof typeof Plain)[];
/** Outcomes with data. */
const Outcome = { integer: 2, conflict: 6, conflictLong: 7, written: 11, failed: 12 } as const;

interface Answer {
  readonly sequence: number;
  readonly outcome: number;
  /**
   * The data after the outcome: an integer, the numbers in the reply to an ATOMIC, or the key of a conflict. A key of
   * at most 64 bytes has its length in front.
   */
  readonly data: string;
}

/** The logical size of a newly registered session. */
export const newSessionSize = (owner: number): number => logicalSize(KEY_BYTES, head(1, owner).length);

/** How to process a command with a sequence. */
export type Verdict =
  /** Do not carry it out; send this reply. */
  | { readonly reply: string }
  /** Carry it out. The note of its outcome will enlarge the state by at most this many logical bytes. */
  | { readonly growth: number };

export class Sessions {
  private readonly system: SystemRecords;
  private readonly users: Table;
  private readonly texts: Texts;
  /** Session, sequence and lowest unanswered sequence of the current command. */
  private number = 0;
  private sequence = 0;
  private lowest = 0;

  constructor(system: SystemRecords, users: Table, texts: Texts) {
    this.system = system;
    this.users = users;
    this.texts = texts;
  }

  /** Registers a session and returns its number: the revision that the caller has taken for it. */
  register(owner: number): number {
    const number = this.users.revision;
    this.write(number, head(1, owner));
    return number;
  }

  /** Whether a live session has this number. */
  has(number: number): boolean {
    return this.value(number) !== undefined;
  }

  /** Renews the session's lifetime, at the revision that the caller has taken for it. */
  renew(number: number): void {
    this.write(number, this.value(number)!);
  }

  /** Ends a session at a revision of its own, unless it has ended already. */
  close(number: number): void {
    if (this.has(number)) this.system.remove(PREFIX + u64(number), ++this.users.revision);
  }

  unknown(number: number): string {
    return this.texts.number('sessionUnknown', number);
  }

  private value(number: number): string | undefined {
    return this.system.current(PREFIX + u64(number))?.value;
  }

  private write(number: number, value: string): void {
    const deadline = Math.min(this.users.time + SESSION_MS, Number.MAX_SAFE_INTEGER);
    this.system.write(PREFIX + u64(number), value, deadline);
  }

  /**
   * Judges a command with a sequence. Its answer will have at most `maxData` bytes after the outcome. `from` is the
   * lowest sequence still unanswered; 0: not stated.
   */
  judge(number: number, sequence: number, from: number, maxData: number, isOrdered: boolean): Verdict {
    const { texts } = this;
    const value = this.value(number);
    if (value === undefined) return { reply: this.unknown(number) };
    const lowest = Math.max(lowestOf(value), from);
    if (sequence < lowest) return { reply: texts.number('sessionAnswered', sequence) };
    if (sequence - lowest >= WINDOW) return { reply: texts.number('sessionWindow', sequence) };
    const answers = answersIn(value);
    const answer = answers.find((one) => one.sequence === sequence);
    if (answer !== undefined) return { reply: this.line(answer) };
    if (isOrdered && sequence !== lowest && !answers.some((one) => one.sequence === sequence - 1)) {
      return { reply: texts.number('sessionOrder', sequence) };
    }
    let bytes = headBytes(value) + ANSWER_BYTES + maxData;
    for (const { sequence: other, data } of answers) if (other >= lowest) bytes += ANSWER_BYTES + data.length;
    this.number = number;
    this.sequence = sequence;
    this.lowest = lowest;
    return { growth: logicalSize(KEY_BYTES, bytes) - logicalSize(KEY_BYTES, value.length) };
  }

  /**
   * Notes the reply to the command that was judged last, at the revision that the caller has taken for the note. `key`
   * is the conflicting key, if there is one.
   */
  note(reply: string, key: string | undefined): void {
    const { sequence } = this;
    const lowest = this.lowest;
    const old = this.value(this.number)!;
    const answers = answersIn(old).filter((one) => one.sequence >= lowest);
    const place = answers.findIndex((one) => one.sequence > sequence);
    answers.splice(place < 0 ? answers.length : place, 0, { sequence, ...this.outcomeOf(reply, key) });
    let value = head(lowest, ownerOf(old));
    for (const answer of answers) {
      value += String.fromCharCode(answer.sequence - lowest, answer.outcome) + answer.data;
    }
    this.write(this.number, value);
  }

  private outcomeOf(reply: string, key: string | undefined): { readonly outcome: number; readonly data: string } {
    const { fixed } = this.texts;
    if (key !== undefined) {
      if (key.length > QUOTED_KEY_BYTES) return { outcome: Outcome.conflictLong, data: key.slice(0, QUOTED_KEY_BYTES) };
      return { outcome: Outcome.conflict, data: String.fromCharCode(key.length) + key };
    }
    const integer = /^\(integer\) (.*)$/.exec(reply);
    if (integer !== null) return { outcome: Outcome.integer, data: i64(BigInt(integer[1]!)) };
    if (reply.startsWith('{')) {
      const { revision = 0, deleted = 0, failed } = JSON.parse(reply) as Readonly<Record<string, number>>;
      if (failed !== undefined) return { outcome: Outcome.failed, data: u64(failed) };
      return { outcome: Outcome.written, data: (u64(revision) + u64(deleted)).slice(0, WRITTEN_DATA) };
    }
    const name = plain.find((each) => fixed[each] === reply);
    if (name === undefined) throw new Error(`store: ${quote(reply)} is not a reply to a write`);
    return { outcome: Plain[name], data: '' };
  }

  private line({ outcome, data }: Answer): string {
    if (outcome === Outcome.integer) return `(integer) ${Buffer.from(data, 'latin1').readBigInt64LE()}`;
    const bytes = Buffer.from(data, 'latin1');
    if (outcome === Outcome.failed) return `{"failed":${bytes.readBigInt64LE()}}`;
    if (outcome === Outcome.written) return `{"revision":${bytes.readBigInt64LE()},"deleted":${bytes.readUInt32LE(8)}}`;
    if (outcome === Outcome.conflict) return this.texts.word('conflict', data.slice(1));
    // One byte more than the message quotes, so that the message shows that the key was longer.
    if (outcome === Outcome.conflictLong) return this.texts.word('conflict', `${data} `);
    return this.texts.fixed[plain.find((name) => Plain[name] === outcome) ?? 'fenced'];
  }
}

/** Maximum bytes after the outcome in the answer to a COMMIT, and in an answer that may be an integer. */
export const MAX_COMMIT_DATA = 1 + QUOTED_KEY_BYTES;
export const INTEGER_DATA = 8;

/** Whether a system record's key is the key of a session. */
export function isSessionKey(key: string): boolean {
  return key.length === KEY_BYTES && key[0] === PREFIX;
}

/** Whether a session's key and value, read from a snapshot, are well-formed. */
export function isGoodSession(key: string, value: string): boolean {
  if (value.length < headBytes(value) || !isNumber(readU64(key, 1)) || !isNumber(lowestOf(value))) return false;
  if (hasOwner(value) && !isNumber(ownerOf(value))) return false;
  let minAbove = 0;
  for (let at = headBytes(value); at < value.length; ) {
    if (value.length - at < ANSWER_BYTES) return false;
    const above = value.charCodeAt(at);
    const outcome = value.charCodeAt(at + 1);
    if (above < minAbove || outcome > Outcome.failed) return false;
    at += ANSWER_BYTES;
    if (outcome === Outcome.conflict && !(value.charCodeAt(at) <= QUOTED_KEY_BYTES)) return false;
    at += dataBytes(value, at, outcome);
    if (at > value.length) return false;
    minAbove = above + 1;
  }
  return true;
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
function head(lowest: number, owner: number): string {
  return owner === 0 ? u64(lowest) : u64(lowest).slice(0, 7) + String.fromCharCode(HAS_OWNER) + u64(owner);
}

function dataBytes(value: string, at: number, outcome: number): number {
  if (outcome === Outcome.integer || outcome === Outcome.failed) return INTEGER_DATA;
  if (outcome === Outcome.written) return WRITTEN_DATA;
  if (outcome === Outcome.conflict) return 1 + value.charCodeAt(at);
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
