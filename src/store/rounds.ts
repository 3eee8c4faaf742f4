/**
 * Rounds: entries in which the leader logs what it has executed (docs/formats.md, "Payload of a round"). The leader
 * writes one with `RoundWriter`; the nodes that were asked find their replies with `readRound`.
 *
 * Keys and values are Latin-1 strings, with one character per byte.
 *
 * Invariant: `finish` returns only rounds that every store can stage and finds well-formed.
 */
import type { Crc32c } from '../log/types.js';
import type { ValueType } from './collections.js';
import { crc32c as crc32cInScript } from './crc32c.js';
import { isGoodSession, sessionKey } from './session-record.js';
import { type Batch, EntryType, HEADER_BYTES, MAX_RECORD_BYTES, type Store } from './store.js';

/** The first data version with rounds. */
export const ROUND_VERSION = 6;
export const MAX_ROUND_BATCHES = 1_024;

/**
 * What a request changes. A deadline is a log time in ms; 0: none. `old` is the value that the record has just before
 * the effect; with it, only the difference is logged. `keepsPages`: a head that the effect removes leaves no trash.
 */
export type Effect =
  | {
      readonly kind: 'put';
      readonly key: string;
      readonly value: string;
      readonly deadline: number;
      readonly type?: ValueType | undefined;
      readonly keepsPages?: boolean | undefined;
      readonly old?: string | undefined;
    }
  | { readonly kind: 'delete'; readonly key: string; readonly keepsPages?: boolean | undefined }
  /** Writes a page, or deletes it if `value` is null. */
  | { readonly kind: 'page'; readonly key: string; readonly value: string | null; readonly old?: string | undefined }
  /** The key keeps its type and its value, which has `valueLength` bytes and is not logged again. */
  | { readonly kind: 'deadline'; readonly key: string; readonly valueLength: number; readonly deadline: number }
  /** Deletes all users' keys. */
  | { readonly kind: 'wipe' }
  /** Writes a session's record (session-record.ts), and renews its lifetime. */
  | { readonly kind: 'session'; readonly number: number; readonly record: string };

export const EffectCode = { put: 1, delete: 2, wipe: 3, deadline: 4, session: 5, page: 6 } as const;
/** `first`: the effect begins a request, and so takes the next revision. `timed`: a deadline follows it. */
export const EffectFlag = { first: 1, timed: 8 } as const;

const TYPE_AT = 48;
/** Offsets in a round's record. */
const BASE_AT = HEADER_BYTES;
const BATCH_COUNT_AT = HEADER_BYTES + 8;
const EFFECT_BYTES_AT = HEADER_BYTES + 12;
const RESULT_BYTES_AT = HEADER_BYTES + 16;
const RESERVED_AT = HEADER_BYTES + 20;
const BATCHES_AT = HEADER_BYTES + 24;
const ORIGIN_BYTES = 24;
const BATCH_BYTES = 32;
const HEAD_BYTES = 12;
const DEADLINE_BYTES = 8;
const LENGTH_BYTES = 4;
const SESSION_KEY_BYTES = 9;
const TWO_32 = 4_294_967_296;

/** Whether a record is a round. `RoundWriter` sets the type, so this works before the header is complete. */
export function isRound(record: Uint8Array): boolean {
  return record[TYPE_AT] === EntryType.round;
}

/** The revision that the first writing request takes in a round that follows the published state at `timeMs`. */
export function firstRevision(store: Pick<Store, 'stats' | 'earliestDeadline'>, timeMs: number): number {
  const removals = (store.earliestDeadline ?? Number.POSITIVE_INFINITY) <= timeMs ? 1 : 0;
  return store.stats().revision + removals + 2;
}

/** Upper bound for what the effects add to `RoundWriter.bytes`. */
export function effectBytes(effects: readonly Effect[]): number {
  let bytes = 0;
  for (const effect of effects) bytes += loggedBytes(effect) + (effect.kind === 'deadline' ? effect.valueLength : 0);
  return bytes;
}

function loggedBytes(effect: Effect): number {
  if (effect.kind === 'wipe') return HEAD_BYTES;
  if (effect.kind === 'session') return HEAD_BYTES + pad4(SESSION_KEY_BYTES + effect.record.length);
  if (effect.kind === 'delete') return HEAD_BYTES + pad4(effect.key.length);
  const valueBytes = effect.kind === 'deadline' ? LENGTH_BYTES : (effect.value?.length ?? 0);
  if (effect.kind === 'page') return HEAD_BYTES + pad4(effect.key.length + valueBytes);
  return HEAD_BYTES + pad4(effect.key.length + valueBytes) + (effect.deadline === 0 ? 0 : DEADLINE_BYTES);
}

export class RoundWriter {
  /** The record's size so far, plus that of the values which it keeps without logging them. */
  bytes = BATCHES_AT;
  readonly #base: number;
  readonly #crc32c: Crc32c;
  readonly #batches: Batch[] = [];
  /** Only the last record of each session is logged: no reader can see the ones before it. */
  readonly #sessions = new Map<number, Effect>();
  readonly #requests: (Effect[] | Uint8Array)[] = [];
  #keptBytes = 0;

  /** `base`: the index of the last applied entry, on whose state the round is executed. */
  constructor(base: number, crc32c: Crc32c = crc32cInScript) {
    this.#base = base;
    this.#crc32c = crc32c;
  }

  /** Whether `origin` may be called again. */
  get takesBatch(): boolean {
    return this.#batches.length < MAX_ROUND_BATCHES;
  }

  /** Whether a request with these effects fits, if the round then ends with `resultBytes` bytes of results. */
  fits(effects: readonly Effect[], resultBytes: number): boolean {
    return this.bytes + effectBytes(effects) + resultBytes <= MAX_RECORD_BYTES;
  }

  /** Adds a batch that the round decides. Those of one origin must come in the order of their sequences. */
  origin(origin: Uint8Array, sequence: number): void {
    this.#batches.push({ origin, sequence });
    this.bytes += BATCH_BYTES;
  }

  /** Adds the effects of one request, in order. True if it takes a revision: it has an effect on users' keys. */
  request(effects: readonly Effect[]): boolean {
    let onKeys: Effect[] = [];
    for (const effect of effects) {
      if (effect.kind === 'session') this.#putSession(effect.number, effect);
      else if (effect.kind === 'wipe') onKeys = [effect];
      else onKeys.push(effect);
    }
    if (onKeys.length === 0) return false;
    this.#requests.push(onKeys);
    this.bytes += effectBytes(onKeys);
    for (const effect of onKeys) if (effect.kind === 'deadline') this.#keptBytes += effect.valueLength;
    return true;
  }

  /** Adds a request that another writer has encoded. `bytes`: what `requestBytes` has said of it. */
  encodedRequest(effects: Uint8Array, bytes: number): void {
    this.#requests.push(effects);
    this.bytes += bytes;
    this.#keptBytes += bytes - effects.length;
  }

  #putSession(number: number, effect: Effect): void {
    const before = this.#sessions.get(number);
    this.bytes += loggedBytes(effect) - (before === undefined ? 0 : loggedBytes(before));
    this.#sessions.set(number, effect);
  }

  /**
   * Encodes the round: space for the leader's header, and the payload. Stores do not interpret `results`. Throws
   * RangeError for a round that is too large or malformed, which must not be proposed.
   */
  finish(results: Uint8Array): { readonly record: Uint8Array; readonly payloadCrc: number } {
    if (!this.fits([], results.length)) throw new RangeError(`a round has at most ${MAX_RECORD_BYTES} bytes`);
    const resultsAt = this.bytes - this.#keptBytes;
    const record = Buffer.alloc(resultsAt + results.length);
    record[TYPE_AT] = EntryType.round;
    writeU64(record, BASE_AT, this.#base);
    record.writeUInt32LE(this.#batches.length, BATCH_COUNT_AT);
    let at = BATCHES_AT;
    for (const { origin, sequence } of this.#batches) {
      record.set(origin, at);
      writeU64(record, at + ORIGIN_BYTES, sequence);
      at += BATCH_BYTES;
    }
    record.writeUInt32LE(resultsAt - at, EFFECT_BYTES_AT);
    record.writeUInt32LE(results.length, RESULT_BYTES_AT);
    for (const effect of this.#sessions.values()) at = writeEffect(record, at, effect, 0);
    for (const effects of this.#requests) {
      if (effects instanceof Uint8Array) {
        record.set(effects, at);
        at += effects.length;
        continue;
      }
      for (let i = 0; i < effects.length; i++)
        at = writeEffect(record, at, effects[i]!, i === 0 ? EffectFlag.first : 0);
    }
    record.set(results, resultsAt);
    if (!isWellFormed(record)) throw new RangeError('the round is malformed');
    return { record, payloadCrc: this.#crc32c(record.subarray(HEADER_BYTES)) };
  }
}

/** Writes an effect into zeros. Returns the offset after it. */
function writeEffect(record: Buffer, at: number, effect: Effect, flags: number): number {
  const end = at + loggedBytes(effect);
  record[at] = EffectCode[effect.kind];
  record[at + 1] = flags;
  if (effect.kind === 'wipe') return end;
  const key = effect.kind === 'session' ? sessionKey(effect.number) : effect.key;
  record.writeUInt32LE(key.length, at + 4);
  const valueAt = at + HEAD_BYTES + record.write(key, at + HEAD_BYTES, 'latin1');
  if (effect.kind === 'delete') return end;
  if (effect.kind === 'deadline') record.writeUInt32LE(effect.valueLength, valueAt);
  const value = effect.kind === 'put' ? effect.value : effect.kind === 'session' ? effect.record : undefined;
  record.writeUInt32LE(value === undefined ? LENGTH_BYTES : record.write(value, valueAt, 'latin1'), at + 8);
  if (!('deadline' in effect) || effect.deadline === 0) return end;
  record[at + 1] = flags | EffectFlag.timed;
  writeU64(record, end - DEADLINE_BYTES, effect.deadline);
  return end;
}

/** A round's parts. The arrays of bytes are views of its record. */
export interface Round {
  readonly base: number;
  /** The batches that the round decides. */
  readonly origins: readonly Batch[];
  readonly effects: Uint8Array;
  readonly results: Uint8Array;
}

/** Splits a round's record, header and payload. Undefined if the parts do not add up to it. */
export function readRound(record: Uint8Array): Round | undefined {
  if (record.length < BATCHES_AT) return undefined;
  const bytes = bufferOf(record);
  const batches = bytes.readUInt32LE(BATCH_COUNT_AT);
  const effectsAt = BATCHES_AT + batches * BATCH_BYTES;
  const resultsAt = effectsAt + bytes.readUInt32LE(EFFECT_BYTES_AT);
  if (batches > MAX_ROUND_BATCHES || bytes.readUInt32LE(RESERVED_AT) !== 0) return undefined;
  if (resultsAt + bytes.readUInt32LE(RESULT_BYTES_AT) !== record.length) return undefined;
  const origins: Batch[] = [];
  for (let at = BATCHES_AT; at < effectsAt; at += BATCH_BYTES) {
    origins.push({ origin: record.subarray(at, at + ORIGIN_BYTES), sequence: readU64(bytes, at + ORIGIN_BYTES) });
  }
  const effects = record.subarray(effectsAt, resultsAt);
  return { base: readU64(bytes, BASE_AT), origins, effects, results: record.subarray(resultsAt) };
}

/** Reads encoded effects one after the other. Its fields describe the current one. */
export class EffectReader {
  code = 0;
  flags = 0;
  keyLength = 0;
  valueLength = 0;
  deadline = 0;
  readonly #bytes: Buffer;
  #keyAt = 0;
  #end = 0;

  constructor(effects: Uint8Array) {
    this.#bytes = bufferOf(effects);
  }

  get done(): boolean {
    return this.#end === this.#bytes.length;
  }

  /** Moves to the next effect. False if there is no whole one, or its reserved field is not 0. */
  next(): boolean {
    const [bytes, at] = [this.#bytes, this.#end];
    if (bytes.length - at < HEAD_BYTES || bytes.readUInt16LE(at + 2) !== 0) return false;
    this.code = bytes[at]!;
    this.flags = bytes[at + 1]!;
    this.keyLength = bytes.readUInt32LE(at + 4);
    this.valueLength = bytes.readUInt32LE(at + 8);
    this.#keyAt = at + HEAD_BYTES;
    const isTimed = (this.flags & EffectFlag.timed) !== 0;
    const end = this.#keyAt + pad4(this.keyLength + this.valueLength) + (isTimed ? DEADLINE_BYTES : 0);
    if (end > bytes.length) return false;
    this.deadline = isTimed ? readU64(bytes, end - DEADLINE_BYTES) : 0;
    this.#end = end;
    return true;
  }

  get key(): string {
    return this.#bytes.toString('latin1', this.#keyAt, this.#keyAt + this.keyLength);
  }

  get value(): string {
    const at = this.#keyAt + this.keyLength;
    return this.#bytes.toString('latin1', at, at + this.valueLength);
  }

  /** Changes the deadline of an effect that has one, in place. */
  setDeadline(deadline: number): void {
    writeU64(this.#bytes, this.#end - DEADLINE_BYTES, deadline);
  }

  /** The length of the value that an effect on a deadline keeps. */
  get keptLength(): number {
    return this.#bytes.readUInt32LE(this.#keyAt + this.keyLength);
  }
}

/** Whether a round's record follows the rules of docs/formats.md, "Payload of a round". */
export function isWellFormed(record: Uint8Array): boolean {
  const round = readRound(record);
  if (round === undefined) return false;
  const kept = keptBytesOf(round.effects);
  return kept !== undefined && record.length + kept <= MAX_RECORD_BYTES;
}

/** What the encoded effects of a request add to `RoundWriter.bytes`. Undefined: they are malformed. */
export function requestBytes(effects: Uint8Array): number | undefined {
  const kept = (effects[1] ?? 0) & EffectFlag.first ? keptBytesOf(effects, false) : undefined;
  return kept === undefined ? undefined : effects.length + kept;
}

/** The bytes of the values that effects keep without logging them. Undefined: the effects are malformed. */
function keptBytesOf(effects: Uint8Array, allowsSessions = true): number | undefined {
  let bytes = 0;
  const effect = new EffectReader(effects);
  while (effect.next()) {
    if (!isGoodEffect(effect) || (effect.code === EffectCode.session && !allowsSessions)) return undefined;
    if (effect.code === EffectCode.deadline) bytes += effect.keptLength;
  }
  return effect.done ? bytes : undefined;
}

function isGoodEffect(effect: EffectReader): boolean {
  const { code, flags, valueLength, deadline } = effect;
  if (code === EffectCode.wipe) return flags === EffectFlag.first && effect.keyLength + valueLength === 0;
  if (code === EffectCode.session) return flags === 0 && isGoodSession(effect.key, effect.value);
  const rest = flags & ~EffectFlag.first;
  if (code === EffectCode.delete) return rest === 0 && valueLength === 0;
  if (rest !== 0 && (rest !== EffectFlag.timed || deadline < 1 || deadline > Number.MAX_SAFE_INTEGER)) return false;
  return code === EffectCode.put || (code === EffectCode.deadline && valueLength === LENGTH_BYTES);
}

function bufferOf(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

function readU64(bytes: Buffer, at: number): number {
  return bytes.readUInt32LE(at + 4) * TWO_32 + bytes.readUInt32LE(at);
}

function writeU64(bytes: Buffer, at: number, value: number): void {
  bytes.writeUInt32LE(value % TWO_32, at);
  bytes.writeUInt32LE(Math.floor(value / TWO_32), at + 4);
}

function pad4(bytes: number): number {
  return 4 * Math.ceil(bytes / 4);
}
