/**
 * The keys that reads have found since the host last asked, so that caches can keep them (src/executor/caches/). A full
 * buffer drops further keys, which samples the reads of a busy node.
 *
 *     HITS   0  u32  free bytes; 0 until the host asks
 *            4       free bytes, then keys to the end of the region: u32 length, the key, pad4
 */
import { RecordHeader } from './record';
import { HITS_BASE, HITS_SIZE } from '../layout';
import { copy, pad4 } from '../memory/memory';

/** Notes the key of a record that may be 0. */
// @ts-ignore: decorator
@inline
export function noteHit(record: RecordHeader): void {
  if (load<u32>(HITS_BASE) != 0 && record) addHit(record);
}

function addHit(record: RecordHeader): void {
  const free = <i32>load<u32>(HITS_BASE) - <i32>(4 + pad4(record.keyLength));
  if (free <= 0) return;
  store<u32>(HITS_BASE, free);
  store<u32>(HITS_BASE + 4 + free, record.keyLength);
  copy(HITS_BASE + 8 + free, record.key, record.keyLength);
}

/** Empties the buffer. Returns the address of its keys, which stay readable until the next read. */
export function takeHits(): u32 {
  const free = load<u32>(HITS_BASE);
  store<u32>(HITS_BASE, HITS_SIZE - 4);
  return HITS_BASE + (free == 0 ? HITS_SIZE : 4 + free);
}
