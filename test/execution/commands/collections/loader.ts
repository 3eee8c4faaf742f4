/** Builds the pages of a large collection from the bottom up, in a small part of the time that commands take. */

import { type CollectionType, noPages } from '../../../../src/core/store/collections.js';
import type { Effect } from '../../../../src/core/store/rounds.js';
import { Contents } from '../../../../src/execution/commands/collections/collection.js';
import { childEntry, emptyField, entryOf } from '../../../../src/execution/commands/collections/entries.js';
import {
  maxPageBytes,
  maxRootBytes,
  separator,
  type Tree,
  type TreeItem,
} from '../../../../src/execution/commands/collections/tree.js';
import { seededRandom } from '../../../../src/execution/commands/scripts/seeded.js';

export interface Loaded {
  readonly type: CollectionType;
  /** In order, with keys and values that are not large. */
  readonly main: readonly TreeItem[];
  readonly side?: readonly TreeItem[];
  readonly meta?: string;
  /** Appending leaves full pages. Adding in no order leaves them between half full and full. */
  readonly isAppended: boolean;
}

/** An entry of a page. `low`: the key that its page has in the parent, if this is its first entry. */
interface Part {
  readonly count: number;
  low(): string;
  bytes(isFirst: boolean): string;
}

/** Calls `log` with the effects that put the collection under a key, some at a time. */
export function load(key: string, loaded: Loaded, log: (effects: readonly Effect[]) => void): void {
  const random = seededRandom(0.75);
  const effects: Effect[] = [];
  const putPage = (key: string, value: string | null) => void effects.push({ kind: 'page', key, value });
  const contents = new Contents({ page: () => undefined, putPage, putTrash: () => {}, random }, `${noPages}\0`);
  const { pages } = contents;

  function parentsOf(length: number, partAt: (i: number) => Part): Part[] {
    const parents: Part[] = [];
    for (let i = 0; i < length; ) {
      const maxBytes = loaded.isAppended ? maxPageBytes : maxPageBytes / (1 + random.float());
      const low = pages.field(partAt(i).low(), true);
      let [page, count] = ['', 0];
      for (; i < length; i++) {
        const part = partAt(i);
        const bytes = part.bytes(page === '');
        if (page.length + bytes.length > maxBytes) break;
        page += bytes;
        count += part.count;
      }
      const number = pages.add(page);
      parents.push({
        count,
        low: () => low.slice(1),
        bytes: (first) => childEntry(first ? emptyField : low, number, count),
      });
      if (pages.changedCount < 1_000) continue;
      pages.flush();
      log(effects.splice(0));
    }
    return parents;
  }

  function build(tree: Tree, entries: readonly TreeItem[]): void {
    let level = parentsOf(entries.length, (i) => ({
      count: 1,
      low: () => separator(entries[i - 1]?.key ?? '', entries[i]!.key),
      bytes: () => entryOf(pages.field(entries[i]!.key, true), pages.field(entries[i]!.value, false)),
    }));
    for (tree.height = 1; ; tree.height++) {
      tree.root = level.map((part, i) => part.bytes(i === 0)).join('');
      if (tree.root.length <= maxRootBytes(tree.height)) return;
      const parts = level;
      level = parentsOf(parts.length, (i) => parts[i]!);
    }
  }

  build(contents.main, loaded.main);
  if (loaded.side) build(contents.side, loaded.side);
  contents.meta = loaded.meta ?? '';
  const value = contents.flush();
  log([...effects, { kind: 'put', key, value, deadline: 0, type: loaded.type }]);
}
