/**
 * Re-exports the kernel's internal functions and constants for tests. Only the test builds include this
 * file.
 *
 * Classes cannot be exports of the module; asconfig.json turns off the warning about them (AS235).
 */
import { Heap } from './memory/pages';
import { CompactState } from './memory/compact';
import { Table } from './table/table';
import { Lookup } from './table/touch';
import { Published } from './table/version';
import { IndexNode, Order } from './order/node';
import { ApplyState } from './apply/apply';
import { RecordHeader } from './table/record';
export * from './apply/operations/answers';
export * from './apply/apply';
export * from './apply/operations/command';
export * from './apply/operations/commit';
export * from './apply/operations/list';
export * from './apply/load';
export { freeItem, isCleaningDue, isItem, moveItem, nextToClean, putItem, reserveItem } from './memory/arenas';
export { itemOwner, readItem } from './memory/arenas';
export * from './apply/space';
export * from './apply/operations/operate';
export { RANGE_STATE } from './apply/operations/range';
export * from './apply/outcomes';
export { LIST_HEADER } from './apply/requests';
export * from './apply/seal';
export * from './apply/operations/step';
export * from './apply/operations/step-format';
export * from './apply/undecided';
export * from './apply/validate';
export * from './apply/operations/window';
export { draftBegin, draftDrop, draftStart, outputAt } from './front/output';
export { GROUP } from './front/reads/reads';
export { respListEnd, respReply } from './front/resp/reply';
export * from './front/test-layout';
export { splitRequest } from './front/resp/split';
export { argAt as word, argCount as wordCount } from './front/input/arg-list';
export * from './layout';
export * from './memory/alloc';
export * from './memory/compact';
// Resolves the name clash with DONE in apply/outcomes.ts.
export { DONE } from './memory/compact';
export * from './memory/crc';
export * from './memory/fronts';
export * from './memory/memory';
export * from './memory/pages';
export * from './order/keys';
export * from './order/node';
export * from './order/tree';
export * from './order/walk';
export * from './reader/slot';
export { begin, find, unchanged } from './reader/find';
export * from './table/expiry';
export * from './table/hash';
export * from './table/pins';
export * from './table/readers';
export * from './table/record';
export * from './table/scan';
export * from './table/snapshot';
export * from './table/snapshot-state';
export * from './table/statehash';
export * from './table/sweep';
export * from './table/table';
export * from './table/touch';
export * from './table/version';
export * from './table/wipe';

// Offsets of the fields that tests read.
export const AP_NEXT = offsetof<ApplyState>('next');
export const CO_MOVED = offsetof<CompactState>('moved');
export const LOOKUP_RECORD = offsetof<Lookup>('record');
export const N_COUNT = offsetof<IndexNode>('count');
export const N_KIND = offsetof<IndexNode>('kind');
export const N_LEVEL = offsetof<IndexNode>('level');
export const OR_INNER = offsetof<Order>('inner');
export const OR_LEAVES = offsetof<Order>('leaves');
export const OR_ROOT = offsetof<Order>('root');
export const OR_UNLINKED = offsetof<Order>('unlinked');
export const PS_FRESH = offsetof<Heap>('fresh');
export const TS_KEYS = offsetof<Table>('keys');
export const TS_LOCK = offsetof<Table>('lock');
export const TS_LOG = offsetof<Table>('log');
export const TS_SLOTS = offsetof<Table>('slots');
export const TS_USED = offsetof<Table>('used');
export const VS_HASH = offsetof<Published>('hash');
export const VS_LOCK = offsetof<Published>('lock');
export const VS_PUBLISHED = offsetof<Published>('revision');
export const VS_NEWEST = offsetof<Published>();

// The parts of a record, for tests that have its address.
export function recKey(record: RecordHeader): u32 {
  return record.key;
}
export function recKeyLen(record: RecordHeader): u32 {
  return record.keyLength;
}
export function recValue(record: RecordHeader): u32 {
  return record.value;
}
export function recValueLen(record: RecordHeader): u32 {
  return record.valueLength;
}
export function recRevision(record: RecordHeader): u64 {
  return record.revision;
}
