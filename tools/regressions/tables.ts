/** Applications of tables. */
import { defineTable, unchecked } from '../../src/client/client.js';
import type { Application } from './cell.js';

const Posts = defineTable('posts', {
  schema: unchecked<{ id: string; rank: number; text: string }>(),
  indexes: { byRank: ['rank'] },
});

/** A call lists all records through an index. */
export const listing =
  (records: number, recordBytes: number): Application =>
  async ({ db, wrong }) => {
    const posts = db().table(Posts);
    for (let rank = 0; rank < records; rank++)
      await posts.insert({ id: `${rank}`, rank, text: 'x'.repeat(recordBytes) });
    return async () => {
      let count = 0;
      for await (const { rank } of posts.list('byRank')) if (rank !== count++) wrong('a listing is out of order');
      if (count !== records) wrong(`a listing has ${count} of ${records} records`);
    };
  };
