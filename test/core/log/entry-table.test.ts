import { expect, it } from 'vitest';
import { EntryTable } from '../../../src/core/log/segments/entry-table.js';

it('the entry table stays correct as appends and trims cross page boundaries', () => {
  const table = new EntryTable();
  table.reset(2 ** 33, 1);
  const segmentOf = (index: number): number => index - 2 ** 33;
  for (const [added, dropped] of [
    [5_000, 1],
    [0, 1_023],
    [120, 4_096],
    [3_000, 2_999],
    [1, 0],
  ] as const) {
    for (let i = 0; i < added; i++) {
      const index = table.last + 1;
      table.put(index, index, 1);
      table.put(index + 1, index, 2);
      table.put(index, index, index % 999);
      table.place(index, segmentOf(index), index % 777);
    }
    table.dropTo(table.base + dropped);
    expect(table.term(table.base)).toBe(table.base);
    for (let index = table.last; index > table.base; index -= 31) {
      expect(table.location(index)).toEqual({ segment: segmentOf(index), offset: index % 777, length: index % 999 });
      expect([table.term(index), table.lastIn(segmentOf(index))]).toEqual([index, index]);
    }
  }
});
