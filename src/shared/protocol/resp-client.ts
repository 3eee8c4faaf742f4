/** RESP from the client's side: encodes requests, and decodes replies of RESP2. Bytes are Latin-1 text. */

/** An error reply. */
export class Failure {
  readonly text: string;
  constructor(text: string) {
    this.text = text;
  }

  /** The first word, which tells clients what to do (resp.ts). */
  get code(): string {
    return this.text.split(' ', 1)[0]!;
  }
}

/**
 * A pseudo user name for ACL DELUSER. With it, the node reports members that have not confirmed the change, as ACL
 * SETUSER does, instead of always returning a count. No real user can have this name.
 */
export const TELL_UNCONFIRMED = '@unconfirmed';

/** A decoded reply. Simple and bulk strings both become `string`. */
export type RespValue = string | number | null | Failure | readonly RespValue[];

/** Encodes a request as an array of bulk strings. */
export function respRequest(args: readonly string[]): string {
  return `*${args.length}\r\n${args.map((arg) => `$${arg.length}\r\n${arg}\r\n`).join('')}`;
}

/** Decodes the reply at `at`, and returns it with its end offset. Undefined if it is incomplete. */
export function respValue(text: string, at = 0): { readonly value: RespValue; readonly end: number } | undefined {
  const cr = text.indexOf('\r\n', at);
  if (cr < 0) return undefined;
  const line = text.slice(at + 1, cr);
  const mark = text[at];
  let end = cr + 2;
  if (mark === '+') return { value: line, end };
  if (mark === '-') return { value: new Failure(line), end };
  if (mark === ':') return { value: Number(line), end };
  const count = Number(line);
  if (count < 0) return { value: null, end };
  if (mark === '$') {
    if (text.length < end + count + 2) return undefined;
    return { value: text.slice(end, end + count), end: end + count + 2 };
  }
  const elements: RespValue[] = [];
  while (elements.length < count) {
    const element = respValue(text, end);
    if (!element) return undefined;
    elements.push(element.value);
    end = element.end;
  }
  return { value: elements, end };
}

/** Decodes replies that arrive in pieces, in time linear in their length. */
export class ReplyDecoder {
  /** The input that is not decoded yet. It begins at the start of a RESP element. */
  #text = '';
  /** The length at which `#text` holds its whole first bulk string. Parsing sooner would flatten it for every piece. */
  #neededLength = 0;
  /** The arrays that still lack elements, the innermost last. */
  readonly #partialArrays: { readonly count: number; readonly elements: RespValue[] }[] = [];

  /** Returns the replies that this piece completes, or undefined if the input is not RESP2. */
  push(piece: string): RespValue[] | undefined {
    const replies: RespValue[] = [];
    this.#text += piece;
    const text = this.#text;
    if (text.length < this.#neededLength) return replies;
    this.#neededLength = 0;
    let at = 0;
    while (at < text.length) {
      const mark = text[at]!;
      if (!'+-:$*'.includes(mark)) return undefined;
      const found = mark === '*' ? undefined : respValue(text, at);
      if (found) {
        this.#add(found.value, replies);
        at = found.end;
        continue;
      }
      const cr = text.indexOf('\r\n', at);
      if (cr < 0) break;
      const count = Number(text.slice(at + 1, cr));
      if (mark === '$') {
        this.#neededLength = cr + 2 + count + 2 - at;
        break;
      }
      if (count > 0) this.#partialArrays.push({ count, elements: [] });
      else this.#add(count < 0 ? null : [], replies);
      at = cr + 2;
    }
    this.#text = text.slice(at);
    return replies;
  }

  #add(value: RespValue, replies: RespValue[]): void {
    const array = this.#partialArrays.at(-1);
    if (!array) replies.push(value);
    else if (array.elements.push(value) === array.count) this.#add(this.#partialArrays.pop()!.elements, replies);
  }
}
