/**
 * Detects the protocol of a new connection from its first bytes.
 *
 * One port serves clients and peers. A connection that speaks anything else receives a fixed refusal and is closed,
 * and nothing that it sent is ever run. This matters for browsers: a web page can make one send `POST / HTTP/1.1`,
 * headers and then lines of the page's choice to a port on its own machine. The line protocol would run those lines as
 * commands.
 *
 * Invariants:
 * - bytes that begin a valid command are never rejected, except `COPY key HTTP/1.x`;
 * - the verdict does not depend on how the bytes were split into chunks;
 * - the verdict on more than SNIFF_BYTES bytes is never `needsMoreBytes`.
 */
import { CLUSTER_LINE_BYTES, CLUSTER_PREFIX } from '../cluster.js';
import { lineCommands } from '../line-commands.js';
import { MULTIPLEX_LINE } from './multiplex.js';

/** The first bytes of a peer's connection. No command can begin with 0xd1. */
export const PEER_MAGIC: readonly number[] = [0xd1, 0x44, 0x53, 0x54];

/** This many bytes are always enough for a verdict. */
export const SNIFF_BYTES = 8192;

export type DetectedProtocol =
  /** Another node: the bytes begin with PEER_MAGIC. */
  | { readonly kind: 'peer' }
  /** A TLS ClientHello. Any of the other protocols may follow inside TLS. */
  | { readonly kind: 'tls' }
  /** The line protocol. Its parser also answers lines that make no sense. */
  | { readonly kind: 'line' }
  /** Many connections of the line protocol: the bytes begin with MULTIPLEX_LINE. */
  | { readonly kind: 'multiplex' }
  /** RESP. A client's first command is always an array. */
  | { readonly kind: 'resp' }
  /** The cluster exchange. `line` is its request, without the newline. */
  | { readonly kind: 'cluster'; readonly line: string }
  /** Not decided yet: call again with all bytes received so far. */
  | { readonly kind: 'more' }
  /** Any other protocol: log `reply`, send `response` and a newline, close the connection, and run nothing. */
  | { readonly kind: 'reject'; readonly reply: string; readonly response: string };

const example = 'send one command a line, for example: GET key';
const peer: DetectedProtocol = { kind: 'peer' };
const line: DetectedProtocol = { kind: 'line' };
const needsMoreBytes: DetectedProtocol = { kind: 'more' };
const multiplex: DetectedProtocol = { kind: 'multiplex' };
const tls: DetectedProtocol = { kind: 'tls' };
const resp: DetectedProtocol = { kind: 'resp' };
const http = reject(
  `for HTTP use --rest-port (commands) or --http-port (metrics); on this port, ${example}`,
  httpResponse,
);
const clusterTooLong = reject(`a request of the cluster exchange has at most ${CLUSTER_LINE_BYTES} bytes`);
const binary = reject(`these bytes are not text; ${example}`);

function reject(what: string, frame = (reply: string) => reply): DetectedProtocol {
  const reply = `ERR protocol ${what}`;
  return { kind: 'reject', reply, response: frame(reply) };
}

/** Frames a refusal so that a browser shows it. The length includes the newline that the sender appends. */
function httpResponse(reply: string): string {
  const body = `${reply}\nTo see this cluster in a browser, run: distributed ui`;
  const headers = `Content-Type: text/plain\r\nContent-Length: ${body.length + 1}\r\nConnection: close`;
  return `HTTP/1.1 400 Bad Request\r\n${headers}\r\n\r\n${body}`;
}

const TAB = 0x09;
const LF = 0x0a;
const CR = 0x0d;
const SPACE = 0x20;
export const TLS_HANDSHAKE = 0x16;
const TLS_MAJOR = 0x03;
const STAR = 0x2a;
const AT = 0x40;

/**
 * Detects the protocol from all bytes received so far. Call it for each chunk until the verdict is not
 * `needsMoreBytes`.
 */
export function sniff(bytes: Uint8Array): DetectedProtocol {
  const first = bytes[0];
  if (first === undefined) return needsMoreBytes;
  if (first === STAR) return resp;
  if (first === PEER_MAGIC[0]) return sniffPeer(bytes);
  if (first === AT) return sniffCluster(bytes);
  if (first === TLS_HANDSHAKE) {
    if (bytes.length === 1) return needsMoreBytes;
    return bytes[1] === TLS_MAJOR ? tls : binary;
  }
  return sniffText(bytes);
}

function sniffPeer(bytes: Uint8Array): DetectedProtocol {
  const length = Math.min(bytes.length, PEER_MAGIC.length);
  for (let at = 0; at < length; at++) {
    if (bytes[at] !== PEER_MAGIC[at]) return binary;
  }
  return length === PEER_MAGIC.length ? peer : needsMoreBytes;
}

/**
 * No command begins with `@`. Text that begins with it but is not the cluster exchange is treated as an ordinary line.
 */
function sniffCluster(bytes: Uint8Array): DetectedProtocol {
  const length = Math.min(bytes.length, CLUSTER_PREFIX.length);
  for (let at = 0; at < length; at++) if (bytes[at] !== CLUSTER_PREFIX.charCodeAt(at)) return sniffText(bytes);
  const end = bytes.subarray(0, CLUSTER_LINE_BYTES).indexOf(LF);
  if (end >= 0) return { kind: 'cluster', line: new TextDecoder().decode(bytes.subarray(0, end)) };
  return bytes.length < CLUSTER_LINE_BYTES ? needsMoreBytes : clusterTooLong;
}

function sniffText(bytes: Uint8Array): DetectedProtocol {
  const end = Math.min(bytes.length, SNIFF_BYTES);
  let at = 0;
  while (at < end && (bytes[at] === SPACE || bytes[at] === TAB)) at++;
  const from = at;
  while (at < end && !endsWord(bytes[at]!)) {
    if (bytes[at]! < SPACE || bytes[at]! >= 0x7f) return binary;
    at++;
  }
  // If the first word fills the buffer, it is not a command. Treat it as a line, so that the parser reports the error.
  if (at === end) return end === SNIFF_BYTES ? line : needsMoreBytes;
  if (at + 1 === MULTIPLEX_LINE.length && String.fromCharCode(...bytes.subarray(0, at + 1)) === MULTIPLEX_LINE)
    return multiplex;
  if (from > 0 || bytes[at] !== SPACE) return line;
  const method = String.fromCharCode(...bytes.subarray(0, at));
  return couldBeMethod(method) ? sniffHttp(bytes.subarray(0, end), at + 1, method) : line;
}

function endsWord(byte: number): boolean {
  return byte === SPACE || byte === TAB || byte === LF || byte === CR;
}

/**
 * Whether a word can be an HTTP method, which is in upper case (RFC 9110 §9.1). If a command of the same name accepts
 * two arguments, the line is that command. Two commands still count as methods: GET, whose second argument can only be
 * STALE, and COPY.
 */
function couldBeMethod(word: string): boolean {
  if (!/^[A-Z-]{1,32}$/.test(word)) return false;
  if (word === 'GET' || word === 'COPY') return true;
  return !lineCommands.some((command) => command.name === word && command.min <= 2 && command.max >= 2);
}

/** Checks the rest of `method SP path SP HTTP/1.x`, optional `CR`, `LF` (RFC 9112 §3), from `at` on. */
function sniffHttp(bytes: Uint8Array, at: number, method: string): DetectedProtocol {
  const space = bytes.indexOf(SPACE, at);
  const path = bytes.subarray(at, space < 0 ? bytes.length : space);
  if (space === at || path.some((byte) => endsWord(byte))) return line;
  const verdict = space < 0 ? needsMoreBytes : sniffVersion(bytes.subarray(space + 1));
  return verdict === needsMoreBytes && bytes.length === SNIFF_BYTES ? classifyLongLine(method) : verdict;
}

function sniffVersion(bytes: Uint8Array): DetectedProtocol {
  const text = String.fromCharCode(...bytes.subarray(0, 10));
  if (/^HTTP\/1\.[01]\r?\n/.test(text)) return http;
  return 'HTTP/1.0\r\n'.startsWith(text) || 'HTTP/1.1\r\n'.startsWith(text) ? needsMoreBytes : line;
}

/**
 * Classifies an overlong first line that could still be HTTP. GET and COPY are treated as commands with a long key.
 * That is safe: a browser sends no body with GET, and sends COPY only after a successful preflight request.
 */
function classifyLongLine(method: string): DetectedProtocol {
  return lineCommands.some((command) => command.name === method) ? line : http;
}

/**
 * Whether the first lines of a connection have a word in single quotes, which the line protocol refuses until
 * REPLIES RAW (assembly/front/line/split.ts).
 */
export function hasSingleQuotes(lines: string): boolean {
  for (const [word, quoted] of lines.matchAll(/^REPLIES RAW\b|"(?:[^"\\\n]|\\.)*"?|('[^'\n]*')|[^ \t\n]+/gims))
    if (quoted || word.toUpperCase() === 'REPLIES RAW') return quoted !== undefined;
  return false;
}
