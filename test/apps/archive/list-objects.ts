import { inLogOrder, objectsIn, type StoredObject } from '../../../src/apps/archive/names.js';
import type { Storage } from '../../../src/apps/archive/storage.js';

/** All bases and segments of an archive, in the order of the log. */
export async function listObjects(storage: Storage): Promise<StoredObject[]> {
  const objects: StoredObject[] = [];
  for await (const object of objectsIn(storage)) objects.push(object);
  return objects.sort(inLogOrder);
}
