/**
 * Transactions: each has its own writes, and the revision of each key that it depends on.
 *
 * A transaction has a size limit. So the runner first works out what a command would add, and records that only if the
 * transaction stays within the limit. A command is recorded completely or refused.
 */

import { HEAD_BYTES, OpFlag, pad4 } from '../../../../shared/base/format.js';
import { allocate } from '../../../../shared/base/latin1.js';
import type { Command } from '../../../../shared/protocol/commands.js';
import type { LiveRecord, StoreLimits } from '../../store.js';
import type { Texts } from '../../texts.js';
import { resolveLargeString } from '../large.js';
import { ttlBytes } from '../operations.js';
import { isCollection, isHead } from '../steps.js';
import type { Table } from '../table.js';
import { parseInteger } from '../text.js';
import { type SetOptions, setOptions } from './options.js';
import { timeLeft, valueLine, valueList } from './reads.js';

const OK = 'OK';
const NIL = '(nil)';

/**
 * A buffered write's expiry. If `keeps`, `ms` is the existing deadline to keep; otherwise it is a TTL that starts at
 * COMMIT.
 */
export interface Expiry {
  readonly keeps: boolean;
  readonly ms: number;
}

interface Value {
  /** The value's type. A buffered write is always a string, unless PERSIST rewrites a collection's head. */
  readonly type: LiveRecord['type'];
  readonly value: string;
  readonly expiry: Expiry | undefined;
}

/** The new value; undefined deletes the key. */
type Write = Value | undefined;

export function writeFlags(write: Value): number {
  return expiryFlag(write.expiry) | (isHead(write) ? OpFlag.keepType : 0);
}

function expiryFlag(expiry: Expiry | undefined): number {
  return expiry === undefined ? 0 : expiry.keeps ? OpFlag.keep : OpFlag.ttl;
}

export class Transaction {
  /** The pinned revision. */
  readonly revision: number;
  /** The log time of the pinned revision. */
  readonly time: number;
  /**
   * The revision that the transaction saw for each key (0: absent), in the order in which it first depended on the
   * keys.
   */
  readonly checks = new Map<string, number>();
  /** The pending writes, in the order in which the transaction first wrote their keys. */
  readonly writes = new Map<string, Write>();
  /** Size of the COMMIT's body, in bytes. */
  size = 0;
  /** Monotonic time of the last command, in ms. */
  lastMs: number;
  /** The transaction was idle too long and was rolled back. Its pin is released. */
  expired = false;
  /** Whether a write command has run, even one that has changed nothing. */
  hasWriteCommand = false;
  /** Whether the snapshot has skipped the read barrier. */
  private readonly isStale: boolean;

  constructor(revision: number, time: number, nowMs: number, isStale: boolean) {
    this.isStale = isStale;
    this.revision = revision;
    this.time = time;
    this.lastMs = nowMs;
  }

  /** Must agree with `needsValidation` in assembly/front/txn/txn.ts. */
  get needsValidation(): boolean {
    return this.writes.size > 0 || (this.isStale && this.hasWriteCommand);
  }
}

/** The reply to a command, and the writes that it would add. */
interface Plan {
  readonly line: string;
  readonly writes?: ReadonlyMap<string, Write>;
}

export class TransactionRunner {
  private readonly table: Table;
  private readonly texts: Texts;
  private readonly limits: Pick<StoreLimits, 'maxTransaction' | 'maxReply'>;

  constructor(table: Table, texts: Texts, limits: Pick<StoreLimits, 'maxTransaction' | 'maxReply'>) {
    this.table = table;
    this.texts = texts;
    this.limits = limits;
  }

  /**
   * Executes GET, TTL, PTTL, MGET, EXISTS, SET, PERSIST, DEL, INCR or CAS, and returns the reply. The arguments must
   * be valid.
   */
  run(transaction: Transaction, command: Command, args: readonly string[]): string {
    const checks = this.newChecks(transaction, dependencyKeys(command, args));
    const plan = this.plan(transaction, command, args);
    if (plan.line.startsWith('ERR ')) return plan.line;
    let size = transaction.size;
    for (const key of checks.keys()) size += HEAD_BYTES + pad4(key.length);
    for (const [key, value] of plan.writes ?? []) {
      size += writeSize(key, value);
      if (transaction.writes.has(key)) size -= writeSize(key, transaction.writes.get(key));
    }
    if (size > this.limits.maxTransaction) return this.texts.fixed.transactionTooLarge;
    for (const [key, revision] of checks) transaction.checks.set(copyString(key), revision);
    for (const [key, value] of plan.writes ?? []) {
      transaction.writes.set(copyString(key), value && { ...value, value: copyString(value.value) });
    }
    transaction.size = size;
    return plan.line;
  }

  private newChecks(transaction: Transaction, keys: readonly string[]): ReadonlyMap<string, number> {
    const checks = new Map<string, number>();
    for (const key of keys) {
      if (transaction.writes.has(key) || transaction.checks.has(key)) continue;
      checks.set(key, this.recordAtBegin(transaction, key)?.revision ?? 0);
    }
    return checks;
  }

  /** Returns the record of a key as of BEGIN. */
  private recordAtBegin(transaction: Transaction, key: string): LiveRecord | undefined {
    return this.table.at(key, transaction.revision, transaction.time);
  }

  /** Returns the state of a key as the transaction sees it. */
  private state(transaction: Transaction, key: string): Write {
    if (transaction.writes.has(key)) return transaction.writes.get(key);
    const record = this.recordAtBegin(transaction, key);
    if (record === undefined) return undefined;
    const { type, value, deadline } = record;
    return { type, value, expiry: { keeps: true, ms: deadline } };
  }

  /** Returns a key's state as the transaction sees it, with a large string resolved to its bytes. */
  private resolvedState(transaction: Transaction, key: string): Write {
    return resolveLargeString(this.table, this.state(transaction, key), transaction.revision);
  }

  /** Returns the value of a key as the transaction sees it. */
  private view(transaction: Transaction, key: string): string | undefined {
    return this.state(transaction, key)?.value;
  }

  private plan(transaction: Transaction, command: Command, args: readonly string[]): Plan {
    const key = args[1]!;
    const keys = args.slice(1);
    switch (command.name) {
      case 'GET':
        return { line: valueLine(this.resolvedState(transaction, key), this.texts) };
      case 'MGET':
        return { line: valueList(keys, (k) => this.resolvedState(transaction, k), this.limits.maxReply) };
      case 'EXISTS':
        return { line: `(integer) ${keys.filter((k) => this.view(transaction, k) !== undefined).length}` };
      case 'SET':
        return this.planSet(transaction, key, args[2]!, setOptions(args));
      case 'TTL':
      case 'PTTL':
        return { line: this.planTtl(transaction, key, command.name === 'PTTL') };
      case 'PERSIST':
        return this.planPersist(transaction, key);
      case 'DEL':
        return this.planDel(transaction, keys);
      case 'INCR':
        return this.planIncr(transaction, key, args[2]);
      case 'CAS':
        return this.planCas(transaction, key, args[2]!, args[3]!);
      default:
        throw new Error(`transaction: ${command.name} is not a command that a transaction runs`);
    }
  }

  private planSet(transaction: Transaction, key: string, value: string, options: SetOptions): Plan {
    const { condition, ttlMs } = options;
    if (condition !== 0) {
      const exists = this.view(transaction, key) !== undefined;
      if (exists !== (condition === OpFlag.xx)) return { line: NIL };
    }
    const expiry = ttlMs === 0 ? undefined : { keeps: false, ms: ttlMs };
    return { line: OK, writes: new Map([[key, { type: 0, value, expiry }]]) };
  }

  /** Returns the full time to live for the transaction's own write, and otherwise the time left at BEGIN. */
  private planTtl(transaction: Transaction, key: string, inMs: boolean): string {
    const state = this.state(transaction, key);
    if (state === undefined) return timeLeft(undefined, 0, inMs);
    const { expiry } = state;
    return timeLeft(expiry?.ms ?? 0, expiry?.keeps ? transaction.time : 0, inMs);
  }

  private planPersist(transaction: Transaction, key: string): Plan {
    const state = this.state(transaction, key);
    if (!state?.expiry?.ms) return { line: '(integer) 0' };
    return { line: '(integer) 1', writes: new Map([[key, { ...state, expiry: undefined }]]) };
  }

  private planDel(transaction: Transaction, keys: readonly string[]): Plan {
    const writes = new Map<string, Write>();
    for (const key of keys) {
      if (!writes.has(key) && this.view(transaction, key) !== undefined) writes.set(key, undefined);
    }
    return { line: `(integer) ${writes.size}`, writes };
  }

  private planIncr(transaction: Transaction, key: string, increment: string | undefined): Plan {
    const state = this.state(transaction, key);
    if (isCollection(state)) return { line: this.texts.fixed.wrongType };
    const currentInteger = isHead(state) ? undefined : parseInteger(state?.value ?? '0');
    if (currentInteger === undefined) return { line: this.texts.fixed.notInteger };
    const sum = currentInteger + BigInt(increment ?? '1');
    if (sum !== BigInt.asIntN(64, sum)) return { line: this.texts.fixed.overflow };
    return {
      line: `(integer) ${sum}`,
      writes: new Map([[key, { type: 0, value: String(sum), expiry: state?.expiry }]]),
    };
  }

  private planCas(transaction: Transaction, key: string, expected: string, value: string): Plan {
    const state = this.resolvedState(transaction, key);
    if (isCollection(state)) return { line: this.texts.fixed.wrongType };
    if (state?.value !== expected) return { line: NIL };
    return { line: OK, writes: new Map([[key, { ...state, value }]]) };
  }
}

/** Returns the keys whose state determines the command's reply or effect. */
function dependencyKeys(command: Command, args: readonly string[]): readonly string[] {
  if (command.name === 'SET') return setOptions(args).condition === 0 ? [] : [args[1]!];
  if (command.name === 'CAS' || command.name === 'INCR') return [args[1]!];
  return args.slice(1);
}

function writeSize(key: string, write: Write): number {
  return HEAD_BYTES + pad4(key.length + (write?.value.length ?? 0)) + ttlBytes(expiryFlag(write?.expiry));
}

const KEPT_BYTES = 65_536;
const scratch = allocate(KEPT_BYTES);

/** Copies the text. A slice would keep the whole input string in memory. */
function copyString(text: string): string {
  const buffer = text.length <= KEPT_BYTES ? scratch : allocate(text.length);
  return buffer.latin1Slice(0, buffer.latin1Write(text, 0));
}
