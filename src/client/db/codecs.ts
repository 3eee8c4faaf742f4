/** How the values of a space become bytes, and back. */
import { isUint8Array } from 'node:util/types';
import type { Core } from '../core/core.js';
import { DistributedError } from '../core/errors.js';
import type { Word } from '../words.js';
import { wrong } from './arguments.js';

/** Reads give a `T`; writes take an `In`. */
export interface Codec<T, In = T> {
  /** Throws TypeError for a value of another type. */
  encode(value: In): Word;
  /** `key` is for the message of an error. */
  decode(bytes: Buffer, key: string): T;
}

/** What the methods of a space work with. Callers name keys without the prefix, and get them without it. */
export interface Scope<T, In = T> {
  readonly core: Core;
  readonly prefix: string;
  readonly codec: Codec<T, In>;
}

export const textCodec: Codec<string> = {
  encode(value) {
    if (typeof value !== 'string') throw wrong('value', 'a string (db.json and db.bytes take others)', value);
    return value;
  },
  decode: (bytes) => bytes.toString(),
};

export const bytesCodec: Codec<Buffer, Uint8Array> = {
  encode(value) {
    if (!isUint8Array(value)) throw wrong('value', 'a Uint8Array', value);
    return value;
  },
  decode: (bytes) => bytes,
};

export const jsonCodec = <T>(): Codec<T> => ({
  encode(value) {
    if (typeof (value as Partial<PromiseLike<unknown>> | undefined)?.then === 'function')
      throw new TypeError('value must not be a promise; await it first');
    let text: string | undefined;
    try {
      text = JSON.stringify(value);
    } catch (error) {
      throw new TypeError(`value must be something that JSON can hold: ${(error as Error).message}`);
    }
    if (text === undefined) throw wrong('value', 'something that JSON can hold', value);
    return text;
  },
  decode(bytes, key) {
    try {
      return JSON.parse(bytes.toString()) as T;
    } catch (cause) {
      throw new DistributedError('bad-value', `the value of ${JSON.stringify(key)} is not JSON`, { cause });
    }
  },
});
