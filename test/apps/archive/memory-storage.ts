import type { Body, Storage } from '../../../src/apps/archive/storage.js';

export class MemoryStorage implements Storage {
  readonly name = 'archive';
  readonly objects: Map<string, Buffer>;

  constructor(...others: readonly MemoryStorage[]) {
    this.objects = new Map(others.flatMap(({ objects }) => [...objects]));
  }

  async *list(prefix: string) {
    for (const [key, { length }] of this.objects) if (key.startsWith(prefix)) yield { key, bytes: length };
  }

  async *get(key: string) {
    yield this.objects.get(key)!;
  }

  async put(key: string, body: Body): Promise<void> {
    const pieces: Uint8Array[] = [];
    for await (const piece of body) pieces.push(piece);
    this.objects.set(key, Buffer.concat(pieces));
  }

  async delete(key: string): Promise<void> {
    this.objects.delete(key);
  }
}
