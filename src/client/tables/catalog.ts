/** Reads or creates a table's catalog once for all concurrent writes, which would otherwise each need a transaction. */
import type { Target } from '../db/keys.js';
import type { Access, Catalog } from './access.js';
import { catalogKey, catalogText } from './layout.js';

/** By client and table name. */
const renewals = new WeakMap<Target, Map<string, Promise<unknown>>>();

/** Resolves with whether the client now knows another catalog than `used`. A transaction reports what has failed. */
export async function renewCatalog(access: Access, used: Catalog | undefined): Promise<boolean> {
  if (access.guess !== used) return true;
  const { name } = access.table;
  const running = renewals.get(access.target) ?? new Map<string, Promise<unknown>>();
  renewals.set(access.target, running);
  if (!running.has(name)) {
    // Many calls share this request, so it takes neither the signal nor the deadline of any of them.
    const shared = access.anew(() => undefined);
    const end = () => running.delete(name);
    running.set(name, (used ? shared.catalog() : create(shared)).then(end, end));
  }
  await access.inTime(running.get(name)!);
  return access.guess !== used;
}

/** No table writes a record without a catalog. So the table is still empty if the catalog is still missing. */
async function create(access: Access): Promise<unknown> {
  const key = catalogKey(access.table.name);
  if (await access.isEmpty())
    await access.target.write(['ATOMIC', 'IFREV', key, '0', 'SET', key, catalogText(access.withDeclared([], true))]);
  return access.catalog();
}
