/** `history show`, and the reads of `get` and `list` with `--as-of`. */

import { CliError } from '../../apps/terminal/report.js';
import type { Core } from '../../client/core/core.js';
import { prefixRange } from '../../client/db/keys.js';
import type { Moment } from '../../client/history/history.js';
import {
  hasKeys,
  type KeyRange,
  keyRange,
  resolveMoment,
  type StoredChange,
  type StoredValue,
  statePages,
  versionPages,
} from '../../client/history/pages.js';
import { shellWord } from '../../shared/base/shell-word.js';
import { quoted, textOf } from '../display/words.js';
import { withCluster } from '../verbs/cluster.js';
import { host } from '../verbs/host.js';
import { paint, print } from '../verbs/output.js';
import type { HistoryFlags } from './flags.js';
import { refuseFuture, stampCells, transitionJson, valueText } from './format.js';

export const show = (key: string, flags: HistoryFlags): Promise<number> =>
  withCluster(flags, (core) => printVersions(core, key, flags));

const versionLine = (change: StoredChange): string =>
  `${[...stampCells(change), change.type, ...(change.value === null ? [] : [valueText(change.value)])].join('\t')}\n`;

export async function printVersions(core: Core, key: string, { json, limit }: HistoryFlags): Promise<number> {
  let oldest: StoredChange | undefined;
  for await (const { versions, next, floor } of versionPages((args) => core.read(args), key, { limit })) {
    oldest = versions.at(-1) ?? oldest;
    if (!(await print(versions.map(json ? transitionJson : versionLine).join('')))) break;
    if (next !== null) continue;
    if (!oldest && !(await hasKeys(core.read.bind(core), keyRange(key), floor)))
      host.notice(
        `there has been no key ${quoted(key)} since revision ${floor}; for a prefix, run: distributed history log ${key.startsWith('-') ? '-- ' : ''}${shellWord(key)}`,
      );
    else if (!oldest)
      host.notice(`the key ${quoted(key)} has not changed since revision ${floor}, where its history begins`);
    else if (oldest.previous && !json && limit === undefined)
      await print(`${paint('dim', `${floor}`)}\t-\t-\tinitial\t${valueText(oldest.previous)}\n`);
  }
  return oldest ? 0 : 1;
}

async function* pagesAsOf(core: Core, range: KeyRange, moment: Moment) {
  const read = core.read.bind(core);
  yield* statePages(read, range, (await resolveMoment(read, range.from, moment).catch(refuseFuture)).revision);
}

function contentsOf(key: Buffer, value: StoredValue): Buffer {
  if (Buffer.isBuffer(value)) return value;
  if (`${value}` === 'erased') throw new CliError(`this value of the key ${quoted(textOf(key))} is erased`);
  throw new CliError(`the key ${quoted(textOf(key))} was a ${value} whose contents are not kept; use a backup`);
}

/** The value that a key had, and its revision; undefined if it was absent. */
export async function entryAsOf(core: Core, key: string, moment: Moment) {
  for await (const { entries } of pagesAsOf(core, keyRange(key), moment))
    for (const [bytes, value, revision] of entries) return [contentsOf(bytes, value), revision] as const;
  return undefined;
}

/** Yields pages of the keys that a prefix had. With values it omits collections, as RANGE does. */
export async function* rowsAsOf(core: Core, prefix: string, moment: Moment, hasValues: boolean) {
  for await (const { entries } of pagesAsOf(core, prefixRange(prefix), moment))
    yield entries.flatMap(([key, value]): [key: Buffer, value?: Buffer][] => {
      if (!hasValues) return [[key]];
      return Buffer.isBuffer(value) || /^(string|erased)$/.test(`${value}`) ? [[key, contentsOf(key, value)]] : [];
    });
}
