/** Downloads objects ahead of their reader, because a restore otherwise waits one round trip for each segment. */
import type { StoredObject } from './names.js';
import type { Body, Storage } from './types.js';

export const MAX_REQUESTS_AHEAD = 32;
export const MAX_BYTES_AHEAD = 32 * 1024 ** 2;

export interface Fetched {
  readonly object: StoredObject;
  /** The stored bytes. A download error is thrown only on reading, because the reader may not need this object. */
  readonly body: Body;
}

/** Yields the objects in their order. Ending the iteration cancels the downloads in flight. */
export function* readAhead(storage: Storage, objects: Iterable<StoredObject>): Generator<Fetched> {
  const window: (Fetched & { readonly control: AbortController })[] = [];
  let bytes = 0;
  try {
    for (const object of objects) {
      while (window.length >= MAX_REQUESTS_AHEAD || (window.length > 0 && bytes + object.bytes > MAX_BYTES_AHEAD)) {
        yield window[0]!;
        bytes -= window.shift()!.object.bytes;
      }
      const control = new AbortController();
      const stream = storage.get(object.key, control.signal);
      window.push({ object, control, body: object.bytes > MAX_BYTES_AHEAD ? stream : buffered(stream) });
      bytes += object.bytes;
    }
    for (; window.length > 0; window.shift()) yield window[0]!;
  } finally {
    for (const { control } of window) control.abort();
  }
}

function buffered(stream: AsyncIterable<Uint8Array>): Body {
  const pieces = (async () => {
    const all: Uint8Array[] = [];
    for await (const piece of stream) all.push(piece);
    return all;
  })();
  pieces.catch(() => {});
  return (async function* () {
    yield* await pieces;
  })();
}
