/** Recognises the strings that `db.cache` stores. Their first byte names the format (src/client/cache/values.ts). */
import type { Bytes } from '../api.js';
import { tryParseJson } from './format.js';

export interface CachedValue {
  readonly format: 'JSON' | 'MessagePack' | 'bytes' | 'placeholder';
  /** The value without its format byte. */
  readonly text: Bytes;
}

interface Stored {
  readonly text: Bytes;
  /** Whether `text` is only the beginning of the string. */
  readonly isCut: boolean;
  readonly ttlMs: number | null;
}

/**
 * Parses a cache value, or returns undefined for any other string. Every cache value has a TTL. `db.cache` also works
 * outside declared caches (`isInCache` is false), but there ambiguous strings such as `#fff` or `=1` count as plain
 * strings.
 */
export function cachedValue({ text: stored, isCut, ttlMs }: Stored, isInCache: boolean): CachedValue | undefined {
  if (ttlMs === null) return undefined;
  if (/^[?!][0-9a-f]{24}$/.test(stored)) return { format: 'placeholder', text: stored.slice(1) };
  const [mark, text] = [stored[0], stored.slice(1)];
  if (mark === '#' && isInCache) return { format: 'bytes', text };
  // Maps, arrays and strings of MessagePack are not valid UTF-8.
  if (mark === '%' && (isInCache || /^\p{Cs}/u.test(text))) return { format: 'MessagePack', text };
  if (mark !== '=') return undefined;
  const isJson = /^[[{"]/.test(text)
    ? isCut || tryParseJson(text) !== undefined
    : isInCache && tryParseJson(text) !== undefined;
  return isJson ? { format: 'JSON', text } : undefined;
}
