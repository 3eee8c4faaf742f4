/** Runs `distributed backup follow` and `distributed backup list`. */
import { recipientsIn } from '../../apps/archive/age-keys.js';
import { gapBetween, listHistories, type Run } from '../../apps/archive/catalog.js';
import { encrypterFor } from '../../apps/archive/encryption.js';
import { Follower } from '../../apps/archive/follower.js';
import { selectHistories } from '../../apps/archive/plan.js';
import { Retention } from '../../apps/archive/retention.js';
import { openStorage } from '../../apps/archive/storage.js';
import { logToStderr, printNotice } from '../../apps/terminal/report.js';
import { onOrphaned, onSignals } from '../../apps/terminal/signals.js';
import { pluralize, print } from '../../apps/transfer/streams.js';
import { formatBytes } from '../../shared/base/sizes.js';
import { dateText } from '../../shared/env/date-text.js';
import type { AtFlags } from '../at.js';
import { unblockTerminal } from '../outputs.js';

export interface FollowFlags extends AtFlags {
  readonly keep?: number;
  readonly interval: number;
  readonly recipient?: readonly string[];
}

export async function runFollow(location: string, flags: FollowFlags): Promise<void> {
  const { at: addresses, keep: keepMs, interval: intervalMs } = flags;
  const recipients = flags.recipient && recipientsIn(flags.recipient);
  // Fail on an invalid key or a missing package before any node starts work.
  if (recipients) await encrypterFor(recipients);
  const controller = new AbortController();
  const stop = (): void => controller.abort();
  const stopListening = onSignals(stop, () => process.exit(1));
  onOrphaned(stop);
  const { signal } = controller;
  unblockTerminal('stderr');
  const log = logToStderr('info');
  const warn = (text: string): void => log('warn', text, { event: 'archive.retrying' });
  const archive = { storage: await openStorage(location, { warn, stopping: signal }), keys: { recipients } };
  const retention = keepMs === undefined ? undefined : new Retention(archive.storage, keepMs, log);
  await new Follower({ archive, addresses, retention, intervalMs, signal, log }).run().finally(stopListening);
}

/** Summarizes a gapless range of the archive. `from` is null without a base; `gap` describes the gap before it. */
function summarizeRun(run: Run, before: Run | undefined) {
  const { bases, segmentCount, bytes, end } = run;
  const [first] = bases;
  return {
    from: first ? dateText(first.dateMs) : null,
    to: dateText(end.dateMs),
    firstIndex: first?.last ?? null,
    lastIndex: end.last,
    bases: bases.length,
    segments: segmentCount,
    bytes,
    gap: before ? gapBetween(before, run) : null,
  };
}

function linesOf({ from, to, firstIndex, lastIndex, bases, segments, bytes, gap }: ReturnType<typeof summarizeRun>) {
  const size = `${pluralize(bases, 'base')}, ${pluralize(segments, 'segment')}, ${formatBytes(bytes)}`;
  const range = from ? `${from} to ${to}  entries ${firstIndex} to ${lastIndex}` : `not restorable, up to ${to}`;
  return [...(gap ? [`  gap: ${gap}`] : []), `  ${range}  ${size}`];
}

export async function runList(location: string, isJson: boolean): Promise<void> {
  const storage = await openStorage(location, { warn: printNotice });
  const clusters = selectHistories(storage, await listHistories(storage)).map(({ cluster, runs }) => ({
    cluster,
    ranges: runs.map((run, at) => summarizeRun(run, runs[at - 1])),
  }));
  const lines = clusters.flatMap(({ cluster, ranges }) => [`cluster ${cluster}`, ...ranges.flatMap(linesOf)]);
  await print(`${isJson ? JSON.stringify({ clusters }) : lines.join('\n')}\n`);
}
