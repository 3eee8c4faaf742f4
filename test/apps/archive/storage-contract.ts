/** What every storage must do. */
import { randomBytes } from 'node:crypto';
import { expect, it } from 'vitest';
import type { Body, Storage } from '../../../src/apps/archive/storage.js';

export async function all<T>(items: AsyncIterable<T> | Iterable<T>): Promise<T[]> {
  const found: T[] = [];
  for await (const item of items) found.push(item);
  return found;
}

export const bytesOf = async (body: Body): Promise<Buffer> => Buffer.concat(await all(body));

/** `open` returns an empty storage. `largeBytes`: a size that takes the storage's path for large objects. */
export function storageContract(open: () => Promise<Storage>, largeBytes: number): void {
  it('lists by prefix, with sizes', async () => {
    const storage = await open();
    expect(await all(storage.list(''))).toEqual([]);
    const keys = ['a-1', 'a/b/1', 'a/c', 'ab', 'b/2030-01-31T14.04Z x&y+<é>%20.gz'];
    for (const key of keys.toReversed()) await storage.put(key, [Buffer.from(key)]);
    const listed = async (prefix: string) => (await all(storage.list(prefix))).sort((a, b) => (a.key < b.key ? -1 : 1));
    expect(await listed('')).toEqual(keys.map((key) => ({ key, bytes: Buffer.byteLength(key) })));
    for (const prefix of ['a', 'a/', 'a/b', 'b/2030', 'c/'])
      expect((await listed(prefix)).map(({ key }) => key)).toEqual(keys.filter((k) => k.startsWith(prefix)));
    for (const key of keys) expect(`${await bytesOf(storage.get(key))}`).toBe(key);
  });

  it.each([
    0,
    1,
    largeBytes,
  ])('round-trips an object of %i bytes, also when it overwrites an existing object', async (size) => {
    const [storage, bytes] = [await open(), randomBytes(size)];
    await storage.put('c/object', [Buffer.from('former')]);
    await storage.put('c/object', [bytes.subarray(0, 1000), bytes.subarray(1000)]);
    expect((await bytesOf(storage.get('c/object'))).equals(bytes)).toBe(true);
  });

  it.each([10, largeBytes])('stores no object if the body fails after %i bytes', async (size) => {
    const [storage, failure] = [await open(), new Error('the node has gone')];
    async function* body(): AsyncGenerator<Uint8Array> {
      yield randomBytes(size);
      expect(await all(storage.list(''))).toEqual([]);
      throw failure;
    }
    await expect(storage.put('c/object', body())).rejects.toBe(failure);
    expect(await all(storage.list(''))).toEqual([]);
  });

  it('deletes an object idempotently, and names it in the error of a later read', async () => {
    const storage = await open();
    for (const key of ['c/1', 'c/10']) await storage.put(key, [Buffer.from('x')]);
    await storage.delete('c/1');
    await storage.delete('c/1');
    expect(await all(storage.list(''))).toEqual([{ key: 'c/10', bytes: 1 }]);
    await expect(bytesOf(storage.get('c/1'))).rejects.toThrow(`cannot read ${storage.name}/c/1: `);
  });
}
