/**
 * What one command of a transaction has looked up, and what the commit must therefore check about time. Commands run at
 * the time of BEGIN, and their replay at the time of the commit. Revisions do not show these differences:
 *
 * - A hash field has expired, but is not deleted yet.
 * - A date that the transaction itself has set has passed, so the replay deletes what a later command found.
 * - `XADD *` generates another id than the one that a later command saw.
 */

import { ValueType } from '../../../core/store/collections.js';
import { uncommittedRevision, type WasmTransaction } from '../../../core/store/wasm-transaction.js';
import { ReplayOp } from '../../../shared/base/format.js';
import { Contents, hasSideTree } from '../../commands/collections/collection.js';
import { deadlineOfField, expiredCount } from '../../commands/fields/deadlines.js';
import type { Keyspace, LookupObserver, Source, StoredItem } from '../../commands/keyspace.js';
import { encodeFields, type Operation } from './operations.js';

const hasFieldTtls = ({ type, value }: StoredItem): boolean => type === ValueType.hash && hasSideTree(value);

const cannotList = (): never => {
  throw new Error('transaction: a command lists keys');
};

export class Lookups implements Source, LookupObserver {
  /** The state before the command of all keys that it has read or written. */
  readonly items = new Map<string, StoredItem | undefined>();
  readonly keys = cannotList;
  readonly count = cannotList;
  readonly #transaction: WasmTransaction;
  /** The keys that the command has read, and not only overwritten. */
  readonly #readKeys = new Set<string>();
  #namedFields: Map<string, (readonly string[])[]> | undefined;

  constructor(transaction: WasmTransaction) {
    this.#transaction = transaction;
  }

  read(key: string): StoredItem | undefined {
    const item = this.#transaction.read(key);
    this.items.set(key, item);
    return item;
  }

  page(key: string): string | undefined {
    return this.#transaction.page(key);
  }

  onKey(key: string): void {
    this.#readKeys.add(key);
  }

  onFields(key: string, fields: readonly string[]): void {
    this.#namedFields ??= new Map();
    if (!this.#namedFields.get(key)?.push(fields)) this.#namedFields.set(key, [fields]);
  }

  #hasReadOwnWrite(key: string): boolean {
    return this.items.get(key)?.revision === uncommittedRevision && this.#readKeys.has(key);
  }

  /** Whether the command has relied on a key that a date of the transaction may delete. */
  mustExist(key: string): boolean {
    if (!this.#hasReadOwnWrite(key)) return false;
    const item = this.items.get(key)!;
    return item.deadline !== 0 || (hasFieldTtls(item) && !this.#namedFields?.has(key));
  }

  /** The operations for hashes with field TTLs. `keyspace` must not have the command's writes. */
  fieldChecks(keyspace: Keyspace, isCheckedByReply: boolean): Operation[] {
    const { logTime } = keyspace;
    const operations: Operation[] = [];
    for (const [key, item] of this.items) {
      if (!item || !hasFieldTtls(item)) continue;
      if (!isCheckedByReply) operations.push({ code: ReplayOp.fields, key, data: String(logTime) });
      if (!this.#hasReadOwnWrite(key)) continue;
      const hash = new Contents(keyspace, item.value);
      const fields = this.#namedFields
        ?.get(key)
        ?.flat()
        .filter((field) => deadlineOfField(hash, field) > logTime);
      if (fields?.length) operations.push({ code: ReplayOp.hasFields, key, data: encodeFields(fields) });
      else if (!fields && !isCheckedByReply)
        operations.push({ code: ReplayOp.fieldCount, key, data: String(hash.main.size - expiredCount(hash, logTime)) });
    }
    return operations;
  }

  /** The operations for a command that may have seen the ids of the transaction's own stream entries. */
  keptIds(): Operation[] {
    return [...this.#readKeys]
      .filter((key) => this.#hasReadOwnWrite(key) && this.items.get(key)!.type === ValueType.stream)
      .map((key) => ({ code: ReplayOp.keepsIds, key, data: '' }));
  }
}
