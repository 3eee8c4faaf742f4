/** Tunes the garbage collector of V8 for a node. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/** A collection must be expected to free this many bytes of buffers. */
const worthwhileBytes = 16_777_216;
/** The process is quiet if the size of its buffers changes by less than this between two looks. */
const quietBytes = 1_048_576;
const sampleMs = 10_000;

/**
 * Makes V8 run full garbage collections less often: when the objects and buffers created since the last one take eight
 * times as much memory as the heap, instead of half as much.
 *
 * A node creates few objects (its heap is about 8 MB), but many buffers outside the heap, for socket data and log
 * entries. V8 counts these buffers, too, and would mark the whole heap after every 12 MB of them. Under load that
 * happens several times a second and takes a sixth of the node's time. The price is about 40 MB of memory. This suits
 * only a small heap, so not the store in JavaScript. A version of V8 without this flag prints a warning and continues.
 */
export function collectSeldom(): void {
  setFlagsFromString('--heap-growing-percent=800');
}

/**
 * Frees the memory of a burst of large replies once the process is quiet. Otherwise V8 keeps their buffers until
 * many new ones are created, which may take days. The collection stops the process for about 10 ms.
 */
export function collectWhenQuiet(): void {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('globalThis.gc') as (() => void) | undefined;
  if (!collect) return;
  /** Bytes of buffers at the last sample, and the minimum since the last collection. */
  let last = 0;
  let minBytes = 0;
  const sample = (): void => {
    const bytes = process.memoryUsage().arrayBuffers;
    const isQuiet = Math.abs(bytes - last) < quietBytes;
    last = bytes;
    minBytes = Math.min(minBytes, bytes);
    if (!isQuiet || bytes - minBytes < worthwhileBytes) return;
    collect();
    // What remains is in use. V8 may free some of it only after this call, which the next sample will show.
    minBytes = process.memoryUsage().arrayBuffers;
    last = minBytes;
  };
  setInterval(sample, sampleMs).unref();
}
