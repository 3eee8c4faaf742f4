/** The log across histories, and what the CLI and the web page do with a node that lacks the newer verbs. */
import { expect, it } from 'vitest';
import { DistributedError } from '../../../src/client/core/errors.js';
import { prefixRange } from '../../../src/client/db/keys.js';
import { type Cursor, logPages, partsOf } from '../../../src/client/history/log.js';
import { type Read, resolveMoment } from '../../../src/client/history/pages.js';
import { RevertPlan, revertCommand } from '../../../src/client/history/plan.js';
import { redis } from '../coordination/support.js';
import { all, manyKeys, manyOf, readerOf, withHistory, write } from './support.js';

const everything = { database: 0, prefix: Buffer.alloc(0) };

async function keysInLog(read: Read, start?: Cursor): Promise<string[]> {
  const pages = await all(logPages(read, (await partsOf(read, everything, undefined)).parts, start));
  return pages.flatMap(({ changes }) => changes.map(({ key }) => `${key}`));
}

it('has each change once and in order, whichever histories have it, and continues at a cursor', () =>
  withHistory(async (db, cluster) => {
    await db.set('p/early', '1');
    await db.history.add('', { except: ['x/'] });
    await db.history.add('x/kept/');
    const revision = await write(db, { ...manyOf('1'), a: '1', 'x/kept/a': '1', 'x/no': '1', z: '1' });
    await db.set('b', '1');
    const expected = ['p/early', 'a', ...manyKeys, 'x/kept/a', 'z', 'b'];
    expect(await keysInLog(readerOf(cluster).read)).toEqual(expected);
    expect(await keysInLog(readerOf(cluster).read, { revision, key: Buffer.from(manyKeys.at(-1)!) })).toEqual(
      expected.slice(-3),
    );
  }));

it('yields after one request for each history, and never holds more than a page, also of one revision', () =>
  withHistory(async (db, cluster) => {
    await db.history.add('q/');
    await write(db, { ...manyOf('1'), ...Object.fromEntries(manyKeys.map((key) => [`q/${key}`, '1'])) });
    const { read } = readerOf(cluster);
    const { parts } = await partsOf(read, everything, undefined);
    let held = 0;
    let printed = 0;
    const counting: Read = async (args) => {
      const page = await read(args);
      held += Object(page).changes.length;
      expect(held).toBeLessThanOrEqual(1_000);
      return page;
    };
    for await (const { changes } of logPages(counting, parts)) {
      held -= changes.length;
      printed += changes.length;
    }
    expect(printed).toBe(2 * manyKeys.length);
  }));

it('shows only what its user may read', () =>
  withHistory(async (db, cluster) => {
    for (const prefix of ['', 'q/', 'secret/']) await db.history.add(prefix);
    await redis(cluster, 'ACL SETUSER ann on >secret ~p/* ~q/own/* +@all -@admin');
    await write(db, { a: '1', 'p/a': '1', 'q/other': '1', 'secret/a': '1' });
    const ann = readerOf(cluster, { user: 'ann', password: 'secret' }).read;
    expect(await keysInLog(ann)).toEqual(['p/a']);
    expect((await partsOf(ann, everything, undefined)).denied.map(String)).toEqual(['', 'q/']);
  }));

it('plans and resolves with a node of the last release', () =>
  withHistory(async (db, cluster) => {
    const good = await write(db, { 'p/a': '1' });
    const node = readerOf(cluster);
    await write(db, { 'p/a': '2' });
    const refusal = new DistributedError('syntax', 'HISTORY takes LIST, KEY key');
    const read: Read = (args) => (/PLAN|WHEN/.test(`${args[1]}`) ? Promise.reject(refusal) : node.read(args));
    const { revision: bad, date } = await resolveMoment(read, 'p/', { agoMs: 0 });
    expect(date).toBeGreaterThan(0);
    const plan = new RevertPlan(prefixRange('p/'), good, {});
    await all(plan.pages(read));
    expect(revertCommand(prefixRange('p/'), good, plan.terms).slice(3)).toEqual([`${good}`, 'IFUNCHANGED', `${bad}`]);
    expect(plan.counts.set).toBe(1);
  }));
