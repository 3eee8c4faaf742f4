/** Lets `compare` ignore the random tokens of a table's indexes. */
import { catalogKey, type Index, indexesIn, objectIn } from '../../client/tables/layout.js';
import { isCatalog, tableKeyOf } from '../../client/tables/open.js';
import type { Ask } from './collections.js';
import type { Args } from './source.js';

async function indexesAt(ask: Ask, name: string): Promise<readonly Index[] | undefined> {
  const text = await ask(['GET', catalogKey(name)]);
  const isKnown = typeof text === 'string' && isCatalog(text) && objectIn(text)!.format === 1;
  return isKnown ? indexesIn(name, text) : undefined;
}

const shapesOf = (indexes: readonly Index[]): string =>
  `${indexes.map(({ fields, unique, ready }) => JSON.stringify([fields, unique, ready])).sort()}`;

/** Of a table on both sides, leaves out catalogs with equal indexes, and the entries of tokens that are not shared. */
export async function comparableKeys(sides: readonly Ask[], keys: Args): Promise<Args> {
  const parsed = keys.map(tableKeyOf);
  const names = new Set(parsed.flatMap((key) => (key && key.kind !== 'record' ? key.name : [])));
  const read = async (name: string) => [name, await Promise.all(sides.map((ask) => indexesAt(ask, name)))] as const;
  const catalogs = new Map(await Promise.all([...names].map(read)));
  return keys.filter((_, at) => {
    const key = parsed[at];
    const [source, copy] = (key && catalogs.get(key.name)) ?? [];
    if (!key || key.kind === 'record' || !source || !copy) return true;
    if (key.kind === 'catalog') return shapesOf(source) !== shapesOf(copy);
    return [source, copy].every((indexes) => indexes.some(({ token }) => key.rest.startsWith(`${token}/`)));
  });
}
