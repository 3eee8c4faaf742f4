/** What every storage provides. */

export type Body = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

export interface StorageOptions {
  /** Called with a warning when a request keeps being retried. */
  readonly warn?: (text: string) => void;
  /** After this signal aborts, requests are retried only briefly. */
  readonly stopping?: AbortSignal;
}

/** An object store. Keys are relative to its location, with `/` as the separator. */
export interface Storage {
  /** The location, for messages. It has no `/` at its end, and holds no secret. */
  readonly name: string;
  /** The objects whose keys begin with `prefix`, in no particular order. It streams, and allows deletions meanwhile. */
  list(prefix: string): AsyncIterable<{ key: string; bytes: number }>;
  get(key: string, signal?: AbortSignal): AsyncIterable<Uint8Array>;
  /** Writes an object atomically and durably. An error from `body` propagates unchanged and leaves no object. */
  put(key: string, body: Body): Promise<void>;
  /** Succeeds even if the object does not exist. */
  delete(key: string): Promise<void>;
}
