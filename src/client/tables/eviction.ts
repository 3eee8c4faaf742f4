/** Keeps a table out of a cache, where eviction would delete its records and entries one by one. */
import { storedKey } from '../../shared/protocol/databases.js';
import type { Core } from '../core/core.js';
import { DistributedError } from '../core/errors.js';
import { perClient } from '../core/per-client.js';

/** Concurrent checks of one client share a request. */
const requestOf = perClient((): { running?: Promise<string[]> | undefined } => ({}));

async function cachePrefixes(core: Core): Promise<string[]> {
  // A user may be denied STATUS. Any other failure also meets the write, which reports it.
  const status = await core.read(['STATUS'], { isUpkeep: true }).catch(() => ({}));
  requestOf(core).running = undefined;
  return (status as { caches?: Buffer[] }).caches?.map((prefix) => atob(`${prefix}`)) ?? [];
}

export async function refuseIfEvictable(core: Core, name: string): Promise<void> {
  const request = requestOf(core);
  request.running ??= cachePrefixes(core);
  const root = storedKey(core.database, Buffer.from(`${name}#`).toString('latin1'));
  if (!(await request.running).some((prefix) => root.startsWith(prefix) || prefix.startsWith(root))) return;
  throw new DistributedError(
    'unsupported',
    `the table ${name} is under the prefix of a cache, where eviction would delete its records; ` +
      'give it another name, or see "distributed cache list" and remove that cache',
  );
}
