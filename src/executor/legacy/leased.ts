/** Long requests at data versions 6 and 7, whose leader may know only the write lease (write-lease.ts). */

import type { Job } from '../long/job.js';
import { contended } from '../long/run-failure.js';
import { RoundWrites } from '../write-path.js';
import { leaseMs } from './write-lease.js';

/** Runs on a thread that may end in a conflict. Those that outlast a lease have fewer. */
const maxTries = 10;
const maxLongTries = 3;

export class LeasedWrites extends RoundWrites {
  /** The last run has shown whether a lease is long enough for the job. */
  retry<T>({ runSince }: Job, conflicts: number, once: () => Promise<T>): Promise<T> {
    const { replica, lease } = this.executor;
    const ms = replica.now() - runSince;
    if (conflicts >= (ms < leaseMs ? maxTries : maxLongTries)) throw contended;
    return ms > 2 * leaseMs ? once() : lease.during(once);
  }
}
