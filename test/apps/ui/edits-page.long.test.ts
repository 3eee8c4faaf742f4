/** The page writes only what its user saw and meant, also if its connection is slow or breaks. */
import type { Locator } from 'playwright-core';
import { describe, expect, it, onTestFinished } from 'vitest';
import { Client } from '../../../src/client/client.js';
import { defineTable, unchecked } from '../../../src/client/tables/definition.js';
import {
  alerts,
  answering,
  at,
  browse,
  button,
  db,
  eventually,
  field,
  go,
  health,
  leader,
  member,
  page,
  region,
  send,
  served,
  shows,
  textOf,
} from './browser.js';

const reply = async (line: string) => (await send(line))[0]!;
const json = async (line: string): Promise<unknown> => JSON.parse(await reply(line));
const inRow = (row: string, name: string) =>
  region('Key').getByRole('row', { name: row }).first().getByRole('button', { name });
const formCloses = () => page.locator('.pane form').waitFor({ state: 'detached' });
const ids = () => eventually(() => region('Records').locator('td:first-child').allInnerTexts());

async function openKey(key: string, ...lines: string[]): Promise<void> {
  await send(...lines);
  await page.goto(`${served.url}#keys?prefix=${key}&key=${key}`);
  await button('Set TTL').waitFor();
}

/** Holds back the requests of one name, until the returned function is called. */
async function hold(name: string): Promise<() => void> {
  let release = () => {};
  const released = new Promise<void>((resolve) => {
    release = resolve;
  });
  await page.route(`**/api/${name}`, (route) => released.then(() => route.continue()));
  return release;
}

/** Lets another client write between each click and the arrival of its request, as on a busy key. */
const interfere = (name: string, write: () => Promise<unknown>) =>
  page.route(`**/api/${name}`, (route) => write().then(() => route.continue()));

async function override(verb: string): Promise<void> {
  await button(verb).click();
  await button(`${verb} anyway`).click();
}

/** A double click whose second half comes after the page has reacted to the first. */
async function doubleClick(target: Locator, reaction: () => Promise<unknown>): Promise<void> {
  await target.click();
  await reaction();
  await target.hover();
  await page.mouse.down({ clickCount: 2 });
  await page.mouse.up({ clickCount: 2 });
}

async function createTable(name: string, length = 3, prefix = '') {
  const schema = unchecked<{ id: string; email: string }>();
  const table = db.table(defineTable(name, { schema, unique: { email: ['email'] } }));
  await Promise.all(Array.from({ length }, (_, n) => table.insert({ id: `u${n}`, email: `${n}@example.com` })));
  await page.goto(`${served.url}#tables?table=${name}&prefix=${prefix}`);
  return table;
}

describe('an override', () => {
  it('is not offered for an element of a list, which is chosen again', async () => {
    const middle = Array.from({ length: 69 }, (_, n) => (n === 59 ? 'job' : `${n}`));
    const list = () => json('LRANGE jobs 0 -1');
    await openKey('jobs', `RPUSH jobs job ${middle.join(' ')}`);
    await inRow('0 job', 'Edit').click();
    await field('Element').fill('mine');
    await send('LSET jobs 0 theirs');
    await button('Save').click();
    await shows(alerts(), 'has changed');
    expect([await button('Save anyway').count(), await list()]).toEqual([0, ['theirs', ...middle]]);
    await inRow('0 theirs', 'Edit').click();
    await shows(region('Key'), 'Index 0, theirs');
    await button('Save').click();
    await formCloses();
    expect(await list()).toEqual(['mine', ...middle]);
    await inRow('0 mine', 'Remove').click();
    await send('LPOP jobs');
    await button('Remove').first().click();
    await shows(alerts(), 'Choose the element again');
    expect([await button('Remove anyway').count(), await list()]).toEqual([0, middle]);
    const override = served.post('write', { key: 'jobs', type: 'list', edit: { action: 'remove', name: '0' } });
    await expect(override).rejects.toMatchObject({ code: 'invalid' });
  });

  it.each([
    ['HSET lost3 a 1 b 2', 'b 2', 'HDEL lost3 b', 'HGETALL lost3', 'no longer exists'],
    ['ZADD lost4 1 a 2 b', 'b 2', 'ZREM lost4 b', 'ZRANGE lost4 0 -1', 'no longer exists'],
  ])('writes nothing after %s, if %s meets %s', async (fill, row, change, read, reason) => {
    await openKey(fill.split(' ')[1]!, fill);
    await inRow(row, 'Edit').click();
    await region('Key').getByRole('textbox').fill('7');
    const [, before] = await send(change, read);
    await override('Save');
    await shows(alerts(), reason);
    expect(await reply(read)).toBe(before);
  });

  it('does not remove an equal element after a removal whose reply was lost', async () => {
    await openKey('twins', 'RPUSH twins B B');
    await page.route('**/api/write', (route) => route.fetch().then(() => route.abort()), { times: 1 });
    await inRow('0 B', 'Remove').click();
    await button('Remove').click();
    await shows(alerts(), 'may have taken effect');
    await button('Remove').click();
    await shows(alerts(), 'has changed');
    expect(await button('Remove anyway').count()).toBe(0);
    expect(await json('LRANGE twins 0 -1')).toEqual(['B']);
  });

  it('succeeds on keys that are written all the time', async () => {
    const client = await Client.connect(at.split(',')[0]!);
    onTestFinished(() => client.close());
    await interfere('write', () => Promise.all([client.line('INCR hot1'), client.line('HINCRBY hot2 n 1')]));
    await openKey('hot1', 'SET hot1 0 EX 600', 'HSET hot2 a 1 b 2');
    await button('Edit').click();
    await field('Value').fill('-100');
    await override('Save');
    await formCloses();
    expect([await db.get('hot1'), await db.ttl('hot1')]).toEqual(['-100', expect.any(Number)]);
    await openKey('hot2');
    await inRow('a 1', 'Edit').click();
    await field('Value').fill('mine');
    await override('Save');
    await inRow('b 2', 'Remove').click();
    await override('Remove');
    await button('Set TTL').click();
    await field('TTL in seconds').fill('600');
    await override('Save');
    await formCloses();
    expect(await json('HMGET hot2 a b')).toEqual(['mine', null]);
    expect(await db.ttl('hot2')).toBeGreaterThan(0);
    await button('Delete').click();
    await override('Delete');
    await formCloses();
    expect(await reply('EXISTS hot2')).toBe('(integer) 0');
  });

  it('does not recreate a key that has expired on its way, and is not offered again', async () => {
    await openKey('expiring', 'SET expiring a EX 600');
    await button('Edit').click();
    await field('Value').fill('mine');
    await send('APPEND expiring b');
    await button('Save').click();
    await button('Save anyway').waitFor();
    await interfere('write', () => send('PEXPIREAT expiring 1'));
    await button('Save anyway').click();
    await shows(alerts(), 'The key no longer exists');
    await page.getByRole('term').first().waitFor({ state: 'detached' });
    const answered = page.waitForResponse('**/api/write');
    await page.locator('.pane [type=submit]').click();
    await answered;
    await shows(alerts(), 'The key no longer exists');
    expect(await button('Save anyway').count()).toBe(0);
    expect([await db.get('expiring'), await field('Value').inputValue()]).toEqual([undefined, 'mine']);
  });

  it('saves a busy record, but does not recreate a deleted one', async () => {
    const table = await createTable('busy');
    let writes = 0;
    await interfere('writeRecord', () =>
      ++writes < 4 ? table.update('u1', { email: `${writes}` }) : table.delete('u1'),
    );
    await button('u1').click();
    for (const email of ['first', 'second']) {
      await button('Edit').click();
      await field('JSON').fill(JSON.stringify({ id: 'u1', email }));
      await override('Save');
      if (email === 'first') await eventually(() => table.get('u1')).toMatchObject({ email });
    }
    await shows(alerts(), 'The record no longer exists');
    expect(await table.get('u1')).toBeUndefined();
  });

  it('is not what a second Ctrl-Enter or a second click on Save does', async () => {
    await openKey('twice', 'SET twice a');
    await button('Edit').click();
    await field('Value').fill('mine');
    await db.set('twice', 'theirs');
    await page.keyboard.press('Control+Enter');
    await shows(page.getByRole('figure'), 'theirs');
    await page.keyboard.press('Control+Enter');
    await button('Save').click({ force: true });
    await button('Cancel').click();
    await formCloses();
    expect(await db.get('twice')).toBe('theirs');
  });
});

describe('a form', () => {
  it('stays open while its write is pending, and shows the outcome', async () => {
    await openKey('pending', 'SET pending a');
    const release = await hold('write');
    await button('Delete').click();
    await shows(region('Key'), 'Delete this key?');
    await button('Delete').click();
    await button('Cancel').click({ force: true });
    expect(await answering(false, () => page.keyboard.press('Escape'))).toContain('cannot be cancelled');
    await answering(false, () => button('Close').click());
    await shows(region('Key'), 'Waiting for the outcome');
    release();
    await shows(region('Key'), 'This key does not exist');
  });

  it.each([
    ['HSET taken1 a 1', 'Field', 'Value', 'HGET taken1 a'],
    ['ZADD taken2 1 a', 'Member', 'Score', 'ZSCORE taken2 a'],
  ])('adds no element over that of %s', async (fill, name, value, read) => {
    await openKey(fill.split(' ')[1]!, fill);
    await button(`Add ${name.toLowerCase()}`).click();
    await field(name).fill('a');
    await field(value).fill('2');
    await button('Save').click();
    await shows(alerts(), 'exists already');
    expect(await reply(read)).toMatch(/^"?1"?$/);
  });

  it("saves at Enter in a score's field", async () => {
    await openKey('scores', 'ZADD scores 1 a');
    await inRow('a 1', 'Edit').click();
    await field('Score').fill('25');
    await page.keyboard.press('Enter');
    await eventually(() => reply('ZSCORE scores a')).toMatch(/^"?25"?$/);
  });

  it('points to Verify if a unique value is reserved for a record that is gone', async () => {
    await createTable('orphans');
    await db.delete('orphans#r/u1');
    await button('Add').click();
    await field('JSON').fill('{"id":"new","email":"1@example.com"}');
    await button('Save').click();
    await shows(alerts(), 'Click Verify, and then Repair');
  });

  it('shows the TTL, and removes it only on request', async () => {
    await openKey('lasting', 'SET lasting a PX 259190000');
    await shows(region('Key'), /TTL\s+3 d/);
    await button('Set TTL').click();
    expect(await field('TTL in seconds').inputValue()).toMatch(/^259\d{3}$/);
    await field('TTL in seconds').fill('');
    await page.keyboard.press('Enter');
    await shows(alerts(), 'above 0');
    await button('Cancel').click();
    expect(await db.ttl('lasting')).toBeGreaterThan(0);
    await button('Remove TTL').click();
    await button('Remove').click();
    await shows(region('Key'), /TTL\s+unlimited/);
  });

  it('asks before another row, Back or another database drops a typed value', async () => {
    await send('MSET draft/a 1 draft/b 2');
    await browse('draft/');
    await button('draft/a').click();
    await button('Edit').click();
    await field('Value').fill('typed');
    const database = page.getByRole('combobox', { name: 'Database' });
    for (const leave of [
      () => button('draft/b').click(),
      () => button('New key').click(),
      () => page.evaluate('history.back()'),
      () => database.selectOption('1'),
    ]) {
      await answering(false, leave);
      await eventually(() => page.evaluate('location.hash')).toContain('key=draft/a');
    }
    expect([await field('Value').inputValue(), await database.inputValue()]).toEqual(['typed', '0']);
    await answering(true, () => button('draft/b').click());
    await shows(region('Key'), 'draft/b');
  });

  it("asks before a link or a row drops a typed record, and a duplicate's link keeps the prefix", async () => {
    await createTable('mine/users', 3, 'mine/');
    await button('Add').click();
    await field('JSON').fill('{"id":"new","email":"1@example.com"}');
    await button('Save').click();
    await answering(false, () => go('u1'));
    await answering(false, () => button('u2').click());
    await answering(false, () => button('Verify').click());
    expect(await field('JSON').inputValue()).toContain('new');
    await answering(true, () => go('u1'));
    await shows(region('Record'), '1@example.com');
    expect(await field('Prefix').inputValue()).toBe('mine/');
  });

  it('is not confirmed by the double click or the held Enter that has opened it', async () => {
    await openKey('kept', 'SET kept a');
    await doubleClick(button('Delete'), () => button('Cancel').waitFor());
    await page.keyboard.press('Escape');
    await formCloses();
    await button('Delete').focus();
    await page.keyboard.down('Enter');
    await page.locator('form button:focus').waitFor();
    await page.keyboard.down('Enter');
    await page.keyboard.up('Enter');
    await button('Cancel').click();
    await formCloses();
    expect(await db.get('kept')).toBe('a');
  });
});

it('Delete all… names the database, closes at a pattern, and shows what Stop has left', async () => {
  await send(`MSET ${Array.from({ length: 1_001 }, (_, n) => `all/${n} 1`).join(' ')}`);
  await browse('all/');
  await button('Delete all…').click();
  await shows(region('Delete by prefix'), 'in database 0');
  await field('Pattern').fill('7');
  await region('Delete by prefix').waitFor({ state: 'detached' });
  await field('Pattern').fill('');
  await button('Delete all…').click();
  const release = await hold('deletePrefix');
  await button('Delete 1,001 keys').click();
  await button('Stop').click();
  release();
  await shows(region('Delete by prefix'), 'Deleted 1,000 keys, and stopped.');
});

describe('the page shows what is true', () => {
  it("after the toolbar's Verify, while its pane is open", async () => {
    await createTable('checked');
    await button('Verify').click();
    await shows(region('Verify'), 'The indexes match');
    await db.json.set('checked#r/u1', { id: 'u1', email: 'other' });
    const release = await hold('verifyTable');
    await button('Verify').click();
    await shows(region('Verify'), 'Checking');
    release();
    await shows(region('Verify'), 'Found 1 missing');
  });

  it('beside a damaged record, whose row opens that record', async () => {
    await createTable('broken', 4);
    await db.set('broken#r/u1', 'not JSON');
    await db.json.set('broken#r/u2', { id: 'u0', email: '2@example.com' });
    for (const index of ['id', 'email']) {
      await page.reload();
      const answered = page.waitForResponse(
        (response) => !!response.request().postData()?.includes(`"index":"${index}"`),
      );
      await page.getByRole('combobox', { name: 'Index' }).selectOption(index);
      await answered;
      await shows(region('Records'), /u0\s+0@example.com\s+u1\s+Damaged.*u2\s+Damaged.*u3\s+3@example.com/s);
    }
    await button('u2').click();
    await shows(region('Record'), '2@example.com');
  });

  it('after the request for live changes has failed once', async () => {
    await page.route('**/api/watch', (route) => route.abort(), { times: 1 });
    const listed = page.waitForResponse('**/api/keys');
    await page.goto(`${served.url}#keys?prefix=resumed/`);
    await listed;
    await db.set('resumed/a', '1');
    await button('resumed/a').waitFor();
  });

  it('for a database that does not exist', async () => {
    await page.goto(`${served.url}?db=16#keys`);
    await shows(alerts(), 'There is no database 16');
    expect(await region('Keys').count()).toBe(0);
    await go('Open database 0');
    await region('Keys').waitFor();
  });

  it('after a reload, with the pattern and the type', async () => {
    await send('MSET find/a1 1 find/b1 1', 'SADD find/a2 1');
    await browse('find/');
    await field('Pattern').fill('a*');
    await page.getByRole('combobox', { name: 'Type' }).selectOption('set');
    await button('find/a2').click();
    await page.reload();
    await eventually(() => region('Keys').locator('tbody button').allInnerTexts()).toEqual(['find/a2']);
    expect(await field('Pattern').inputValue()).toBe('a*');
    expect(await page.getByRole('combobox', { name: 'Type' }).inputValue()).toBe('set');
  });

  it('after the last row of a later page is removed', async () => {
    const numbers = Array.from({ length: 51 }, (_, n) => 100 + n);
    await openKey('later', `RPUSH later ${numbers.join(' ')}`, `MSET ${numbers.map((n) => `rows/${n} 1`).join(' ')}`);
    await button('Next').click();
    await inRow('50 150', 'Remove').click();
    await button('Remove').click();
    await shows(region('Key'), /49\s+149/);
    await page.goto(`${served.url}#keys?prefix=rows/`);
    await button('Next').click();
    await button('rows/150').waitFor();
    await db.delete('rows/150');
    await button('rows/100').waitFor();
    const table = await createTable('later/users', 51);
    await button('Next').click();
    await ids().toEqual(['u9']);
    await table.delete('u9');
    await ids().toHaveLength(50);
  });
});

it('a second click on a button of the tour or of a member kills no node', async () => {
  const actions: string[] = [];
  page.on('request', (sent) => sent.url().endsWith('api/node') && actions.push(sent.postDataJSON().action));
  /** Clicks, and clicks the same button again after the page has reacted. */
  const clickTwice = async (target: Locator, reaction: () => Promise<unknown>): Promise<void> => {
    const element = (await target.elementHandle())!;
    await target.click();
    await reaction();
    await element.click({ force: true });
  };
  await page.goto(served.url);
  await health('Healthy');
  await clickTwice(button('Start the load'), () => shows(region('Try a failover'), 'Load running'));
  const follower = ((await leader()) % 3) + 1;
  for (const restart of ['Restart the node', `Restart node ${follower}`]) {
    await clickTwice(button(`Kill node ${follower}`), () => shows(member(follower), 'killed'));
    await clickTwice(button(restart), () => health('Healthy'));
  }
  expect(actions).toEqual(['kill', 'restart', 'kill', 'restart']);
  await button('Stop the load').click();
  // A page whose events are late still offers Restart.
  const client = await Client.connect(at.split(',')[follower - 1]!);
  onTestFinished(() => client.close());
  await served.post('node', { id: follower, action: 'restart' });
  expect(await client.line('PING')).toContain('PONG');
  expect(await textOf(member(follower))).not.toContain('killed');
});
