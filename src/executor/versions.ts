/** Requests that need a later data version than the cluster has, as during an upgrade. */

import { Failure } from '../commands/replies/reply.js';
import { commandNamed } from '../commands/table/lookup.js';
import type { ReplicaApi } from '../replica/api.js';
import type { Versions } from '../replica/membership/versions.js';
import { refusedFor } from './errors.js';
import type { Reservations } from './long/reservations.js';
import { type Call, partsOf } from './request.js';

interface Dependencies {
  readonly replica: ReplicaApi;
  readonly reservations: Reservations;
}

/**
 * Why a call cannot go to a leader at the active data version; undefined: it can. A leader trusts the node that was
 * asked to have checked each name. A script gets its leader's own error.
 */
export function refusalAt(versions: Versions, { program }: Call): Failure | undefined {
  for (const part of partsOf(program)) {
    const args = 'source' in part ? [part.isFunction ? 'fcall' : 'eval'] : part;
    const { dataVersion, isNewerForm } = commandNamed(args[0]!)!;
    if (dataVersion <= versions.active || isNewerForm?.(args) === false) continue;
    const cause = `this ${args[0]!.toUpperCase()} needs data version ${dataVersion}`;
    const remedy = versions.holdBelow(dataVersion) ?? 'upgrade all members first';
    return new Failure(`ERR unsupported ${cause}; nothing was done, ${remedy}`);
  }
  return undefined;
}

/** Released clients tell this error from a script's own by its beginning. */
const unsupported = 'ERR unsupported a member of the cluster runs an older program or is down; this request';

/** Waits for a version until the request timeout. Then rejects with a Failure that begins with `subject`. */
export async function awaitVersion(
  { replica, reservations }: Dependencies,
  version: number,
  subject = unsupported,
): Promise<void> {
  const { versions, conditions, options } = replica;
  await conditions.until(() => versions.active >= version || reservations.isStopped, options.requestTimeoutMs);
  if (versions.active >= version) return;
  if (reservations.isStopped) throw refusedFor('stopping');
  const obstacle = versions.obstacleTo(version);
  if (obstacle === undefined || versions.isCatchingUp) throw refusedFor('no-leader');
  throw new Failure(`${subject} needs data version ${version}, so nothing was done: ${obstacle}`);
}
