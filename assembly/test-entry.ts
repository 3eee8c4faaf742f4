/**
 * Exports all of these files for tests of the state half: functions, and the constants with which a test compares the
 * drawings. Only the test builds include this file.
 */
export * from './apply/operations/answers';
export * from './apply/apply';
export * from './apply/operations/command';
export * from './apply/operations/commit';
export * from './apply/operations/list';
export * from './apply/load';
export * from './apply/operations/operate';
export * from './apply/outcomes';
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
export { word, wordCount } from './front/input/words';
export * from './layout';
export * from './memory/alloc';
export * from './memory/compact';
// Another one of the same name belongs to apply/outcomes.ts.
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
