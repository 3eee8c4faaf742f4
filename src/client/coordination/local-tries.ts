/** One client's concurrent tries at one lock. They share their listings. */
import type { Core } from '../core/core.js';
import { perClient } from '../core/per-client.js';
import { type Listing, maxGlances } from './queue-listing.js';
import { SharedRead } from './shared-read.js';

const triesOf = perClient(() => new Map<string, LocalTries>());

export class LocalTries {
  /** Whether a permit is free, before the write. */
  readonly check = new SharedRead<boolean>(maxGlances);
  /** The listing after the write. */
  readonly glance: SharedRead<Listing>;
  #count = 0;

  private constructor(permits: number) {
    this.glance = new SharedRead(Math.min(permits, maxGlances));
  }

  static async run<R>(core: Core, queue: string, permits: number, call: (tries: LocalTries) => Promise<R>): Promise<R> {
    const [all, name] = [triesOf(core), `${permits} ${queue}`];
    const tries = all.get(name) ?? new LocalTries(permits);
    all.set(name, tries);
    tries.#count++;
    try {
      return await call(tries);
    } finally {
      if (--tries.#count === 0) all.delete(name);
    }
  }
}
