/** Tells which keys etcd's clients will not see, because its API leaves them out without an error. */

import type { Core } from '../../client/core/core.js';
import { declarations, type StoredDeclaration } from '../../client/history/pages.js';
import type { SizePage } from '../../client/usage.js';
import { MAX_KEPT_BYTES, MAX_RECORDED_KEY_BYTES } from '../../core/store/history.js';
import { fromLatin1 } from '../../shared/base/latin1.js';
import { endOf } from '../../shared/base/prefix.js';
import { displayKey } from './import-stats.js';
import type { Source } from './source.js';
import { pluralize } from './streams.js';

/** The types of this many keys take about a second to read. */
const maxScannedKeys = 10_000;
const pageKeys = 1_000;

const textOf = (bytes: Buffer): string => bytes.toString('latin1');

export class UnseenKeys {
  readonly #histories: readonly { readonly prefix: string; readonly except: readonly string[] }[];
  readonly #byReason = new Map<string, { readonly example: string; count: number }>();

  constructor(declared: readonly StoredDeclaration[]) {
    this.#histories = declared
      .filter(({ database }) => database === 0)
      .map(({ prefix, except }) => ({ prefix: textOf(prefix), except: except.map(textOf) }));
  }

  /** Why no history has this key, if none has. */
  #whyOutside(key: string): string | undefined {
    const isOver = (prefix: string): boolean => key.startsWith(prefix);
    const over = this.#histories.filter(({ prefix }) => isOver(prefix));
    if (over.some(({ except }) => !except.some(isOver))) return undefined;
    const exception = over[0]?.except.find(isOver);
    if (exception !== undefined) return `under the exception ${displayKey(exception)}`;
    return 'without a history (distributed history add PREFIX declares one)';
  }

  /** `length` is that of a string, and undefined for a collection. */
  #check(key: string, length: number | undefined, database = 0): void {
    const reason =
      (database !== 0 && 'outside database 0') ||
      this.#whyOutside(key) ||
      (key.length > MAX_RECORDED_KEY_BYTES && 'with a name above 16 KiB') ||
      (length === undefined ? 'holding a collection' : length > MAX_KEPT_BYTES && 'with a value above 2 MiB');
    if (!reason) return;
    const found = this.#byReason.get(reason) ?? { example: key, count: 0 };
    found.count++;
    this.#byReason.set(reason, found);
  }

  /** Passes the keys of an import on, and checks them. */
  async *checking(source: Source, database: number | undefined): Source {
    for await (const piece of source) {
      for (const item of piece) if ('value' in item) this.#check(item.key, item.value.length, database);
      yield piece;
    }
  }

  notices(hasCounts = true): string[] {
    return [...this.#byReason].map(
      ([reason, { example, count }]) =>
        `etcd's clients will not see ${hasCounts ? pluralize(count, 'key') : 'keys'} ${reason}, such as ${displayKey(example)}`,
    );
  }

  /** Scans the first keys under a prefix of database 0, and takes one example of each range that has no history. */
  static async scan(core: Pick<Core, 'read'>, prefix: string): Promise<string[]> {
    const unseen = new UnseenKeys(await declarations(core.read.bind(core)));
    const prefixes = unseen.#histories.flatMap((one) => [one.prefix, ...one.except]);
    const bounds = [...new Set(['', ...prefixes, ...prefixes.map(endOf)])].sort();
    let leftKeys = maxScannedKeys;
    let isCutShort = false;
    for (const [at, start] of bounds.entries()) {
      const isOutside = unseen.#whyOutside(start) !== undefined;
      let from = isOutside || start.startsWith(prefix) ? fromLatin1(start) : null;
      while (from && (isOutside || leftKeys > 0)) {
        const limit = `${isOutside ? 1 : Math.min(pageKeys, leftKeys)}`;
        const args = ['RANGE', from, fromLatin1(bounds[at + 1] ?? ''), 'LIMIT', limit, 'SIZES'];
        const { entries, next } = (await core.read(args)) as unknown as SizePage<Buffer>;
        const lengths = await Promise.all(entries.map(([key, bytes]) => lengthOf(core, key, bytes)));
        for (const [i, [key]] of entries.entries()) unseen.#check(textOf(key), lengths[i]);
        if (!isOutside) leftKeys -= Math.max(1, entries.length);
        from = isOutside ? null : next;
      }
      isCutShort ||= from !== null;
    }
    const rest = `only the first ${pluralize(maxScannedKeys, 'key')} were checked for what etcd's clients will not see: collections, values above 2 MiB, and names above 16 KiB`;
    return [...unseen.notices(false), ...(isCutShort ? [rest] : [])];
  }
}

/** Undefined for a collection. The size of a short string stands in for its length, which saves a command. */
async function lengthOf(core: Pick<Core, 'read'>, key: Buffer, bytes: number | null): Promise<number | undefined> {
  if (!['string', 'none'].includes(`${await core.read(['TYPE', key])}`)) return undefined;
  return bytes !== null && bytes <= MAX_KEPT_BYTES ? bytes : Number(await core.read(['STRLEN', key]));
}
