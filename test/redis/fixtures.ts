/**
 * What a real Redis 7.0 replies, byte for byte, in RESP2 and in RESP3. newer.txt has what 7.0 lacks, from Redis 8.
 *
 * The files in cases/ hold cases, with a blank line between them. Each case begins with an empty database and with new
 * connections. Bytes are written as in a C string.
 *
 * ```
 * # a comment
 * > SET k "a b"              arguments, which connection a sends as an array of bulk strings
 * < +OK\r\n                  the reply, in both protocols
 * b> GET nothing             connection b
 * <2 $-1\r\n                 the reply in RESP2
 * <3 _\r\n                   the reply in RESP3
 * >> PING\r\nPING\r\n        bytes that are sent as they are
 * < +PONG\r\n
 * < +PONG\r\n
 * > CLIENT ID
 * < :7\r\n
 * ~ :\d+\r\n                 this reply differs from run to run, and may be any that the expression matches
 * > QUIT
 * < +OK\r\n
 * closed                     the server has closed the connection
 * ```
 *
 * `~ any order` admits the elements of an array in any order. With `~ own sentences`, sentences for people are recorded
 * as `...`, where any text is right; all else is compared.
 *
 * To add a case, write its requests and run tools/redis-record.mjs, which writes the replies. A request that gets no
 * reply, or more than one, needs as many lines that hold only `<`, and `none` for no reply.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { hasOwnSentences, inAnyOrder } from './replies.js';

export type Protocol = 2 | 3;

export interface Reply {
  /** The bytes as Latin-1 text, for each protocol. */
  readonly 2: string;
  readonly 3: string;
  /** What other replies are right too: a regular expression, `any order` or `own sentences`. */
  readonly like: string | undefined;
}

export interface Step {
  /** A letter. */
  readonly connection: string;
  /** As the file shows it. */
  readonly text: string;
  /** Whether `text` is raw bytes rather than arguments. */
  readonly isRaw: boolean;
  readonly replies: readonly Reply[];
  readonly closes: boolean;
}

export interface Case {
  /** File and line, for messages. */
  readonly place: string;
  readonly comments: readonly string[];
  /** Empty if the block is only a comment on the cases after it. */
  readonly steps: readonly Step[];
}

const folder = new URL('./cases/', import.meta.url);

export function fixtureFiles(): string[] {
  return readdirSync(folder).sort();
}

export function readCases(file: string): Case[] {
  const found: Case[] = [];
  let line = 1;
  for (const block of readFileSync(new URL(file, folder), 'utf8').trimEnd().split('\n\n')) {
    const lines = block.split('\n');
    found.push(caseIn(`${file}:${line}`, lines));
    line += lines.length + 1;
  }
  return found;
}

export function writeCases(file: string, cases: readonly Case[]): void {
  writeFileSync(new URL(file, folder), `${cases.map(textOf).join('\n\n')}\n`);
}

/** A case is known by its requests. */
export function titleOf({ steps }: Case): string {
  return steps
    .map(({ connection, isRaw, text }) => `${connection === 'a' ? '' : connection}${isRaw ? '>>' : '>'} ${text}`)
    .join(' ');
}

/** The cases in which a node differs, as `file: title`. */
export const listed = new Set(
  readFileSync(new URL('./differences.txt', import.meta.url), 'utf8')
    .split('\n')
    .filter((line) => line !== '' && !line.startsWith('#')),
);

/** The bytes that a step sends. */
export function requestOf(step: Step): Buffer {
  if (step.isRaw) return Buffer.from(unescaped(step.text), 'latin1');
  return request(...wordsOf(step.text));
}

/** An array of bulk strings. */
export const request = (...words: readonly string[]): Buffer => longRequest(words);

/** Builds a request with more arguments than a JavaScript call can take. */
export function longRequest(words: readonly string[]): Buffer {
  const parts = words.map((word) => `$${word.length}\r\n${word}\r\n`);
  return Buffer.from(`*${words.length}\r\n${parts.join('')}`, 'latin1');
}

/** Whether a reply is right where `recorded` was recorded. */
export function isRight(reply: string, recorded: Reply, protocol: Protocol): boolean {
  if (recorded.like === undefined) return reply === recorded[protocol];
  if (recorded.like === 'any order') return inAnyOrder(reply) === inAnyOrder(recorded[protocol]);
  if (recorded.like === 'own sentences') return hasOwnSentences(reply, recorded[protocol]);
  return new RegExp(`^(?:${recorded.like})$`, 's').test(reply);
}

// ---- reading

function caseIn(place: string, lines: readonly string[]): Case {
  const comments = lines.filter((line) => line.startsWith('#'));
  const steps: Step[] = [];
  let rest: string[] = [];
  for (const line of lines.slice(comments.length).reverse()) {
    const request = /^([a-z]?)>(>?) ?(.*)$/.exec(line);
    if (request === null) rest.unshift(line);
    else {
      const [, connection, raw, text] = request;
      const closes = rest.at(-1) === 'closed';
      const replies = repliesIn(place, closes ? rest.slice(0, -1) : rest);
      steps.unshift({ connection: connection || 'a', text: text!, isRaw: raw !== '', replies, closes });
      rest = [];
    }
  }
  if (rest.length > 0) throw new Error(`${place}: "${rest[0]}" stands before the first request`);
  return { place, comments, steps };
}

/** The replies in the lines after a request. A new case has none yet, and expects one. */
function repliesIn(place: string, lines: readonly string[]): Reply[] {
  if (lines[0] === 'none') return [];
  const replies: Reply[] = [];
  for (const line of lines) {
    const [, kind, text] = /^(<|<2|<3|~)(?: (.*))?$/.exec(line) ?? [];
    const last = replies.at(-1);
    const bytes = unescaped(text ?? '');
    if (kind === '<' || kind === '<2') replies.push({ 2: bytes, 3: bytes, like: undefined });
    else if (last === undefined && kind === '~') replies.push({ 2: '', 3: '', like: text });
    else if (last === undefined || kind === undefined) throw new Error(`${place}: "${line}" is not understood`);
    else replies.splice(-1, 1, kind === '~' ? { ...last, like: text } : { ...last, 3: bytes });
  }
  return replies.length > 0 ? replies : [{ 2: '', 3: '', like: undefined }];
}

/** The arguments of a step: plain, or in double quotes. */
export function wordsOf(text: string): string[] {
  const words = text.match(/"(?:[^"\\]|\\.)*"|[^" ]+/g) ?? [];
  return words.map((word) => unescaped(word.startsWith('"') ? word.slice(1, -1) : word));
}

const escapes: Readonly<Record<string, string>> = { r: '\r', n: '\n', t: '\t' };

function unescaped(text: string): string {
  return text.replace(/\\(?:x([0-9a-f]{2})|(.))/g, (_, hex: string | undefined, letter: string) =>
    hex === undefined ? (escapes[letter] ?? letter) : String.fromCharCode(Number.parseInt(hex, 16)),
  );
}

// ---- writing

function textOf({ comments, steps }: Case): string {
  return [...comments, ...steps.flatMap(linesOf)].join('\n');
}

function linesOf({ connection, text, isRaw, replies, closes }: Step): string[] {
  const request = `${connection === 'a' ? '' : connection}>${isRaw ? '>' : ''} ${text}`.trimEnd();
  const answers = replies.flatMap((reply) => [
    ...(reply[2] === reply[3] ? [`< ${escaped(reply[2])}`] : [`<2 ${escaped(reply[2])}`, `<3 ${escaped(reply[3])}`]),
    ...(reply.like === undefined ? [] : [`~ ${reply.like}`]),
  ]);
  return [request, ...(answers.length > 0 ? answers : ['none']), ...(closes ? ['closed'] : [])];
}

const shortEscapes: Readonly<Record<string, string>> = { '\r': '\\r', '\n': '\\n', '\t': '\\t', '\\': '\\\\' };

/** Formats an argument of a request, in quotes if necessary. */
export function wordText(word: string): string {
  return /^[!#-[\]-~]+$/.test(word) ? word : `"${escaped(word).replaceAll('"', '\\"')}"`;
}

export function escaped(bytes: string): string {
  return bytes.replace(
    /[^ -[\]-~]/g,
    (byte) => shortEscapes[byte] ?? `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`,
  );
}
