/** Warns of a table under the prefix of a cache, where eviction deletes records and entries one by one. */

import { storedKey } from '../../protocol/databases.js';
import type { Core } from '../core/core.js';
import { perClient } from '../core/per-client.js';

/** Limits the checks, because a program may have a table for each tenant. */
const maxTables = 1_000;
/** For each client, the checked tables, and whether it has warned of them. */
const checkedTablesOf = perClient(() => new Map<string, boolean>());

/** Checks each table once, or with `isFresh` until it has warned. It never rejects. */
export async function warnIfEvictable(core: Core, name: string, isFresh = false): Promise<void> {
  const checked = checkedTablesOf(core);
  if (checked.has(name) ? !isFresh : checked.size >= maxTables) return;
  checked.set(name, checked.get(name) ?? false);
  const status = await core.read(['STATUS'], { isUpkeep: true }).catch(() => ({}));
  const root = storedKey(core.database, Buffer.from(`${name}#`).toString('latin1'));
  const prefixes = (status as { caches?: Buffer[] }).caches?.map((prefix) => atob(`${prefix}`));
  if (checked.get(name) || !prefixes?.some((prefix) => root.startsWith(prefix) || prefix.startsWith(root))) return;
  checked.set(name, true);
  core.warn(
    `the table ${name} is under the prefix of a cache, so eviction can delete its records and break its indexes; ` +
      'give it another name, or see "distributed cache list" and remove that cache',
  );
}
