/**
 * Prevents restoring the wrong cluster from an archive that holds several.
 *
 * After the loss of all disks, an orchestrator starts an empty cluster, and `backup follow` archives it. That history
 * ends last, but the operator wants the one before it. So without `--cluster`, the latest history is used only if no
 * earlier history is far larger. Histories from which the latest was restored or recovered do not count.
 */

import { NodeError } from '../../core/config/options.js';
import { isSuccessorOf } from '../../core/replica/membership/lineage.js';
import type { SnapshotState } from '../../core/store/snapshot.js';
import { formatBytes } from '../../shared/base/sizes.js';
import { dateText } from '../../shared/env/date-text.js';
import { CliError } from '../terminal/report.js';
import { pluralize } from '../transfer/streams.js';
import type { History } from './catalog.js';
import { type Archive, getBaseHeader } from './objects.js';
import { stateAt } from './state-at.js';

/**
 * For a base of at least this size, the history's size is estimated from the base's header, without a replay. That is
 * close enough, because the segments after a base are no larger than the base.
 */
const largeBaseBytes = 64 * 1024 ** 2;

export function describeHistory({ cluster, end, runs }: History): string {
  const bytes = runs.reduce((sum, run) => sum + run.bytes, 0);
  return `cluster ${cluster}, up to ${dateText(end.dateMs)} (${formatBytes(bytes)})`;
}

/** Throws if `chosen` looks like the replacement of a lost cluster. `histories` are in the order of their ends. */
export async function checkChoice(archive: Archive, chosen: History, histories: readonly History[]): Promise<void> {
  const ancestors = ancestorsOf(chosen, histories);
  const unrelatedHistories = histories.slice(0, histories.indexOf(chosen)).filter((history) => !ancestors.has(history));
  const chosenSize = unrelatedHistories.length > 0 && (await sizeOf(archive, chosen));
  if (!chosenSize) return;
  for (const earlier of unrelatedHistories.toReversed()) {
    const other = await sizeOf(archive, earlier);
    if (!other || !isFarSmaller(chosenSize, other)) continue;
    const choices = [
      `--cluster ${earlier.cluster} for the earlier cluster (${sizeText(other)}, up to ${dateText(earlier.end.dateMs)})`,
      `--cluster ${chosen.cluster} for the later one (${sizeText(chosenSize)}, up to ${dateText(chosen.end.dateMs)})`,
    ];
    const fact = `${archive.storage.name} has a cluster that is far smaller than an earlier one`;
    throw new CliError(
      `${fact} and was not restored from it, as after a loss of all disks; pass ${choices.join(', or ')}`,
    );
  }
}

/** The history itself and the histories that it was restored or recovered from. */
function ancestorsOf(history: History, histories: readonly History[]): Set<History> {
  // Iterating a Set also visits elements added meanwhile, so this finds indirect ancestors too.
  const found = new Set([history]);
  for (const { cluster } of found)
    for (const other of histories) if (isSuccessorOf(cluster, other.cluster)) found.add(other);
  return found;
}

interface Size {
  /** Total size of the objects needed to restore the last moment. */
  readonly storedBytes: number;
  /** The summary of the restored state. Undefined if the objects are damaged or encrypted to another key. */
  readonly state: SnapshotState | undefined;
}

/** The size at the last restorable moment; undefined if there is none. */
async function sizeOf(archive: Archive, { runs }: History): Promise<Size | undefined> {
  const run = runs.findLast(({ bases }) => bases.length > 0);
  if (!run) return undefined;
  const base = run.bases.at(-1)!;
  const storedBytes = base.bytes + run.replayBytes;
  try {
    const { state } = await getBaseHeader(archive, base);
    if (state.logicalBytes >= largeBaseBytes) return { storedBytes, state };
    // Replay the segments too, because a young cluster has an empty base and all its data in segments.
    const { header } = await stateAt(archive, { run, bases: run.bases.toReversed(), target: {} }, () => {});
    return { storedBytes, state: header.state };
  } catch (error) {
    if (!(error instanceof CliError || error instanceof NodeError)) throw error;
    return { storedBytes, state: undefined };
  }
}

function isFarSmaller(chosenSize: Size, other: Size): boolean {
  if (!chosenSize.state || !other.state) return 2 * chosenSize.storedBytes < other.storedBytes;
  return 2 * chosenSize.state.keys < other.state.keys || 2 * chosenSize.state.logicalBytes < other.state.logicalBytes;
}

const sizeText = ({ state, storedBytes }: Size): string =>
  state
    ? `${pluralize(state.keys, 'key')} in ${formatBytes(state.logicalBytes)}`
    : `${formatBytes(storedBytes)} of objects that could not be read`;
