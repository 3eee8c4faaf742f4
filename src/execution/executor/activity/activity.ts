/**
 * Records the execution time, hits and misses of requests from this node's clients. A request is timed where it runs:
 * in a read, on a thread, or in the leader's round, whose results bring the cost back. So the figures belong to the
 * node that the client has asked, and include neither the commit nor the wait of a blocked client.
 *
 * Caveat: an execution on the node's thread that was rolled back, because it was too long or met a reservation, does
 * not count.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { spikeMs } from '../../../core/replica/metrics/meters.js';
import type { Denial } from '../../../shared/protocol/permissions.js';
import type { Client } from '../client.js';
import { type Call, type Cost, partsOf } from '../request.js';
import { SlowLog } from './slow-log.js';
import { commandOf, type LongReport, type Trace } from './trace.js';

/** Long requests that finish faster than this are logged only at debug level, as there may be hundreds a second. */
const minInfoLogMs = 1_000;

export type DenialContext = 'toplevel' | 'multi' | 'lua';

export interface Denials {
  add(client: Client, denial: Denial, context: DenialContext): void;
}

function contextOf({ program }: Call): DenialContext {
  if (partsOf(program).some((part) => 'source' in part)) return 'lua';
  return program.kind === 'exec' || program.kind === 'replay' ? 'multi' : 'toplevel';
}

export class Activity {
  readonly slowLog = new SlowLog();
  /** The call count and total execution time of each command. */
  readonly times = new Map<string, { calls: number; micros: number }>();
  /** The long requests in progress, oldest first. */
  readonly longRequests = new Set<Trace>();
  readonly #replica: ReplicaApi;
  readonly #denials: Denials;

  constructor(replica: ReplicaApi, denials: Denials) {
    this.#denials = denials;
    this.#replica = replica;
  }

  /** Records the cost of a call that has been answered. */
  recordCall(client: Client, call: Call, cost: Cost | undefined): void {
    if (!cost) return;
    if (cost.denial) this.#denials.add(client, cost.denial, contextOf(call));
    const { meters, env } = this.#replica;
    const { micros } = cost;
    meters.hits += cost.hits;
    meters.misses += cost.misses;
    this.#addTime(commandOf(call), micros);
    if (micros >= 1_000 * spikeMs) meters.recordSpike('command', micros / 1_000);
    if (!this.slowLog.isSlow(micros)) return;
    meters.slowRequests++;
    this.slowLog.add(client, call, micros, env.clock.wall());
  }

  #addTime(command: string, micros: number): void {
    const time = this.times.get(command);
    if (time) {
      time.calls++;
      time.micros += micros;
    } else this.times.set(command, { calls: 1, micros });
  }

  beginLong(trace: Trace): void {
    this.longRequests.add(trace);
  }

  /** Records the end of a long request, even if it failed or was killed. */
  endLong(trace: Trace): void {
    if (!this.longRequests.delete(trace)) return;
    const { meters } = this.#replica;
    const { client, call, run, wait, reservation, touched } = trace;
    this.recordCall(client, call, { hits: 0, misses: 0, ...touched, micros: Math.round(1_000 * run.ms) });
    meters.longRuns.add(run.ms);
    meters.longWaits.add(wait.ms);
    if (reservation.ms > 0) meters.reservations.add(reservation.ms);
    this.#log(trace.report());
  }

  #log(report: LongReport): void {
    const { user, remote, command, digest, keys, runningMs, waitingMs, reservedMs } = report;
    const text =
      `long request of user ${user} at ${remote}: ${command}${digest && ` ${digest}`}, keys: ${keys}; ` +
      `ran ${runningMs} ms, waited ${waitingMs} ms, held a reservation for ${reservedMs} ms`;
    const isNotable = runningMs + waitingMs >= minInfoLogMs || reservedMs >= spikeMs;
    this.#replica.options.log(isNotable ? 'info' : 'debug', text, { event: 'request.long', ...report });
  }
}
