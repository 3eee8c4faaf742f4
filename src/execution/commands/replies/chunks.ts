/** Encodes potentially long RESP replies as byte chunks, so that no single string holds a whole reply. */

import { bufferOfText } from '../../../shared/base/large-buffer.js';
import { read } from '../../budget/deferred-cost.js';
import { Elements, encode, Fields, LongReply, NestedFields, Pairs, Push, type Reply } from './reply.js';

export const chunkBytes = 1024 ** 2;

/** Executor replies of at least this size count against the output budget, and may have to wait for space in it. */
export const budgetedBytes = 128 * 1024;
/** Replies up to this size (2 MiB of values plus framing) never wait for clients that are reading longer replies. */
export const mediumBytes = 2.5 * 1024 ** 2;

export class ChunkWriter {
  /** The number of bytes written so far. */
  bytes = 0;
  readonly #chunks: Uint8Array[] = [];
  #text = '';

  text(text: string): void {
    this.bytes += text.length;
    for (let at = 0; at < text.length; at += chunkBytes) {
      this.#text += text.slice(at, at + chunkBytes);
      if (this.#text.length >= chunkBytes) this.#flush();
    }
  }

  /** Writes a reply, producing the same bytes as `encode`. */
  reply(reply: Reply, isResp3: boolean): void {
    if (reply instanceof LongReply) for (const chunk of reply.chunks) this.#adopt(chunk);
    else if (typeof reply === 'string' && reply.length > chunkBytes)
      for (const text of [`$${reply.length}\r\n`, reply, '\r\n']) this.text(text);
    else if (Array.isArray(reply)) this.#list(`*${reply.length}`, reply, isResp3);
    else if (reply instanceof Elements || reply instanceof Push)
      this.#list(`${!isResp3 ? '*' : reply instanceof Push ? '>' : '~'}${reply.values.length}`, reply.values, isResp3);
    else if (reply instanceof Fields || reply instanceof Pairs) this.#pairs(reply, isResp3);
    else this.text(encode(reply, isResp3));
  }

  #list(head: string, values: readonly Reply[], isResp3: boolean): void {
    this.text(`${head}\r\n`);
    for (const value of values) this.reply(value, isResp3);
  }

  #pairs(reply: Fields | Pairs, isResp3: boolean): void {
    const { entries } = reply;
    if (reply instanceof (isResp3 ? Pairs : NestedFields)) {
      this.reply(entries, isResp3);
      return;
    }
    this.text(isResp3 ? `%${entries.length}\r\n` : `*${2 * entries.length}\r\n`);
    for (const entry of entries) for (const value of entry) this.reply(value, isResp3);
  }

  /** Appends a chunk without copying it. Adjacent slices of one buffer are merged. */
  #adopt(chunk: Uint8Array): void {
    this.#flush();
    this.bytes += chunk.length;
    const last = this.#chunks.at(-1);
    if (last?.buffer !== chunk.buffer || last.byteOffset + last.length !== chunk.byteOffset) this.#chunks.push(chunk);
    else
      this.#chunks[this.#chunks.length - 1] = new Uint8Array(last.buffer, last.byteOffset, last.length + chunk.length);
  }

  #flush(): void {
    if (this.#text !== '') this.#chunks.push(bufferOfText(read(this.#text)));
    this.#text = '';
  }

  /** All bytes so far. */
  get chunks(): readonly Uint8Array[] {
    this.#flush();
    return this.#chunks;
  }

  /** Returns Latin-1 text if the output is shorter than a chunk, else a `LongReply` with these `lengths`. */
  finish(lengths?: Uint32Array): string | LongReply {
    if (this.#chunks.length === 0) return this.#text;
    this.#flush();
    return new LongReply(this.#chunks, lengths);
  }
}

export function encodeInChunks(reply: Reply, isResp3: boolean): string | LongReply {
  const writer = new ChunkWriter();
  writer.reply(reply, isResp3);
  return writer.finish();
}
