/** What the memory limit counts for the writes of a chain, which has no write buffer to count them. */
import { changeOverhead, type Declaration, declarationsOf } from '../../../core/store/history.js';
import { logicalSize } from '../../../core/store/store.js';

/** What a chain adds to the logical size when it replaces `oldLength` bytes of a declared key by `length` bytes. */
export function chainGrowth(declared: readonly Declaration[], key: string, length: number, oldLength = 0): number {
  const histories = Math.max(declarationsOf(declared, key).length, 1);
  const secondCopy = (histories - 1) * logicalSize(key.length, oldLength);
  return logicalSize(key.length, length) + histories * changeOverhead(key.length) + secondCopy;
}
