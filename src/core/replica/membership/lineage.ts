/**
 * The id of a cluster that was restored or recovered says which cluster it comes from. So a member of the old cluster
 * can tell from any member of the new one, on any release, that its cluster has been replaced.
 *
 * ```
 *  0  6 B  random
 *  6  5 B  bytes 0 … 4 of the id of the cluster before
 * 11  5 B  bytes 6 … 10 of that id, which name the cluster before that one
 * ```
 *
 * All ids here are 32 hexadecimal digits. Two unrelated ids seem related with a probability of about 2^-39.
 */

import { toHex } from '../../../shared/base/bytes.js';
import type { Random } from '../../../shared/env/env.js';

const nameOf = (cluster: string): string => cluster.slice(0, 10);
const parentOf = (cluster: string): string => cluster.slice(12, 22);
const grandparentOf = (cluster: string): string => cluster.slice(22);

/** Generates the id for a cluster that is restored or recovered from `cluster`. */
export function successorId(cluster: string, random: Random): string {
  return toHex(random.bytes(6)) + nameOf(cluster) + parentOf(cluster);
}

/** Whether `cluster` was restored or recovered from `earlier`, directly or through one intermediate cluster. */
export function isSuccessorOf(cluster: string, earlier: string): boolean {
  return [parentOf(cluster), grandparentOf(cluster)].includes(nameOf(earlier));
}

/** Whether both clusters were restored or recovered from the same cluster. */
export function areSiblings(one: string, other: string): boolean {
  return parentOf(one) === parentOf(other);
}
