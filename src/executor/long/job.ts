/** A long request on the node that was asked, and the states through which it goes. */

import { assert } from '../../assert/assert.js';
import type { Sequenced } from '../../store/store.js';
import type { Trace } from '../activity/trace.js';
import type { Client } from '../client.js';
import type { LongRequest, Rechecked } from '../request.js';
import type { ReadScope } from './attempt.js';
import type { Holder } from './holder.js';

/** What may follow each state. A conflict leads back to `reserving` or `running`, and a failure ends any state. */
const successors = {
  /** For admission to a thread. */
  waiting: ['running'],
  running: ['running', 'reserving', 'committing', 'publishing'],
  reserving: ['reserving', 'running', 'checking'],
  /** Its thread repeats its reads, on a state that the leader watches. */
  checking: ['reserving', 'running', 'uploading'],
  uploading: ['reserving', 'committing'],
  committing: ['reserving', 'running', 'publishing'],
  /** It has its result, and sends its messages. */
  publishing: [],
} as const;
export type JobState = keyof typeof successors;

export class Job {
  state: JobState = 'waiting';
  /** With the answers that its runs have asked for. */
  request: LongRequest;
  readonly client: Client;
  readonly sequenced: Sequenced | undefined;
  readonly trace: Trace;
  /** The same for each run, so that each run makes the same server calls. */
  readonly seed: number;
  /** When it came here (a bulk request: got its thread), and when its last run began: ms of the monotonic clock. */
  since: number;
  runSince: number;
  /** The log time of that run, and how long it took, ms. */
  runTime = 0;
  runMs = 0;
  /** The last entry of the state that it has read. */
  runIndex = 0;
  /** Of the last run that has written. */
  readScope: ReadScope | undefined;
  /** Its reservation, which ends with it. */
  holder: Holder | undefined;
  /** Checks the reads of a run whose result is a chain, on the present state. Undefined: a conflict. */
  recheck: (() => Promise<Rechecked | undefined>) | undefined;

  constructor(request: LongRequest, trace: Trace, seed: number, now: number) {
    this.request = request;
    this.client = trace.client;
    this.sequenced = trace.call.sequenced;
    this.trace = trace;
    this.seed = seed;
    this.since = this.runSince = now;
  }

  /** Ends its reservation. One that waits for a thread must have none, or the two would wait for each other. */
  release(): void {
    this.holder?.end();
    this.holder = undefined;
  }

  enter(state: JobState): void {
    assert((successors[this.state] as readonly JobState[]).includes(state), 'long request: a state is skipped');
    this.state = state;
  }
}
