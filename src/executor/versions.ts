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
 * Returns an error if the active data version lacks one of the call's commands, because the leader does not check names
 * again. Commands called from scripts are not checked here.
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

/** Keep this wording: released clients use the prefix to distinguish this error from a script's own. */
const unsupportedPrefix = 'ERR unsupported a member of the cluster runs an older program or is down; this request';

/** Waits for a data version. After the request timeout, rejects with a Failure whose text begins with `subject`. */
export async function awaitVersion(
  { replica, reservations }: Dependencies,
  version: number,
  subject = unsupportedPrefix,
): Promise<void> {
  const { versions, conditions, options } = replica;
  await conditions.until(() => versions.active >= version || reservations.isStopped, options.requestTimeoutMs);
  if (versions.active >= version) return;
  if (reservations.isStopped) throw refusedFor('stopping');
  const obstacle = versions.obstacleTo(version);
  if (obstacle === undefined || versions.isCatchingUp) throw refusedFor('no-leader');
  throw new Failure(`${subject} needs data version ${version}, so nothing was done: ${obstacle}`);
}
