/** Reading and deleting a stream's entries without a consumer group, as for dead letters. */
import { expect, it } from 'vitest';
import { collect } from '../coordination/support.js';
import { together } from '../transactions/support.js';
import { onOneNode } from './support.js';

it('xrange pages in both directions, and xdel and xlen count entries', () =>
  onOneNode(async ({ db }) => {
    const space = db.space<number>('app/');
    const [a, b, c] = await together(3, async (n) => ({ id: await space.xadd('s', { n }), fields: { n } }));
    expect(await space.xrange('s')).toEqual([a, b, c]);
    expect(await space.xrange('s', { after: a!.id, limit: 1 })).toEqual([b]);
    expect(await space.xrange('s', { after: c!.id, reverse: true })).toEqual([b, a]);
    expect([await space.xrange('s', { limit: 0 }), await space.xrange('none')]).toEqual([[], []]);
    const seen = await db.transaction(async ({ json }) => [
      await json.xdel('app/s', [b!.id, '1-0']),
      await json.xrange('app/s'),
    ]);
    expect([...seen, await space.xdel('s', []), await space.xlen('s')]).toEqual([1, [a, c], 0, 2]);
  }));

it('a dead letter that is put back and fails again names its new source', () =>
  onOneNode(async ({ db, warnings }, cluster) => {
    const space = db.space<string>('app/');
    collect(space.consume('s', { group: 'g', claimAfterMs: 200, deadLetter: { key: 'dead', maxDeliveries: 1 } }));
    for (let round = 0, fields: Record<string, string> = { a: 'b' }; round < 2; round++) {
      const sourceId = await space.xadd('s', fields);
      await cluster.sleep(2_000);
      ({ fields } = (await space.xrange('dead'))[round]!);
      expect(fields).toEqual({ a: 'b', sourceId });
    }
    expect(warnings).toEqual([expect.stringContaining('moved to "app/dead"')]);
  }));

it("a group's lag omits the entries that were trimmed before it had read them", () =>
  onOneNode(async ({ db }) => {
    const lag = async () => (await db.command<{ lag: number }[]>('XINFO', 'GROUPS', 's'))[0]!.lag;
    const read = (count: number) => db.command('XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', count, 'STREAMS', 's', '>');
    for (let n = 0; n < 10; n++) await db.xadd('s', { n: `${n}` });
    await db.command('XGROUP', 'CREATE', 's', 'g', 0);
    await read(2);
    await db.command('XTRIM', 's', 'MAXLEN', 3);
    expect(await lag()).toBe(3);
    await read(10);
    expect(await lag()).toBe(0);
    await db.xadd('s', { n: 'more' });
    expect(await lag()).toBe(1);
  }));
