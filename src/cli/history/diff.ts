/** `history log` and `history diff`, which read all histories under a prefix. Each resolves with its exit code. */

import { CliError } from '../../apps/terminal/report.js';
import type { Core } from '../../client/core/core.js';
import { logPages, type Part, partsOf } from '../../client/history/log.js';
import {
  diffPages,
  hasPrefix,
  type Moment,
  resolveMoment,
  type StoredChange,
  type StoredDifference,
} from '../../client/history/pages.js';
import { quoteIfAmbiguous, textOf } from '../display/words.js';
import { withCluster } from '../verbs/cluster.js';
import { host } from '../verbs/host.js';
import { paint, print, warnOfPattern } from '../verbs/output.js';
import type { HistoryFlags } from './flags.js';
import { entryText, refuseFuture, scopeText, stampCells, transitionJson, valueText } from './format.js';

const nameOf = (prefix: Buffer): string => scopeText(textOf(prefix), undefined);
const beginningOf = ({ prefix, floor }: Part): string =>
  `the history of ${nameOf(prefix)} begins later, at revision ${floor}`;

async function readableParts(core: Core, prefix: string, since: Moment | undefined, { key }: HistoryFlags) {
  const selection = { database: core.database, prefix: Buffer.from(prefix), isOneKey: key };
  const { parts, denied } = await partsOf(core.read.bind(core), selection, since).catch(refuseFuture);
  for (const one of denied)
    host.notice(`${nameOf(one)} is left out, because this user may not read all of it; name a longer prefix`);
  return parts;
}

function logLine(change: StoredChange): string {
  const key = paint('cyan', quoteIfAmbiguous(textOf(change.key)));
  return `${[...stampCells(change), change.type, key, ...(change.value ? [valueText(change.value)] : [])].join('\t')}\n`;
}

export function log(prefix: string, flags: HistoryFlags): Promise<number> {
  return withCluster(flags, async (core) => {
    const parts = await readableParts(core, prefix, flags.since, flags);
    for (const part of parts) if (flags.since !== undefined && part.since === undefined) host.notice(beginningOf(part));
    let isEmpty = true;
    for await (const { changes } of logPages(core.read.bind(core), parts)) {
      const shown = changes.filter(({ author }) => flags.author === undefined || author?.toString() === flags.author);
      isEmpty &&= changes.length === 0;
      if (!(await print(shown.map(flags.json ? transitionJson : logLine).join('')))) break;
    }
    return finish(isEmpty, prefix);
  });
}

function finish(isEmpty: boolean, prefix: string): number {
  if (isEmpty && process.stderr.isTTY) host.notice('no key has changed');
  if (isEmpty) warnOfPattern(prefix);
  return 0;
}

function changeText(entry: StoredDifference): string {
  const { previous, value } = entry;
  return entryText(previous === null ? 'added' : value === null ? 'deleted' : 'changed', entry, false);
}

export function diff(prefix: string, start: Moment, end: Moment | undefined, flags: HistoryFlags): Promise<number> {
  return withCluster(flags, async (core) => {
    const read = core.read.bind(core);
    const parts = await readableParts(core, prefix, start, flags);
    let present: number | undefined;
    let isEmpty = true;
    for (const { prefix: from, range, since } of parts) {
      if (since === undefined) continue;
      const until = end === undefined ? present : (await resolveMoment(read, from, end).catch(refuseFuture)).revision;
      if (until !== undefined && until < since) throw new CliError('name the earlier moment first', 2);
      const inner = parts.filter((one) => one.prefix.length > from.length && hasPrefix(one.prefix, from));
      for await (const page of diffPages(read, range, since, until)) {
        present = page.revision;
        // A key with two histories is shown with the narrower one.
        const entries = page.entries.filter(({ key }) => !inner.some((one) => hasPrefix(key, one.prefix)));
        isEmpty &&= entries.length === 0;
        if (!(await print(entries.map(flags.json ? transitionJson : changeText).join('')))) return 0;
      }
    }
    const late = parts.filter(({ since }) => since === undefined).map(beginningOf);
    if (late.length > 0) throw new CliError(`${late.join('; ')}; name that revision, or a later date`);
    return finish(isEmpty, prefix);
  });
}
