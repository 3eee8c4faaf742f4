/**
 * How an import states when a collection or a hash field expires.
 *
 * A TTL counts from the execution of its command, so it would grow while the command waits behind the rest of its
 * batch. An absolute date avoids that, but the leader interprets it by its own clock, so dates are adjusted by that
 * clock's offset.
 */
import type { Engine } from '../../client/core/engine.js';
import { type DistributedError, replyOf } from '../../client/core/errors.js';
import { CliError } from '../terminal/report.js';

/** Converts an expiry date, by this machine's clock, to a command's PX or PXAT option. */
export type Expiry = (dateMs: number) => readonly [unit: 'PX' | 'PXAT', time: string];

export const asTtl: Expiry = (dateMs) => ['PX', `${Math.max(0, dateMs - Date.now())}`];

/** Measures the offset of the leader's clock. Without permission to run the script, falls back to relative TTLs. */
export async function expiryAtLeader(engine: Pick<Engine, 'write'>): Promise<Expiry> {
  const requestedAtMs = Date.now();
  // A script runs on the leader, whereas a plain TIME shows the clock of the connected node.
  const time = await engine.write(['EVAL', "return redis.call('TIME')", '0']).catch((error: DistributedError) => {
    if (!replyOf(error)) throw new CliError(error.message);
  });
  if (!Array.isArray(time)) return asTtl;
  const leaderMs = Number(time[0]) * 1_000 + Math.floor(Number(time[1]) / 1_000);
  // Use the smallest offset consistent with the round trip, so that it is 0 if the clocks are synchronized.
  const offsetMs = leaderMs - Math.min(Math.max(leaderMs, requestedAtMs), Date.now());
  return (dateMs) => ['PXAT', `${Math.max(1, dateMs + offsetMs)}`];
}
