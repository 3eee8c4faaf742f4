/**
 * How a long request commits, from data version 8 on. It does not fail for contention:
 *
 * 1. Its first run is optimistic, and commits in one task with all of its checks. A run that only reads ends here, and
 *    one that loops holds up no writer.
 * 2. After a conflict, or once it has written many keys, it reserves what it has declared and read, and runs again.
 * 3. A run under a reservation, or with a large read set or many bytes, reserves its own footprint. Its thread checks
 *    its reads on a later state, the leader's watch answers for all that came after that state, and the effects are
 *    committed as a chain.
 * 4. If keys that it reads expire meanwhile, it reads at the time of its commit. If it reads other keys each time, it
 *    reserves all.
 */

import { assert } from '../../assert/assert.js';
import { noWrites, type Result } from '../request.js';
import { RoundWrites } from '../write-path.js';
import type { Completion } from './attempt.js';
import { anyButLocks, type Footprint } from './footprint.js';
import { Holder } from './holder.js';
import type { Job } from './job.js';
import { earliestDeadline } from './long-requests.js';
import { contended } from './run-failure.js';

const conflictsBeforeAllKeys = 5;
/** Only lost leaders, lost snapshots and nodes whose front holds nothing back cause so many. */
const maxConflicts = 20;
/** A run, its check and its upload take about this many times as long as the run alone. */
const leadShare = 1.3;

/** Locks can still be renewed. A request that has read one reserves it with its own footprint. */
const everything: Footprint = { seed: 0, hashes: new Float64Array(0), ranges: [['', '', anyButLocks]] };

export class ReservingWrites extends RoundWrites {
  override async commit(job: Job, done: Completion): Promise<Result | undefined> {
    const { chain } = done;
    if (!chain) return super.commit(job, done);
    const { pieces, ...sums } = chain;
    const count = pieces.length;
    const holder = await this.#reserve(job, job.readScope!.footprint);
    if (!holder) return undefined;
    assert(holder.footprints.has(job.readScope!.footprint), 'reservation: reads are checked before they are watched');
    job.enter('checking');
    const checked = await job.recheck!();
    if (!checked) return undefined;
    assert(checked.fromTime >= job.runTime, 'reservation: a run would commit before the time at which it has read');
    job.enter('uploading');
    if (!(await holder.upload(pieces, job.runTime))) return undefined;
    await holder.reachTime();
    const reference = { ...checked, reservation: holder.id, footprints: holder.footprints.size, pieces: count };
    return super.commit(job, { ...done, commit: { ...noWrites, ...sums, chain: reference } });
  }

  async retry<T>(job: Job, conflicts: number, once: () => Promise<T>): Promise<T> {
    if (conflicts >= maxConflicts) throw contended;
    const { replica } = this.executor;
    const { readScope } = job;
    const footprint =
      conflicts >= conflictsBeforeAllKeys && !readScope?.isReservedFirst ? everything : readScope?.footprint;
    const holder = footprint && (await this.#reserve(job, footprint));
    // A run that was cut short tells nothing of the time that the next one takes.
    if (!holder || !readScope || conflicts === 0 || readScope.isReservedFirst) return once();
    const leadMs = Math.ceil(leadShare * job.runMs) + 20;
    const commitTime = job.runTime + (replica.now() - job.runSince) + leadMs;
    if (holder.heldTime !== 0 || earliestDeadline(readScope, replica.store) <= commitTime)
      await holder.holdTime(leadMs);
    return once();
  }

  /** Undefined: the leader has not accepted the footprint. */
  async #reserve(job: Job, footprint: Footprint): Promise<Holder | undefined> {
    job.enter('reserving');
    if (!job.holder || job.holder.isLost) {
      job.holder?.end();
      job.holder = new Holder(this.executor, job.trace);
      await job.holder.take();
    }
    return (await job.holder.add(footprint)) ? job.holder : undefined;
  }
}
