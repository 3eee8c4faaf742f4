/**
 * Pending records: records that a COMMIT with steps has built (apply/operations/list.ts), and that are not in the table
 * yet. They form a list, linked by `prev`.
 *
 * Compaction finds other records through their slot or their pin. To move pending ones, it needs `markPending` first.
 */
import { markNode } from './expiry';
import { RecordHeader } from './record';
import { copyOf } from './version';
import { PENDING_STATE } from '../layout';
import { none } from '../memory/memory';
import { freeRecord } from './value';


@unmanaged
export class PendingRecords {
  first: RecordHeader; // 0: there are none
  last: RecordHeader; // valid only while records are added
}
export const pending = changetype<PendingRecords>(PENDING_STATE);

/** Whether `markPending` has marked this record. No record in the table has revision 0. */
export function isPending(record: RecordHeader): bool {
  return record.revision == 0;
}

/** Marks the pending records, and links each to the one before it by `next`. No record may be added afterwards. */
export function markPending(): void {
  if (!pending.first || isPending(pending.first)) return;
  let previousRecord = none<RecordHeader>();
  for (let record = pending.first; record; record = record.prev) {
    record.revision = 0;
    record.next = previousRecord;
    if (record.deadline != 0) markNode(record);
    previousRecord = record;
  }
}

/** Copies a marked record to another block. False when memory is exhausted. */
export function movePending(record: RecordHeader): bool {
  const clone = copyOf(record);
  if (!clone) return false;
  if (record == pending.first) pending.first = clone;
  else record.next.prev = clone;
  freeRecord(record);
  return true;
}
