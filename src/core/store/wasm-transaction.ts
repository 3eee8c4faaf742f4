/** A connection's open transaction, for the executor's commands (assembly/front/txn/hosted.ts). */

import { HEAD_BYTES, OpFlag } from '../../shared/base/format.js';
import type { Kernel } from '../kernel/kernel.js';
import { Kind, type ValueType } from './collections.js';
import type { LiveRecord } from './store.js';
import type { WasmKeys } from './wasm-keys.js';

/** Flags of a transaction entry. They must match assembly/front/txn/txn.ts. */
const IS_DEL = 4;
const IS_REPLAYED = 128;
const TYPE_SHIFT = 9;
const TYPE_MASK = 15;
const MUST_EXIST = 16 << TYPE_SHIFT;

/** The revision reported for the transaction's own writes. 0 would mean that the key is absent. */
export const uncommittedRevision = -1;

/** Thrown when the kernel has run out of memory and rolled the transaction back. */
export class RolledBack extends Error {}

/**
 * Maximum overhead that each entry or operation counts towards the transaction size limit, besides its key and value.
 */
export const entryOverheadBytes = 2 * HEAD_BYTES;

/** A view of an open transaction, valid until the kernel next parses or applies. It takes stored keys. */
export class WasmTransaction {
  /** The log time of the state that the transaction reads, fixed at BEGIN. */
  readonly logTime: number;
  /** The size of the replay operations so far. */
  readonly operationBytes: number;
  readonly #revision: number;
  readonly #kernel: Kernel;
  readonly #keys: WasmKeys;
  readonly #slot: number;
  readonly #resultsAt: number;
  readonly #messageOf: (message: number) => string;

  /** Must be called directly after the kernel's `txnOpen`, whose results it reads. */
  constructor(kernel: Kernel, keys: WasmKeys, slot: number, messageOf: (message: number) => string) {
    this.#kernel = kernel;
    this.#keys = keys;
    this.#slot = slot;
    this.#messageOf = messageOf;
    this.#resultsAt = kernel.own + kernel.constant('F_ARGS');
    this.#revision = kernel.f64[this.#resultsAt / 8]!;
    this.logTime = kernel.f64[this.#resultsAt / 8 + 1]!;
    this.operationBytes = kernel.u32[this.#resultsAt / 4 + 4]!;
  }

  /** Reads a key from the transaction's own writes, or else from its snapshot. */
  read(key: string): LiveRecord | undefined {
    const flags = this.#find(key, false);
    if (flags === 0) return this.#readAtBegin(key, 0, this.logTime);
    if (flags & IS_DEL) return undefined;
    const [time, value] = [this.#kernel.f64[this.#resultsAt / 8]!, this.#foundValue()];
    const deadline = flags & OpFlag.ttl ? this.logTime + time : flags & OpFlag.keep ? time : 0;
    const type =
      flags & OpFlag.keepType ? this.#readAtBegin(key, 0, this.logTime)!.type : (flags >> TYPE_SHIFT) & TYPE_MASK;
    return { value, type: type as ValueType, deadline, revision: uncommittedRevision };
  }

  page(key: string): string | undefined {
    const flags = this.#find(key, true);
    if (flags === 0) return this.#readAtBegin(key, Kind.page, 0)?.value;
    return flags & IS_DEL ? undefined : this.#foundValue();
  }

  /**
   * Sizes of the transaction's existing write to this key: the bytes that `replayWrite` would add (`unreplayed`), and
   * the bytes that overwriting it would free (`replaced`).
   */
  ownBytes(key: string, isPage: boolean): { readonly unreplayed: number; readonly replaced: number } {
    const flags = this.#find(key, isPage);
    const bytes = flags === 0 ? 0 : key.length + this.#kernel.u32[this.#resultsAt / 4 + 3]!;
    const existsBytes = flags & MUST_EXIST ? entryOverheadBytes + key.length : 0;
    const writeBytes = flags === 0 || flags & IS_REPLAYED ? 0 : entryOverheadBytes + bytes;
    return { unreplayed: existsBytes + writeBytes, replaced: bytes };
  }

  /** Returns the error line if the transaction cannot accept a command that adds `bytes` bytes. */
  refusal(bytes: number, writes: boolean): string | undefined {
    const message = this.#kernel.exports.txnAdmit(this.#slot, Math.min(Math.max(bytes, 0), 2 ** 30), Number(writes));
    return message === 0 ? undefined : this.#messageOf(message);
  }

  // The following methods may throw RolledBack.

  /**
   * Adds a conflict check on the key. With `mayWaive`, the check applies only if another command also reads the key.
   * With `mustExist`, the replay checks that the transaction's own write of the key has not expired.
   */
  check(key: string, mayWaive: boolean, mustExist: boolean): void {
    throwIfRolledBack(this.#kernel.exports.txnCheck(this.#slot, this.#keys.putKey(key), +mayWaive, +mustExist));
  }

  /** Makes the leader repeat the kernel's write of this key before the next command. */
  replayWrite(key: string): void {
    throwIfRolledBack(this.#kernel.exports.txnReplayWrite(this.#slot, this.#keys.putKey(key)));
  }

  addOperation(code: number, key: string, data: string, writes = false): void {
    const at = this.#kernel.exports.txnAddOperation(this.#slot, code, this.#keys.putKey(key), data.length, +writes);
    this.#keys.putText(throwIfRolledBack(at), data);
  }

  /** Writes a key in the transaction, or deletes it if `value` is null. */
  putKey(key: string, value: string | null, type: ValueType, deadline: number): void {
    const at = this.#kernel.exports.txnPutKey(this.#slot, this.#keys.putKey(key), value?.length ?? -1, type, deadline);
    this.#keys.putText(throwIfRolledBack(at), value ?? '');
  }

  putPage(key: string, value: string | null): void {
    const at = this.#kernel.exports.txnPutPage(this.#slot, this.#keys.putKey(key), value?.length ?? -1);
    this.#keys.putText(throwIfRolledBack(at), value ?? '');
  }

  #find(key: string, isPage: boolean): number {
    return this.#kernel.exports.txnFind(this.#slot, this.#keys.putKey(key), Number(isPage));
  }

  #foundValue(): string {
    const { u32 } = this.#kernel;
    return this.#keys.text(u32[this.#resultsAt / 4 + 2]!, u32[this.#resultsAt / 4 + 3]!);
  }

  #readAtBegin(key: string, kind: number, time: number): LiveRecord | undefined {
    // Revision 0 means that the transaction began on an empty store, but `read` would treat 0 as "latest published".
    return this.#revision === 0 ? undefined : this.#keys.read(key, kind, time, this.#revision);
  }
}

function throwIfRolledBack(result: number): number {
  if (result === 0) throw new RolledBack();
  return result >>> 0;
}
