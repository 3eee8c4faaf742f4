/** WAIT and WAITAOF. Every acknowledged write is on the disks of a majority, so there is nothing to wait for. */

import { notInteger } from './arguments.js';
import { CodedFailure, Failure, type Reply } from './replies/reply.js';
import { integerIn } from './table/lookup.js';

/** The replica count that WAIT reports: a majority of the voters, minus one for the primary. */
export const acknowledgingReplicas = (voters: number): number => Math.floor(voters / 2);

export function wait(args: readonly string[], replicas: number): Reply {
  const [, wantedReplicas, timeout] = args.map(integerIn);
  if (wantedReplicas === undefined) return notInteger;
  if (timeout === undefined) return new CodedFailure('not-an-integer', 'ERR timeout is not an integer or out of range');
  if (timeout < 0) return new Failure('ERR timeout is negative');
  return replicas;
}

/** Implements WAITAOF. One member of the majority is reported as the local disk, and the rest as replicas. */
export function waitForDisks(args: readonly string[], replicas: number): Reply {
  const [, wantedLocal, wantedReplicas = -1] = args.map(integerIn);
  if (wantedLocal === undefined) return notInteger;
  if (wantedLocal !== 0 && wantedLocal !== 1)
    return new Failure('ERR value is out of range, value must between 0 and 1');
  if (wantedReplicas < 0) return new Failure('ERR value is out of range, must be positive');
  const replicaCount = wait(args.slice(1), replicas);
  return replicaCount instanceof Failure ? replicaCount : [1, replicaCount];
}
