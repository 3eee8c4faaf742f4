/** Counts and deletes the keys with a prefix, a page at a time. Both leave out the keys of locks. */
import { isLockKey } from '../coordination/keys.js';
import type { CallOptions } from '../core/core.js';
import { DistributedError } from '../core/errors.js';
import { prefixEnd, type Target } from './keys.js';

/** Keys per page. The node also limits a page to 1 MiB, so its keys always fit in one DEL. */
const batchKeys = 1_000;

type KeyTest = (key: Buffer) => boolean;

async function* batchesOf(
  target: Target,
  prefix: string,
  options?: CallOptions,
  isSpared?: KeyTest,
): AsyncGenerator<Buffer[]> {
  const end = prefixEnd(Buffer.from(prefix));
  for (let from: Buffer | null = Buffer.from(prefix); from !== null; ) {
    const page = await target.read(['RANGE', from, end, 'LIMIT', `${batchKeys}`], options);
    const { keys, next } = page as { keys: Buffer[]; next: Buffer | null };
    const batch = keys.filter((key) => !isLockKey(key.toString('latin1')) && !isSpared?.(key));
    if (batch.length > 0) yield batch;
    from = next;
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
