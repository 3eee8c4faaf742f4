/**
 * `follow`: the entries of a stream, then each new one. It needs no consumer group, and writes nothing.
 *
 * Invariant: it reads the revision before the entries, and reads them again after each later change of the key. Each
 * read begins after the last id that it has yielded. So it yields each entry once, on whichever node it continues.
 */
import { Subscription } from '../coordination/feed.js';
import { endlessIterator, type Wait } from '../coordination/wait.js';
import type { CallOptions } from '../core/core.js';
import { hasCode } from '../core/errors.js';
import { checkOptions, checkString } from '../db/arguments.js';
import type { Scope } from '../db/codecs.js';
import { decodeEntry, type StreamEntry } from '../db/collections.js';
import { currentRevision } from './waiting.js';

/** `signal` ends the iteration with `cancelled`. `timeoutMs` limits only the wait for a cluster never reached. */
export interface FollowOptions extends CallOptions {
  /** Begins after the entry with this id. Without one, or with an empty `Last-Event-ID`, with the first entry. */
  readonly after?: string | null | undefined;
}

const maxPageEntries = 256;

export function followStream<T, In>(
  { core, prefix, codec }: Scope<T, In>,
  name: string,
  options: FollowOptions = {},
): AsyncIterableIterator<StreamEntry<T>> {
  const key = prefix + checkString('key', name);
  checkOptions('follow', options, 'after');
  let after = checkString('after', options.after ?? '') || '0';
  if (!/^\d+(-\d+)?$/.test(after)) throw new TypeError("after must be the id of an entry, such as '1700000000000-0'");
  let count = maxPageEntries;

  async function* newEntries(wait: Wait): AsyncGenerator<StreamEntry<T>> {
    for (;;) {
      const rows = await core
        .read(['XRANGE', key, `(${after}`, '+', 'COUNT', `${count}`], wait.options)
        .catch((error) => {
          if (!hasCode(error, 'too-large') || count === 1) throw error;
          count = Math.ceil(count / 4);
        });
      if (!Array.isArray(rows)) continue;
      for (const [id, fields] of rows as [Buffer, Buffer[]][]) {
        after = String(id);
        yield decodeEntry(codec, name, after, fields);
      }
      if (rows.length < count) return;
    }
  }

  /** Ends if the nodes no longer have the changes that it needs. */
  async function* untilCompacted(wait: Wait): AsyncGenerator<StreamEntry<T>> {
    const start = await currentRevision(core, wait, key);
    yield* newEntries(wait);
    const subscription = new Subscription(core, {
      prefixes: [key],
      after: start,
      signal: wait.signal,
      omitsValues: true,
    });
    try {
      for (;;) {
        const { changes, revision } = await subscription.take();
        if (!changes.some((change) => change.key === key)) continue;
        // With `--read stale`, the node that reads may be behind the one that has reported the change.
        if (core.readsStale)
          await core.read(['CHANGES', 'NOVALUES', 'AFTER', `${revision}`, 'WAIT', '0', key], wait.options);
        yield* newEntries(wait);
      }
    } catch (error) {
      if (!hasCode(error, 'compacted')) throw error;
    } finally {
      subscription.close();
    }
  }

  return endlessIterator(core, options, async function* (wait) {
    for (;;) yield* untilCompacted(wait);
  });
}
