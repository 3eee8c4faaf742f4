/**
 * Replies of RESP that the node makes itself, as values. Replies to the most common commands come from the kernel
 * (assembly/front/resp/reply.ts). All text here, and in the other files of this directory, is Latin-1: a character for
 * a byte.
 */

import { Failure, respValue } from '../../../shared/protocol/resp-client.js';

export { Failure };

/** The codes of the line protocol that the first word of a RESP error does not imply. */
export type LineCode = 'syntax' | 'not-an-integer' | 'overflow' | 'too-large' | 'stopping' | 'failed';

/** An error that carries its code for the line protocol. RESP clients see only the text. */
export class CodedFailure extends Failure {
  /** Private, because `pack` writes every public field into batches and rounds, whose format is fixed. */
  readonly #lineCode: LineCode;
  constructor(lineCode: LineCode, text: string) {
    super(text);
    this.#lineCode = lineCode;
  }

  get lineCode(): LineCode {
    return this.#lineCode;
  }
}
/** An error whose text comes from a script. Only the line protocol treats it differently from other errors. */
export class ScriptFailure extends Failure {}
/** The error of a script that failed after writing or publishing. Those effects are not rolled back. */
export class FailureAfterEffects extends Failure {}
/** A RESP simple string, such as `+OK`. */
export class Status {
  readonly text: string;
  constructor(text: string) {
    this.text = text;
  }
}
/** A whole reply of the line protocol, without its newline. */
export class ReadyLine extends Status {}
/** Human-readable text, sent as a verbatim string in RESP3. */
export class VerbatimText {
  readonly text: string;
  /** The three-character format tag, such as `txt`. */
  readonly format: string;
  constructor(text: string, format = 'txt') {
    this.text = text;
    this.format = format;
  }
}
/** A value with its own type only in RESP3: a double (`,`), a boolean (`#`) or a big number (`(`). */
export class Resp3Scalar {
  readonly mark: ',' | '#' | '(';
  readonly text: string;
  /** The reply in RESP2. */
  readonly plain: Reply;
  constructor(mark: Resp3Scalar['mark'], text: string, plain: Reply) {
    this.mark = mark;
    this.text = text;
    this.plain = plain;
  }
}
/** A map reply. RESP2 sends it as a flat array of names and values. */
export class Fields {
  readonly entries: readonly (readonly [name: Reply, value: Reply])[];
  constructor(entries: readonly (readonly [name: Reply, value: Reply])[]) {
    this.entries = entries;
  }
}
/** A map reply that RESP2 sends as an array of pairs, as for XREAD. */
export class NestedFields extends Fields {}
/** Members with their scores or values: a flat array in RESP2, and an array of pairs in RESP3. */
export class Pairs {
  readonly entries: Fields['entries'];
  constructor(entries: Fields['entries']) {
    this.entries = entries;
  }
}
/** A set reply. RESP2 sends it as an array. */
export class Elements {
  readonly values: readonly Reply[];
  constructor(values: readonly Reply[]) {
    this.values = values;
  }
}
/** A push message for a subscriber. RESP2 sends it as an array, recognizable only by its first element. */
export class Push {
  readonly values: readonly Reply[];
  constructor(values: readonly Reply[]) {
    this.values = values;
  }
}
/** Several replies to one command. */
export class MultipleReplies {
  readonly replies: readonly Reply[];
  constructor(replies: readonly Reply[]) {
    this.replies = replies;
  }
}
/** A reply that the kernel has already encoded in RESP2, as Latin-1 text. */
export class Ready {
  readonly text: string;
  /** The RESP3 encoding, or empty if it differs from RESP2 only in nulls. */
  readonly three: string;
  constructor(text: string, three = '') {
    this.text = text;
    this.three = three;
  }
}
/** A long reply, already encoded as RESP byte chunks (chunks.ts). Pass it only to a `ChunkWriter` or a socket. */
export class LongReply extends Ready {
  readonly chunks: readonly Uint8Array[];
  /** For an EXEC, the byte length of each command's reply. */
  readonly lengths: Uint32Array | undefined;
  constructor(chunks: readonly Uint8Array[], lengths?: Uint32Array) {
    super('');
    this.chunks = chunks;
    this.lengths = lengths;
  }
}
export type Reply =
  | null
  | number
  | bigint
  | string
  | Status
  | Failure
  | VerbatimText
  | Resp3Scalar
  | Fields
  | Pairs
  | Elements
  | Push
  | MultipleReplies
  | Ready
  | readonly Reply[];

export const ok = new Status('OK');
export const nullArray = new Ready('*-1\r\n');
export const double = (text: string): Resp3Scalar => new Resp3Scalar(',', text, text);

/** The reply size limit in the kernel, on the node's main thread, and in the line protocol. */
export const shortReplyBytes = 8 * 1024 ** 2;

const isList = (reply: Reply): reply is readonly Reply[] => Array.isArray(reply);

/** Estimates a reply's size without encoding it, since it may repeat one long string many times. */
export function sizeOf(reply: Reply): number {
  if (typeof reply === 'string') return 6 + reply.length;
  if (reply === null || typeof reply !== 'object') return 3;
  if (isList(reply)) {
    let sum = 4;
    for (let i = 0; i < reply.length; i++) sum += sizeOf(reply[i]!);
    return sum;
  }
  if (reply instanceof Resp3Scalar) return 3 + reply.text.length;
  if (reply instanceof LongReply) return reply.chunks.reduce((sum, { length }) => sum + length, 0);
  if ('text' in reply) return 3 + reply.text.length;
  if (reply instanceof Fields || reply instanceof Pairs) return sizeOf(reply.entries);
  return sizeOf(reply instanceof MultipleReplies ? reply.replies : reply.values);
}

const shortBulkHeaders = Array.from({ length: 256 }, (_, length) => `$${length}\r\n`);

const bulk = (bytes: string): string => `${shortBulkHeaders[bytes.length] ?? `$${bytes.length}\r\n`}${bytes}\r\n`;

const verbatim = ({ format, text }: VerbatimText): string =>
  `=${format.length + 1 + text.length}\r\n${format}:${text}\r\n`;

/** Encodes a one-line reply. Line breaks become spaces, and a zero byte ends the text, as in Redis. */
function line(mark: string, text: string): string {
  return `${mark}${text.replace(/\0.*$/s, '').replace(/[\r\n]/g, ' ')}\r\n`;
}

/** The bytes of a reply as Latin-1 text. */
export function encode(reply: Reply, isResp3: boolean): string {
  if (reply === null) return isResp3 ? '_\r\n' : '$-1\r\n';
  if (typeof reply === 'number' || typeof reply === 'bigint') return `:${reply}\r\n`;
  if (typeof reply === 'string') return bulk(reply);
  // Check the types that dominate long replies first.
  if (isList(reply)) return list('*', reply, isResp3);
  if (reply instanceof Resp3Scalar) return isResp3 ? line(reply.mark, reply.text) : encode(reply.plain, false);
  if (reply instanceof Status) return line('+', reply.text);
  if (reply instanceof Failure) return line('-', reply.text);
  if (reply instanceof VerbatimText) return isResp3 ? verbatim(reply) : bulk(reply.text);
  if (reply instanceof NestedFields && !isResp3) return list('*', reply.entries, false);
  if (reply instanceof Fields) return fields(reply, isResp3);
  if (reply instanceof Pairs) return isResp3 ? list('*', reply.entries, true) : fields(reply, false);
  if (reply instanceof Ready) return isResp3 ? reply.three || toResp3(reply.text) : reply.text;
  if (reply instanceof MultipleReplies) return reply.replies.map((one) => encode(one, isResp3)).join('');
  return list(!isResp3 ? '*' : reply instanceof Push ? '>' : '~', reply.values, isResp3);
}

function list(mark: string, values: readonly Reply[], isResp3: boolean): string {
  let text = `${mark}${values.length}\r\n`;
  for (let i = 0; i < values.length; i++) text += encode(values[i]!, isResp3);
  return text;
}

/** Converts an encoded RESP2 reply to RESP3 by rewriting its nulls. */
function toResp3(text: string): string {
  if (text === '$-1\r\n' || text === '*-1\r\n') return '_\r\n';
  if (!text.startsWith('*')) return text;
  const headerEnd = text.indexOf('\n') + 1;
  return text.slice(0, headerEnd) + elementsIn(text).map(toResp3).join('');
}

/** Decodes a pre-encoded reply. */
export function readyValue({ text }: Ready): Reply {
  if (text[0] === '+') return new Status(text.slice(1, -2));
  return text[0] === ':' ? BigInt(text.slice(1, -2)) : respValue(text)!.value;
}

/** Splits an encoded RESP2 array into its elements, which stay encoded. */
export function elementsIn(text: string): readonly string[] {
  const elements: string[] = [];
  for (let at = text.indexOf('\n') + 1; at < text.length; ) {
    const { end } = respValue(text, at)!;
    elements.push(text.slice(at, end));
    at = end;
  }
  return elements;
}

function fields({ entries }: Fields, isResp3: boolean): string {
  let text = isResp3 ? `%${entries.length}\r\n` : `*${entries.length * 2}\r\n`;
  for (const entry of entries) text += encode(entry[0], isResp3) + encode(entry[1], isResp3);
  return text;
}
