/** What each protocol of the load generator implements. */

/** Where a talk writes bytes, and reports the text of an error reply. */
export interface TalkHost {
  write(bytes: Uint8Array): void;
  error(text: string): void;
}

/** One connection's side of a protocol. */
export interface Talk {
  /** Error replies among those that the last chunk completed. */
  readonly failed: number;
  /** Sends the requests of a round, as `requestOf` made them. */
  send(requests: Buffer): void;
  /** Reads a chunk, which may begin and end anywhere. Returns how many good replies it completed. */
  receive(bytes: Buffer, length: number): number;
}
