/**
 * The id of a cluster that was restored or recovered says which cluster it comes from. So every member, also one that
 * joins later or runs an earlier release, shows an old member that its cluster has been succeeded.
 *
 * ```
 *  0  6 B  random
 *  6  5 B  bytes 0 … 4 of the id of the cluster before
 * 11  5 B  bytes 6 … 10 of that id, which name the cluster before that one
 * ```
 *
 * All ids here are 32 hexadecimal digits. Two unrelated ids seem related with a probability of about 2^-39.
 */

import { toHex } from '../../base/bytes.js';
import type { Random } from '../../env/env.js';

const nameOf = (cluster: string): string => cluster.slice(0, 10);
const parentOf = (cluster: string): string => cluster.slice(12, 22);
const grandparentOf = (cluster: string): string => cluster.slice(22);

/** A new id for a cluster that is made of the data of `cluster`. */
export function successorId(cluster: string, random: Random): string {
  return toHex(random.bytes(6)) + nameOf(cluster) + parentOf(cluster);
}

/** Whether `cluster` was made of the data of `earlier`, directly or through one cluster in between. */
export function isSuccessorOf(cluster: string, earlier: string): boolean {
  return [parentOf(cluster), grandparentOf(cluster)].includes(nameOf(earlier));
}

/** Whether both clusters were restored or recovered from the same cluster. */
export function areSiblings(one: string, other: string): boolean {
  return parentOf(one) === parentOf(other);
}
