/** RESP over a wire, which takes bytes, and splits its input at each newline, also inside a string. */
import { Failure, ReplyDecoder, type RespValue, respRequest } from '../../shared/protocol/resp-client.js';
import type { Word } from '../line-codec.js';

/** A decoded RESP2 value. Status replies are Buffers, like bulk strings. */
export type Frame = Buffer | number | null | Failure | readonly Frame[];

export const encodeRequest = (args: readonly Word[]): Buffer =>
  Buffer.from(respRequest(args.map((arg) => Buffer.from(arg).toString('latin1'))), 'latin1');

function frameOf(value: RespValue): Frame {
  if (typeof value === 'string') return Buffer.from(value, 'latin1');
  if (value instanceof Failure) return new Failure(Buffer.from(value.text, 'latin1').toString());
  return typeof value === 'number' || value === null ? value : value.map(frameOf);
}

export class FrameReader {
  readonly #onFrame: (frame: Frame) => void;
  #decoder = new ReplyDecoder();

  constructor(onFrame: (frame: Frame) => void) {
    this.#onFrame = onFrame;
  }

  /** Takes a line without its newline. */
  add(line: Buffer): void {
    const replies = this.#decoder.push(`${line.toString('latin1')}\n`);
    for (const reply of replies ?? []) this.#onFrame(frameOf(reply));
    if (replies) return;
    // A node that refuses a connection before it knows the protocol sends an error of the line protocol.
    this.#decoder = new ReplyDecoder();
    this.#onFrame(new Failure(line.toString()));
  }
}
