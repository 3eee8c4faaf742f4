/** The bounds on HTTP requests, and the error that ends one. */
import { MIB } from '../../shared/base/sizes.js';

/** Limits on one command's bytes and arguments, because the node's thread parses it without yielding. */
export const maxCommandBytes = 10 * MIB;
export const maxArgs = 100_000;
/** A request has this long to arrive, and a response to be read, plus the time of its body at `minBytesPerSecond`. */
export const transferSeconds = 10;
export const minBytesPerSecond = 65_536;
/** The advertised keep-alive time. The node waits longer, so that it never closes as a request arrives. */
export const keepAliveSeconds = 60;
/** Requests that a client may send ahead on one connection. */
export const maxPipelined = 128;

export class HttpError extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }

  get json(): string {
    return JSON.stringify({ error: this.message });
  }
}

export const badRequest = (why: string): HttpError => new HttpError(400, `ERR ${why}`);

/** The error for an unknown outcome. It has status 400, because proxies and `curl --retry` would resend after a 5xx. */
export const unknownOutcome = (why: string): HttpError =>
  new HttpError(400, `UNKNOWN the request may have taken effect, but ${why}`);

export const stopping = (): HttpError => new HttpError(503, 'CLUSTERDOWN this node is stopping; nothing was done');

export const tooLarge = (what: 'body' | 'command', maxBytes: number): HttpError =>
  new HttpError(413, `ERR max request size exceeded; a ${what} has at most ${maxBytes} bytes`);
