/**
 * Whether the operations of a data entry are well-formed: docs/internals/formats.md, "What makes an entry malformed".
 */

import {
  Condition,
  DeadlineCondition,
  DeadlineEffect,
  Effect,
  HEAD_BYTES,
  MAX_PERSISTS,
  MAX_SESSIONS,
  MAX_TTL_MS,
  Op,
  OpFlag,
  Outcome,
  pad4,
} from '../../../shared/base/format.js';
import {
  ATOMIC_VERSION,
  HISTORY_VERSION,
  OWNER_VERSION,
  RANGE_VERSION,
  ROUND_VERSION,
  STEP_VERSION,
  WIPE_VERSION,
} from '../../../shared/protocol/data-versions.js';
import { MAX_AUTHOR_BYTES } from '../history.js';
import { isSessionNumber } from '../session-record.js';
import type { EntryView } from './entry-view.js';
import { readU64, ttlBytes, unitsOf } from './operations.js';
import { maxRangeKeys, RANGE_HEAD } from './ranges.js';

export class Validation {
  private readonly view: EntryView;
  private at = 0;
  private end = 0;
  private expectedCommands = 0;
  private commands = 0;
  /** Upper bound on the cost of the operations, in the units of `Operations.step`. */
  units = 0;
  /** End of the current COMMIT's body; 0 outside a COMMIT. */
  private bodyEnd = 0;
  /** Number of checks left in the current COMMIT. */
  private checks = 0;
  /** `OpFlag.list` or `OpFlag.atomic` if the COMMIT holds steps; otherwise 0. */
  private list = 0;
  /** Total keys in the current COMMIT's RANGEs so far. */
  private rangeKeys = 0;
  /** The next operation must be a DEL of the same command, or another part of the same step. */
  private more = false;
  /** An earlier part of the same step has an effect. */
  private hasEffect = false;
  private persists = 0;
  private sessions = 0;
  /** The previous operation was a SEQ, so its command must follow. */
  private sequenced = false;
  /** Whether GET is allowed, as in `Store.run`. */
  private allowsGet = false;
  /** The data version under which the entry is validated. */
  private version = 1;

  constructor(view: EntryView) {
    this.view = view;
  }

  /** Prepares to validate the operations between two offsets. They must form `commands` commands (-1: any number). */
  start(from: number, end: number, commands: number, version: number, reads = false): void {
    this.at = from;
    this.end = end;
    this.expectedCommands = commands;
    this.commands = 0;
    this.units = 0;
    this.bodyEnd = 0;
    this.checks = 0;
    this.list = 0;
    this.more = false;
    this.hasEffect = false;
    this.persists = 0;
    this.sessions = 0;
    this.sequenced = false;
    this.allowsGet = reads;
    this.version = version;
  }

  /** Validates up to `budget` operations and checks. Returns whether the entry is valid, or undefined if unfinished. */
  step(budget: number): boolean | undefined {
    for (let left = budget; this.at < this.end; left--) {
      if (left === 0) return undefined;
      const startOffset = this.at;
      if (!(this.checks > 0 ? this.check() : this.operation())) return false;
      const passes = this.bodyEnd === 0 ? 1 : 2;
      this.units += passes * unitsOf(this.at - startOffset);
      if (this.at === this.bodyEnd && this.checks === 0) {
        if (this.more) return false;
        this.bodyEnd = 0;
      }
    }
    return (
      this.checks === 0 &&
      !this.more &&
      !this.sequenced &&
      (this.expectedCommands < 0 || this.commands === this.expectedCommands)
    );
  }

  private check(): boolean {
    const { view, at, bodyEnd } = this;
    if (bodyEnd - at < HEAD_BYTES) return false;
    const length = HEAD_BYTES + pad4(view.words[at >>> 2]! >>> 0);
    if (length > bodyEnd - at) return false;
    this.at += length;
    this.checks--;
    return true;
  }

  private operation(): boolean {
    const { view, at } = this;
    const endOffset = this.bodyEnd === 0 ? this.end : this.bodyEnd;
    if (endOffset - at < HEAD_BYTES) return false;
    const head = view.words[at >>> 2]!;
    const code = head & 0xff;
    const flags = (head >>> 8) & 0xff;
    const keyLength = view.words[(at >>> 2) + 1]! >>> 0;
    const valueLength = view.words[(at >>> 2) + 2]! >>> 0;
    if (code === Op.step) return this.validateStepPart(head, endOffset, keyLength, valueLength);
    if (head === Op.author && this.version >= HISTORY_VERSION) {
      this.at += HEAD_BYTES + pad4(keyLength);
      const isBetweenCommands = this.bodyEnd === 0 && !this.more && !this.sequenced;
      return isBetweenCommands && valueLength === 0 && keyLength <= MAX_AUTHOR_BYTES && this.at <= endOffset;
    }
    if (head >>> 16 !== 0 || !this.allowed(code, flags)) return false;
    this.sequenced = code === Op.seq;
    if (code === Op.commit) return this.commit(flags, keyLength, valueLength);
    if (code === Op.session && flags === OpFlag.close && keyLength === 0) return false;
    if (sessionCodes.has(code)) return this.session(code, endOffset, keyLength, valueLength);
    const data = HEAD_BYTES + pad4(keyLength + valueLength);
    const length = data + ttlBytes(flags);
    if (length > endOffset - at || !this.valueFits(code, keyLength, valueLength)) return false;
    if (length > data && !isTtl(readU64(view, at + data))) return false;
    if (code === Op.persist && ++this.persists > MAX_PERSISTS) return false;
    if (code === Op.range && !this.rangeFits(at + HEAD_BYTES + keyLength)) return false;
    this.more = (flags & OpFlag.more) !== 0;
    if (this.bodyEnd === 0 && !this.more) this.commands++;
    this.at += length;
    return true;
  }

  private allowed(code: number, flags: number): boolean {
    if (this.bodyEnd > 0) return this.allowedInBody(code, flags);
    if (this.more && code !== Op.del) return false;
    if (code === Op.fence) return flags === 0 && this.sequenced;
    if (code === Op.get) return flags === 0 && !this.sequenced && this.allowsGet;
    if (code === Op.session) return this.allowedSessionFlags(flags, OpFlag.close);
    if (code === Op.seq) return this.allowedSessionFlags(flags, OpFlag.ordered);
    if (code === Op.commit) return this.allowedCommit(flags);
    if (code === Op.set) return areSetFlagsValid(flags & ~(conditionFlags | expiryFlags), flags);
    if (code === Op.del) return flags === 0 || flags === OpFlag.more;
    return flags === 0 && plainCodes.has(code);
  }

  private allowedInBody(code: number, flags: number): boolean {
    if (this.list !== 0) return false;
    if (code === Op.range) return flags === 0 && this.version >= RANGE_VERSION;
    const forbiddenFlags = flags & ~expiryFlags & ~(this.version >= ROUND_VERSION ? OpFlag.keepType : 0);
    return code === Op.set ? areSetFlagsValid(forbiddenFlags, flags) : flags === 0 && code === Op.del;
  }

  private allowedSessionFlags(flags: number, optionalFlag: number): boolean {
    return !this.sequenced && (flags === 0 || (flags === optionalFlag && this.version >= ATOMIC_VERSION));
  }

  private allowedCommit(flags: number): boolean {
    if (flags === OpFlag.atomic || flags === OpFlag.guard) return this.version >= ATOMIC_VERSION;
    return flags === 0 || (flags === OpFlag.list && this.version >= STEP_VERSION && !this.sequenced);
  }

  private valueFits(code: number, keyLength: number, valueLength: number): boolean {
    if (code === Op.del || code === Op.get || code === Op.persist) return valueLength === 0;
    if (code === Op.incr) return valueLength === 8;
    if (code === Op.range) return valueLength >= RANGE_HEAD;
    if (code !== Op.cas) return true;
    if (valueLength < 4) return false;
    return this.view.bytes.readUInt32LE(this.at + HEAD_BYTES + keyLength) <= valueLength - 4;
  }

  /** Whether the RANGE value at `data` has a safe-integer seed, a valid flag, and a key count within the limit. */
  private rangeFits(data: number): boolean {
    const { bytes } = this.view;
    this.rangeKeys += bytes.readUInt32LE(data + 16);
    return (
      bytes.readUInt32LE(data + 4) < 2 ** 21 &&
      this.rangeKeys <= maxRangeKeys(this.version) &&
      bytes.readUInt32LE(data + 20) <= 1
    );
  }

  private session(code: number, endOffset: number, keyLength: number, valueLength: number): boolean {
    const { view } = this;
    const data = this.at + HEAD_BYTES;
    const isSeq = code === Op.seq;
    const keyFits = keyLength === 8 ? code !== Op.fence : keyLength === 0 && !isSeq;
    const hasOwner = code === Op.session && keyLength === 0 && valueLength === 8 && this.version >= OWNER_VERSION;
    const valueFits = hasOwner || valueLength === (isSeq ? 16 : 0);
    if (!keyFits || !valueFits || data + keyLength + valueLength > endOffset) return false;
    if (keyLength + valueLength > 0 && !isSessionNumber(readU64(view, data))) return false;
    if (isSeq && !(isSessionNumber(readU64(view, data + 8)) && readU64(view, data + 16) <= readU64(view, data + 8)))
      return false;
    this.at = data + keyLength + valueLength;
    if (!isSeq) this.commands++;
    return code === Op.fence || ++this.sessions <= MAX_SESSIONS;
  }

  /** Validates a STEP operation, which is a whole single-key step or one part of a longer step. */
  private validateStepPart(head: number, endOffset: number, keyLength: number, valueLength: number): boolean {
    const { at, view } = this;
    const inBody = this.bodyEnd > 0;
    if (this.version < STEP_VERSION || (inBody ? this.list === 0 : this.more)) return false;
    const flags = (head >>> 8) & 15;
    const timeBytes = ttlBytes(flags);
    const length = HEAD_BYTES + pad4(keyLength + valueLength) + timeBytes;
    if (length > endOffset - at || !codesFit(head, keyLength)) return false;
    if (!dataFits(view, head, at + HEAD_BYTES + keyLength, valueLength)) return false;
    if (timeBytes > 0 && !isTime(view, at + length - timeBytes)) return false;
    const [outcome, effect, hasMore] = [(head >>> 12) & 15, (head >>> 24) & 15, (flags & OpFlag.more) !== 0];
    if (effect === Effect.wipe && (this.version < WIPE_VERSION || this.more || this.sequenced)) return false;
    if (effect === Effect.stamp && this.version < ATOMIC_VERSION) return false;
    if (inBody && this.list === OpFlag.atomic && !fitsAtomic(head, at + length === endOffset)) return false;
    if (hasMore && (!inBody || outcome !== Outcome.status)) return false;
    if (this.hasEffect && (effect === Effect.add || effect === Effect.splice)) return false;
    if (this.sequenced && outcome === Outcome.value) return false;
    this.sequenced = false;
    this.more = hasMore;
    this.hasEffect = hasMore && (this.hasEffect || head >>> 24 !== 0);
    if (!inBody) this.commands++;
    this.at += length;
    return true;
  }

  private commit(flags: number, checks: number, bodyBytes: number): boolean {
    this.at += HEAD_BYTES;
    if ((bodyBytes & 3) !== 0 || bodyBytes > this.end - this.at || checks > bodyBytes / HEAD_BYTES) return false;
    this.commands++;
    this.checks = checks;
    this.list = flags & (OpFlag.list | OpFlag.atomic);
    this.rangeKeys = 0;
    this.bodyEnd = bodyBytes === 0 ? 0 : this.at + bodyBytes;
    if (flags === OpFlag.atomic) return checks === 0 && bodyBytes > 0;
    return flags !== OpFlag.guard || this.guard(bodyBytes);
  }

  /** Validates a COMMIT's guard: a leading STEP that only compares a value. `bodyBytes` is the body's length. */
  private guard(bodyBytes: number): boolean {
    const { view, at } = this;
    const head = Op.step | (Condition.equal << 16);
    if (bodyBytes < HEAD_BYTES || view.words[at >>> 2] !== head) return false;
    const [keyLength, valueLength] = [view.words[(at >>> 2) + 1]! >>> 0, view.words[(at >>> 2) + 2]! >>> 0];
    const length = HEAD_BYTES + pad4(keyLength + valueLength);
    this.at += length;
    return length <= bodyBytes && dataFits(view, head, at + HEAD_BYTES + keyLength, valueLength);
  }
}

/** Operations without a user's key: SESSION, SEQ and FENCE. */
const sessionCodes: ReadonlySet<number> = new Set([Op.session, Op.seq, Op.fence]);
const plainCodes: ReadonlySet<number> = new Set([Op.incr, Op.cas, Op.persist]);
const conditionFlags = OpFlag.nx | OpFlag.xx;
const expiryFlags = OpFlag.ttl | OpFlag.keep;

/**
 * Whether a SET's flags are valid: not both NX and XX, not both TTL and KEEP, and no forbidden flags
 * (`forbiddenFlags`).
 */
function areSetFlagsValid(forbiddenFlags: number, flags: number): boolean {
  return forbiddenFlags === 0 && (flags & conditionFlags) !== conditionFlags && (flags & expiryFlags) !== expiryFlags;
}

/** Whether a STEP is allowed in an ATOMIC: it cannot fail, returns only a status, and has MORE unless it is last. */
function fitsAtomic(head: number, isLast: boolean): boolean {
  const [outcome, effect, hasMore] = [(head >>> 12) & 15, (head >>> 24) & 15, ((head >>> 8) & OpFlag.more) !== 0];
  return (effect <= Effect.delete || effect === Effect.stamp) && outcome === Outcome.status && hasMore !== isLast;
}

function isTtl(ms: number): boolean {
  return ms >= 1 && ms <= MAX_TTL_MS;
}

/** Whether the codes in a STEP's head exist and go together. */
function codesFit(head: number, keyLength: number): boolean {
  const flags = (head >>> 8) & 15;
  const [outcome, condition, deadlineCondition] = [(head >>> 12) & 15, (head >>> 16) & 15, (head >>> 20) & 15];
  const [effect, deadlineEffect] = [(head >>> 24) & 15, head >>> 28];
  if (effect === Effect.wipe) return head >>> 8 === effect << 16 && keyLength === 0;
  if ((flags & conditionFlags) !== 0 || outcome > Outcome.date || condition > Condition.revision) return false;
  if (effect > Effect.stamp || deadlineEffect > DeadlineEffect.firstTtl) return false;
  if (deadlineCondition > DeadlineCondition.setEarlier) return false;
  const hasTime = deadlineEffect >= DeadlineEffect.ttl;
  if (((flags & OpFlag.ttl) !== 0) !== hasTime) return false;
  const comparesDeadlines = deadlineCondition >= DeadlineCondition.later;
  if (comparesDeadlines && (!hasTime || deadlineEffect === DeadlineEffect.firstTtl)) return false;
  if (effect === Effect.delete && deadlineEffect !== DeadlineEffect.keep) return false;
  return outcome !== Outcome.integer || effect === Effect.add;
}

/** Whether a STEP's value has the parts that its condition and effect need. */
function dataFits(view: EntryView, head: number, valueAt: number, length: number): boolean {
  const [condition, effect] = [(head >>> 16) & 15, (head >>> 24) & 15];
  let left = length;
  if (condition === Condition.revision) left -= 8;
  else if (condition === Condition.equal || condition === Condition.different) {
    if (length < 4) return false;
    left -= 4 + view.bytes.readUInt32LE(valueAt);
  }
  if (effect === Effect.add) return left === 8;
  if (effect === Effect.put || effect === Effect.stamp) return left >= 0;
  return effect === Effect.splice ? left >= 8 : left === 0;
}

/** Whether the i64 at `at` is at most 2^53 - 1 away from 0. */
function isTime({ words }: EntryView, at: number): boolean {
  const high = words[(at >>> 2) + 1]!;
  return high >= -0x200000 && high < 0x200000 && (high !== -0x200000 || words[at >>> 2] !== 0);
}
