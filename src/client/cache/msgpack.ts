/**
 * The encoding that keeps Date, Map, Set, BigInt and bytes: MessagePack, with msgpackr's extension types.
 *
 * msgpackr renames a property `__proto__`, so plain objects are never passed to it. An object is stored as a map with
 * string keys, and a Map as a map whose only key is nil, with the list of its entries. msgpackr also changes -0, and
 * strings with a byte-order mark or a lone surrogate. Each of those is stored as a map whose only key is true, with its
 * JSON.
 */
import { isAnyArrayBuffer, isBoxedPrimitive, isDate, isMap, isRegExp, isSet } from 'node:util/types';
import { Packr } from 'msgpackr/pack';
import { argumentError } from '../db/arguments.js';
import { isOpaque, typeNameOf } from '../db/lost-types.js';
import { BytesPayload, type Encoding, withMark } from './values.js';

/** Each value gets a new Packr, because malformed input can leave state behind in it. */
const newPackr = () =>
  new Packr({
    useRecords: false,
    mapsAsObjects: false,
    moreTypes: true,
    int64AsType: 'bigint',
    useBigIntExtension: true,
  });

export const msgpackEncoding: Encoding = {
  mark: '%',
  encode(value) {
    if (value === undefined || isFunctionOrSymbol(value))
      throw argumentError('value', 'something that MessagePack can hold', value);
    try {
      return withMark('%', newPackr().pack(toPackable(value, 0)));
    } catch (error) {
      throw new TypeError(`value must be something that MessagePack can hold: ${(error as Error).message}`);
    }
  },
  decode(stored) {
    const payload = new PackedPayload(stored);
    if (payload.copy() === undefined) throw new TypeError('undefined is never stored');
    return payload;
  },
};

class PackedPayload extends BytesPayload {
  /** Decodes a copy of the bytes, because the buffers in the result are views of its input. */
  override copy(): unknown {
    return fromPackable(newPackr().unpack(super.copy() as Buffer));
  }
}

/** The nesting limit. It is far below the stack limit, so every caller can decode what was stored. */
const maxDepth = 256;

/** Functions and symbols are omitted, as in JSON. */
const isFunctionOrSymbol = (value: unknown): boolean => typeof value === 'function' || typeof value === 'symbol';

/**
 * Converts a value for msgpackr. Rebuilds built-in objects, which msgpackr would not recognise if they came from
 * another realm, as under Jest.
 */
function toPackable(value: unknown, depth: number): unknown {
  if (typeof value !== 'object' || value === null) return toPackablePrimitive(value);
  if (depth === maxDepth) throw new Error(`it is circular, or nested more than ${maxDepth} levels deep`);
  const convertChild = (item: unknown) => toPackable(item, depth + 1);
  if (Array.isArray(value)) return Array.from(value, convertChild);
  if (isDate(value)) return new Date(value.getTime());
  if (isMap(value)) return new Map([[null, Array.from(value, convertChild)]]);
  if (isSet(value)) return new Set(Array.from(value, convertChild));
  if (isAnyArrayBuffer(value)) return new Uint8Array(value).slice().buffer;
  if (isRegExp(value)) return new RegExp(value.source, value.flags);
  if (isBoxedPrimitive(value)) return convertChild(value.valueOf());
  if (ArrayBuffer.isView(value)) return toPackableView(value);
  const { then, toJSON } = value as Record<string, unknown>;
  if (typeof then === 'function') throw new Error('it contains a Promise; await that first');
  if (typeof toJSON === 'function') return convertChild(toJSON.call(value));
  if (isOpaque(value)) throw new Error(`it contains the type ${typeNameOf(value)}; convert that to a plain object`);
  return new Map(
    Object.entries(value).flatMap(([name, item]) =>
      isFunctionOrSymbol(item) ? [] : [[convertChild(name), convertChild(item)]],
    ),
  );
}

function toPackablePrimitive(value: unknown): unknown {
  if (Object.is(value, -0)) return new Map([[true, '-0']]);
  if (typeof value === 'string' && (value[0] === '\ufeff' || !value.isWellFormed()))
    return new Map([[true, JSON.stringify(value)]]);
  return isFunctionOrSymbol(value) ? undefined : value;
}

/** The views for which msgpackr has an extension type. */
const viewTypes: readonly (new (buffer: ArrayBuffer) => unknown)[] = [
  ...[Int8Array, Int16Array, Int32Array, BigInt64Array, Float32Array, Float64Array],
  ...[Uint8Array, Uint16Array, Uint32Array, BigUint64Array, Uint8ClampedArray, DataView],
];

function toPackableView(view: ArrayBufferView): unknown {
  if (Buffer.isBuffer(view)) return view;
  const View = viewTypes.find(({ name }) => name === typeNameOf(view));
  if (!View) throw new Error(`it contains the type ${typeNameOf(view)}; convert that to a Buffer`);
  return new View(new Uint8Array(view.buffer, view.byteOffset, view.byteLength).slice().buffer);
}

function fromPackable(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(fromPackable);
  if (value instanceof Set) return new Set(Array.from(value, fromPackable));
  if (!(value instanceof Map)) return value;
  if (value.has(true)) return JSON.parse(value.get(true));
  if (value.has(null)) return new Map(fromPackable(value.get(null)) as [unknown, unknown][]);
  return Object.fromEntries(Array.from(value, ([name, item]) => [fromPackable(name), fromPackable(item)]));
}
