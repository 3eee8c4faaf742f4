import type { Disk, DiskError, Timers } from '../../../shared/env/env.js';
import type { LogEvent } from '../../../shared/env/log-event.js';
import { sizeOf } from '../recovery/quarantine.js';

interface RemovalOptions {
  readonly disk: Disk;
  readonly defer: Timers['defer'];
  readonly onWarning: (message: string, event: LogEvent) => void;
}

/**
 * Removes files one by one, and lets other work run in between. Files that a crash leaves behind do no harm: the next
 * start removes them.
 */
export class FileRemover {
  readonly #options: RemovalOptions;
  readonly #paths: string[] = [];
  #running = false;
  readonly #onRemoved: () => void;
  /** Sizes in bytes of the files that still exist, by path. */
  readonly #sizes = new Map<string, number>();
  closed = false;

  /** Calls `onRemoved` after each file, because there is free space again. */
  constructor(options: RemovalOptions, onRemoved: () => void) {
    this.#options = options;
    this.#onRemoved = onRemoved;
  }

  /** Bytes that the pending removals will free. */
  get bytes(): number {
    let bytes = 0;
    for (const size of this.#sizes.values()) bytes += size;
    return bytes;
  }

  add(paths: readonly string[]): void {
    this.#paths.push(...paths);
    for (const path of paths) this.#sizes.set(path, sizeOf(this.#options.disk, path));
    if (!this.#running && this.#paths.length > 0) this.#removeNext();
  }

  #removeNext(): void {
    this.#running = true;
    this.#options.defer(() => {
      const path = this.#paths.shift();
      if (!this.closed && path !== undefined)
        this.#options.disk.remove(path, (error) => this.#finishRemoval(path, error));
    });
  }

  #finishRemoval(path: string, error: DiskError | undefined): void {
    this.#running = false;
    this.#sizes.delete(path);
    if (this.closed) return;
    if (error && error.code !== 'missing')
      this.#options.onWarning(`cannot remove the obsolete file ${path}: ${error.message}`, {
        event: 'disk.removal-failed',
        path,
      });
    this.#onRemoved();
    if (this.#paths.length > 0) this.#removeNext();
  }
}
