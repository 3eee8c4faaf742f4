/** The requests about history. A reply holds a bounded part of it, with values cut. */
import type { Core } from '../../client/core/core.js';
import { hasCode } from '../../client/core/errors.js';
import type { Moment } from '../../client/history/history.js';
import {
  declarations,
  diffPages,
  revertCommand,
  revisionAt,
  type StoredChange,
  type StoredDifference,
  type StoredValue,
  versionPages,
} from '../../client/history/pages.js';
import { textOf } from '../../client/strings.js';
import type { Bytes, DeclaredHistory, Diff, KeptValue, RevertAction, Transition, VersionPage } from './api.js';
import { maxElementLength, truncate } from './keys.js';
import { prefixEnd, toBuffer } from './link.js';
import { UiError } from './problem.js';

const pageVersions = 20;
const maxDiffEntries = 200;

const rangeOf = (prefix: Bytes) => ({ from: toBuffer(prefix), to: toBuffer(prefixEnd(prefix)) });

function keptValueOf(value: StoredValue): KeptValue {
  if (!Buffer.isBuffer(value)) return value && { type: `${value}` };
  const text = textOf(value);
  return { text: truncate(text), isCut: text.length > maxElementLength };
}

const transitionOf = (stored: StoredChange | StoredDifference): Transition => ({
  key: textOf(stored.key),
  revision: stored.revision,
  date: stored.date,
  author: stored.author && textOf(stored.author),
  previous: keptValueOf(stored.previous),
  value: keptValueOf(stored.value),
});

export const readHistories = async (core: Core): Promise<DeclaredHistory[]> =>
  (await declarations(core.read.bind(core))).map((one) => ({
    ...one,
    prefix: textOf(one.prefix),
    kind: `${one.kind}`,
    except: one.except.map(textOf),
  }));

export async function readVersions(core: Core, key: Bytes, before: number | undefined): Promise<VersionPage | null> {
  try {
    for await (const page of versionPages(core.read.bind(core), toBuffer(key), { before, limit: pageVersions }))
      return { ...page, versions: page.versions.map((one) => ({ ...transitionOf(one), type: `${one.type}` })) };
  } catch (error) {
    if (!hasCode(error, 'no-history')) throw error;
  }
  return null;
}

/** Reads the whole diff, so that the question before a revert has the true numbers. */
export async function readDiff(core: Core, prefix: Bytes, moment: Moment): Promise<Diff> {
  const read = core.read.bind(core);
  const since = await revisionAt(read, toBuffer(prefix), moment);
  const plan = { set: 0, delete: 0, skip: 0, refuse: 0 };
  const entries: Diff['entries'][number][] = [];
  let revision = since;
  let total = 0;
  for await (const page of diffPages(read, rangeOf(prefix), since)) {
    revision = page.revision;
    for (const entry of page.entries) {
      const revert = `${entry.revert}` as RevertAction;
      plan[revert]++;
      if (total++ < maxDiffEntries) entries.push({ ...transitionOf(entry), revert });
    }
  }
  return { since, revision, entries, total, plan };
}

export const revert = (core: Core, prefix: Bytes, since: number, revision: number): Promise<number> =>
  core.write(revertCommand(rangeOf(prefix), since, revision)).then(Number, (error: unknown) => {
    if (!hasCode(error, 'conflict')) throw error;
    throw new UiError('conflict', 'A key has changed since this diff. Nothing was reverted. Click Compare again.');
  });
