/** `history revert`: shows the plan, asks, and runs exactly that plan. */

import { noteCluster } from '../../apps/terminal/call.js';
import { CliError } from '../../apps/terminal/report.js';
import { pluralize } from '../../apps/transfer/streams.js';
import { formatAddress } from '../../client/address.js';
import type { Core } from '../../client/core/core.js';
import { hasCode } from '../../client/core/errors.js';
import { prefixRange } from '../../client/db/keys.js';
import {
  declarations,
  hasKeys,
  hasPrefix,
  keyRange,
  type Moment,
  resolveMoment,
  type StoredDifference,
} from '../../client/history/pages.js';
import { RevertPlan, revertCommand } from '../../client/history/plan.js';
import { tableKeyOf } from '../../client/tables/open.js';
import { shellWord } from '../../shared/base/shell-word.js';
import { type Consent, isUnkept, type RevertReason, revertReasons } from '../../shared/protocol/revert.js';
import { quoted, textOf } from '../display/words.js';
import { withCluster } from '../verbs/cluster.js';
import { host } from '../verbs/host.js';
import { jsonLine, print } from '../verbs/output.js';
import type { HistoryFlags } from './flags.js';
import { entryText, momentText, refuseFuture, transitionJson } from './format.js';

const reasonOf = ({ reason }: StoredDifference) => (reason ? (`${reason}` as RevertReason) : null);

function planText(entry: StoredDifference): string {
  const reason = reasonOf(entry);
  return entryText(`${entry.revert}`, entry, true, reason && revertReasons[reason]);
}

function commandLine(operand: string, { all, key }: HistoryFlags, to: number, consent: Consent, ...others: string[]) {
  const operands = [all ? '--all' : shellWord(operand), to];
  const options = [
    ...(key ? ['--key'] : []),
    ...(consent.skipUnkept ? ['--skip-unkept'] : []),
    ...(consent.dropIndexes ?? []).map((name) => `--drop-index ${shellWord(name)}`),
    ...others,
  ];
  const args = operand.startsWith('-') ? [...options, '--', ...operands] : [...operands, ...options];
  return `distributed history revert ${args.join(' ')}`;
}

function refusalOf(plan: RevertPlan, operand: string, flags: HistoryFlags, since: number): CliError {
  const key = textOf(plan.blocker!.key);
  const reason = reasonOf(plan.blocker!) ?? 'not-kept';
  const table = tableKeyOf(key)?.name;
  const again = (consent: Consent): string => commandLine(operand, flags, since, { ...plan.terms, ...consent });
  const remedy =
    reason === 'partial-table'
      ? `revert the whole table: ${commandLine(`${table}#`, { ...flags, key: false }, since, plan.terms)}`
      : reason === 'drops-index'
        ? `to drop ${plan.drops.map(quoted).join(' and ')}, run: ${again({ dropIndexes: plan.drops })}`
        : isUnkept(reason) && !flags.skipUnkept
          ? `restore it from a backup; to revert the other keys, run: ${again({ skipUnkept: true })}`
          : 'use a longer prefix';
  const others = plan.counts.refuse > 1 ? ` (and ${pluralize(plan.counts.refuse - 1, 'more key')} refused)` : '';
  return new CliError(`nothing was reverted, because ${quoted(key)} ${revertReasons[reason]}${others}; ${remedy}`);
}

/** A revert reads one history, which for a wide prefix is that of all keys. */
async function exceptionsUnder(core: Core, prefix: string): Promise<Buffer[]> {
  const all = (await declarations(core.read.bind(core))).filter(({ database }) => database === core.database);
  if (all.some((one) => one.prefix.length > 0 && hasPrefix(Buffer.from(prefix), one.prefix))) return [];
  return all.flatMap(({ except }) => except).filter((one) => hasPrefix(one, Buffer.from(prefix)));
}

export function revert(operand: string, moment: Moment, flags: HistoryFlags): Promise<number> {
  // The suggested commands name revisions, which would mean something else in another cluster.
  noteCluster(flags.at.map(formatAddress));
  return withCluster(flags, async (core) => {
    const read = core.read.bind(core);
    const range = flags.key ? keyRange(operand) : prefixRange(operand);
    const target = await resolveMoment(read, operand, moment).catch(refuseFuture);
    const since = target.revision;
    const consent = { skipUnkept: flags.skipUnkept, dropIndexes: flags.dropIndex };
    const plan = new RevertPlan(range, since, { ...consent, ...flags.ifUnchanged });
    let namesKey = false;
    for await (const entries of plan.pages(read)) {
      namesKey ||= entries.some(({ key }) => textOf(key) === operand);
      await print(entries.map(flags.json ? transitionJson : planText).join(''));
    }
    const { set, delete: deleted, skip } = plan.counts;
    if (plan.blocker) throw refusalOf(plan, operand, flags, since);
    if (plan.isTooLarge)
      throw new CliError('nothing was reverted, because the values are too large for one change; use longer prefixes');
    if (set + deleted + skip === 0 && /[*?]/.test(operand) && !(await hasKeys(read, range, since)))
      throw new CliError(
        `no key begins with ${quoted(operand)}, in which * and ? are ordinary characters; pass a prefix`,
        2,
      );
    if (namesKey && set + deleted + skip > 1)
      host.notice(`${quoted(operand)} is a prefix of other keys too; to revert only that key, pass --key`);
    for (const prefix of flags.key ? [] : await exceptionsUnder(core, operand))
      host.notice(`the keys under ${quoted(textOf(prefix))} are not reverted, because this history leaves them out`);
    if (!plan.canUndo)
      host.notice('this revert cannot be undone: the values that it replaces do not fit into the history');
    const hasWork = set + deleted > 0 || flags.ifUnchanged !== undefined;
    if (hasWork && !flags.yes) {
      const drops = plan.drops.length > 0 ? `, drop the index ${plan.drops.map(quoted).join(' and ')}` : '';
      const what = `${pluralize(set, 'key')} and delete ${deleted.toLocaleString('en')}${drops}, back to ${momentText(target)}`;
      const confirmed = [plan.until, ...(plan.time === undefined ? [] : [plan.time])].join('@');
      const approved = commandLine(operand, flags, since, consent, '--yes', '--if-unchanged', confirmed);
      if (!process.stdin.isTTY)
        throw new CliError(`this would restore ${what}; without a terminal, run: ${approved}`, 2);
      if (!(await host.confirm(`Restore ${what}?`))) return unchanged('you declined');
    }
    try {
      const reverted = hasWork ? Number(await core.write(revertCommand(range, since, plan.terms))) : 0;
      const left = skip > 0 ? `, and left ${skip.toLocaleString('en')} alone` : '';
      await print(
        flags.json ? jsonLine({ reverted }) : `reverted ${pluralize(reverted, 'key')} to revision ${since}${left}\n`,
      );
      if (reverted > 0 && plan.canUndo)
        host.notice(`to undo this: ${commandLine(operand, flags, plan.until!, plan.undoConsent)}`);
      return 0;
    } catch (error) {
      if (!hasCode(error, 'conflict')) throw error;
      return unchanged(
        `a key has changed since the plan of revision ${plan.until}, or a TTL has ended; revert again for a new plan`,
      );
    }
  });
}

function unchanged(reason: string): number {
  host.notice(`nothing was reverted, because ${reason}`);
  return 1;
}
