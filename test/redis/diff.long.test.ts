/** The part of `node tools/redis-diff.mjs` that the tests can afford: one case of each large family, and geo. */
import { expect, it } from 'vitest';
import { run } from './diff.js';
import { largeFamilies } from './generators/large.js';

it('random commands with large data get the same replies as from redis-server', async () => {
  // This seed reaches every size with a single collection of the largest. Changed generators may need another.
  const { differences, sizes } = await run({ names: Object.keys(largeFamilies), commands: 150, seed: 13_854 });
  expect(differences).toBe(0);
  expect(Object.keys(sizes).filter((kind) => sizes[kind]!.all === 0)).toEqual([]);
  for (const kind of ['argument above 1 MiB', 'reply above 1 MiB', 'trim of over 2,000 elements'])
    expect(Math.min(sizes[kind]!.multi, sizes[kind]!.script), `${kind}, in MULTI and in scripts`).toBeGreaterThan(0);
});

it.each([
  'geo',
  'dumps',
  'pipelines',
])('random commands of %s get the same replies as from redis-server', async (name) => {
  expect((await run({ names: [name], commands: 3_000, seed: 1 })).differences).toBe(0);
});
