/**
 * The names of an archive's objects, which say what each object holds (docs/internals/archive.md).
 *
 * Invariant: an object whose name has another form is never read or deleted.
 */
import { dateText } from '../../shared/env/date-text.js';
import type { Storage } from './types.js';

export interface ObjectInfo {
  readonly kind: 'base' | 'segment';
  readonly cluster: string;
  /** The log index just before a segment's first entry. For a base it equals `last`. */
  readonly after: number;
  readonly last: number;
  /** Every write that was acknowledged before this date is in an entry up to `last`. */
  readonly dateMs: number;
}

export interface StoredObject extends ObjectInfo {
  readonly key: string;
  readonly bytes: number;
}

const digits = (index: number): string => String(index).padStart(16, '0');

export function keyOf({ kind, cluster, after, last, dateMs }: ObjectInfo, isEncrypted: boolean): string {
  const indexes = kind === 'base' ? digits(last) : `${digits(after)}-${digits(last)}`;
  return `${cluster}/${kind}-${indexes}-${dateText(dateMs).replace(/[-:]/g, '')}.gz${isEncrypted ? '.age' : ''}`;
}

const keyPattern =
  /^([\da-f]{32})\/(?:base|segment-(\d{16}))-(\d{16})-(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d\.\d{3})Z\.gz(?:\.age)?$/;

function parseKey(key: string, bytes: number): StoredObject | undefined {
  const [, cluster, after, last, year, month, day, hour, minute, second] = keyPattern.exec(key) ?? [];
  const dateMs = Date.parse(`${year}-${month}-${day}T${hour}:${minute}:${second}Z`);
  if (!cluster || Number.isNaN(dateMs) || Number(after) > Number(last)) return undefined;
  const kind = after ? 'segment' : 'base';
  return { kind, cluster, after: Number(after ?? last), last: Number(last), dateMs, key, bytes };
}

/** Streams the bases and segments whose keys begin with `prefix`, in no particular order. */
export async function* objectsIn(storage: Storage, prefix = ''): AsyncGenerator<StoredObject> {
  for await (const { key, bytes } of storage.list(prefix)) {
    const object = parseKey(key, bytes);
    if (object) yield object;
  }
}

export const inLogOrder = (a: ObjectInfo, b: ObjectInfo): number =>
  a.after - b.after || a.last - b.last || a.dateMs - b.dateMs;
