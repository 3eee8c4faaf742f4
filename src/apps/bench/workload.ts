/**
 * The input of the store benchmark: operations as in the log (`docs/internals/formats.md`, "Operation"), and lines of
 * the line protocol. All input is created from a fixed seed before the measurement starts, so every store gets the same
 * bytes.
 *
 * A list is bounded (LIST_BYTES, LIST_BATCHES), and the benchmark cycles through it. Keys are drawn at random from all
 * keys, so that a list touches memory as the load of a busy server does, which is harder on the CPU cache.
 */

import { defaultLimits, MAX_RECORD_BYTES } from '../../core/store/store.js';
import { HEAD_BYTES, Op, pad4 } from '../../shared/base/format.js';
import { Xorshift32 } from './statistics.js';

export const benchOperations = ['set', 'get', 'delete', 'mixed', 'txn', 'encode'] as const;
export type BenchOperation = (typeof benchOperations)[number];

const KEY_BYTES = 12;
const LIST_BYTES = 64 * 1024 * 1024;
const LIST_BATCHES = 131_072;
/** The maximum number of SETs in one batch that fills a store. */
const FILL_BATCH = 128;

export interface DataShape {
  readonly keys: number;
  readonly valueSize: number;
}

/** Sets the revisions that the COMMITs of a list expect. */
interface TransactionList {
  readonly count: number;
  /** Sets the two revisions that commit number `i` expects. */
  expect(i: number, first: number, second: number): void;
  /**
   * Plain SETs of all keys in the list, in its order: first and second key of commit 0, then of commit 1, and so on.
   */
  readonly touch: readonly Uint8Array[];
}

export interface BatchList {
  readonly batches: readonly Uint8Array[];
  /** Only for `delete`: for each batch, the SETs that restore its keys. */
  readonly restore?: readonly Uint8Array[];
  readonly transactions?: TransactionList;
}

/**
 * Yields batches of SETs that fill an empty store with keys 0 … keys − 1 in random order. All batches share one buffer,
 * so each overwrites the one before.
 */
export function* fillBatches(shape: DataShape): Generator<Uint8Array> {
  const order = new Xorshift32(1).permutation(shape.keys);
  const values = new Values(shape.valueSize, 2);
  const batch = fittingBatch('set', shape, FILL_BATCH);
  const writer = new Writer(batch * setBytes(shape));
  for (let i = 0; i < order.length; ) {
    writer.length = 0;
    for (const end = Math.min(i + batch, order.length); i < end; i++) writer.set(order[i]!, values);
    yield writer.bytes();
  }
}

/**
 * Halves `batch` until a store takes that many commands in one call. Operations, and their replies, are bounded like a
 * log record. Lines must fit into one entry, or the store would encode only the first ones, and seem too fast.
 */
export function fittingBatch(operation: BenchOperation, shape: DataShape, batch: number): number {
  const commandBytes = operation === 'txn' ? HEAD_BYTES + commitBodyBytes(shape) : setBytes(shape);
  const maxBytes = operation === 'encode' ? defaultLimits.maxEntry : MAX_RECORD_BYTES;
  return batch === 1 || batch * commandBytes <= maxBytes ? batch : fittingBatch(operation, shape, batch >> 1);
}

/** The bytes of all keys and values. A store needs more than that. */
export const dataBytes = ({ keys, valueSize }: DataShape): number => keys * (KEY_BYTES + valueSize);

/** Creates the batches for one operation and batch size. The same arguments give the same list. */
export function makeList(operation: BenchOperation, shape: DataShape, batch: number): BatchList {
  switch (operation) {
    case 'set':
      return { batches: randomBatches(shape, batch, setBytes(shape), (w, key, values) => w.set(key, values)) };
    case 'get':
      return { batches: randomBatches(shape, batch, operationBytes(KEY_BYTES, 0), (w, key) => w.get(key)) };
    case 'mixed':
      return {
        batches: randomBatches(shape, batch, setBytes(shape), (w, key, values, i) =>
          i % 2 === 0 ? w.get(key) : w.set(key, values),
        ),
      };
    case 'delete':
      return deleteList(shape, batch);
    case 'txn':
      return transactionList(shape, batch);
    case 'encode':
      return {
        batches: randomBatches(shape, batch, 'SET  \n'.length + KEY_BYTES + shape.valueSize, (w, key, values) =>
          w.text(`SET ${keyText(key)} ${values.next()}\n`),
        ),
      };
  }
}

function operationBytes(keyLength: number, valueLength: number): number {
  return HEAD_BYTES + pad4(keyLength + valueLength);
}

function setBytes(shape: DataShape): number {
  return operationBytes(KEY_BYTES, shape.valueSize);
}

function commitBodyBytes(shape: DataShape): number {
  return 2 * (HEAD_BYTES + KEY_BYTES) + 2 * setBytes(shape);
}

/** Returns how many batches give one operation per key, capped by LIST_BATCHES and LIST_BYTES. */
function batchesFor(shape: DataShape, batch: number, bytesPerOperation: number): number {
  const maxBatches = Math.min(LIST_BATCHES, Math.floor(LIST_BYTES / (batch * bytesPerOperation)));
  return Math.max(1, Math.min(maxBatches, Math.ceil(shape.keys / batch)));
}

function randomBatches(
  shape: DataShape,
  batch: number,
  bytesPerOperation: number,
  add: (writer: Writer, key: number, values: Values, i: number) => void,
): Uint8Array[] {
  const count = batchesFor(shape, batch, bytesPerOperation);
  const keys = new Xorshift32(3);
  const values = new Values(shape.valueSize, 4);
  const writer = new Writer(count * batch * bytesPerOperation);
  const batches: Uint8Array[] = [];
  for (let i = 0; i < count; i++) {
    const start = writer.length;
    // i + j: with batches of one operation, a mixed list alternates from batch to batch.
    for (let j = 0; j < batch; j++) add(writer, keys.below(shape.keys), values, i + j);
    batches.push(writer.bytes(start));
  }
  return batches;
}

function deleteList(shape: DataShape, batch: number): BatchList {
  const count = Math.max(1, Math.min(batchesFor(shape, batch, setBytes(shape)), Math.floor(shape.keys / batch)));
  const order = new Xorshift32(5).permutation(shape.keys);
  const values = new Values(shape.valueSize, 6);
  const deletes = new Writer(count * batch * operationBytes(KEY_BYTES, 0));
  const sets = new Writer(count * batch * setBytes(shape));
  const batches: Uint8Array[] = [];
  const restore: Uint8Array[] = [];
  for (let i = 0; i < count; i++) {
    const [from, setFrom] = [deletes.length, sets.length];
    for (let j = 0; j < batch; j++) {
      const key = order[(i * batch + j) % order.length]!;
      deletes.delete(key);
      sets.set(key, values);
    }
    batches.push(deletes.bytes(from));
    restore.push(sets.bytes(setFrom));
  }
  return { batches, restore };
}

/**
 * Creates COMMITs that each check two keys and write the same two, like a transfer between accounts. Each key is in
 * only one COMMIT of the list. So when the list repeats, each COMMIT expects the revision that it wrote itself last
 * time.
 */
function transactionList(shape: DataShape, batch: number): BatchList {
  const bodyBytes = commitBodyBytes(shape);
  const maxBatches = Math.min(LIST_BATCHES, Math.floor(LIST_BYTES / (batch * bodyBytes)));
  const rounds = Math.max(1, Math.min(maxBatches, Math.floor(shape.keys / 2 / batch)));
  const count = rounds * batch;
  const order = new Xorshift32(7).permutation(Math.max(shape.keys, 2 * count));
  const values = new Values(shape.valueSize, 8);
  const writer = new Writer(count * (HEAD_BYTES + bodyBytes));
  const touch = new Writer(count * 2 * setBytes(shape));
  const batches: Uint8Array[] = [];
  const initialSetBatches: Uint8Array[] = [];
  const checkOffsets = new Float64Array(count);
  for (let i = 0; i < rounds; i++) {
    const [from, touchFrom] = [writer.length, touch.length];
    for (let j = 0; j < batch; j++) {
      const [a, b] = [order[2 * (i * batch + j)]!, order[2 * (i * batch + j) + 1]!];
      checkOffsets[i * batch + j] = writer.commit(a, b, values, bodyBytes);
      touch.set(a, values);
      touch.set(b, values);
    }
    batches.push(writer.bytes(from));
    initialSetBatches.push(touch.bytes(touchFrom));
  }
  const expect = (i: number, first: number, second: number) => {
    writer.revision(checkOffsets[i]!, first);
    writer.revision(checkOffsets[i]! + HEAD_BYTES + KEY_BYTES, second);
  };
  return { batches, transactions: { count, expect, touch: initialSetBatches } };
}

function keyText(key: number): string {
  return `key:${String(key).padStart(KEY_BYTES - 4, '0')}`;
}

/** Creates values of one size: random pieces of one long text of letters and digits. */
export class Values {
  readonly #size: number;
  readonly #text: string;
  readonly #random: Xorshift32;

  constructor(size: number, seed: number) {
    const alphabet = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789';
    this.#random = new Xorshift32(seed);
    this.#size = size;
    const letter = () => alphabet[this.#random.below(alphabet.length)]!;
    this.#text = Array.from({ length: size + 4096 }, letter).join('');
  }

  next(): string {
    const start = this.#random.below(4096);
    return this.#text.slice(start, start + this.#size);
  }
}

/** Appends operations to a buffer of fixed size. */
class Writer {
  length = 0;
  readonly #buffer: Buffer;

  constructor(size: number) {
    this.#buffer = Buffer.alloc(size);
  }

  bytes(from = 0): Uint8Array {
    return new Uint8Array(this.#buffer.buffer, this.#buffer.byteOffset + from, this.length - from);
  }

  set(key: number, values: Values): void {
    this.#operation(Op.set, keyText(key), values.next());
  }

  get(key: number): void {
    this.#operation(Op.get, keyText(key), '');
  }

  delete(key: number): void {
    this.#operation(Op.del, keyText(key), '');
  }

  text(text: string): void {
    this.length += this.#buffer.write(text, this.length, 'latin1');
  }

  /** Appends a COMMIT of two keys. Returns the first check's offset; the second is HEAD_BYTES + KEY_BYTES later. */
  commit(a: number, b: number, values: Values, bodyBytes: number): number {
    this.#header(Op.commit, 2, bodyBytes);
    const firstCheckAt = this.length;
    for (const key of [a, b]) {
      this.#buffer.writeUInt32LE(KEY_BYTES, this.length);
      this.length += HEAD_BYTES;
      this.text(keyText(key));
    }
    this.set(a, values);
    this.set(b, values);
    return firstCheckAt;
  }

  revision(checkAt: number, revision: number): void {
    this.#buffer.writeUInt32LE(revision % 2 ** 32, checkAt + 4);
    this.#buffer.writeUInt32LE(Math.floor(revision / 2 ** 32), checkAt + 8);
  }

  #operation(code: number, key: string, value: string): void {
    this.#header(code, key.length, value.length);
    this.text(key);
    this.text(value);
    this.length += pad4(key.length + value.length) - key.length - value.length;
  }

  #header(code: number, keyLength: number, valueLength: number): void {
    this.#buffer[this.length] = code;
    this.#buffer.writeUInt32LE(keyLength, this.length + 4);
    this.#buffer.writeUInt32LE(valueLength, this.length + 8);
    this.length += HEAD_BYTES;
  }
}

/** The interface between the benchmark and the store that it measures. */
export interface Subject {
  run(operations: Uint8Array): Uint8Array;
  /** Encodes lines of SETs as an entry of the log. */
  encode(lines: Uint8Array): Uint8Array;
  /** Discards the entry after `encode`. Not part of the measured time. */
  discard(): void;
  revision(): number;
  stateHash(): string;
  /** Bytes of memory that V8 does not count. */
  bytesOutsideV8(): number;
}
