/**
 * Start-up: initialises the fixed state of the state half in memory that is all zeros.
 *
 *     ARGS at the call
 *      0  16 B  seed of the table's hash
 */
import { initApply } from './apply/apply';
import { initCrc } from './memory/crc';
import { initHash } from './table/hash';
import { ARGS_BASE } from './layout';
import { check, FAIL_MEMORY } from './memory/memory';
import { initPages } from './memory/pages';
import { resetOrder } from './order/keys';
import { initTable } from './table/table';

/** Initializes the kernel; call it once per memory. `maxPages` limits the memory in 64 KiB pages (0: the maximum). */
export function init(maxPages: u32): void {
  initHash(ARGS_BASE);
  initCrc();
  initPages(maxPages);
  check(initTable() && resetOrder(), FAIL_MEMORY);
  initApply();
}
