/** The interface that each protocol of the load generator implements. */

/** Callbacks through which a codec writes bytes and reports error replies. */
export interface CodecHost {
  write(bytes: Uint8Array): void;
  error(text: string): void;
}

/** Per-connection protocol codec: sends requests and counts replies. */
export interface LoadCodec {
  /** Number of error replies that the last chunk completed. */
  readonly failed: number;
  /** Sends a group of pipelined requests, as `requestOf` encoded them. */
  send(requests: Buffer): void;
  /** Reads a chunk, which may begin and end anywhere. Returns how many successful replies it completed. */
  receive(bytes: Buffer, length: number): number;
}
