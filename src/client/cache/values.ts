/**
 * What a cache stores under a key. The first byte tells the kinds apart:
 *
 *     =   JSON follows        #   bytes follow        ?   a lease: 24 random hexadecimal digits follow
 */
import { isUint8Array } from 'node:util/types';
import { randomId } from '../coordination/keys.js';
import type { Core } from '../core/core.js';
import { jsonCodec } from '../db/codecs.js';
import type { Word } from '../words.js';

/** JSON text, or bytes. Callers get only copies of it, so none can change the value of another. */
export type Payload = string | Buffer;

const json = jsonCodec<unknown>();
const bytesMark = Buffer.from('#');

/** Outside the pool of Node.js, because a small slice would keep a whole slab alive. */
function copyOf(bytes: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  copy.set(bytes);
  return copy;
}

/** Throws TypeError for what JSON cannot hold. */
export const toPayload = (value: unknown): Payload =>
  isUint8Array(value) ? copyOf(value) : (json.encode(value) as string);

export const toValue = (payload: Payload | undefined): unknown =>
  typeof payload === 'string' ? JSON.parse(payload) : payload && Buffer.from(payload);

export const toStored = (payload: Payload): Word =>
  typeof payload === 'string' ? `=${payload}` : Buffer.concat([bytesMark, payload]);

/** Undefined: a lease, or what another program has written. */
export function payloadIn(stored: Buffer): Payload | undefined {
  const mark = stored.toString('latin1', 0, 1);
  if (mark !== '=') return mark === '#' ? copyOf(stored.subarray(1)) : undefined;
  const text = stored.toString('utf8', 1);
  try {
    JSON.parse(text);
    return text;
  } catch {
    return undefined;
  }
}

export const newLease = (core: Core): string => `?${randomId(core)}`;

export const isLease = (stored: Buffer): boolean => /^\?[0-9a-f]{24}$/.test(stored.toString('latin1', 0, 26));
