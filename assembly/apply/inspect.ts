/**
 * What the host can learn about the state.
 *
 *     ARGS for `systemValue`    0  the key                        after it:  0  u32  address of the value
 *     ARGS after `randomKey`    0  u32  address of the key
 */
import { publishedCheckpoint } from './apply';
import { commandsApplied, keysChecked } from './operations/command';
import { ARGS_BASE, STATS_STATE } from '../layout';
import { usedBytes } from '../memory/alloc';
import { frontBytes } from '../memory/fronts';
import { firstHeapPage, freshPage, regionPages } from '../memory/pages';
import { expiryFirst } from '../table/expiry';
import { recDeadline, recKey, recKeyLen, recValue, recValueLen } from '../table/record';
import { randomRecord } from '../table/scan';
import { tableBytes } from '../table/table';
import {
  appliedIndex,
  expiringKeys,
  findAt,
  published,
  publishedHash,
  publishedKeys,
  publishedLimit,
  publishedLogical,
  publishedTime,
} from '../table/version';

/**
 * Writes numbers at STATS_STATE and returns its address:
 *
 *     statistics, f64 each unless noted
 *      0  published revision      8  applied index        16  users' keys          24  logical bytes
 *     32  limit                  40  bytes used          48  bytes reserved       56  index of the last checkpoint
 *     64  keys checked           72  commands applied    80  u64 state hash       88  u64 the checkpoint's state hash
 *     96  users' keys with a deadline
 */
export function stats(): u32 {
  const pages = freshPage() - firstHeapPage() - regionPages();
  store<f64>(STATS_STATE, <f64>published(), 0);
  store<f64>(STATS_STATE, <f64>appliedIndex(), 8);
  store<f64>(STATS_STATE, <f64>publishedKeys(), 16);
  store<f64>(STATS_STATE, <f64>publishedLogical(), 24);
  store<f64>(STATS_STATE, <f64>publishedLimit(), 32);
  store<f64>(STATS_STATE, <f64>(usedBytes() + frontBytes() + tableBytes()), 40);
  store<f64>(STATS_STATE, <f64>((<u64>pages) << 16), 48);
  store<f64>(STATS_STATE, <f64>load<u64>(publishedCheckpoint()), 56);
  store<f64>(STATS_STATE, <f64>keysChecked(), 64);
  store<f64>(STATS_STATE, <f64>commandsApplied(), 72);
  store<u64>(STATS_STATE, publishedHash(), 80);
  store<u64>(STATS_STATE, load<u64>(publishedCheckpoint(), 8), 88);
  store<f64>(STATS_STATE, <f64>expiringKeys(), 96);
  return STATS_STATE;
}

/** Index of the last entry that is applied and published. */
export function applied(): f64 {
  return <f64>appliedIndex();
}

/** Log time for published reads, in ms. */
export function logTime(): f64 {
  return <f64>publishedTime();
}

/** The earliest deadline of all records, in ms of log time; -1: no record has one. */
export function earliestDeadline(): f64 {
  const first = expiryFirst();
  return first == 0 ? -1 : <f64>recDeadline(first);
}

/**
 * Finds the published value of the system record whose key is at ARGS. Returns the value's length, or -1 when there is
 * no such record.
 */
export function systemValue(keyLen: u32): i32 {
  const record = findAt(ARGS_BASE, keyLen, 1, published(), 0);
  if (record == 0) return -1;
  store<u32>(ARGS_BASE, recValue(record));
  return recValueLen(record);
}

/** Finds one of the users' keys by a number below 2^32. Returns its length, or -1 when it found none. */
export function randomKey(random: u32): i32 {
  const record = randomRecord(random, published(), publishedTime());
  if (record == 0) return -1;
  store<u32>(ARGS_BASE, recKey(record));
  return recKeyLen(record);
}
