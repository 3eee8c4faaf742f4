/**
 * Encodes a reply as one line of the line protocol (docs/internals/protocol.md, "Commands of Redis"). Text is Latin-1.
 */

import { quote } from '../../../shared/base/quote.js';
import { messages } from '../../../shared/protocol/commands.js';
import { failureLine } from './line-error.js';
import {
  CodedFailure,
  Elements,
  encode,
  Failure,
  Fields,
  MultipleReplies,
  Pairs,
  Push,
  Ready,
  ReadyLine,
  type Reply,
  Resp3Scalar,
  readyValue,
  Status,
  shortReplyBytes,
  sizeOf,
  VerbatimText,
} from './reply.js';

/** The connection settings that determine how replies are encoded. A `Client` has these fields. */
export interface Encoding {
  readonly protocol: 'line' | 'resp';
  readonly version: 2 | 3;
  readonly isRaw: boolean;
}

/** Encodes a reply in the client's protocol. */
export function encodeFor({ protocol, version, isRaw }: Encoding, reply: Reply, hasOnlyRead = false): string {
  return protocol === 'line' ? `${lineReply(reply, isRaw, hasOnlyRead)}\n` : encode(reply, version === 3);
}

/** This error starts with UNKNOWN, because ERR would tell the client that the command had no effect. */
const writeTooLong = `UNKNOWN too-large the command has run, but its reply has more than ${shortReplyBytes} bytes`;
const readTooLong = messages.replyTooLong.replace('{maxReply}', String(shortReplyBytes));

/** Encodes a reply as a line, without the newline. `isRaw` is true if the connection has sent REPLIES RAW. */
export function lineReply(reply: Reply, isRaw: boolean, hasOnlyRead = false): string {
  if (reply instanceof ReadyLine) return reply.text;
  const tooLongError = hasOnlyRead ? readTooLong : writeTooLong;
  const line = sizeOf(reply) > 2 * shortReplyBytes ? tooLongError : encodeTopLevel(reply, isRaw ? quoteRaw : quote);
  return line.length > shortReplyBytes ? tooLongError : line;
}

/** Escapes, digits and error codes make a line at most this many times as long as `sizeOf` says. */
const maxExpansion = 16;

/** Whether a reply is too long for a line protocol client. Short replies are not encoded for this check. */
export const exceedsLine = ({ protocol, isRaw }: Encoding, reply: Reply): boolean =>
  protocol === 'line' && maxExpansion * sizeOf(reply) > shortReplyBytes && lineReply(reply, isRaw) === writeTooLong;

export const lineExceeded = new CodedFailure(
  'too-large',
  `ERR reply of more than ${shortReplyBytes} bytes; nothing was done: ask for less at a time, or use a Redis client`,
);

type Quote = (bytes: string) => string;

const rawEscapes: Readonly<Record<string, string>> = { '"': '\\"', '\\': '\\\\', '\n': '\\n', '\r': '\\r' };
/** JSON escapes these bytes, and REPLIES RAW does not. Without them, both give the same text. */
const unescapedControls = /[\0-\t\v\f\x0e-\x1f]/;
/** Finds such an escape in JSON, and rarely a false one. */
const controlEscape = /\\[bftu]/;
const quoteRaw: Quote = (bytes) =>
  unescapedControls.test(bytes)
    ? `"${bytes.replace(/["\\\n\r]/g, (byte) => rawEscapes[byte]!)}"`
    : JSON.stringify(bytes);

function encodeTopLevel(reply: Reply, quoteString: Quote): string {
  if (reply === null) return '(nil)';
  if (typeof reply === 'number' || typeof reply === 'bigint') return `(integer) ${reply}`;
  if (reply instanceof Failure) return failureLine(reply);
  if (reply instanceof Resp3Scalar) return encodeTopLevel(reply.plain, quoteString);
  if (reply instanceof Ready) return encodeTopLevel(readyValue(reply), quoteString);
  // Send an upper-case status unquoted, which is how clients distinguish it from a string.
  if (reply instanceof Status && /^(?!ERR$|UNKNOWN$)[A-Z]+$/.test(reply.text)) return reply.text;
  return json(reply, quoteString);
}

function json(reply: Reply, quoteString: Quote, isInMapKey = false): string {
  if (typeof reply === 'string') return quoteString(reply);
  if (reply === null || typeof reply !== 'object') return String(reply);
  if (reply instanceof Failure) return `{"error":${quoteString(failureLine(reply))}}`;
  if (reply instanceof Status || reply instanceof VerbatimText) return quoteString(reply.text);
  if (reply instanceof Resp3Scalar) return json(reply.plain, quoteString, isInMapKey);
  if (reply instanceof Ready) return json(readyValue(reply), quoteString, isInMapKey);
  if (reply instanceof Pairs) return json(reply.entries, quoteString, isInMapKey);
  if (reply instanceof Fields) {
    const fields = reply.entries.map(
      ([name, value]) => `${nameOf(name, quoteString, isInMapKey)}:${json(value, quoteString, isInMapKey)}`,
    );
    return `{${fields.join(',')}}`;
  }
  if (reply instanceof MultipleReplies) return json(reply.replies, quoteString, isInMapKey);
  const values = reply instanceof Elements || reply instanceof Push ? reply.values : reply;
  if (quoteString === quoteRaw && values.every((value) => typeof value === 'string')) {
    const text = JSON.stringify(values);
    if (!controlEscape.test(text)) return text;
  }
  return `[${values.map((value) => json(value, quoteString, isInMapKey)).join(',')}]`;
}

/** Converts a map key to a JSON string. A script may return maps whose keys are not strings. */
function nameOf(name: Reply, quoteString: Quote, isInMapKey: boolean): string {
  const text = json(name, quoteString, true);
  // Quoting a list or map again at each level would double its escapes each time.
  if (isInMapKey && /^[[{]/.test(text)) return text;
  return text.startsWith('"') ? text : quoteString(text);
}
