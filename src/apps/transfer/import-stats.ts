/** What an import has copied, skipped and overwritten, and the lines that report it. */

import { withInvocation } from '../terminal/call.js';
import { printable } from '../terminal/report.js';
import { type Part, type ReportProblem, reasons, type Skip } from './source.js';
import { StreamIds } from './stream-ids.js';
import { pluralize } from './streams.js';

/** A key that the source no longer has, or that is not data, is not missing from the copy. */
const notMissing = [reasons.expired, reasons.gone, reasons.lock];

/** Counts keys, and remembers the first. */
class KeyCounter {
  count = 0;
  #example = '';

  add(key: string): void {
    if (this.count++ === 0) this.#example = key;
  }

  /** A report line with an example key, or an empty string if there are no keys. */
  line(text: string): string {
    return this.count === 0 ? '' : `${text} (such as ${displayKey(this.#example)})\n`;
  }
}

export class ImportStats {
  copied = 0;
  overwritten = 0;
  /** The keys that `--if-absent` has left as they were. */
  kept = 0;
  /** The keys deleted by `--delete-extra`. */
  readonly deleted = new KeyCounter();
  /** Estimated size of the keys that a dry run would copy. */
  storedBytes = 0;
  /** False if the user may not read some of the keys that it writes. */
  knowsOverwritten = true;
  readonly #isDryRun: boolean;
  readonly #skippedByReason = new Map<string, KeyCounter>();
  readonly #changedCollections = new KeyCounter();
  #streamIds = new StreamIds();
  /** Counts the pending ids that are dropped because their stream entries were deleted. */
  readonly #droppedPending = new KeyCounter();
  readonly #problems = new Map<string, string>();

  constructor(isDryRun: boolean) {
    this.#isDryRun = isDryRun;
  }

  skip({ key, skipped }: Skip): void {
    this.#skippedByReason.set(skipped, this.#skippedByReason.get(skipped) ?? new KeyCounter());
    this.#skippedByReason.get(skipped)!.add(key);
  }

  readonly reportProblem: ReportProblem = (problem, details) => void this.#problems.set(problem, details);

  /** Counts dropped pending ids. Call it for each part to be written, in source order. */
  inspect({ key, type, section, rows, isFirst }: Part): void {
    if (type !== 'stream') return;
    if (isFirst) this.#streamIds = new StreamIds();
    if (section === 'value') this.#streamIds.add(rows);
    if (section === 'pending')
      for (const [, , id] of rows) if (!this.#streamIds.has(id!)) this.#droppedPending.add(key);
  }

  /** Counts a collection as copied, by its last part. */
  complete({ key, hasChanged }: Part): void {
    this.copied++;
    if (hasChanged) this.#changedCollections.add(key);
  }

  get #skippedCount(): number {
    return [...this.#skippedByReason.values()].reduce((sum, { count }) => sum + count, 0);
  }

  #skippedAs(...skipReasons: readonly string[]): number {
    return skipReasons.reduce((sum, reason) => sum + (this.#skippedByReason.get(reason)?.count ?? 0), 0);
  }

  /** The number of keys that would stop `--follow`. Replaced keys do not count, as `--follow` copies them again. */
  get uncopyable(): number {
    return this.#skippedCount - this.#skippedAs(...notMissing, reasons.empty, reasons.replaced);
  }

  get droppedPending(): number {
    return this.#droppedPending.count;
  }

  /** Why the copy is not exact, or undefined if it is. */
  get inexactReason(): string | undefined {
    const inexactCount = this.#changedCollections.count + this.#droppedPending.count;
    const missingCount = this.#skippedCount - this.#skippedAs(...notMissing);
    if (missingCount > 0) return `${pluralize(missingCount, 'key')} cannot be copied`;
    return inexactCount > 0 ? 'some collections cannot be copied exactly' : this.firstProblem;
  }

  get firstProblem(): string | undefined {
    return [...this.#problems.keys()][0];
  }

  get counts(): string {
    const [copied, skipped] = this.#isDryRun ? ['would copy', 'skip'] : ['copied', 'skipped'];
    return `${copied} ${pluralize(this.copied, 'key')}, ${skipped} ${this.#skippedCount.toLocaleString('en')}`;
  }

  /** The final report. Scripts rely on its layout: the totals first, then an indented line per reason for skipping. */
  get report(): string {
    const [overwrote, dropped, kept, deleted] = this.#isDryRun
      ? ['would overwrite', 'would drop', 'would keep', 'would delete']
      : ['overwrote', 'dropped', 'kept', 'deleted'];
    const pendingIdsText = pluralize(this.#droppedPending.count, 'pending id');
    return [
      `${this.counts}\n`,
      ...[...this.#skippedByReason].map(([reason, keys]) =>
        keys.line(`  ${keys.count.toLocaleString('en')} ${reason}`),
      ),
      this.overwritten > 0 ? `${overwrote} ${pluralize(this.overwritten, 'key')}\n` : '',
      this.kept > 0 ? `${kept} ${pluralize(this.kept, 'existing key')}\n` : '',
      this.deleted.line(`${deleted} ${pluralize(this.deleted.count, 'key')} that the source lacks`),
      this.knowsOverwritten ? '' : 'cannot count all overwritten keys: the user may not read them\n',
      this.#changedCollections.line(
        `${pluralize(this.#changedCollections.count, 'collection')} changed while being read, and may be inexact`,
      ),
      this.#droppedPending.line(`${dropped} ${pendingIdsText} of entries that were deleted from their streams`),
      ...[...this.#problems].map(([problem, details]) => `${problem}: ${withInvocation(details)}\n`),
    ].join('');
  }

  /** A suffix for the error message of an import that stopped early. */
  get progress(): string {
    if (this.#isDryRun || this.copied + this.deleted.count === 0) return '';
    const deleted = this.deleted.count > 0 ? `, and ${this.deleted.count.toLocaleString('en')} deleted` : '';
    const copiedText = `${pluralize(this.copied, 'key')} ${this.copied === 1 ? 'was' : 'were'} copied before that`;
    return ` (${copiedText}${deleted}; the import can be repeated)`;
  }
}

/** The beginning of a key, for a message. */
export const displayKey = (key: string): string =>
  printable(JSON.stringify(Buffer.from(key.slice(0, 60), 'latin1').toString() + (key.length > 60 ? '…' : '')));
