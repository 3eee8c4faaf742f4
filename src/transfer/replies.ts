/** Decodes replies of RESP2 that arrive in pieces, in time linear in their length. Bytes are Latin-1 text. */
import { type RespValue, respValue } from '../protocol/resp-client.js';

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
