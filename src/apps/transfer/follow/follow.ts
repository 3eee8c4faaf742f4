/**
 * Runs `distributed import --follow`: keeps a copy of a live Redis in an empty cluster, until finish.ts ends that.
 * It follows by PSYNC (psync.ts), or by scan and keyspace events (scan.ts).
 *
 * Invariants:
 * - Every write goes through one script (scripts.ts), which checks the position key, runs a batch, and stores the next
 *   position. So a batch can be repeated after any doubt, and an importer that was taken over writes nothing.
 * - A batch that the cluster refuses leaves the phase `failed` in the same commit.
 * - Only the source expires keys, because all dates are shifted (position.ts).
 * - The source is only read, and it forks once: the importer tries to resume with PSYNC only if INFO shows that this
 *   will succeed.
 *
 *     (none) ─▶ copying ─▶ following ─▶ finishing ─▶ (none)        a scan begins in `following`
 *                  └───────────┴─▶ failed ─▶ --replace
 */
import { type Address, formatAddress } from '../../../client/address.js';
import { CliError, printNotice } from '../../terminal/report.js';
import { type Consent, confirmDeletion } from '../consent.js';
import type { ImportStats } from '../import-stats.js';
import { Unreachable } from '../redis.js';
import { pluralize, print, withProgress } from '../streams.js';
import { Copy } from './copy.js';
import { copyAgainAdvice, FatalError, keepCopyAdvice, redisGoneAdvice, Unrecoverable } from './errors.js';
import { distrustReason, scanDistrustReason, untrustedError } from './identity.js';
import { failureOf, isCopyComplete, type Position, waysToContinue } from './position-record.js';
import { applyStream, awaitResumable, copySnapshot } from './psync.js';
import { LostStream, probePsync, Replication } from './replication.js';
import { pendingRemedy } from './rewrite.js';
import { checkEvents, probeEvents, Scanner } from './scan.js';
import { type Info, infoOf, librariesOf, replicationCosts } from './source-info.js';
import { Spool } from './spool.js';

export interface FollowOptions extends Consent {
  readonly scan?: boolean;
  /** Deletes the keys of an unfinished import, and begins again. */
  readonly replace?: boolean;
  readonly dropDeletedPending?: boolean;
  /** Called before the import begins, when it will ask the user nothing more. */
  readonly onConfirmed?: () => void;
}

const logMs = 60_000;
const ownershipNotice =
  'the import mirrors Redis, and owns the cluster until --finish; ' +
  'a DEL or FLUSHALL in Redis also deletes keys that other clients write here';

/** Starts or resumes the import, and follows Redis until an error occurs. */
export async function follow(addresses: readonly Address[], url: Address, options: FollowOptions): Promise<void> {
  const copy = new Copy(addresses, options.dropDeletedPending === true);
  const earlierPosition = await copy.peek();
  await handlingFailure(copy, earlierPosition, async () => {
    const { info, resumed, isScan } = await checkStart(url, copy, earlierPosition, options);
    if (earlierPosition && !resumed) await confirmReplace(copy, options);
    options.onConfirmed?.();
    const libraries = await librariesOf(url, info.run_id);
    const begin = async (start: Partial<Position>): Promise<void> => {
      if (earlierPosition) await copy.takeOver(earlierPosition);
      else await checkEmpty(copy);
      await copy.begin(earlierPosition ? [['FLUSHALL']] : [], { ...start, runId: info.run_id });
    };
    printNotice(ownershipNotice);
    if (isScan) {
      await (resumed ? copy.takeOver(resumed) : begin({ phase: 'following', scanned: formatAddress(url) }));
      const scanner = new Scanner(url, copy, options.yes ? info : undefined);
      return showProgress(() => scanner.progress, scanner.run());
    }
    const replication = await (resumed ? resume(url, copy, resumed) : copyAll(url, info, copy, begin));
    await copy.replaceLibraries(libraries);
    await showProgress(() => `following: ${replication.lag}`, applyStream(url, copy, replication));
  });
}

/** Runs the checks that must pass before `--follow` changes anything. */
async function checkStart(url: Address, copy: Copy, earlierPosition: Position | undefined, options: FollowOptions) {
  if (earlierPosition?.phase === 'finishing')
    throw new FatalError('the import is being finished; if that has stopped, run --finish');
  const resumedPosition = options.replace ? undefined : earlierPosition;
  if (resumedPosition) checkResumable(resumedPosition, url);
  if (resumedPosition && options.scan && !resumedPosition.scanned)
    throw new FatalError(`the import began without --scan; leave that flag out. ${waysToContinue(resumedPosition)}`);
  if (!earlierPosition) await checkEmpty(copy);
  await copy.refuseCaches();
  const info = await infoOf(url);
  if (info.run_id === undefined) await copy.refuseSelfImport(url);
  const reason =
    earlierPosition && !resumedPosition && !options.yes && distrustReason(info, earlierPosition, await copy.keyCount());
  if (reason) throw untrustedError(reason, earlierPosition);
  const [isScan, version] = [Boolean(options.scan || resumedPosition?.scanned), info.redis_version ?? ''];
  if (isScan) await checkEvents(url);
  // Older versions replicate scripts and relative times, which would have other effects here.
  else if (Number.parseInt(version, 10) < 7)
    throw new FatalError(`Redis ${version} is older than 7.0; follow it with --scan`);
  else if (resumedPosition) await awaitResumable(url, copy, resumedPosition);
  return { info, resumed: resumedPosition, isScan };
}

async function confirmReplace(copy: Copy, consent: Consent): Promise<void> {
  const count = await copy.keyCount();
  await confirmDeletion('--replace', count, count, consent);
}

/**
 * Performs a dry run of `--follow`: runs the startup checks, and probes PSYNC or the keyspace events. `count` reads all
 * keys and returns their statistics.
 */
export async function rehearse(
  addresses: readonly Address[],
  url: Address,
  options: FollowOptions,
  count: () => Promise<ImportStats>,
): Promise<void> {
  const copy = new Copy(addresses, false);
  const earlierPosition = await copy.peek();
  await handlingFailure(copy, earlierPosition, async () => {
    const { info, resumed, isScan } = await checkStart(url, copy, earlierPosition, options);
    const reason = resumed && isScan && !options.yes && scanDistrustReason(info, resumed, await copy.keyCount());
    if (reason) throw untrustedError(reason, resumed);
    await librariesOf(url);
    await (isScan ? probeEvents(url) : probePsync(url));
    if (!isScan) await print(await replicationCosts(url));
    const { uncopyable, droppedPending } = await count();
    if (uncopyable > 0)
      throw new FatalError(`the import would stop, because ${pluralize(uncopyable, 'key')} cannot be copied`);
    // A resumed PSYNC import is exempt, because it has already copied the pending ids.
    if (droppedPending > 0 && !options.dropDeletedPending && (isScan || !resumed))
      throw new FatalError(`the import would stop at the pending ids of deleted entries; ${pendingRemedy}`);
  });
}

/** Throws unless the import can go on from this position, with this source. */
export function checkResumable(position: Position, url: Address): void {
  const { phase, scanned = formatAddress(url) } = position;
  if (phase === 'failed') throw new FatalError(`the import has failed: ${failureOf(position)}`);
  const recoveryAdvice = waysToContinue(position);
  if (phase === 'copying')
    throw new FatalError(`the snapshot is not copied yet. If that import has stopped: ${recoveryAdvice}`);
  if (scanned !== formatAddress(url))
    throw new FatalError(`the import follows ${scanned}; name that address. ${recoveryAdvice}`);
}

/**
 * Runs `work`, adds recovery advice to its errors, and records an `Unrecoverable` error in the position.
 * `earlierPosition` is the position before this command started.
 */
export async function handlingFailure(copy: Copy, earlierPosition: Position | undefined, work: () => Promise<void>) {
  try {
    await work();
  } catch (error) {
    if (error instanceof Unreachable && earlierPosition && isCopyComplete(earlierPosition) !== false)
      throw new FatalError(`${error.message}; ${redisGoneAdvice}`);
    if (error instanceof LostStream) throw new FatalError(`${error.message}. ${keepCopyAdvice}; ${copyAgainAdvice}`);
    if (!(error instanceof Unrecoverable)) throw error;
    await copy.commit([], { phase: 'failed', failure: error.message });
    throw new FatalError(failureOf(copy.position));
  }
}

async function checkEmpty(copy: Copy): Promise<void> {
  const count = await copy.keyCount();
  if (count > 0) throw new FatalError(`--follow needs an empty cluster, and this one has ${pluralize(count, 'key')}`);
}

async function copyAll(url: Address, info: Info, copy: Copy, begin: (start: Partial<Position>) => Promise<void>) {
  const snapshot = new Spool();
  const replication = await Replication.begin(url, info.run_id, snapshot);
  await begin({ id: replication.id, offset: replication.start });
  let keys = 0;
  const snapshotCopied = copySnapshot(copy, snapshot, () => keys++).catch((error: Error) => {
    const lacksRemedy = error instanceof CliError && !/--replace|taken over/.test(error.message);
    throw lacksRemedy ? new Unrecoverable(error.message) : error;
  });
  await showProgress(() => `copying: ${pluralize(keys, 'key')}`, snapshotCopied);
  printNotice(`copied ${pluralize(keys, 'key')}, now following`);
  return replication;
}

async function resume(url: Address, copy: Copy, position: Position): Promise<Replication> {
  await copy.takeOver(position);
  printNotice(`now following from offset ${copy.position.offset}`);
  return Replication.resume(url, copy.position);
}

/** Shows progress on a terminal, and otherwise logs it every minute. */
export async function showProgress<T>(progress: () => string, work: Promise<T>): Promise<T> {
  const timer = process.stderr.isTTY ? undefined : setInterval(() => printNotice(progress()), logMs);
  return withProgress(progress, () => work).finally(() => clearInterval(timer));
}
