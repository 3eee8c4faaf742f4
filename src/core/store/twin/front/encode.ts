/**
 * The open entry. Commands are encoded into it as they arrive, after the space for the leader's header and the origin.
 */
import { HEAD_BYTES, HEADER_BYTES, Op, OpFlag, PAYLOAD_HEADER_BYTES, pad4 } from '../../../../shared/base/format.js';
import { allocate, type Latin1Buffer } from '../../../../shared/base/latin1.js';
import { crc32c } from '../../crc32c.js';
import { MAX_RECORD_BYTES, type Origin, type SealedEntry } from '../../store.js';
import { ttlBytes } from '../operations.js';
import { ItemList } from './items.js';
import { type Transaction, writeFlags } from './transaction.js';

const OPERATIONS_AT = HEADER_BYTES + PAYLOAD_HEADER_BYTES;
const FIRST_BYTES = 65_536;
/** An encode buffer above this size is released when its entry is sealed. */
const KEPT_BYTES = 4_194_304;
const TWO_32 = 4_294_967_296;
/**
 * The maximum total size of an entry's operations. The kernel cannot stage more, so it could not apply a larger entry.
 */
const MAX_BYTES = MAX_RECORD_BYTES - OPERATIONS_AT;

/** The encoded size of a SEQ operation. */
export const SEQUENCE_BYTES = HEAD_BYTES + 24;

/**
 * The content of a SEQ: the session, the command's sequence, and the lowest sequence still unanswered (0: not stated).
 */
export interface Sequence {
  readonly session: number;
  readonly number: number;
  readonly from: number;
}

export class OpenEntry {
  commands = 0;
  /** Number of PERSISTs among the commands; an entry holds a bounded number. */
  persists = 0;
  /** The number of SESSION and SEQ operations in the entry, at most MAX_SESSIONS. */
  sessions = 0;
  /** Estimated bytes of the replies to the reads that joined the entry. */
  replies = 0;
  items = new ItemList();
  private readonly origin: Origin;
  private buffer: Latin1Buffer = allocate(FIRST_BYTES);
  private end = OPERATIONS_AT;

  constructor(origin: Origin) {
    this.origin = { ...origin, identity: Uint8Array.from(origin.identity) };
  }

  /** Bytes of the entry's payload; 0 while it holds no command. */
  get bytes(): number {
    return this.commands === 0 ? 0 : this.end - HEADER_BYTES;
  }

  /** Whether operations of `bytes` bytes fit into an empty entry. */
  canHold(bytes: number): boolean {
    return bytes <= MAX_BYTES;
  }

  /** Whether operations of `bytes` bytes still fit into this entry. */
  fits(bytes: number): boolean {
    return bytes <= MAX_BYTES - (this.end - OPERATIONS_AT);
  }

  private reserve(bytes: number): void {
    if (this.end + bytes <= this.buffer.length) return;
    const newBuffer = allocate(2 * (this.end + bytes));
    this.buffer.copy(newBuffer, 0, 0, this.end);
    this.buffer = newBuffer;
  }

  private head(code: number, flags: number, keyLength: number, valueLength: number): void {
    const { buffer, end } = this;
    buffer.writeUInt32LE(code | (flags << 8), end);
    buffer.writeUInt32LE(keyLength, end + 4);
    buffer.writeUInt32LE(valueLength, end + 8);
    this.end = end + HEAD_BYTES;
  }

  private text(text: string): void {
    this.buffer.latin1Write(text, this.end);
    this.end += text.length;
  }

  /** Appends zeros up to a multiple of 4. */
  private pad(): void {
    while ((this.end & 3) !== 0) this.buffer[this.end++] = 0;
  }

  private operation(code: number, flags: number, key: string, value: string, ttlMs = 0): void {
    this.reserve(HEAD_BYTES + pad4(key.length + value.length) + ttlBytes(flags));
    this.head(code, flags, key.length, value.length);
    this.text(key);
    this.text(value);
    this.pad();
    if ((flags & OpFlag.ttl) !== 0) this.u64(ttlMs);
  }

  /** Appends the SEQ of the next command. */
  sequence({ session, number, from }: Sequence): void {
    this.reserve(SEQUENCE_BYTES);
    this.head(Op.seq, 0, 8, 16);
    for (const part of [session, number, from]) this.u64(part);
    this.sessions++;
  }

  /** Appends a SESSION that registers a session (0) or resumes session `number`. */
  session(number: number): void {
    this.reserve(HEAD_BYTES + 8);
    this.head(Op.session, 0, number === 0 ? 0 : 8, 0);
    if (number !== 0) this.u64(number);
    this.sessions++;
    this.commands++;
  }

  fence(): void {
    this.operation(Op.fence, 0, '', '');
    this.commands++;
  }

  private u64(value: number): void {
    this.buffer.writeUInt32LE(value % TWO_32, this.end);
    this.end = this.buffer.writeUInt32LE(Math.floor(value / TWO_32), this.end + 4);
  }

  /** Appends a SET. `ttlMs` is used only with the `ttl` flag. */
  set(key: string, value: string, flags: number, ttlMs: number): void {
    this.operation(Op.set, flags, key, value, ttlMs);
    this.commands++;
  }

  del(keys: readonly string[]): void {
    const last = keys.length - 1;
    for (let i = 0; i <= last; i++) this.operation(Op.del, i < last ? OpFlag.more : 0, keys[i]!, '');
    this.commands++;
  }

  persist(key: string): void {
    this.operation(Op.persist, 0, key, '');
    this.persists++;
    this.commands++;
  }

  incr(key: string, increment: bigint): void {
    this.reserve(HEAD_BYTES + pad4(key.length + 8));
    this.head(Op.incr, 0, key.length, 8);
    this.text(key);
    this.end = this.buffer.writeBigInt64LE(increment, this.end);
    this.pad();
    this.commands++;
  }

  cas(key: string, expected: string, value: string): void {
    const valueLength = 4 + expected.length + value.length;
    this.reserve(HEAD_BYTES + pad4(key.length + valueLength));
    this.head(Op.cas, 0, key.length, valueLength);
    this.text(key);
    this.end = this.buffer.writeUInt32LE(expected.length, this.end);
    this.text(expected);
    this.text(value);
    this.pad();
    this.commands++;
  }

  /** Appends a COMMIT without writes, which is needed only if the COMMIT has a sequence. */
  emptyCommit(): void {
    this.reserve(HEAD_BYTES);
    this.head(Op.commit, 0, 0, 0);
    this.commands++;
  }

  commit(transaction: Transaction): void {
    this.reserve(HEAD_BYTES + transaction.size);
    this.head(Op.commit, 0, transaction.checks.size, transaction.size);
    for (const [key, revision] of transaction.checks) this.check(key, revision);
    for (const [key, write] of transaction.writes) {
      if (write === undefined) this.operation(Op.del, 0, key, '');
      else this.operation(Op.set, writeFlags(write), key, write.value, write.expiry?.ms);
    }
    this.commands++;
  }

  private check(key: string, revision: number): void {
    const { buffer, end } = this;
    buffer.writeUInt32LE(key.length, end);
    buffer.writeUInt32LE(revision % TWO_32, end + 4);
    buffer.writeUInt32LE(Math.floor(revision / TWO_32), end + 8);
    this.end = end + HEAD_BYTES;
    this.text(key);
    this.pad();
  }

  /** Returns a numbered copy of the entry, and begins a new one with new `items`. */
  seal(sequence: number): SealedEntry {
    const record = new Uint8Array(this.buffer.subarray(0, this.end));
    const sealedEntry = this.numbered(record, sequence, this.commands);
    this.clear();
    return sealedEntry;
  }

  /** Returns a sealed entry with this sequence number and no commands. */
  empty(sequence: number): SealedEntry {
    return this.numbered(new Uint8Array(OPERATIONS_AT), sequence, 0);
  }

  clear(): void {
    this.end = OPERATIONS_AT;
    this.commands = 0;
    this.persists = 0;
    this.sessions = 0;
    this.replies = 0;
    this.items = new ItemList();
    if (this.buffer.length > KEPT_BYTES) this.buffer = allocate(FIRST_BYTES);
  }

  private numbered(record: Uint8Array, sequence: number, commands: number): SealedEntry {
    record.fill(0, 0, OPERATIONS_AT);
    record.set(this.origin.identity, HEADER_BYTES);
    const header = new DataView(record.buffer, HEADER_BYTES + 16);
    header.setUint32(0, this.origin.starts, true);
    header.setUint32(4, this.origin.nonce, true);
    header.setUint32(8, sequence % TWO_32, true);
    header.setUint32(12, Math.floor(sequence / TWO_32), true);
    header.setUint32(16, commands, true);
    return { sequence, record, payloadCrc: crc32c(record.subarray(HEADER_BYTES)) };
  }
}
