/** Turns the URL and the body of a request into commands. Bytes are Latin-1 text. */
import { commandNamed, mayBlock } from '../../execution/commands/table/lookup.js';
import { argumentsIn } from '../../shared/protocol/redis-usage.js';
import { badRequest, HttpError, maxArgs, maxCommandBytes, tooLarge } from './limits.js';

export interface Command extends ReadonlyArray<string> {
  /** The error for the first argument that has no bytes, such as `null`. The command is refused, but not the body. */
  readonly refusal?: string;
}

type BatchKind = 'pipeline' | 'multi-exec';

export type Call =
  | { readonly kind: 'command' | 'subscription'; readonly command: Command }
  | { readonly kind: 'watch'; readonly prefix: string; readonly lastId: string | undefined }
  | { readonly kind: BatchKind; readonly body: string };

/** A body's commands run in batches. A batch ends as soon as it reaches either of these limits. */
const batchCommands = 512;
const batchBytes = 512 * 1024;

/** The batch endpoint that a URL names, or undefined for a single command. */
export const batchKindOf = (url: string) =>
  /^\/(pipeline|multi-exec)\/?(?:\?|$)/.exec(url)?.[1] as BatchKind | undefined;

export const isWatch = (method: string, url: string): boolean => /^(GET|HEAD) \/watch\//i.test(`${method} ${url}`);

export function parseCall(method: string, url: string, body: string): Call {
  if (url === '/') return { kind: 'command', command: new JsonBody(body).command() };
  if (!url.startsWith('/')) throw badRequest('a path begins with /, such as /get/key');
  if (/[?&]_token=/.test(url)) throw badRequest('a token belongs in the header Authorization, not in the URL');
  // Treat `?` as part of the path here, because Upstash's client does not encode it in a pattern.
  if (/^\/p?subscribe\//i.test(url)) return { kind: 'subscription', command: segmentsOf(url) };
  const mark = url.indexOf('?');
  if (isWatch(method, url)) {
    // Polyfills of EventSource send the id in this way.
    const [, prefix, lastId] = /^\/watch\/([^?]*)(?:\?lastEventId=(\w*))?$/i.exec(url) ?? [];
    if (prefix === undefined) throw badRequest('/watch takes no query but lastEventId; write a ? of the prefix as %3F');
    return { kind: 'watch', prefix: percentDecoded(prefix), lastId };
  }
  const path = mark < 0 ? url : url.slice(0, mark);
  if (path === '/') return parseCall(method, path, body);
  const kind = batchKindOf(url);
  if (kind) return { kind, body };
  const args = segmentsOf(path);
  if (body !== '' || ((method === 'POST' || method === 'PUT') && lacksValue(args))) args.push(body);
  if (mark >= 0) args.push(...argsOfQuery(url.slice(mark + 1)));
  return { kind: 'command', command: args };
}

/** Whether the command lacks only its value. An empty body is then that value; HTTP cannot tell it from no body. */
function lacksValue(args: Command): boolean {
  const row = commandNamed(args[0]!);
  if (!row || Math.abs(row.arity) !== args.length + 1) return false;
  const last = argumentsIn(row.usage).findLast(({ isOptional }) => !isOptional);
  return /^(value|element|member|message)$/.test((last?.parts.at(-1) ?? last)?.name ?? '');
}

const segmentsOf = (path: string): string[] => path.slice(1).split('/').map(percentDecoded);

/** Splits a query string into arguments: `EX=100&NX` gives three. */
function argsOfQuery(query: string): string[] {
  const pairs = query.replaceAll('+', ' ').split('&');
  return pairs.flatMap((pair) => pair.split(/=(.*)/).filter(Boolean)).map(percentDecoded);
}

/** Decodes percent escapes. Unlike `decodeURIComponent`, it accepts bytes that are not UTF-8. */
function percentDecoded(text: string): string {
  if (!text.includes('%')) return text;
  if (/%(?![\da-f]{2})/i.test(text)) throw badRequest('the URL has a % without two hexadecimal digits; write %25');
  return text.replace(/%(..)/g, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)));
}

/** Matches the byte-order mark of UTF-8, UTF-16LE or UTF-16BE. */
const byteOrderMark = /^(?:\xef\xbb\xbf|\xff\xfe|\xfe\xff)/;
const argumentForms = 'a string, a number or a boolean';
const blanks = /[ \t\r\n]*/y;
const literal = /true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
const plainString = /"[ !#-[\]-\xff]*"/y;

/** Parses a JSON body. `JSON.parse` would round 64-bit integers, and build millions of objects before any limit. */
export class JsonBody {
  /** Whether `nextBatch` has reached the end of the body. */
  isDone = false;
  readonly #text: string;
  #at = 0;
  #refusal: string | undefined;

  constructor(text: string) {
    if (byteOrderMark.test(text))
      throw badRequest('the body begins with a byte-order mark (BOM); send JSON as UTF-8 without one');
    this.#text = text;
  }

  command(): Command {
    const command = this.#command();
    this.#expectEnd();
    return command;
  }

  /** Parses the next commands of an array. */
  nextBatch(visit: (command: Command) => void): void {
    const start = this.#at;
    if (start === 0) this.#open();
    for (let count = 0; !this.isDone && count < batchCommands && this.#at - start < batchBytes; count++) {
      visit(this.#command());
      this.isDone = this.#consumeSeparator();
    }
    if (this.isDone) this.#expectEnd();
  }

  #command(): Command {
    const start = this.#at;
    const args: string[] = [];
    this.#open();
    do {
      if (args.push(this.#arg()) > maxArgs)
        throw new HttpError(413, `ERR a command has at most ${maxArgs} arguments; send fewer at a time`);
      if (this.#at - start > maxCommandBytes) throw tooLarge('command', maxCommandBytes);
    } while (!this.#consumeSeparator());
    const refusal = this.#refusal;
    this.#refusal = undefined;
    return refusal === undefined ? args : Object.assign(args, { refusal });
  }

  #expectEnd(): void {
    if (this.#peek() !== undefined) this.#throwExpected('the end');
  }

  #open(): void {
    if (this.#peek() !== '[') this.#throwExpected('[');
    this.#at++;
  }

  /** Consumes the comma or bracket after an element. Returns true for the bracket. */
  #consumeSeparator(): boolean {
    const mark = this.#peek();
    if (mark !== ',' && mark !== ']') this.#throwExpected('a comma or ]');
    this.#at++;
    return mark === ']';
  }

  #arg(): string {
    if (this.#peek() === '"') return this.#match(plainString)?.slice(1, -1) ?? this.#escapedString();
    if (this.#text.startsWith('null', this.#at))
      this.#refusal ??= `ERR expected ${argumentForms} at byte ${this.#at} of the body, not null or undefined`;
    return this.#match(literal) ?? this.#throwExpected(argumentForms);
  }

  #escapedString(): string {
    const text = this.#text;
    let end = this.#at + 1;
    while (end < text.length && text[end] !== '"') end += text[end] === '\\' ? 2 : 1;
    try {
      const value: string = JSON.parse(Buffer.from(text.slice(this.#at, end + 1), 'latin1').toString());
      if (!value.isWellFormed())
        this.#refusal ??= `ERR the string at byte ${this.#at} has half of a surrogate pair; store it as JSON`;
      this.#at = end + 1;
      return Buffer.from(value).toString('latin1');
    } catch {
      return this.#throwExpected('a valid string');
    }
  }

  #peek(): string | undefined {
    if (this.#text[this.#at]! <= ' ') this.#match(blanks);
    return this.#text[this.#at];
  }

  #match(pattern: RegExp): string | undefined {
    const start = this.#at;
    pattern.lastIndex = start;
    if (!pattern.test(this.#text)) return undefined;
    this.#at = pattern.lastIndex;
    return this.#text.slice(start, this.#at);
  }

  #throwExpected(what: string): never {
    const form = 'send JSON such as ["GET", "key"], or an array of those to /pipeline and /multi-exec';
    throw badRequest(`expected ${what} at byte ${this.#at} of the body; ${form}`);
  }
}

const statefulCommands = new Set(['monitor', 'readonly', 'readwrite', 'asking', 'sentinel', 'wait', 'waitaof']);

/** The error for a command that is invalid, would block, or would leave state for the next request. */
export function refusalOf(command: Command): string | undefined {
  if (command.refusal) return command.refusal;
  const row = commandNamed(command[0]!);
  if (!row) return `ERR unknown command '${command[0]!.slice(0, 128).replace(/[^ -~]/g, '?')}'`;
  const { name, group } = row;
  const refused = (remedy: string) => `ERR '${name}' is not allowed here over HTTP; ${remedy}`;
  if (name === 'watch') return refused('use /multi-exec or a script; to follow keys, use GET /watch/PREFIX');
  if (group === 'transactions') return refused('use /multi-exec or a script');
  if (name.endsWith('subscribe')) return refused('use /subscribe/CHANNEL or /psubscribe/PATTERN');
  if (group === 'connection' ? name !== 'ping' && name !== 'echo' : statefulCommands.has(name))
    return refused('it needs a connection, so use a Redis client');
  // The wait of CHANGES is bounded, and a client that has gone loses nothing by it.
  return mayBlock(command) && name !== 'changes' ? refused('it blocks, so poll or use a Redis client') : undefined;
}
