/**
 * Retries file operations on Windows, where they fail while a virus scanner or an indexer has the file open.
 *
 * Missing permissions give the same error codes, so the retries are bounded: the pauses double from 1 ms, and add up to
 * about 2 seconds.
 */
import { errno } from './disk-errors.js';

const maxRetries = 11;
const codes = ['EPERM', 'EBUSY', 'EACCES'];

const shouldRetry = (error: unknown, retries: number): boolean =>
  process.platform === 'win32' && retries < maxRetries && codes.includes(errno(error) ?? '');

/** Retries `call` after sharing violations. Blocks the thread between attempts, as a slow disk would. */
export function withRetriesSync<T>(call: () => T): T {
  for (let retries = 0; ; retries++) {
    try {
      return call();
    } catch (error) {
      if (!shouldRetry(error, retries)) throw error;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2 ** retries);
    }
  }
}

type Callback = (error: Error | null) => void;

export function withRetries(call: (done: Callback) => void, done: Callback, retries = 0): void {
  call((error) => {
    if (shouldRetry(error, retries)) setTimeout(() => withRetries(call, done, retries + 1), 2 ** retries);
    else done(error);
  });
}
