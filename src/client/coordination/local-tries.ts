/** One client's concurrent tries at one lock. They share their listings. */
import type { Core } from '../core/core.js';
import { perClient } from '../core/per-client.js';
import type { Listing } from './queue-listing.js';
import { SharedRead } from './shared-read.js';

const triesOf = perClient(() => new Map<string, LocalTries>());

export class LocalTries {
  /** Whether a permit is free, before the write. */
  readonly check: SharedRead<boolean>;
  /** The listing after a write. */
  readonly glance: SharedRead<Listing>;
  #count = 0;

  private constructor(core: Core) {
    this.check = new SharedRead(core);
    this.glance = new SharedRead(core);
  }

  static async run<R>(core: Core, queue: string, permits: number, call: (tries: LocalTries) => Promise<R>): Promise<R> {
    const [all, name] = [triesOf(core), `${permits} ${queue}`];
    const tries = all.get(name) ?? new LocalTries(core);
    all.set(name, tries);
    tries.#count++;
    try {
      return await call(tries);
    } finally {
      if (--tries.#count === 0) all.delete(name);
    }
  }
}
