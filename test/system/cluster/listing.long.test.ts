import { expect, it } from 'vitest';
import { listBesideWrites } from './listing.js';

it('twenty clients each page through all keys while others overwrite them', async () => {
  const { passes } = await listBesideWrites({ keys: 100_000, seconds: 1, minPasses: 1 });
  // The last page is empty.
  expect(new Set(passes)).toEqual(new Set([101]));
});
