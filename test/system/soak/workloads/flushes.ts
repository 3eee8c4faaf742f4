/** A second database that is filled and flushed. Its keys have the names of keys that must stay in database 0. */
import { connect } from '../../../../src/client/client.js';
import { pick, type Workload } from '../task.js';

const fill = "for i = 1, ARGV[1] do redis.call('HSET', 'kept/' .. i, 'field', i) end";

export const start: Workload = async (task) => {
  const db = connect(task.scene.addresses, { database: 1, timeoutMs: 60_000 });
  task.every(4_000, async () => {
    await db.command('FLUSHDB');
    const left = await db.command('DBSIZE');
    task.expect('a flush leaves nothing', left === 0, left);
    // The largest size makes long requests of the script and the next flush.
    const size = pick([50, 200, 3_000]);
    await db.command('EVAL', fill, 0, size);
    const found = await db.command('DBSIZE');
    task.expect('the database has exactly its own keys', found === size, { size, found });
  });
  return { stop: () => db.close() };
};
