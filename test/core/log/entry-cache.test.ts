import { expect, it } from 'vitest';
import { EntryCache } from '../../../src/core/log/segments/entry-cache.js';
import type { Entry } from '../../../src/core/raft/types.js';
import { fake } from '../../support/fake.js';

it('the entry cache counts the per-entry overhead of small entries', () => {
  const [cache, limitBytes, last] = [new EntryCache(0), 1024 ** 2, 20_000];
  for (let index = 1; index <= last; index++) {
    cache.put(fake<Entry>({ index, bytes: new Uint8Array(64) }));
    cache.evict(limitBytes, index);
  }
  // One entry was measured at 650 bytes of the process's memory.
  expect((last - cache.first + 1) * 650).toBeLessThanOrEqual(limitBytes);
  expect(last - cache.first).toBeGreaterThan(1_000);
});
