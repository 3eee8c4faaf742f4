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
 * SETUSER does, instead of always returning a count. No real user can have this name, so older nodes ignore it.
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
