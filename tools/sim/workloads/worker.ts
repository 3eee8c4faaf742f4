/**
 * A client of a workload. It sends bursts of commands on one connection, with pauses in between, and moves to another
 * node when the connection breaks.
 */

import type { Protocol, SimClient } from '../../../src/testing/sim/client.js';
import type { SimNode } from '../../../src/testing/sim/cluster.js';
import type { SeededRandom } from '../../../src/testing/sim/random.js';
import type { Stage } from '../stage.js';

interface Counts {
  acknowledged: number;
  refused: number;
  unknown: number;
}

/** The state that all workloads share. */
export interface WorkloadContext {
  readonly stage: Stage;
  readonly random: SeededRandom;
  readonly restMs: number;
  readonly counts: Counts;
  /** Whether the clients must stop. */
  over: boolean;
  /** The number of clients that have not stopped. */
  active: number;
}

/** Reads from the cluster after the faults have ended. */
export interface FinalReader {
  ask(node: SimNode, lines: readonly string[]): Promise<(string | undefined)[]>;
  read(keys: readonly string[]): Promise<Map<string, string | null>>;
}

/** The errors of RESP that faults and upgrades explain. */
export const refusal = /^ERR (CLUSTERDOWN|TRYAGAIN|MISCONF|.*older program)/;

/** Replies after which a sequenced command is sent again: this attempt had no effect, or its outcome is unknown. */
export const retryableReply = /^(UNKNOWN |ERR (no-leader|timeout|stopping|busy|lost|disk-full) )/;

/** The outcome of a command: unknown after `UNKNOWN` or without a reply; refused, without any effect, after `ERR`. */
export function outcomeOf(reply: string | undefined): 'acknowledged' | 'refused' | 'unknown' {
  if (reply === undefined || reply.startsWith('UNKNOWN')) return 'unknown';
  return reply.startsWith('ERR') ? 'refused' : 'acknowledged';
}

/**
 * Starts a client: calls `burst` again and again, with an open connection. `burst` calls `done` at its end. Only nodes
 * with the kernel speak RESP and know the commands of Redis.
 */
export function startWorker(
  context: WorkloadContext,
  burst: (client: SimClient, done: () => void) => void,
  protocol: Protocol = 'line',
  restMs = context.restMs,
  needsKernel = protocol === 'resp',
): void {
  const { stage, random } = context;
  const nodes = stage.nodes.filter(({ store }) => !needsKernel || store !== 'js');
  if (nodes.length === 0) return;
  const { timers } = stage.cluster.clients;
  let client: SimClient | undefined;
  context.active++;
  const next = (): void => {
    if (context.over) {
      client?.close();
      context.active--;
      return;
    }
    if (!client || client.closed || random.chance(0.02)) {
      client?.close();
      client = stage.cluster.client(random.pick(nodes), protocol);
    }
    burst(client, () => timers.after(random.between(0, 2 * restMs), next));
  };
  timers.after(random.between(0, restMs), next);
}

/** Returns a function that calls `done` when it has been called `count` times. */
export function countdown(count: number, done: () => void): () => void {
  let left = count;
  return () => {
    if (--left === 0) done();
  };
}

/** Counts a reply by its outcome, and returns the outcome. */
export function countReply(counts: Counts, reply: string | undefined): 'acknowledged' | 'refused' | 'unknown' {
  const outcome = outcomeOf(reply);
  counts[outcome]++;
  return outcome;
}

/** The text of a string reply; null for `(nil)`; undefined for any other reply. */
export function textOf(reply: string | undefined): string | null | undefined {
  if (reply === '(nil)') return null;
  return reply?.startsWith('"') ? (JSON.parse(reply) as string) : undefined;
}
