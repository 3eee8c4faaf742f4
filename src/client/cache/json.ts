/**
 * The default encoding of a cache. A value is parsed once, and each caller gets a copy of its objects and arrays that
 * shares its strings. A value whose objects would take too much memory stays text, and is parsed for each caller.
 */
import { jsonCodec } from '../db/codecs.js';
import { type Encoding, type Payload, sizeOfText } from './values.js';

const codec = jsonCodec<unknown>();

/** Upper estimates of V8's overhead per primitive, per object, and per property of a new shape (hidden class). */
const [primitiveBytes, objectBytes, newPropertyBytes] = [32, 72, 192];
/** From this many properties on, V8 stores an object as a hash table instead of sharing a hidden class. */
const minDictionarySize = 128;
/** Limits nesting, because `clone` is recursive. */
const maxDepth = 64;
/** A value is kept parsed only if it takes at most `maxGrowth` times the size of its text, plus `slackBytes`. */
const [maxGrowth, slackBytes] = [4, 1_024];

export const jsonEncoding: Encoding = {
  mark: '=',
  encode: (value) => `=${codec.encode(value)}`,
  decode(stored, maxBytes) {
    const text = stored.toString('utf8', 1);
    const [value, textBytes] = [JSON.parse(text), sizeOfText(text)];
    // An escaped character beyond Latin-1 doubles the size of its string.
    const bytes = (/\\u(?!00)/.test(text) ? 2 : 1) * textBytes + estimateBytes(value, new Set(), maxDepth);
    const isCompact = bytes <= Math.min(maxGrowth * textBytes + slackBytes, maxBytes);
    return isCompact ? new ParsedPayload(value, bytes) : new TextPayload(text, textBytes + primitiveBytes);
  },
};

class ParsedPayload implements Payload {
  readonly bytes: number;
  readonly #value: unknown;

  constructor(value: unknown, bytes: number) {
    this.#value = value;
    this.bytes = bytes;
  }

  copy(): unknown {
    return clone(this.#value);
  }
}

class TextPayload implements Payload {
  readonly bytes: number;
  readonly #text: string;

  constructor(text: string, bytes: number) {
    this.#text = text;
    this.bytes = bytes;
  }

  copy(): unknown {
    return JSON.parse(this.#text);
  }
}

function clone(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(clone);
  // Spreading defines own properties, so the assignment below treats even `__proto__` as data.
  const copy: Record<string, unknown> = { ...value };
  for (const name in copy)
    if (typeof copy[name] === 'object' && Object.hasOwn(copy, name)) copy[name] = clone(copy[name]);
  return copy;
}

/** The memory of a parsed value beyond its text. `shapes` collects the lists of property names that were counted. */
function estimateBytes(value: unknown, shapes: Set<string>, depthLeft: number): number {
  if (typeof value !== 'object' || value === null) return primitiveBytes;
  if (depthLeft === 0) return Number.POSITIVE_INFINITY;
  let bytes = objectBytes;
  for (const item of Object.values(value)) bytes += estimateBytes(item, shapes, depthLeft - 1);
  if (Array.isArray(value)) return bytes;
  const names = Object.keys(value);
  // Dictionaries and objects with integer keys (which `Object.keys` lists first) share no shape, and cost more.
  if (names.length >= minDictionarySize || /^\d/.test(names[0] ?? ''))
    return bytes + 2 * newPropertyBytes * names.length;
  const knownShapeCount = shapes.size;
  return shapes.add(names.join()).size === knownShapeCount ? bytes : bytes + newPropertyBytes * names.length;
}
