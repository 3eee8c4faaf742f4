/** Reads the plan of a revert, and makes the command that runs exactly that plan or nothing. */
import type { Consent, Terms } from '../../shared/protocol/revert.js';
import type { Word } from '../line-codec.js';
import {
  type DiffPage,
  diffPageOf,
  diffPages,
  type KeyRange,
  limitOf,
  option,
  type Read,
  readIfKnown,
  type StoredDifference,
} from './pages.js';

type PlanPage = DiffPage &
  Readonly<Record<'time' | 'bytes' | 'undoBytes' | 'historyBytes' | 'maxBytes' | 'maxHistoryBytes', number>> &
  Readonly<Record<'drops' | 'restores', readonly Buffer[]>>;

const optionsOf = (revisionName: string, { until, time, skipUnkept, dropIndexes }: Terms): string[] => [
  ...option(revisionName, until),
  ...option('TIME', time),
  ...(skipUnkept ? ['SKIPUNKEPT'] : []),
  ...(dropIndexes?.length ? ['DROPINDEXES', dropIndexes.join()] : []),
];

/** The command that makes keys what they were at a revision. */
export const revertCommand = ({ from, to }: KeyRange, revision: number, terms: Terms): Word[] => [
  'REVERT',
  from,
  to,
  `${revision}`,
  ...optionsOf('IFUNCHANGED', terms),
];

/** Its fields are complete when `pages` has ended. */
export class RevertPlan {
  until: number | undefined;
  time: number | undefined;
  readonly counts = { set: 0, delete: 0, skip: 0, refuse: 0 };
  /** The first key that makes the revert fail. */
  blocker: StoredDifference | undefined;
  /** The indexes that the revert drops, and those that it brings back. */
  readonly drops: string[] = [];
  readonly restores: string[] = [];
  isTooLarge = false;
  canUndo = true;
  readonly #range: KeyRange;
  readonly #since: number;
  readonly #consent: Consent;

  constructor(range: KeyRange, since: number, { until, time, ...consent }: Terms) {
    this.#range = range;
    this.#since = since;
    this.#consent = consent;
    this.until = until;
    this.time = time;
  }

  get terms(): Terms {
    return { ...this.#consent, until: this.until, time: this.time };
  }

  /** The undo must not fail because of a key that the revert has not touched. Only a node that plans has the option. */
  get undoConsent(): Consent {
    return { skipUnkept: this.time !== undefined, dropIndexes: this.restores };
  }

  async *pages(read: Read): AsyncGenerator<readonly StoredDifference[]> {
    const { from, to } = this.#range;
    const sums = { bytes: 0, undoBytes: 0, historyBytes: 0 };
    for (let cursor: Word[] = []; ; ) {
      const args = ['HISTORY', 'PLAN', from, to, `${this.#since}`, ...optionsOf('UNTIL', this.terms), ...limitOf()];
      const answer = await (cursor.length > 0 ? read([...args, ...cursor]) : readIfKnown(read, args));
      if (answer === undefined) break;
      const page = diffPageOf(answer) as PlanPage;
      this.time = page.time;
      for (const name of ['bytes', 'undoBytes', 'historyBytes'] as const) sums[name] += page[name];
      this.isTooLarge = sums.bytes > page.maxBytes;
      this.canUndo = sums.undoBytes <= page.maxBytes && sums.historyBytes <= page.maxHistoryBytes;
      this.drops.push(...page.drops.map(String));
      this.restores.push(...page.restores.map(String));
      yield this.#counted(page);
      if (page.next === null) return;
      cursor = ['KEY', page.next];
    }
    // While a cluster is being upgraded, a node may revert by its own rules, which its diff shows.
    for await (const page of diffPages(read, this.#range, this.#since, this.until)) yield this.#counted(page);
  }

  #counted({ revision, entries }: DiffPage): readonly StoredDifference[] {
    this.until = revision;
    for (const { revert } of entries) this.counts[`${revert}` as keyof RevertPlan['counts']]++;
    this.blocker ??= entries.find(({ revert }) => `${revert}` === 'refuse');
    return entries;
  }
}
