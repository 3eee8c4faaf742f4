import { describe, expect, it, onTestFinished } from 'vitest';
import type { Version } from '../../../src/client/history/history.js';
import { defineTable, unchecked } from '../../../src/client/tables/definition.js';
import { all } from '../../client/history/support.js';
import { hangMs, runProgram, until } from '../../support/cluster.js';
import { alerts, at, button, db, eventually, field, folder, go, page, region, run, served, shows } from './browser.js';
import { Served } from './served.js';

const markup = '<img src=x onerror=alert(1)>';
const versions = () => page.locator('.versions li');
const openVersions = () => page.getByText('Versions', { exact: true }).click();

async function administer(line: string, input = ''): Promise<void> {
  const result = await runProgram([...line.split(' '), '--at', at, '--data-dir', folder], { input });
  expect(result.code, result.stderr).toBe(0);
}

async function set(key: string, value: string): Promise<number> {
  const result = await db.atomic().set(key, value).commit();
  return result.ok ? result.revision : Number.NaN;
}

async function compare(prefix: string, since: number | string, url = served.url): Promise<void> {
  await page.goto(`${url}#history`);
  await field('Prefix').fill(prefix);
  await field('Since').fill(`${since}`);
  await button('Compare').click();
}

describe('History', () => {
  it('lists the declared prefixes with size and oldest date', async () => {
    await page.goto(`${served.url}#history`);
    await shows(region('Prefixes with a history'), 'distributed history add');
    await administer('history add listed/ --keep 90d --size 2MiB');
    await set('listed/a', '1');
    await shows(region('Prefixes with a history'), /listed\/.*[1-9]\d* B of 2 MiB.*90 d.*\d{4}-\d\d-\d\d \d\d:/s);
    await go('listed/');
    await eventually(() => field('Prefix').inputValue()).toBe('listed/');
    await compare('listed/', '14:04');
    await shows(alerts(), 'no time zone');
    await compare('listed/', '0s ago');
    await shows(region('Changes'), '0 keys changed');
    expect(await button('Revert…').count()).toBe(0);
    await compare('unlisted/', 1);
    await shows(alerts(), 'distributed history add');
  });

  it('shows a diff as text, and reverts it only if no key has changed since', async () => {
    await administer('history add r/');
    const good = await set('r/a', `${markup}\u202e`);
    await set('r/a', 'bad');
    await set(`r/${markup}`, 'x'.repeat(5_000));
    await compare('r/', good);
    await shows(
      region('Changes'),
      /2 keys changed.*deletes it.*absent.*x…\n.*by user default.*restores it.*>\\u202e.*bad/s,
    );
    expect(await page.locator('main img').count()).toBe(0);
    await page.setViewportSize({ width: 360, height: 740 });
    await eventually(() => page.evaluate('document.documentElement.scrollWidth')).toBe(360);
    await go('r/a');
    await shows(region('Key'), 'bad');
    await page.goBack();
    await button('Revert…').click();
    await set('r/a', 'unseen');
    await button('Revert 2 keys').click();
    await shows(alerts(), 'has changed since this diff');
    expect(await db.get('r/a')).toBe('unseen');
    await button('Compare').click();
    await button('Revert…').click();
    await button('Revert 2 keys').click();
    await shows(region('Changes'), 'Reverted 2 keys');
    expect([await db.get('r/a'), await db.get(`r/${markup}`)]).toEqual([`${markup}\u202e`, undefined]);
  });

  it('counts the keys that it does not show, and drops a diff whose prefix is edited', async () => {
    await administer('history add many/');
    const good = await set('many/old', '1');
    await Promise.all(Array.from({ length: 1_100 }, (_, n) => db.set(`many/${n}`, '1')));
    await compare('many/', good);
    await shows(region('Changes'), /1,100 keys changed.*first 200/);
    await button('Revert…').click();
    await button('Revert 1,100 keys').waitFor();
    await field('Prefix').fill('many/1');
    await button('Revert 1,100 keys').waitFor({ state: 'detached' });
  });

  it('offers no revert if old contents are not kept', async () => {
    await administer('history add h/');
    await db.hset('h/hash', { a: '1' });
    const before = await set('h/a', '1');
    await db.delete('h/hash');
    await set('h/a', '2');
    await compare('h/', before);
    await shows(region('Changes'), /a hash whose contents are not kept.*No revert is possible/s);
    expect(await button('Revert…').count()).toBe(0);
  });
});

describe('A revert', () => {
  it('is refused if a TTL has ended since its plan', async () => {
    await administer('history add ttl/');
    await page.goto(`${served.url}#history`);
    await db.set('ttl/flag', 'on', { ttlMs: 15_000 });
    const good = await set('ttl/other', '1');
    await set('ttl/flag', 'off');
    await compare('ttl/', good);
    await button('Revert…').click();
    await shows(region('Changes'), /Then · TTL \d+ s.*Restore 1 key and delete 0.*back to revision \d+ \(\d{4}-/s);
    await until(
      'the old TTL ends',
      hangMs,
      async () => (await db.history.diff('ttl/', good)).entries[0]!.revert !== 'set',
    );
    await button('Revert 1 key').click();
    await shows(alerts(), 'a TTL has ended');
    expect(await db.get('ttl/flag')).toBe('off');
  });

  it('keeps its outcome after Back and a reload, and is undone from there', async () => {
    await administer('history add back/');
    const good = await set('back/a', 'good');
    await set('back/a', 'spoiled');
    await compare('back/', good);
    await button('Revert…').click();
    await button('Revert 1 key').click();
    await shows(region('Changes'), 'Reverted 1 key');
    await go('Keys');
    await page.goBack();
    await shows(region('Changes'), /The undo goes back to revision \d+/);
    expect(await region('Changes').innerText()).not.toContain('spoiled');
    await page.reload();
    for (const name of ['Undo…', 'Revert…', 'Revert 1 key']) await button(name).click();
    await eventually(() => db.get('back/a')).toBe('spoiled');
  });

  it('shows the part of a long value that differs, and records before index entries', async () => {
    await administer('history add order/');
    const schema = unchecked<{ id: string; name: string }>();
    const table = db.table(defineTable('order/t', { schema, unique: { byName: ['name'] } }));
    await table.sync();
    const good = await set('order/long', `${'x'.repeat(9_000)}before`);
    await set('order/long', `${'x'.repeat(9_000)}behind`);
    await table.insert({ id: '1', name: 'Ada' });
    await compare('order/', good);
    await shows(region('Changes'), /xbefore.*xbehind.*order\/t#r\/1.*order\/t#i\//s);
    await compare('order/t#r/', good);
    await shows(alerts(), /"order\/t#r\/1" belongs to a table/);
    expect(await button('Revert…').count()).toBe(0);
  });
});

it('the log is paged, leads to the versions of a deleted key, and shows dates that select their version', async () => {
  await administer('history add log/');
  await set('log/gone', 'first');
  const [{ date }] = (await all(db.history.versions('log/gone'))) as [Version<string>];
  await until('the clock moves', hangMs, () => Date.now() > +date + 1);
  await db.delete('log/gone');
  await Promise.all(Array.from({ length: 60 }, (_, n) => db.set(`log/${n}`, markup)));
  await page.goto(`${served.url}#history?prefix=log/`);
  await button('Show log').click();
  await eventually(() => page.locator('.log li').count()).toBe(50);
  const shownDate = await page.locator('.log time').first().innerText();
  await region('Changes').getByRole('button', { name: 'Next' }).click();
  await eventually(() => page.locator('.log li').count()).toBe(12);
  expect(await page.locator('main img').count()).toBe(0);
  await compare('log/gone', shownDate);
  await shows(region('Changes'), /restores it.*first/s);
  await button('Show log').click();
  await page.locator('.log a').first().click();
  await openVersions();
  await shows(versions(), /delete.*first/s);
});

describe('Versions', () => {
  it('of a key are paged, end with its first value, and follow its changes', async () => {
    await set('v/k', 'original');
    await page.goto(`${served.url}#keys?key=v/k`);
    await openVersions();
    await shows(region('Key'), 'has no history');
    await administer('history add v/');
    for (let n = 0; n < 21; n++) await set('v/k', `${markup} ${n}`);
    await shows(versions().first(), /set revision \d+ · \d{4}-.* by user default\s+<img src=x onerror=alert\(1\)> 20/);
    expect(await page.locator('main img').count()).toBe(0);
    await db.delete('v/k');
    await shows(versions().first(), 'delete');
    await region('Key').getByRole('button', { name: 'Next' }).click();
    await shows(versions(), /> 1\n.*> 0\n.*history begins\s+original$/s);
  });

  it("of a table's record outlive it, and the console tabulates them", async () => {
    await administer('history add app/');
    const table = db.table(defineTable('app/users', { schema: unchecked<{ id: string; name: string }>() }));
    await table.insert({ id: 'u1', name: 'Ada' });
    await table.delete('u1');
    await page.goto(`${served.url}#tables?table=app/users&key=u1`);
    await openVersions();
    await shows(region('Record'), /does not exist.*delete.*"name": "Ada"/s);
    await go('Console');
    await run('HISTORY KEY app/users#r/u1', /time UTC\s+author/);
  });
});

it('a restricted user sees only its histories, is named as author, and reverts only what it may write', async () => {
  const password = 'a long enough password';
  for (const prefix of ['own/', 'read/', 'secret/']) await administer(`history add ${prefix}`);
  await administer('user add clerk --keys own/ --read read/', `${password}\n`);
  const before = await set('secret/a', 'hidden');
  for (const prefix of ['own/', 'read/', 'secret/']) await set(`${prefix}a`, 'changed');
  const clerk = await Served.start(['ui', '--at', at, '--user', 'clerk'], { env: { DISTRIBUTED_PASSWORD: password } });
  onTestFinished(async () => void (await clerk.stop()));
  await compare('secret/', before, clerk.url);
  await shows(alerts(), 'Access denied');
  await eventually(() => region('Prefixes with a history').getByRole('link').allInnerTexts()).toEqual([
    'own/',
    'read/',
  ]);
  await expect(clerk.post('versions', { key: 'secret/a' })).rejects.toMatchObject({ code: 'denied' });
  await compare('read/', before, clerk.url);
  await shows(alerts(), /No revert is possible: "read\/a" needs a permission/);
  await compare('own/', before, clerk.url);
  await button('Revert…').click();
  await button('Revert 1 key').click();
  await shows(region('Changes'), 'Reverted 1 key');
  await field('Prefix').fill('');
  await button('Show log').click();
  await eventually(() => page.locator('.log a').allInnerTexts()).toEqual(['own/a', 'read/a', 'own/a']);
  await page.locator('.log a').first().click();
  await openVersions();
  await shows(versions().first(), /delete.*by user clerk/);
});
