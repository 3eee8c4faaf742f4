/**
 * Runs `distributed import --finish`: catches up with the source, and restores the real expiry dates.
 *
 * Invariant: once the phase is `finishing`, nothing is copied any more. Applications may be using the cluster by then,
 * and a late deletion from the source could remove a lock that they have taken.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Address, formatAddress } from '../../../client/address.js';
import { printNotice } from '../../terminal/report.js';
import { describeDifference, differences } from '../compare.js';
import { confirmDeletion } from '../consent.js';
import { displayKey } from '../import-stats.js';
import { Unreachable } from '../redis.js';
import { pluralize, print } from '../streams.js';
import { Copy } from './copy.js';
import { FatalError, keepCopyAdvice } from './errors.js';
import { checkResumable, type FollowOptions, handlingFailure, showProgress } from './follow.js';
import { identityOf, scanDistrustReason, untrustedError } from './identity.js';
import type { Position } from './position-record.js';
import { applyStream, awaitResumable, keysWritten } from './psync.js';
import { Replication } from './replication.js';
import { countExtraKeys, repair } from './scan.js';
import { type Info, infoOf, librariesOf, sizesIn, writesBetween } from './source-info.js';
import { describeCopy, takeOverWithoutSource } from './without-source.js';

export interface FinishOptions extends FollowOptions {
  /** Copies the keys that differ again, and deletes those that Redis lacks. */
  readonly repair?: boolean;
  readonly skipCompare?: boolean;
}

const quietMs = 2_000;

/** Finishes the import. Without `url`, it keeps the copy as it is and does not catch up. */
export async function finish(addresses: readonly Address[], url: Address | undefined, options: FinishOptions) {
  const copy = new Copy(addresses, options.dropDeletedPending === true);
  const position = await copy.requirePosition();
  if (position.phase === 'finishing') await copy.takeOver(position);
  else if (url) await handlingFailure(copy, position, () => catchUp(url, copy, position, options));
  else await takeOverWithoutSource(copy, position);
  printNotice('the copy is complete, and programs may start; keys expire late until this command ends');
  await restoreDates(copy);
  const count = await copy.keyCount();
  await copy.end();
  const { cutLifetimes, droppedPending } = copy.position.notes ?? {};
  await print(`finished: the cluster has ${pluralize(count, 'key')}\n`);
  if (!url) await print(describeCopy(copy.position));
  if (options.skipCompare) await print('the values were not compared with Redis (--skip-compare)\n');
  if (cutLifetimes) await print(`cut ${pluralize(cutLifetimes, 'TTL')} to 40 years\n`);
  if (droppedPending) await print(`dropped ${pluralize(droppedPending, 'pending id')} of deleted stream entries\n`);
}

async function catchUp(url: Address, copy: Copy, position: Position, options: FinishOptions): Promise<void> {
  checkResumable(position, url);
  if (position.scanned && options.skipCompare)
    throw new FatalError('only the comparison makes a copy by scan exact; leave out --skip-compare');
  await copy.refuseCaches();
  // Check for writes before the takeover, so that the importer keeps running if the check fails.
  const quietInfo = await awaitQuiet(url, position);
  if (!position.scanned) await awaitResumable(url, copy, position);
  const repairs = Boolean(position.scanned || options.repair);
  if (repairs) await checkRepair(url, quietInfo, copy, position, options);
  await copy.takeOver(position);
  const drainedInfo = position.scanned ? undefined : await drain(url, copy);
  let keys = 0;
  const progress = (): string => `comparing: ${pluralize(keys, 'key')} of both sides`;
  const add = (count: number): void => {
    keys += count;
  };
  if (repairs) {
    // Mark the import as a scan, so the stream is never resumed: repaired keys are newer than the saved offset.
    await copy.commit([], { scanned: formatAddress(url), ...identityOf(quietInfo), refusedRunId: undefined });
    const deleted = await showProgress(progress, repair(url, copy, add));
    if (deleted > 0) await print(`deleted ${pluralize(deleted, 'key')} that Redis lacks\n`);
  } else {
    await checkSizes(url, copy, drainedInfo!);
    if (!options.skipCompare) await showProgress(progress, checkValues(url, copy, add));
  }
  await copy.replaceLibraries(await librariesOf(url, quietInfo.run_id));
  const importerEndedNote = '. The importer has ended, so start --follow again meanwhile';
  await checkQuiet(url, position, [quietInfo, await infoOf(url)], importerEndedNote);
  await copy.commit([], { phase: 'finishing' });
}

async function checkRepair(url: Address, info: Info, copy: Copy, position: Position, options: FinishOptions) {
  const total = await copy.keyCount();
  const reason = !options.yes && scanDistrustReason(info, position, total);
  if (reason) throw untrustedError(reason, position);
  // Count the extra keys in advance only on a terminal, because counting prolongs the downtime.
  if (options.ask)
    await confirmDeletion(options.repair ? '--repair' : '--finish', await countExtraKeys(url, copy), total, options);
}

/** Builds the error for a mismatch. Extra keys may be new data, if applications switched before --finish. */
async function mismatchError(url: Address, copy: Copy, difference: string): Promise<FatalError> {
  const deletionText = `deletes ${pluralize(await countExtraKeys(url, copy), 'key')} that Redis lacks`;
  const repairs = `--finish --repair ${deletionText}, and overwrites those that differ`;
  return new FatalError(`${difference}. If programs already write to the cluster, ${keepCopyAdvice}; ${repairs}`);
}

/** Checks that writes have stopped. For a replica, waits for traffic from its primary (a PING every 10 s). */
async function awaitQuiet(url: Address, position: Position): Promise<Info> {
  const first = await infoOf(url);
  if (!Object.keys(first).some((field) => field.startsWith('cmdstat_')))
    printNotice('cannot verify that the writers have stopped, because INFO has no commandstats');
  for (;;) {
    await sleep(quietMs);
    const info = await infoOf(url);
    await checkQuiet(url, position, [first, info]);
    if (info.role !== 'slave' || info.master_repl_offset !== first.master_repl_offset) return first;
  }
}

async function checkQuiet(
  url: Address,
  { scanned }: Position,
  [before, after]: readonly [Info, Info],
  extraAdvice = '',
) {
  if (after.run_id !== before.run_id) throw new Unreachable('Redis has restarted during --finish');
  const writes = writesBetween(before, after).join(', ').toUpperCase();
  if (!writes) return;
  const keys = scanned ? [] : await keysWritten(url, before, after);
  const keysText = keys.length > 0 ? ` to ${keys.map(displayKey).join(', ')}` : '';
  const remedy = 'stop all writers, including queue workers and health checks';
  throw new FatalError(`Redis still takes writes (${writes})${keysText}; ${remedy}${extraAdvice}`);
}

/** Applies the replication stream up to Redis' current offset. Resolves with the INFO reply for that offset. */
async function drain(url: Address, copy: Copy): Promise<Info> {
  const info = await infoOf(url);
  const untilOffset = Number(info.master_repl_offset);
  if (copy.position.offset < untilOffset) {
    const replication = Replication.resume(url, copy.position);
    await showProgress(() => `following: ${replication.lag}`, applyStream(url, copy, replication, untilOffset));
  }
  return info;
}

/** Compares key counts at the same offset, to detect keys evicted here or written by another client. */
async function checkSizes(url: Address, copy: Copy, info: Info): Promise<void> {
  const sourceSizes = sizesIn(info);
  for (const [database, size] of (await copy.sizes()).entries()) {
    const sourceSize = sourceSizes.get(database) ?? 0;
    if (size === sourceSize) continue;
    const counts = `${pluralize(size, 'key')} here and ${sourceSize.toLocaleString('en')} in Redis`;
    throw await mismatchError(url, copy, `database ${database} has ${counts}; distributed compare names them`);
  }
}

/** Compares all values, to detect other clients' writes and unreplicated changes. Throws at the first difference. */
async function checkValues(url: Address, copy: Copy, onKeys: (count: number) => void): Promise<void> {
  const deletedPending = Boolean(copy.position.notes?.droppedPending);
  const allows = {
    deliveryCounts: true,
    idleConsumers: true,
    laterShiftedDates: true,
    roundedDistances: true,
    deletedPending,
  };
  // Keep applying the stream while comparing: keys and fields still expire in Redis, and must be deleted here too.
  const replication = Replication.resume(url, copy.position);
  const streamApplied = applyStream(url, copy, replication);
  const differenceIterator = differences(url, copy.members, { allows, onProgress: (_, count) => onKeys(count) });
  const firstDifference = differenceIterator.next().finally(() => replication.stream.end());
  const [first] = await Promise.all([firstDifference, streamApplied]);
  await differenceIterator.return(undefined);
  if (!first.done)
    throw await mismatchError(url, copy, `the copy differs from Redis: ${describeDifference(first.value)}`);
}

/**
 * Restores the real expiry dates (see ../position.ts). Repeats until a pass changes nothing, as a scan can miss a key
 * renamed meanwhile.
 */
async function restoreDates(copy: Copy): Promise<void> {
  let count = 0;
  const work = async (): Promise<void> => {
    for (let before = -1; before < count; ) {
      before = count;
      for await (const [database, keys] of copy.keys()) count += await copy.unshift(database, keys);
    }
  };
  await showProgress(() => `finishing: ${pluralize(count, 'TTL')} restored`, work());
}
