import { expect, it } from 'vitest';
import { Duplicates } from '../../../src/client/tables/load/duplicates.js';

it('duplicates come once in each round, after their owners, in bounded batches', () => {
  const waiting = new Duplicates(new Map());
  const add = (id: string, owner: string, kiB: number) =>
    waiting.set({ write: { id, text: 'x'.repeat(kiB * 1024) }, owners: [owner] });
  const round = () => [...waiting.batches()].map((batch) => batch.map(({ id }) => `${id}`).join(''));
  for (const [id, owner] of ['ab', 'bc', 'ca', 'dz', 'ez', 'fz']) add(id!, owner!, 40);
  expect(round()).toEqual(['cba', 'de', 'f']);
  for (const id of 'ffz') waiting.delete(id);
  add('c', 'a', 4096);
  expect([waiting.size, round()]).toEqual([5, ['c', 'ba', 'de']]);
  expect([...waiting.values()]).toHaveLength(5);
});
