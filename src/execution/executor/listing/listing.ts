/**
 * KEYS, SCAN, DBSIZE and RANDOMKEY outside scripts and EXEC. The caller has passed the read barrier. They read the
 * store a page at a time, so that the node serves others meanwhile.
 *
 * Invariant: only keys that the client may read are ever listed, not filtered out afterwards. So no other key affects a
 * reply, be it through a cursor, the size of a page or a limit.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { typeName } from '../../../core/store/collections.js';
import { clientKey, databaseOf, storedKey, storedRange } from '../../../shared/protocol/databases.js';
import type { Allowed } from '../../commands/keyspace.js';
import type { Limits } from '../../commands/limits.js';
import { compileGlob } from '../../commands/listing/glob.js';
import { type KeyRange, parseScanArgs, scopeName, scopeOf, visibleRanges } from '../../commands/listing/scan.js';
import { Failure, type Reply, shortReplyBytes } from '../../commands/replies/reply.js';
import type { Reading } from '../reading.js';
import type { ClusterCursors } from './cluster-cursors.js';
import type { Matcher } from './matcher.js';

interface Dependencies {
  readonly cursors: ClusterCursors;
  readonly limits: Limits;
  readonly matcher: Matcher;
  readonly reading: Reading;
  readonly replica: ReplicaApi;
}

/** One page of listed keys, as Latin-1 strings. */
export interface Page {
  readonly keys: readonly string[];
  readonly isLast: boolean;
}

interface ListingContext {
  readonly executor: Dependencies;
  /** The client's permissions. */
  readonly permissions: Allowed;
  readonly database: number;
}

/** Implements a listing command. Resolves with undefined if the reply needs a worker thread; rejects with a Failure. */
type Listing = (
  args: readonly string[],
  executor: Dependencies,
  permissions: Allowed,
  recordDuration?: (micros: number) => void,
  database?: number,
) => Promise<Reply | undefined>;

function listing(list: (args: readonly string[], context: ListingContext) => Promise<Reply | undefined>): Listing {
  return async (args, executor, permissions, recordDuration, database = 0) => {
    const startedAt = executor.replica.now();
    const reply = await list(args, { executor, permissions, database });
    if (reply !== undefined) recordDuration?.(Math.round(1_000 * (executor.replica.now() - startedAt)));
    return reply;
  };
}

export const listings: Readonly<Record<string, Listing>> = {
  keys: listing(keys),
  scan: listing(scan),
  dbsize: listing(dbsize),
  randomkey: listing(randomKey),
};

/** The maximum number of keys read per page. */
const keysPerPage = 1_000;
/** A SCAN page with more key bytes than this does not continue into the client's next permitted prefix. */
const maxPageBytes = 1024 ** 2;

/** A page ends at this many key bytes. The size is checked after every `keysPerRead` keys (a few MiB at most). */
const targetPageBytes = 4 * 1024 ** 2;
const keysPerRead = 100;

/**
 * Reads the first `limit` keys of a range, in order. They come from one consistent state, unless the read has to skip
 * so much deleted data that it yields to other clients.
 */
async function nextKeys({ executor, database }: ListingContext, [first, to]: KeyRange, limit: number) {
  const { store } = executor.replica;
  const keys: string[] = [];
  let from = first;
  let bytes = 0;
  /** Adds keys to the page. Returns the page once it is complete, and undefined until then. */
  const fillPage = (): Page | undefined => {
    const hasDatabases = executor.limits.databases !== 'off';
    while (keys.length < limit && bytes < targetPageBytes) {
      const wantedKeys = Math.min(keysPerRead, limit - keys.length);
      let isPaused = false;
      const [start, end] = hasDatabases ? storedRange(database, from, to) : [from, to];
      const storedKeys = store.keys(start, end, wantedKeys, store.logTime, (next) => {
        from = hasDatabases ? clientKey(next) : next;
        isPaused = true;
        return true;
      });
      for (const key of storedKeys) bytes += key.length;
      keys.push(...(hasDatabases ? storedKeys.map(clientKey) : storedKeys));
      if (isPaused) return undefined;
      if (storedKeys.length < wantedKeys) return { keys, isLast: true };
      from = `${keys.at(-1)}\0`;
    }
    return { keys, isLast: false };
  };
  for (;;) {
    const page = await executor.reading.again(fillPage);
    if (page) return page;
  }
}

/** All keys of a range, page by page. */
async function* allKeys(context: ListingContext, [start, end]: KeyRange): AsyncGenerator<readonly string[]> {
  for (let from = start; ; ) {
    const page = await nextKeys(context, [from, end], keysPerPage);
    yield page.keys;
    if (page.isLast) return;
    from = `${page.keys.at(-1)}\0`;
  }
}

/** All keys with a prefix that the client may read, page by page. */
async function* visibleKeys(context: ListingContext, prefix: string): AsyncGenerator<readonly string[]> {
  for (const part of visibleRanges(scopeOf(context.permissions), prefix)) yield* allKeys(context, part);
}

async function keys([, pattern]: readonly string[], context: ListingContext): Promise<Reply | undefined> {
  const glob = compileGlob(pattern!, context.executor.matcher);
  if (glob instanceof Failure) return glob;
  const matchingKeys: string[] = [];
  let bytes = 0;
  for await (const page of visibleKeys(context, glob.prefix)) {
    for (const key of await context.executor.matcher.matchingNames(glob, page)) {
      bytes += key.length;
      matchingKeys.push(key);
    }
    if (bytes > shortReplyBytes) return undefined;
  }
  return matchingKeys;
}

/** DBSIZE for a client that may read only some keys. The kernel answers DBSIZE for unrestricted clients. */
async function dbsize(_: readonly string[], context: ListingContext): Promise<Reply> {
  let count = 0;
  for await (const page of visibleKeys(context, '')) count += page.length;
  return count;
}

/** Picks a random key of the database. Returns undefined if sampling finds none. */
function drawKey({ executor, database }: ListingContext): string | undefined {
  const { store, env } = executor.replica;
  const key = store.randomKey(env.random.float());
  if (key === undefined || executor.limits.databases === 'off') return key;
  if (databaseOf(key) === database) return clientKey(key);
  const sample = store.sampleKeys([storedRange(database)], 64, store.logTime, () => env.random.float());
  return sample.length === 0 ? undefined : clientKey(sample[Math.floor(env.random.float() * sample.length)]!.key);
}

/** Implements RANDOMKEY. A client that may not read all keys gets one of its first thousand readable keys. */
async function randomKey(_: readonly string[], context: ListingContext): Promise<Reply> {
  const { reading } = context.executor;
  const { env } = context.executor.replica;
  const key = context.permissions === 'all' ? await reading.again(() => drawKey(context)) : undefined;
  if (key !== undefined) return key;
  for await (const page of visibleKeys(context, ''))
    if (page.length > 0) return page[Math.floor(env.random.float() * page.length)]!;
  return null;
}

// SCAN

/** Up to `count` keys from these ranges. */
async function pageOf(context: ListingContext, parts: readonly KeyRange[], count: number): Promise<Page> {
  let keys: readonly string[] = [];
  let bytes = 0;
  for (const part of parts) {
    if (bytes > maxPageBytes) return { keys, isLast: false };
    const page = await nextKeys(context, part, count - keys.length);
    keys = keys.concat(page.keys);
    if (!page.isLast) return { keys, isLast: false };
    for (const key of page.keys) bytes += key.length;
  }
  return { keys, isLast: true };
}

function filterByType(
  { executor, database }: ListingContext,
  keys: readonly string[],
  name: string,
): Promise<string[]> {
  const { store } = executor.replica;
  const toStoredKey = (key: string) => (executor.limits.databases === 'off' ? key : storedKey(database, key));
  return executor.reading.again(() =>
    keys.filter((key) => typeName(store.typeOf(toStoredKey(key), store.logTime)) === name),
  );
}

async function scan(args: readonly string[], context: ListingContext): Promise<Reply> {
  const scanOptions = parseScanArgs(args, context.executor.matcher);
  if (scanOptions instanceof Failure) return scanOptions;
  const { cursor, count, glob, type } = scanOptions;
  const scope = scopeName(context.permissions, context.database);
  const lastKey = cursor === undefined ? undefined : await context.executor.cursors.find(scope, cursor);
  const from = lastKey === undefined ? '' : `${lastKey}\0`;
  const page = await pageOf(context, visibleRanges(scopeOf(context.permissions), glob.prefix, from), count);
  const names = await context.executor.matcher.matchingNames(glob, page.keys);
  const matchingKeys = type === undefined ? names : await filterByType(context, names, type);
  const { cursors, replica } = context.executor;
  return [page.isLast ? '0' : cursors.add(scope, page.keys.at(-1)!, replica.env.random), matchingKeys];
}
