/** Counts and deletes the keys with a prefix, a page at a time. Both leave out the keys of locks. */

import { isLockKey } from '../coordination/keys.js';
import type { CallOptions } from '../core/core.js';
import { DistributedError } from '../core/errors.js';
import { keyPageOf } from '../core/reply-decoders.js';
import type { Word } from '../line-codec.js';
import { rangePages } from '../range.js';
import { prefixRange, type Target } from './keys.js';

type KeyTest = (key: Buffer) => boolean;

async function* batchesOf(
  target: Target,
  prefix: string,
  options?: CallOptions,
  isSpared?: KeyTest,
): AsyncGenerator<Buffer[]> {
  const read = (args: Word[]) => target.read(args, options).then(keyPageOf);
  // The node limits a page to 1 MiB, so its keys always fit in one DEL.
  for await (const { keys } of rangePages(read, prefixRange(prefix))) {
    const batch = keys.filter((key) => !isLockKey(key.toString('latin1')) && !isSpared?.(key));
    if (batch.length > 0) yield batch;
  }
}

export async function countPrefix(target: Target, prefix: string): Promise<number> {
  let count = 0;
  for await (const batch of batchesOf(target, prefix)) count += batch.length;
  return count;
}

/** Deletes in batches and returns the count. An error after the first batch is indefinite, as some keys are gone. */
export async function deletePrefix(
  target: Target,
  prefix: string,
  options?: CallOptions,
  isSpared?: KeyTest,
): Promise<number> {
  let deleted = 0;
  try {
    for await (const batch of batchesOf(target, prefix, options, isSpared))
      deleted += (await target.write(['DEL', ...batch], options)) as number;
    return deleted;
  } catch (error) {
    if (deleted === 0 || !(error instanceof DistributedError)) throw error;
    const message = `deleted ${deleted} of the keys, then the next batch failed: ${error.message}`;
    throw new DistributedError(error.code, message, { definite: false, cause: error });
  }
}
