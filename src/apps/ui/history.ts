/** The requests about history. A reply holds a bounded part of it, with values cut. */
import type { Core } from '../../client/core/core.js';
import { hasCode } from '../../client/core/errors.js';
import { type Cursor, logPages, partsOf } from '../../client/history/log.js';
import {
  declarations,
  keyRange,
  type Moment,
  resolveMoment,
  type StoredChange,
  type StoredDifference,
  type StoredValue,
  versionPages,
} from '../../client/history/pages.js';
import { RevertPlan, revertCommand } from '../../client/history/plan.js';
import { textOf } from '../../client/strings.js';
import { tableKeyOf } from '../../client/tables/open.js';
import type { Consent, RevertAction, RevertReason, Terms } from '../../shared/protocol/revert.js';
import type {
  Bytes,
  DeclaredHistory,
  Diff,
  HistoryQuery,
  KeptValue,
  LogPage,
  PlanEntry,
  Transition,
  Version,
  VersionPage,
} from './api.js';
import { maxElementLength, truncate } from './keys.js';
import { prefixEnd, toBuffer } from './link.js';
import { sentence, UiError } from './problem.js';

const pageVersions = 20;
const pageChanges = 50;
/** A search for an author returns after this many requests, with a cursor. */
const maxLogRequests = 100;
const maxDiffEntries = 200;
/** The characters that are shown before the first difference of two long values. */
const contextLength = 100;

type Selection = Omit<HistoryQuery, 'since'>;

const rangeOf = ({ prefix, isOneKey }: Selection) =>
  isOneKey ? keyRange(toBuffer(prefix)) : { from: toBuffer(prefix), to: toBuffer(prefixEnd(prefix)) };

/** Where to begin, so that the first difference is shown although the values are cut. */
function offsetOf(a: StoredValue, b: StoredValue): number {
  if (!Buffer.isBuffer(a) || !Buffer.isBuffer(b) || a.equals(b)) return 0;
  const [one, other] = [a, b].map(textOf) as [Bytes, Bytes];
  if (Math.max(one.length, other.length) <= maxElementLength) return 0;
  let at = 0;
  while (at < one.length && one[at] === other[at]) at++;
  const offset = Math.max(at - contextLength, 0);
  // A surrogate pair stays whole.
  return (one.codePointAt(offset - 1) ?? 0) > 0xffff ? offset - 1 : offset;
}

function keptValueOf(value: StoredValue, offset: number): KeptValue {
  if (!Buffer.isBuffer(value)) return value && { type: `${value}` };
  const text = textOf(value).slice(offset);
  return { text: truncate(text), offset, isCut: text.length > maxElementLength };
}

function transitionOf({ key, revision, date, author, previous, value }: StoredChange | StoredDifference): Transition {
  const offset = offsetOf(previous, value);
  const values = { previous: keptValueOf(previous, offset), value: keptValueOf(value, offset) };
  return { key: textOf(key), revision, date, author: author && textOf(author), ...values };
}

const changeOf = (stored: StoredChange): Version => ({ ...transitionOf(stored), type: `${stored.type}` });

const entryOf = (stored: StoredDifference): PlanEntry => ({
  ...transitionOf(stored),
  revert: `${stored.revert}` as RevertAction,
  reason: stored.reason ? (`${stored.reason}` as RevertReason) : null,
  previousTtlMs: stored.previousTtlMs ?? null,
  ttlMs: stored.ttlMs ?? null,
});

const isIndexEntry = ({ key }: { readonly key: Buffer }): boolean => tableKeyOf(textOf(key))?.kind === 'entry';

function refuseFuture(error: unknown): never {
  throw hasCode(error, 'invalid') ? new UiError('invalid', sentence(error.message)) : error;
}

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
      return { ...page, versions: page.versions.map(changeOf) };
  } catch (error) {
    if (!hasCode(error, 'no-history')) throw error;
  }
  return null;
}

const formatCursor = ({ revision, key }: Cursor): string =>
  key ? `${revision} ${key.toString('hex')}` : `${revision}`;

function parseCursor(text: string): Cursor {
  const [revision, key] = text.split(' ');
  return { revision: Number(revision), key: key === undefined ? null : Buffer.from(key, 'hex') };
}

export async function readLog(
  core: Core,
  { prefix, isOneKey, since, author }: Selection & { readonly since?: Moment; readonly author?: Bytes },
  after: string | undefined,
): Promise<LogPage> {
  const read = core.read.bind(core);
  const selection = { database: core.database, prefix: toBuffer(prefix), isOneKey };
  const { parts, denied } = await partsOf(read, selection, since).catch(refuseFuture);
  const found: StoredChange[] = [];
  let next: Cursor | null = null;
  let requests = 0;
  for await (const page of logPages(read, parts, after === undefined ? after : parseCursor(after))) {
    found.push(...page.changes.filter((one) => !author || (one.author && textOf(one.author) === author)));
    next = found.length > pageChanges ? found[pageChanges - 1]! : page.next;
    if (found.length > pageChanges || ++requests === maxLogRequests) break;
  }
  const late = parts.filter((part) => since !== undefined && part.since === undefined);
  return {
    changes: found
      .slice(0, pageChanges)
      .sort((a, b) => a.revision - b.revision || Number(isIndexEntry(a)) - Number(isIndexEntry(b)))
      .map(changeOf),
    late: late.map((part) => ({ prefix: textOf(part.prefix), floor: part.floor })),
    denied: denied.map(textOf),
    next: next && formatCursor(next),
  };
}

/** Reads the whole plan, so that the question before a revert has the true numbers. */
export async function readDiff(core: Core, selection: Selection, moment: Moment, consent: Consent): Promise<Diff> {
  const read = core.read.bind(core);
  const { revision: since, date } = await resolveMoment(read, toBuffer(selection.prefix), moment).catch(refuseFuture);
  const plan = new RevertPlan(rangeOf(selection), since, consent);
  const keys: PlanEntry[] = [];
  const indexEntries: PlanEntry[] = [];
  let total = 0;
  for await (const page of plan.pages(read)) {
    total += page.length;
    for (const entry of page) {
      const list = isIndexEntry(entry) ? indexEntries : keys;
      if (list.length < maxDiffEntries) list.push(entryOf(entry));
    }
  }
  const { terms, counts, blocker, drops, isTooLarge } = plan;
  const entries = [...keys, ...indexEntries].slice(0, maxDiffEntries);
  const undo = plan.canUndo ? plan.undoConsent : null;
  return {
    since,
    date,
    terms,
    entries,
    total,
    plan: counts,
    blocker: blocker && entryOf(blocker),
    drops,
    isTooLarge,
    undo,
  };
}

export const revert = (core: Core, selection: Selection, since: number, terms: Terms): Promise<number> =>
  core.write(revertCommand(rangeOf(selection), since, terms)).then(Number, (error: unknown) => {
    if (!hasCode(error, 'conflict')) throw error;
    const cause = 'A key has changed since this diff, or a TTL has ended.';
    throw new UiError('conflict', `${cause} Nothing was reverted. Click Compare again.`);
  });
