/**
 * Rounds: entries in which the leader logs what it has executed (docs/internals/formats.md, "Payload of a round"). The
 * leader writes one with `RoundWriter`; the nodes that received the requests find their replies with `readRound`.
 *
 * A round that is too large for an entry is a *chain*: it states the number of *pieces* that follow it. A piece is a
 * round with nothing but effects. Its base is 0, so it has no effect outside a chain.
 *
 * Keys and values are Latin-1 strings, with one character per byte.
 *
 * Invariant: `finish` returns only rounds that every store can stage and finds well-formed.
 */

import { bufferOf } from '../../shared/base/bytes.js';
import { HEAD_BYTES, HEADER_BYTES, ORIGIN_BYTES, pad4 } from '../../shared/base/format.js';
import { largeBuffer } from '../../shared/base/large-buffer.js';
import { type Latin1Buffer, writeText } from '../../shared/base/latin1.js';
import { type Difference, differenceOf } from '../../shared/base/rope.js';
import { CACHE_VERSION, HISTORY_VERSION, LARGE_VERSION } from '../../shared/protocol/data-versions.js';
import type { Crc32c } from '../log/types.js';
import type { Entry } from '../raft/types.js';
import { PAGE_KEY_BYTES, trashEndKey, typeNames, ValueType } from './collections.js';
import { crc32c as crc32cInScript } from './crc32c.js';
import { MAX_AUTHOR_BYTES } from './history.js';
import { isValidSession, sessionKey } from './session-record.js';
import { type Batch, EntryType, type KeyTest, MAX_RECORD_BYTES, type Store } from './store.js';

export const MAX_ROUND_BATCHES = 1_024;

/**
 * One change that a request makes to the state. A deadline is a log time in ms; 0: none. `old` is the value that the
 * record has just before the effect; with it, only the difference is logged. `keepsPages`: the pages of a replaced or
 * deleted collection are not trashed.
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
      /** The difference from `old`, if the caller already knows it. Then neither value has to be read. */
      readonly difference?: Difference | undefined;
      /** The key belongs to a lease, which its history must know. */
      readonly isLeased?: boolean | undefined;
    }
  | { readonly kind: 'delete'; readonly key: string; readonly keepsPages?: boolean | undefined }
  /** Deletes a key to free memory (cache eviction). */
  | { readonly kind: 'evict'; readonly key: string }
  /** Writes a page, or deletes it if `value` is null. */
  | { readonly kind: 'page'; readonly key: string; readonly value: string | null; readonly old?: string | undefined }
  /** Appends a record to the queue of trash (collections.ts). */
  | { readonly kind: 'trash'; readonly value: string }
  /** Changes only a key's deadline. The value, which has `valueLength` bytes, is not logged again. */
  | { readonly kind: 'deadline'; readonly key: string; readonly valueLength: number; readonly deadline: number }
  /** Names the user who makes the changes that follow. */
  | { readonly kind: 'author'; readonly key: string }
  /** Deletes all users' keys. */
  | { readonly kind: 'wipe' }
  /** Writes a session's record (session-record.ts), and renews its TTL. */
  | { readonly kind: 'session'; readonly number: number; readonly record: string };

export const EffectCode = {
  put: 1,
  delete: 2,
  wipe: 3,
  deadline: 4,
  session: 5,
  page: 6,
  deletePage: 7,
  trash: 8,
  author: 9,
} as const;
/** `first`: the effect begins a request, and so takes the next revision. `timed`: a deadline follows it. */
export const EffectFlag = { first: 1, splice: 2, keepsPages: 4, timed: 8, evicts: 16, leases: 32 } as const;

/** Offsets in the header of any record. */
const INDEX_AT = 8;
const TYPE_AT = 48;
/** Offsets in a round's record. */
const BASE_AT = HEADER_BYTES;
const BATCH_COUNT_AT = HEADER_BYTES + 8;
const EFFECT_BYTES_AT = HEADER_BYTES + 12;
const RESULT_BYTES_AT = HEADER_BYTES + 16;
const ONLY_FREES_AT = HEADER_BYTES + 20;
const PIECES_AT = HEADER_BYTES + 22;
const BATCHES_AT = HEADER_BYTES + 24;
const BATCH_BYTES = 32;
const DEADLINE_BYTES = 8;
const LENGTH_BYTES = 4;
/** Size of a splice header, which holds the lengths of the old value and of the prefix and suffix to keep. */
const SPLICE_BYTES = 12;
const SESSION_KEY_BYTES = 9;
const TWO_32 = 4_294_967_296;

/** Whether a record is a round. `RoundWriter` sets the type, so this works before the header is complete. */
export function isRound(record: Uint8Array): boolean {
  return record[TYPE_AT] === EntryType.round;
}

export const isConfig = (record: Uint8Array): boolean => record[TYPE_AT] === EntryType.config;

export const indexOf = (record: Uint8Array): number => readU64(bufferOf(record), INDEX_AT);

/** The number of pieces that follow a record; 0 unless it begins a chain. */
export function piecesAfter(record: Uint8Array): number {
  return isRound(record) && record.length >= BATCHES_AT ? record[PIECES_AT]! | (record[PIECES_AT + 1]! << 8) : 0;
}

/**
 * Whether the chain that starts at `entry` is whole, interrupted or still open in the log up to `last`. A leader
 * appends a chain at once, so only an entry of another term can interrupt it.
 */
export function chainStatus(entry: Entry, log: { term(index: number): number }, last: number) {
  const end = entry.index + piecesAfter(entry.bytes);
  if (log.term(Math.min(end, last)) !== entry.term) return 'interrupted';
  return end <= last ? 'whole' : 'open';
}

/** The record to pass to the store. A chain's first round becomes a no-op if the chain is incomplete at `last`. */
export function recordToApply(entry: Entry, log: { term(index: number): number }, last: number): Uint8Array {
  if (piecesAfter(entry.bytes) === 0 || chainStatus(entry, log, last) === 'whole') return entry.bytes;
  const noop = Uint8Array.from(entry.bytes);
  noop[TYPE_AT] = EntryType.noop;
  return noop;
}

/** The revision of the first write request in the next round, if that round runs on the published state at `timeMs`. */
export function firstRevision(store: Pick<Store, 'stats' | 'earliestDeadline'>, timeMs: number): number {
  const removals = (store.earliestDeadline ?? Number.POSITIVE_INFINITY) <= timeMs ? 1 : 0;
  return store.stats().revision + removals + 2;
}

/** Upper bound for what the effects add to `RoundWriter.bytes`. */
export function effectBytes(effects: readonly Effect[]): number {
  let bytes = 0;
  for (const effect of effects) bytes += HEAD_BYTES + bodyBytes(effect);
  return bytes;
}

/** What a session's record of this length adds to `RoundWriter.bytes`. */
export const sessionEffectBytes = (recordBytes: number): number => HEAD_BYTES + sessionBodyBytes(recordBytes);

const sessionBodyBytes = (recordBytes: number): number => pad4(SESSION_KEY_BYTES + recordBytes);
const deadlineBytes = (deadline: number): number => (deadline === 0 ? 0 : DEADLINE_BYTES);
/** Worst-case overhead of a splice, including up to 3 extra bytes of padding. */
const spliceBytes = (old: string | undefined): number => (old === undefined ? 0 : SPLICE_BYTES + 3);

function bodyBytes(effect: Effect): number {
  switch (effect.kind) {
    case 'put':
      return pad4(effect.key.length + effect.value.length) + spliceBytes(effect.old) + deadlineBytes(effect.deadline);
    case 'page':
      return pad4(effect.key.length + (effect.value?.length ?? 0)) + spliceBytes(effect.old);
    case 'deadline':
      return effect.valueLength + pad4(effect.key.length + LENGTH_BYTES) + deadlineBytes(effect.deadline);
    case 'session':
      return sessionBodyBytes(effect.record.length);
    case 'trash':
      return pad4(effect.value.length);
    case 'wipe':
      return 0;
    default:
      return pad4(effect.key.length);
  }
}

/** Whether the effects store no user data: they only delete, or record a reply in a session. */
export function onlyFrees(effects: readonly Effect[]): boolean {
  return effects.every((effect) =>
    effect.kind === 'page' ? effect.value === null : effect.kind !== 'put' && effect.kind !== 'deadline',
  );
}

function newValue(effect: Effect): string {
  return 'value' in effect ? (effect.value ?? '') : effect.kind === 'session' ? effect.record : '';
}

/** An effect in its logged form. Its value consists of `lengths`, each a u32, and `text`. */
class LoggedEffect {
  readonly code: number;
  flags = 0;
  readonly type: number;
  readonly key: string;
  readonly lengths: readonly number[] = noLengths;
  readonly text: string;
  readonly deadline: number;
  readonly keptBytes: number = 0;

  constructor(effect: Effect) {
    const isPageDeleted = effect.kind === 'page' && effect.value === null;
    this.code = isPageDeleted ? EffectCode.deletePage : EffectCode[effect.kind === 'evict' ? 'delete' : effect.kind];
    if (effect.kind === 'evict') this.flags = EffectFlag.evicts;
    this.type = effect.kind === 'put' ? (effect.type ?? 0) : 0;
    this.key = 'key' in effect ? effect.key : effect.kind === 'session' ? sessionKey(effect.number) : '';
    this.text = newValue(effect);
    this.deadline = 'deadline' in effect ? effect.deadline : 0;
    if (this.deadline !== 0) this.flags |= EffectFlag.timed;
    if ('keepsPages' in effect && effect.keepsPages) this.flags |= EffectFlag.keepsPages;
    if (effect.kind === 'put' && effect.isLeased) this.flags |= EffectFlag.leases;
    if (effect.kind === 'deadline') {
      this.lengths = [effect.valueLength];
      this.keptBytes = effect.valueLength;
    } else if ('old' in effect && effect.old !== undefined) {
      const { old } = effect;
      const { prefix, suffix, text } = (effect.kind === 'put' && effect.difference) || differenceOf(this.text, old);
      if (prefix + suffix <= SPLICE_BYTES) return;
      this.flags |= EffectFlag.splice;
      this.lengths = [old.length, prefix, suffix];
      this.text = text;
      this.keptBytes = prefix + suffix;
    }
  }

  get valueLength(): number {
    return LENGTH_BYTES * this.lengths.length + this.text.length;
  }

  get bytes(): number {
    return HEAD_BYTES + pad4(this.key.length + this.valueLength) + deadlineBytes(this.deadline);
  }

  /** Writes the effect into a zero-filled record. Returns the offset after it. */
  write(record: Latin1Buffer, at: number): number {
    const end = at + this.bytes;
    record[at] = this.code;
    record[at + 1] = this.flags;
    record[at + 2] = this.type;
    record.writeUInt32LE(this.key.length, at + 4);
    record.writeUInt32LE(this.valueLength, at + 8);
    let to = at + HEAD_BYTES + writeText(record, at + HEAD_BYTES, this.key);
    for (const length of this.lengths) to = record.writeUInt32LE(length, to);
    writeText(record, to, this.text);
    if (this.deadline !== 0) writeU64(record, end - DEADLINE_BYTES, this.deadline);
    return end;
  }
}
const noLengths: readonly number[] = [];

export class RoundWriter {
  /** The record's size so far, plus the bytes of old values that it keeps without logging them. */
  bytes = BATCHES_AT;
  /** The number of requests in this round that consume a revision. */
  revisions = 0;
  readonly #base: number;
  readonly #crc32c: Crc32c;
  readonly #batches: Batch[] = [];
  /**
   * The latest record of each session. Earlier records from the same round are never visible, so they are not logged.
   */
  readonly #sessions = new Map<number, LoggedEffect>();
  readonly #effects: (LoggedEffect | Uint8Array)[] = [];
  #keptBytes = 0;
  #onlyFrees = true;

  /** `base`: the index of the last applied entry, on whose state the round is executed. */
  constructor(base: number, crc32c: Crc32c = crc32cInScript) {
    this.#base = base;
    this.#crc32c = crc32c;
  }

  /** The part of `bytes` that is not logged. */
  get keptBytes(): number {
    return this.#keptBytes;
  }

  /** Whether the round has room for another batch. */
  get takesBatch(): boolean {
    return this.#batches.length < MAX_ROUND_BATCHES;
  }

  /** Whether a request with these effects fits, if the round then ends with `resultBytes` bytes of results. */
  fits(effects: readonly Effect[], resultBytes: number): boolean {
    return this.bytes + effectBytes(effects) + resultBytes <= MAX_RECORD_BYTES;
  }

  /** Adds a batch that the round decides. Batches of the same origin must be added in sequence order. */
  origin(origin: Uint8Array, sequence: number): void {
    this.#batches.push({ origin, sequence });
    this.bytes += BATCH_BYTES;
  }

  /**
   * Adds the effects of one request, in order. True if it takes a revision: it has an effect on users' keys or pages.
   * `frees`: the request only deletes or shrinks data.
   */
  request(effects: readonly Effect[], frees = onlyFrees(effects)): boolean {
    this.#onlyFrees &&= frees;
    let keyEffects: LoggedEffect[] = [];
    for (const effect of effects) {
      if (effect.kind === 'session') this.#putSession(effect.number, new LoggedEffect(effect));
      else if (effect.kind === 'wipe') keyEffects = [new LoggedEffect(effect)];
      else keyEffects.push(new LoggedEffect(effect));
    }
    if (keyEffects.length === 0) return false;
    this.revisions++;
    keyEffects[0]!.flags |= EffectFlag.first;
    for (const loggedEffect of keyEffects) this.#add(loggedEffect);
    return true;
  }

  /** Appends page effects to the most recent write request. */
  extend(effects: readonly Effect[]): void {
    for (const effect of effects) this.#add(new LoggedEffect(effect));
  }

  #add(loggedEffect: LoggedEffect): void {
    this.#effects.push(loggedEffect);
    this.bytes += loggedEffect.bytes + loggedEffect.keptBytes;
    this.#keptBytes += loggedEffect.keptBytes;
  }

  /** Adds a request that another writer has encoded. `bytes` is its size according to `requestBytes`. */
  encodedRequest(effects: Uint8Array, bytes: number, frees: boolean): void {
    this.#onlyFrees &&= frees;
    this.revisions++;
    this.#effects.push(effects);
    this.bytes += bytes;
    this.#keptBytes += bytes - effects.length;
  }

  #putSession(number: number, loggedEffect: LoggedEffect): void {
    this.bytes += loggedEffect.bytes - (this.#sessions.get(number)?.bytes ?? 0);
    this.#sessions.set(number, loggedEffect);
  }

  /**
   * Encodes the round: space for the leader's header, and the payload. Stores do not interpret `results`. Throws
   * RangeError for a round that is too large or malformed, which must not be proposed.
   */
  finish(results: Uint8Array, pieces = 0): { readonly record: Uint8Array; readonly payloadCrc: number } {
    if (!this.fits([], results.length)) throw new RangeError(`a round has at most ${MAX_RECORD_BYTES} bytes`);
    const resultsAt = this.bytes - this.#keptBytes;
    const record = largeBuffer(resultsAt + results.length, Buffer.alloc) as Latin1Buffer;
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
    record[ONLY_FREES_AT] = this.#onlyFrees ? 1 : 0;
    record.writeUInt16LE(pieces, PIECES_AT);
    for (const loggedEffect of this.#sessions.values()) at = loggedEffect.write(record, at);
    for (const loggedEffect of this.#effects) {
      if (loggedEffect instanceof LoggedEffect) at = loggedEffect.write(record, at);
      else {
        record.set(loggedEffect, at);
        at += loggedEffect.length;
      }
    }
    record.set(results, resultsAt);
    if (!isWellFormed(record)) throw new RangeError('the round is malformed');
    return { record, payloadCrc: this.#crc32c(record.subarray(HEADER_BYTES)) };
  }
}

/** A round's parts. The arrays of bytes are views of its record. */
export interface Round {
  readonly base: number;
  /** The batches that the round decides. */
  readonly origins: readonly Batch[];
  /** Whether all requests only delete or shrink data, so that the round is accepted on a full disk. */
  readonly onlyFrees: boolean;
  readonly pieces: number;
  readonly effects: Uint8Array;
  readonly results: Uint8Array;
}

/**
 * Splits a round's log record into its parts. Returns undefined if their lengths do not add up to the record's size.
 */
export function readRound(record: Uint8Array): Round | undefined {
  if (record.length < BATCHES_AT) return undefined;
  const bytes = bufferOf(record);
  const batches = bytes.readUInt32LE(BATCH_COUNT_AT);
  const effectsAt = BATCHES_AT + batches * BATCH_BYTES;
  const resultsAt = effectsAt + bytes.readUInt32LE(EFFECT_BYTES_AT);
  if (batches > MAX_ROUND_BATCHES || bytes.readUInt16LE(ONLY_FREES_AT) > 1) return undefined;
  if (resultsAt + bytes.readUInt32LE(RESULT_BYTES_AT) !== record.length) return undefined;
  const origins: Batch[] = [];
  for (let at = BATCHES_AT; at < effectsAt; at += BATCH_BYTES) {
    origins.push({ origin: record.subarray(at, at + ORIGIN_BYTES), sequence: readU64(bytes, at + ORIGIN_BYTES) });
  }
  const effects = record.subarray(effectsAt, resultsAt);
  const onlyFrees = record[ONLY_FREES_AT] === 1;
  const pieces = bytes.readUInt16LE(PIECES_AT);
  return { base: readU64(bytes, BASE_AT), origins, onlyFrees, pieces, effects, results: record.subarray(resultsAt) };
}

/** Reads encoded effects one after the other. Its fields describe the current one. */
export class EffectReader {
  code = 0;
  flags = 0;
  type: ValueType = 0;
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

  /** Moves to the next effect. Returns false if no complete effect is left, or its value type is unknown. */
  next(): boolean {
    const [bytes, at] = [this.#bytes, this.#end];
    if (bytes.length - at < HEAD_BYTES || bytes.readUInt16LE(at + 2) >= typeNames.length) return false;
    this.code = bytes[at]!;
    this.flags = bytes[at + 1]!;
    this.type = bytes[at + 2] as ValueType;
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

  hasKey(key: string): boolean {
    for (let i = 0; i < key.length; i++) if (this.#bytes[this.#keyAt + i] !== key.charCodeAt(i)) return false;
    return key.length === this.keyLength;
  }

  keyPasses(test: KeyTest): boolean {
    return test(this.#bytes, this.#keyAt, this.#keyAt + this.keyLength);
  }

  get value(): string {
    const at = this.#keyAt + this.keyLength;
    return this.#bytes.toString('latin1', at, at + this.valueLength);
  }

  /** Changes the deadline of an effect that has one, in place. */
  setDeadline(deadline: number): void {
    writeU64(this.#bytes, this.#end - DEADLINE_BYTES, deadline);
  }

  get isSplice(): boolean {
    return (this.flags & EffectFlag.splice) !== 0;
  }

  /** The length of the existing value that a splice or deadline effect applies to. */
  get oldLength(): number {
    return this.#length(0);
  }

  /** How many bytes of the old value the new value keeps. */
  get keptBytes(): number {
    if (this.isSplice) return this.#length(1) + this.#length(2);
    return this.code === EffectCode.deadline ? this.oldLength : 0;
  }

  /** Applies a splice to a value of `oldLength` bytes. */
  spliced(old: string): string {
    return old.slice(0, this.#length(1)) + this.value.slice(SPLICE_BYTES) + old.slice(old.length - this.#length(2));
  }

  #length(i: number): number {
    return this.#bytes.readUInt32LE(this.#keyAt + this.keyLength + LENGTH_BYTES * i);
  }
}

/** Whether a round's record follows the rules of docs/internals/formats.md, "Payload of a round". */
export function isWellFormed(record: Uint8Array, version = HISTORY_VERSION): boolean {
  const round = readRound(record);
  if (round === undefined || (round.pieces > 0 && version < LARGE_VERSION)) return false;
  const keptBytes = keptBytesOf(round.effects, version);
  return keptBytes !== undefined && record.length + keptBytes <= MAX_RECORD_BYTES;
}

/** The bytes that a request's encoded effects add to `RoundWriter.bytes`, or undefined if they are malformed. */
export function requestBytes(effects: Uint8Array): number | undefined {
  const keptBytes = (effects[1] ?? 0) & EffectFlag.first ? keptBytesOf(effects, HISTORY_VERSION, false) : undefined;
  return keptBytes === undefined ? undefined : effects.length + keptBytes;
}

/** How many bytes of old values the effects reuse without logging them, or undefined if they are malformed. */
function keptBytesOf(effects: Uint8Array, version: number, allowsSessions = true): number | undefined {
  let bytes = 0;
  const effect = new EffectReader(effects);
  while (effect.next()) {
    if (!isValidEffect(effect, version) || (effect.code === EffectCode.session && !allowsSessions)) return undefined;
    bytes += effect.keptBytes;
  }
  return effect.done ? bytes : undefined;
}

function isValidEffect(effect: EffectReader, version: number): boolean {
  const { code, flags, valueLength, deadline } = effect;
  const { first, splice, keepsPages, timed } = EffectFlag;
  if (effect.type !== 0 && code !== EffectCode.put) return false;
  if (effect.type === ValueType.largeString && version < LARGE_VERSION) return false;
  if (code === EffectCode.wipe) return flags === first && effect.keyLength + valueLength === 0;
  if (code === EffectCode.author)
    return version >= HISTORY_VERSION && flags + valueLength === 0 && effect.keyLength <= MAX_AUTHOR_BYTES;
  if (code === EffectCode.session) return flags === 0 && isValidSession(effect.key, effect.value);
  if (code === EffectCode.trash) return version >= LARGE_VERSION && (flags & ~first) === 0 && effect.keyLength === 0;
  if ((flags & timed) !== 0 && (deadline < 1 || deadline > Number.MAX_SAFE_INTEGER)) return false;
  if (effect.isSplice && (valueLength < SPLICE_BYTES || effect.keptBytes > effect.oldLength)) return false;
  if (code >= EffectCode.page && (effect.keyLength !== PAGE_KEY_BYTES || effect.hasKey(trashEndKey))) return false;
  const otherFlags = flags & ~first;
  const leases = version >= HISTORY_VERSION ? EffectFlag.leases : 0;
  if (code === EffectCode.put) return (otherFlags & ~(splice | keepsPages | timed | leases)) === 0;
  const isEviction = otherFlags === EffectFlag.evicts && version >= CACHE_VERSION;
  if (code === EffectCode.delete) return ((otherFlags & ~keepsPages) === 0 || isEviction) && valueLength === 0;
  if (code === EffectCode.deadline) return (otherFlags & ~timed) === 0 && valueLength === LENGTH_BYTES;
  if (code === EffectCode.page) return (otherFlags & ~splice) === 0;
  return code === EffectCode.deletePage && otherFlags === 0 && valueLength === 0;
}

function readU64(bytes: Buffer, at: number): number {
  return bytes.readUInt32LE(at + 4) * TWO_32 + bytes.readUInt32LE(at);
}

function writeU64(bytes: Buffer, at: number, value: number): void {
  bytes.writeUInt32LE(value % TWO_32, at);
  bytes.writeUInt32LE(Math.floor(value / TWO_32), at + 4);
}
