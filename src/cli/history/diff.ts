/** `history diff` and `history revert`. Each resolves with its exit code. */

import { noteCluster } from '../../apps/terminal/call.js';
import { CliError, printNotice } from '../../apps/terminal/report.js';
import { pluralize } from '../../apps/transfer/streams.js';
import { formatAddress } from '../../client/address.js';
import { hasCode } from '../../client/core/errors.js';
import { prefixRange } from '../../client/db/keys.js';
import type { Moment } from '../../client/history/history.js';
import {
  diffPages,
  revertCommand,
  revisionAt,
  type StoredDifference,
  type StoredValue,
} from '../../client/history/pages.js';
import { shellWord } from '../../client/tables/problems.js';
import { isConfirmed } from '../confirm.js';
import { quoteIfAmbiguous, textOf } from '../display/words.js';
import { withCluster } from '../verbs/cluster.js';
import { jsonLine, paint, print, warnOfPattern } from '../verbs/output.js';
import type { HistoryFlags } from './flags.js';
import { stampCells, transitionJson, valueText } from './format.js';

function entryText(word: string, entry: StoredDifference, from: StoredValue, to: StoredValue): string {
  const lines = [
    [paint('bold', word), paint('cyan', quoteIfAmbiguous(textOf(entry.key))), ...stampCells(entry)].join('\t'),
  ];
  if (from) lines.push(`${paint('red', '-')} ${valueText(from)}`);
  if (to) lines.push(`${paint('green', '+')} ${valueText(to)}`);
  return `${lines.join('\n')}\n`;
}

function changeText(entry: StoredDifference): string {
  const { previous, value } = entry;
  return entryText(previous === null ? 'added' : value === null ? 'deleted' : 'changed', entry, previous, value);
}

/** The reverse of `changeText`: from the present value to the one that the revert leaves. */
function planText(entry: StoredDifference): string {
  const action = `${entry.revert}`;
  return entryText(
    action,
    entry,
    action === 'skip' ? null : entry.value,
    /set|refuse/.test(action) ? entry.previous : null,
  );
}

export function diff(prefix: string, start: Moment, end: Moment | undefined, flags: HistoryFlags): Promise<number> {
  return withCluster(flags, async (core) => {
    const read = core.read.bind(core);
    const since = await revisionAt(read, prefix, start);
    const until = end === undefined ? undefined : await revisionAt(read, prefix, end);
    if (until !== undefined && until < since) throw new CliError('name the earlier moment first', 2);
    let isEmpty = true;
    for await (const { entries } of diffPages(read, prefixRange(prefix), since, until)) {
      isEmpty &&= entries.length === 0;
      if (!(await print(entries.map(flags.json ? transitionJson : changeText).join('')))) break;
    }
    if (isEmpty && process.stderr.isTTY) printNotice('no key has changed');
    if (isEmpty) warnOfPattern(prefix);
    return 0;
  });
}

export function revert(prefix: string, moment: Moment, flags: HistoryFlags): Promise<number> {
  // The suggested commands name revisions, which would mean something else in another cluster.
  noteCluster(flags.at.map(formatAddress));
  return withCluster(flags, async (core) => {
    const read = core.read.bind(core);
    const range = prefixRange(prefix);
    const since = await revisionAt(read, prefix, moment);
    const plan = { set: 0, delete: 0, skip: 0, refuse: 0 };
    let until = flags.ifUnchanged;
    for await (const { entries, revision } of diffPages(read, range, since, until)) {
      until = revision;
      for (const entry of entries) plan[`${entry.revert}` as keyof typeof plan]++;
      await print(entries.map(flags.json ? transitionJson : planText).join(''));
    }
    if (plan.refuse > 0)
      throw new CliError(
        `nothing was reverted, because the old contents of ${pluralize(plan.refuse, 'key')} are not kept; use a longer prefix, or a backup`,
      );
    const hasWork = plan.set + plan.delete > 0 || flags.ifUnchanged !== undefined;
    if (hasWork && !flags.yes) {
      const what = `${pluralize(plan.set, 'key')} and delete ${plan.delete.toLocaleString('en')}`;
      const approved = commandLine(prefix, flags, since, '--yes', '--if-unchanged', `${until}`);
      if (!process.stdin.isTTY)
        throw new CliError(`this would restore ${what}; without a terminal, run: ${approved}`, 2);
      if (!(await isConfirmed(`Restore ${what}?`))) return unchanged('you declined');
    }
    try {
      const reverted = hasWork ? Number(await core.write(revertCommand(range, since, until))) : 0;
      await print(
        flags.json ? jsonLine({ reverted }) : `reverted ${pluralize(reverted, 'key')} to revision ${since}\n`,
      );
      if (reverted > 0) printNotice(`to undo this: ${commandLine(prefix, flags, until!)}`);
      return 0;
    } catch (error) {
      if (!hasCode(error, 'conflict')) throw error;
      return unchanged(`a key has changed since the diff of revision ${until}; look at a new diff, and revert again`);
    }
  });
}

function commandLine(prefix: string, { all, db }: HistoryFlags, revision: number, ...options: string[]): string {
  const operands = [...(all ? ['--all'] : [shellWord(prefix)]), revision];
  if (db) options.push('--db', `${db}`);
  const args = prefix.startsWith('-') ? [...options, '--', ...operands] : [...operands, ...options];
  return `distributed history revert ${args.join(' ')}`;
}

function unchanged(reason: string): number {
  printNotice(`nothing was reverted, because ${reason}`);
  return 1;
}
