/** What every storage provides. */

export type Body = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

export interface StorageOptions {
  /** Receives a line when the storage keeps repeating a request. */
  readonly warn?: (text: string) => void;
  /** Once it is aborted, requests are repeated only briefly. */
  readonly stopping?: AbortSignal;
}

/** Keys are relative to the location, with `/` between their parts. */
export interface Storage {
  /** The location, for messages. It has no `/` at its end, and holds no secret. */
  readonly name: string;
  /** The objects whose keys begin with `prefix`, in no particular order. It streams, and allows deletions meanwhile. */
  list(prefix: string): AsyncIterable<{ key: string; bytes: number }>;
  get(key: string, signal?: AbortSignal): AsyncIterable<Uint8Array>;
  /** Atomic and durable. An error of `body` is passed on as it is, and leaves no object. */
  put(key: string, body: Body): Promise<void>;
  /** An absent object is no error. */
  delete(key: string): Promise<void>;
}
