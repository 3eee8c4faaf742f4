import { describe, expect, it, onTestFinished } from 'vitest';
import { defineTable, unchecked } from '../../../src/client/tables/definition.js';
import { runProgram } from '../../support/cluster.js';
import {
  alerts,
  answering,
  at,
  browse,
  button,
  db,
  eventually,
  field,
  folder,
  go,
  page,
  region,
  run,
  send,
  served,
  shows,
} from './browser.js';
import { Served } from './served.js';

type User = { id: string; email: string; team: string; age: number; note?: string };
const whole = { missing: 0, extra: 0, invalid: [] };
const user = (n: number): User => ({ id: `u${n}`, email: `${n}@example.com`, team: n % 2 ? '007' : '7', age: n });
const ids = () => eventually(() => region('Records').locator('td:first-child').allInnerTexts());
const choose = (name: string, value: string) => page.getByRole('combobox', { name }).selectOption(value);

async function create(name: string, length = 3) {
  const table = db.table(
    defineTable(name, { schema: unchecked<User>(), unique: { email: ['email'] }, indexes: { team: ['team', 'age'] } }),
  );
  await Promise.all(Array.from({ length }, (_, n) => table.insert(user(n))));
  await page.goto(`${served.url}#tables?table=${name}`);
  return table;
}

async function save(record: object | string): Promise<void> {
  await field('JSON').fill(typeof record === 'string' ? record : JSON.stringify(record));
  await button('Save').click();
}

describe('Tables', () => {
  it('lists only the tables of the chosen database', async () => {
    await create('listed');
    await shows(region('Tables'), 'listed');
    await send('SELECT 3', 'SET shop#catalog shoes');
    await page.goto(`${served.url}?db=3#tables`);
    await shows(region('Records'), 'No table was found');
  });

  it('pages, sorts and filters by an index', async () => {
    await create('paged', 52);
    await shows(region('Records'), '52 records · 2 indexes');
    await button('Next').click();
    await ids().toEqual(['u8', 'u9']);
    await choose('Index', 'team');
    await field('team').fill('007');
    await choose('Comparison for age', 'lt');
    await field('age').fill('5');
    await ids().toEqual(['u1', 'u3']);
    await field('team').fill('7');
    await shows(region('Records'), 'No record matches');
    await field('team').fill('"7"');
    await button('Ascending').click();
    await ids().toEqual(['u4', 'u2', 'u0']);
    await page.setViewportSize({ width: 360, height: 740 });
    await eventually(() => page.evaluate('document.documentElement.scrollWidth')).toBe(360);
  });

  it('adds an exported record with its TTL, and refuses a time that is none or has passed', async () => {
    const table = await create('expiring', 1);
    await button('Add').click();
    await save({ ...user(1), '#expires': 'soon' });
    await shows(alerts(), 'should be a time with a zone');
    await save({ ...user(1), '#expires': '2001-01-01T00:00:00Z' });
    await shows(alerts(), 'has passed');
    await save({ ...user(1), '#expires': new Date(Date.now() + 3_600_000).toJSON() });
    await eventually(() => table.get('u1')).toEqual(user(1));
    expect(await db.command('TTL', 'expiring#r/u1')).toBeGreaterThan(3_000);
  });

  it('shows markup as text, and preserves invisible characters in an edit', async () => {
    const table = await create('text', 1);
    const markup = '<img src=x onerror=alert(1)>';
    const record = { ...user(1), id: '<img>&#', note: `${markup}\r\u202e\ud800`, [markup]: '007' };
    await table.insert(record);
    await shows(region('Records'), `${markup}\\r\\u202e\\ud800`);
    await button(record.id).click();
    await button('Edit').click();
    await button('Save').click();
    await button('Edit').waitFor();
    expect(await table.get(record.id)).toEqual(record);
    expect(await page.locator('main img').count()).toBe(0);
  });

  it('adds and deletes a record, and explains each refusal', async () => {
    const table = await create('added');
    await button('Add').click();
    await shows(region('New record'), 'No schema applies');
    for (const [record, reason] of [
      ['{', 'not valid JSON'],
      ['[]', 'must be a JSON object'],
      ['{"id":7}', 'id: must be well-formed text'],
      ['{"id":"a","n":9007199254740993}', 'would be rounded'],
      [user(1), 'u1 has the same id'],
      [{ ...user(2), id: 'new' }, 'u2 has the same email'],
    ] as const) {
      await save(record);
      await shows(alerts(), reason);
    }
    await answering(true, () => go('u2'));
    await button('Delete').click();
    await shows(region('Record'), 'Delete this record?');
    await button('Delete').click();
    await ids().toEqual(['u0', 'u1']);
    await button('Add').click();
    await save({ ...user(2), id: 'new' });
    await ids().toEqual(['new', 'u0', 'u1']);
    expect(await table.verify()).toMatchObject(whole);
  });

  it('checks the revision of an edit, and keeps the id and the TTL', async () => {
    const table = await create('edited');
    await button('u1').click();
    await button('Edit').click();
    await save(user(9));
    await shows(alerts(), 'cannot change');
    await table.update('u1', { note: 'theirs' }, { ttlMs: 600_000 });
    await save({ ...user(1), email: 'mine' });
    await shows(region('Record'), /has changed since.*theirs/s);
    await button('Save anyway').click();
    await eventually(() => table.getBy('email', { email: 'mine' })).toMatchObject({ id: 'u1' });
    expect(await db.ttl('edited#r/u1')).toBeLessThanOrEqual(600_000);
    expect(await table.verify()).toMatchObject(whole);
  });

  it('verifies and repairs, and links to a record that needs an edit', async () => {
    const table = await create('damaged');
    await db.json.set('damaged#r/u1', { ...user(1), age: 9 });
    await db.set('damaged#r/u5', 'not JSON');
    await button('Verify').click();
    await shows(region('Verify'), 'Found 1 missing and 1 extra');
    await button('Repair').click();
    await shows(region('Verify'), 'Repaired 1 missing');
    await go('u5');
    await button('Edit').click();
    await save(user(5));
    await ids().toContain('u5');
    expect(await table.verify()).toMatchObject(whole);
  });
});

describe("a table's keys", () => {
  it('are read-only in Keys, and survive the deletion of their prefix', async () => {
    const table = await create('app/users');
    const edit = { action: 'set', text: '{}' } as const;
    for (const key of ['app/users#r/new', 'app/users#i/a', 'app/users#catalog'])
      await expect(served.post('write', { key, revision: 0, edit })).rejects.toMatchObject({ code: 'refused' });
    for (const key of ['app/users#note', 'app/other#r/1']) await served.post('write', { key, revision: 0, edit });
    await page.goto(`${served.url}#keys?key=app/users%23r/u1`);
    await shows(region('Key'), 'read-only');
    expect(await button('Edit').count()).toBe(0);
    await go('u1');
    await shows(region('Record'), '1@example.com');
    await browse('app/');
    await button('Delete all…').click();
    await button('Delete 12 keys').click();
    await shows(region('Delete by prefix'), /Deleted 2 keys\..*app\/users was kept/s);
    expect(await table.verify()).toEqual({ ...whole, records: 3 });
  });

  it('are written by the console only with consent', async () => {
    const table = await create('typed');
    await go('Console');
    await run('DEL typed#r/u1', '…');
    await shows(region('Console'), /table delete --at \S+ typed u1/);
    await shows(alerts(), 'Bypass the table? [y/N]');
    await page.keyboard.press('Enter');
    await shows(region('Console'), 'ERR cancelled');
    await run('DEL typed#r/u2', '…');
    await shows(region('Console'), /table delete --at \S+ typed u2/);
    await button('Yes').click();
    await shows(region('Console'), '(integer) 1');
    expect((await table.page('id')).items).toEqual([user(0), user(1)]);
  });

  it('are written with a warning if the user may not read the catalog', async () => {
    await create('hidden');
    await create('own/users');
    const password = 'a long enough password';
    const add = ['user', 'add', 'clerk', '--keys', 'hidden#r/', '--keys', 'own/', '--at', at, '--data-dir', folder];
    expect(await runProgram(add, { input: `${password}\n` })).toMatchObject({ code: 0 });
    const clerk = await Served.start(['ui', '--at', at, '--user', 'clerk'], {
      env: { DISTRIBUTED_PASSWORD: password },
    });
    onTestFinished(async () => void (await clerk.stop()));
    await page.goto(`${clerk.url}#keys?prefix=hidden%23r/&key=hidden%23r/u1`);
    await shows(region('Key'), /may not read hidden#catalog.*Edit/s);
    await go('Console');
    await run('DEL hidden#r/u1', '(integer) 1');
    await shows(region('Console'), 'may not read hidden#catalog');
    expect(await clerk.post('deletePrefix', { prefix: 'hidden#r/' })).toMatchObject({
      deleted: 2,
      owners: [{ isCertain: false }],
    });
    await go('Tables');
    await shows(region('Tables'), 'Type a prefix');
    await field('Prefix').fill('own/');
    await go('own/users');
    await ids().toHaveLength(3);
  });
});
