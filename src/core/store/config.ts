/**
 * The payload of a config entry: system records that the cluster sets for itself (docs/internals/formats.md, "Payload
 * of a config entry").
 *
 * ```
 *  0  u32  number of records
 *  4  records, each: u32 key length, u32 value length, key, value, zeros up to a multiple of 4
 * ```
 *
 * | key | value |
 * |---|---|
 * | `limit` | u64: the limit of logical bytes |
 * | `excess` | u64: the logical bytes between the limit and the reserve (reserve.ts); from RESERVE_VERSION on |
 * | `heap` | u64: the limit of resident bytes (resident.ts); from data version 12 on |
 * | `members` | at most 65,536 bytes, which only the node interprets (src/core/replica/membership/members.ts) |
 * | `version` | u64: the version by which nodes apply the entries after this one
 * (src/core/replica/membership/versions.ts) | | `users` | at most 65,536 bytes, which only the node interprets
 * (src/core/replica/users/users.ts) | | `cluster` | at most 65,536 bytes, which only the node interprets
 * (src/core/replica/settings.ts); from CACHE_VERSION on | | `script` and one more byte | at most 65,536 bytes, which
 * only the node interprets (src/execution/commands/scripts/) |
 *
 * Both stores decide in their apply code whether an entry is well-formed. Releases older than data version 4 treat
 * an entry with users or scripts as malformed. So a leader sets those records only once that data version is in force,
 * or in the entry that enables it.
 */

import { HEADER_BYTES, pad4 } from '../../shared/base/format.js';
import { HISTORY_KEY } from './history.js';

export const LIMIT_KEY = 'limit';
export const EXCESS_KEY = 'excess';
export const RESIDENT_KEY = 'heap';
export const MEMBERS_KEY = 'members';
export const VERSION_KEY = 'version';
export const USERS_KEY = 'users';
export const SETTINGS_KEY = 'cluster';
const SCRIPT_PREFIX = 'script';
/** Largest value of a record that only the node interprets, in bytes. */
export const MAX_MEMBERS_BYTES = 65_536;
/** Largest number of records in a config entry. */
const MAX_CONFIG_RECORDS = 16;

const TWO_32 = 4_294_967_296;

/** The settings of a config entry; at least one is present. */
export interface Config {
  /** The replicated limit of logical bytes: 0 … 2^53 - 1; 0: no limit. */
  readonly limitBytes?: number;
  /** By how many logical bytes the data exceeds the new memory limit (reserve.ts): 0 … 2^53 - 1. */
  readonly excessBytes?: number | undefined;
  /** The limit of resident bytes: 0 … 2^53 - 1, where 0 means no limit. */
  readonly residentLimitBytes?: number | undefined;
  /** The encoded members, at most 65,536 bytes. */
  readonly members?: Uint8Array;
  /** The data version: 1 … 2^53 - 1. */
  readonly version?: number;
  /** The encoded users, at most 65,536 bytes. */
  readonly users?: Uint8Array;
  /** The encoded cluster settings, at most 65,536 bytes. */
  readonly settings?: Uint8Array;
  /** The declared prefixes of history. */
  readonly history?: Uint8Array;
  readonly scripts?: ScriptRecord;
  readonly libraries?: readonly ScriptRecord[];
}

export interface ScriptRecord {
  /** The record's slot: 0 … 15 for stored scripts, 16 … 30 for function libraries. */
  readonly place: number;
  /** At most 65,536 bytes. */
  readonly value: Uint8Array;
}

/** The key of the system record that holds the scripts or libraries of slot `place`. */
export const scriptKey = (place: number): string => SCRIPT_PREFIX + place.toString(36);

/**
 * Encodes the record of a config entry: HEADER_BYTES of headroom, then the payload. Throws RangeError for settings that
 * no store would accept.
 */
export function encodeConfig({
  limitBytes,
  excessBytes,
  residentLimitBytes,
  members,
  version,
  users,
  settings,
  history,
  scripts,
  libraries = [],
}: Config): Uint8Array {
  const parts: Uint8Array[] = [];
  if (limitBytes !== undefined) parts.push(encodeRecord(LIMIT_KEY, numberValue('the memory limit', limitBytes, 0)));
  if (excessBytes !== undefined) parts.push(encodeRecord(EXCESS_KEY, numberValue('the excess', excessBytes, 0)));
  if (residentLimitBytes !== undefined)
    parts.push(encodeRecord(RESIDENT_KEY, numberValue('the resident limit', residentLimitBytes, 0)));
  if (members !== undefined) parts.push(encodeRecord(MEMBERS_KEY, checkedSize('the members', members)));
  if (version !== undefined) parts.push(encodeRecord(VERSION_KEY, numberValue('the version', version, 1)));
  if (users !== undefined) parts.push(encodeRecord(USERS_KEY, checkedSize('the users', users)));
  if (settings !== undefined) parts.push(encodeRecord(SETTINGS_KEY, checkedSize('the settings', settings)));
  if (history !== undefined) parts.push(encodeRecord(HISTORY_KEY, history));
  for (const { place, value } of libraries.concat(scripts ?? []))
    parts.push(encodeRecord(scriptKey(place), checkedSize('the scripts', value)));
  const length = parts.reduce((sum, part) => sum + part.length, HEADER_BYTES + 4);
  const record = new Uint8Array(length);
  new DataView(record.buffer).setUint32(HEADER_BYTES, parts.length, true);
  let at = HEADER_BYTES + 4;
  for (const part of parts) {
    record.set(part, at);
    at += part.length;
  }
  return record;
}

function checkedSize(settingName: string, value: Uint8Array): Uint8Array {
  if (value.length <= MAX_MEMBERS_BYTES) return value;
  throw new RangeError(`${settingName} take ${value.length} bytes; at most ${MAX_MEMBERS_BYTES} are allowed`);
}

function numberValue(settingName: string, number: number, min: number): Uint8Array {
  if (!Number.isSafeInteger(number) || number < min)
    throw new RangeError(`${settingName} must be an integer from ${min} to 2^53 - 1, not ${number}`);
  const value = new Uint8Array(8);
  const view = new DataView(value.buffer);
  view.setUint32(0, number % TWO_32, true);
  view.setUint32(4, Math.floor(number / TWO_32), true);
  return value;
}

function encodeRecord(key: string, value: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(pad4(8 + key.length + value.length));
  const view = new DataView(bytes.buffer);
  view.setUint32(0, key.length, true);
  view.setUint32(4, value.length, true);
  for (let i = 0; i < key.length; i++) bytes[8 + i] = key.charCodeAt(i);
  bytes.set(value, 8 + key.length);
  return bytes;
}

/**
 * Returns a view of the last `members` value in a config entry's payload. Undefined when the payload has none or is
 * malformed; no store applies a malformed payload.
 */
export function membersOfConfig(payload: Uint8Array): Uint8Array | undefined {
  return lastValueOf(payload, MEMBERS_KEY);
}

/** Returns a view of the last `users` value in a config entry's payload; undefined as in `membersOfConfig`. */
export function usersOfConfig(payload: Uint8Array): Uint8Array | undefined {
  return lastValueOf(payload, USERS_KEY);
}

/** Returns a view of the last `settings` value in a config entry's payload; undefined as in `membersOfConfig`. */
export function settingsOfConfig(payload: Uint8Array): Uint8Array | undefined {
  return lastValueOf(payload, SETTINGS_KEY);
}

/** Returns the last `version` in a config entry's payload; undefined as in `membersOfConfig`. */
export function versionOfConfig(payload: Uint8Array): number | undefined {
  const value = lastValueOf(payload, VERSION_KEY);
  return value && numberOf(value);
}

/** Decodes the value of a record with a number. Numbers above the largest safe integer become that integer. */
export function numberOf(value: Uint8Array): number {
  const view = new DataView(value.buffer, value.byteOffset, value.length);
  return Math.min(view.getUint32(4, true) * TWO_32 + view.getUint32(0, true), Number.MAX_SAFE_INTEGER);
}

function lastValueOf(payload: Uint8Array, key: string): Uint8Array | undefined {
  return decodeConfig(payload)?.findLast((record) => record.key === key)?.value;
}

/** Decodes the records of a payload, with their values as views; undefined when the payload is malformed. */
export function decodeConfig(payload: Uint8Array): { readonly key: string; readonly value: Uint8Array }[] | undefined {
  if (payload.length < 4) return undefined;
  const view = new DataView(payload.buffer, payload.byteOffset, payload.length);
  const count = view.getUint32(0, true);
  if (count > MAX_CONFIG_RECORDS) return undefined;
  const records = [];
  let at = 4;
  for (let i = 0; i < count; i++) {
    if (at + 8 > payload.length) return undefined;
    const [keyLength, valueLength] = [view.getUint32(at, true), view.getUint32(at + 4, true)];
    const end = at + 8 + keyLength + valueLength;
    if (end > payload.length) return undefined;
    const key = Buffer.from(payload.subarray(at + 8, at + 8 + keyLength)).toString('latin1');
    const value = payload.subarray(at + 8 + keyLength, end);
    if (!isValidSetting(key, value.length)) return undefined;
    records.push({ key, value });
    at = pad4(end);
  }
  return at === payload.length ? records : undefined;
}

/** Whether a config entry may give this key a value of `valueLength` bytes. */
function isValidSetting(key: string, valueLength: number): boolean {
  if (holdsNumber(key)) return valueLength === 8;
  return isNodeInterpreted(key) && valueLength <= MAX_MEMBERS_BYTES;
}

/** Whether the value of this key is a u64. */
export const holdsNumber = (key: string): boolean => [LIMIT_KEY, EXCESS_KEY, RESIDENT_KEY, VERSION_KEY].includes(key);

/** Whether only the node interprets the value of this key. */
export function isNodeInterpreted(key: string): boolean {
  return (
    key === MEMBERS_KEY ||
    key === USERS_KEY ||
    key === SETTINGS_KEY ||
    key === HISTORY_KEY ||
    (key.startsWith(SCRIPT_PREFIX) && key.length === SCRIPT_PREFIX.length + 1)
  );
}
