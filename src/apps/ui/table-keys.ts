/** Tells the Keys view which keys belong to a table. It must not write those, because that would bypass the indexes. */
import { catalogKey } from '../../client/tables/layout.js';
import { isCatalog, tableKeyOf } from '../../client/tables/open.js';
import type { Bytes, Owner } from './api.js';
import type { Link } from './link.js';
import { hasReplyCode } from './problem.js';

export async function ownerOf(link: Link, key: Bytes): Promise<Owner | undefined> {
  const parsed = tableKeyOf(key);
  if (!parsed) return undefined;
  const owner = { table: parsed.name, id: parsed.kind === 'record' ? parsed.rest : undefined };
  try {
    const [text] = await link.read<(Bytes | null)[]>('MGET', catalogKey(parsed.name));
    return isCatalog(text ?? undefined) ? { ...owner, isCertain: true } : undefined;
  } catch (error) {
    if (hasReplyCode(error, 'denied')) return { ...owner, isCertain: false };
    if (hasReplyCode(error, 'too-large')) return undefined;
    throw error;
  }
}

/** Reads each catalog once. */
export async function ownersOf(link: Link, keys: readonly Bytes[]): Promise<Owner[]> {
  const names = new Set(keys.flatMap((key) => tableKeyOf(key)?.name ?? []));
  const owners = await Promise.all([...names].map((name) => ownerOf(link, catalogKey(name))));
  return owners.filter((owner) => owner !== undefined);
}
