/**
 * A live query: a page that is read again when live-feed.ts has outdated it, and its loop asks for the next one.
 *
 * Invariants: every page comes from `query`, and changes decide only when to read. Equal queries share their reads,
 * which run one at a time, so no page is older than the one before.
 */
import { endlessIterator, type Wait } from '../coordination/wait.js';
import { onAbort } from '../core/abort.js';
import type { Engine } from '../core/engine.js';
import { hasCode } from '../core/errors.js';
import { takeTurn } from '../messaging/waiting.js';
import { Access, again } from './access.js';
import type { AnyDefinition } from './definition.js';
import { catalogKey, recordKey } from './layout.js';
import { type Source, TableFeed } from './live-feed.js';
import { invalidCursor } from './problems.js';
import { type Query, query } from './query.js';
import { keysOf, under } from './ranges.js';
import { inTransaction } from './run.js';
import { type PageOptions, select, selectPage, titleOf } from './selection.js';

/** Each lane runs one read at a time. Larger pages use fewer, to leave room for the client's other calls. */
const lanesFor = (limit: number): number => Math.min(32, Math.ceil(1_000 / limit));
/** Before a page is read again, it waits as long as its last read took, within these limits. */
const minRestMs = 5;
const maxRestMs = 100;
const damagePauseMs = 1_000;

export function live<P>(engine: Engine, table: AnyDefinition, index: string, options: PageOptions) {
  const what = selectPage('live', table, index, options);
  const equal = `${select(table, index, { where: options.where })[0]}`;
  return endlessIterator<P>(engine, options, async function* (wait) {
    if (!what) throw invalidCursor(titleOf(table, index));
    const feed = TableFeed.of(engine, table.name);
    const name = JSON.stringify([table.shapes.get(index), what]);
    let wake = (): void => {};
    const source = feed.join(name, wait, () => wake());
    source.lane ??= `live ${feed.lanes++ % lanesFor(what.limit)}`;
    const leave = (): void => {
      feed.leave(name, wait);
      wake();
    };
    onAbort(wait.signal, leave);
    const read = async () => {
      const operation = (access: Access) => readPage(access, what, equal);
      const page = await operation(new Access(engine, engine, table, () => wait.options));
      return page === again ? inTransaction(engine, table, operation, wait.options) : page;
    };
    const isOutdated = () => feed.revision >= 0 && source.readVersion < source.version;
    try {
      for (let shown: string | undefined; ; ) {
        if (isOutdated())
          await refresh(engine, feed, source, wait, read).catch((error: unknown) => {
            // A table passes through such states while it is dropped or restored.
            if (shown === undefined || !hasCode(error, 'no-index', 'bad-value', 'wrong-type')) throw error;
            engine.warn(`a live query keeps trying: ${error.message}`, `live ${table.name}`);
          });
        wait.signal.throwIfAborted();
        if (source.text !== shown) {
          shown = source.text!;
          const [items, next] = JSON.parse(shown);
          yield { items, next: next ?? undefined } as P;
        } else if (!isOutdated()) await new Promise<void>((resolve) => (wake = resolve));
      }
    } finally {
      leave();
    }
  });
}

type Read = () => Promise<Exclude<Awaited<ReturnType<typeof readPage>>, typeof again>>;

/** Resolves when the source includes every change that had arrived before this call. */
async function refresh(engine: Engine, feed: TableFeed, source: Source, { signal }: Wait, read: Read): Promise<void> {
  for (const wanted = source.version; source.readVersion < wanted; ) {
    const { restsUntilMs } = source;
    if (restsUntilMs > engine.now())
      await new Promise<void>((resolve) => engine.after(restsUntilMs - engine.now(), resolve));
    const endTurn = await takeTurn(engine, signal, source.lane!);
    try {
      // Another loop has read meanwhile.
      if (source.restsUntilMs !== restsUntilMs) continue;
      const { version } = source;
      const floor = feed.revision;
      const startMs = engine.now();
      const { text, staleRevision = floor } = await feed.track(source, read);
      const restMs = staleRevision < floor ? maxRestMs : Math.max(minRestMs, engine.now() - startMs);
      source.restsUntilMs = engine.now() + Math.min(restMs, maxRestMs);
      if (staleRevision < floor) continue;
      feed.revision = Math.max(feed.revision, staleRevision);
      source.text = text;
      source.readVersion = version;
    } catch (error) {
      if (!signal.aborted) source.restsUntilMs = engine.now() + damagePauseMs;
      throw error;
    } finally {
      endTurn();
    }
  }
}

/** While the first entry beyond a page stays, no change behind that entry can affect the page. */
async function readPage(access: Access, what: Query, equal: string) {
  const { table, target } = access;
  const page = await query(access, what);
  if (page === again || (target.readsStale && !target.isTransaction)) return again;
  const { items, next, extent } = page;
  // An empty table may lack the index. Any record ends that state.
  const prefix = extent ? extent.root + equal : recordKey(table.name);
  let [from, to] = extent ? keysOf(extent.root, what.bounds) : under(prefix);
  if (extent?.beyond && what.reverse) from = Buffer.from(extent.beyond);
  else if (extent?.beyond) to = Buffer.concat([Buffer.from(extent.beyond), Buffer.of(0)]);
  const keys = new Set([catalogKey(table.name), ...items.map(({ id }) => recordKey(table.name, id as string))]);
  const stamp = target.readsStale
    ? await access.request<{ revision: number }>(['ENTRY', catalogKey(table.name)])
    : undefined;
  return {
    text: JSON.stringify([items, next]),
    footprint: { keys, window: [from, to] as const, prefix },
    staleRevision: stamp?.revision,
  };
}
