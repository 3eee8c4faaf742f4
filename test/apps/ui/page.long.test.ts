/** The page in Chromium, on one cluster of `up --ui`. Tests find elements as a user does: by role, label and text. */
import { once } from 'node:events';
import { createServer, request } from 'node:http';
import { type AddressInfo, createConnection } from 'node:net';
import { hostname } from 'node:os';
import { type Duplex, pipeline } from 'node:stream';
import type { Locator } from 'playwright-core';
import { describe, expect, it, onTestFinished } from 'vitest';
import { parseAddress } from '../../../src/client/address.js';
import { Client, connect } from '../../../src/client/client.js';
import { Cluster, runProgram } from '../../support/cluster.js';
import {
  alerts,
  at,
  browse,
  button,
  db,
  eventually,
  field,
  figure,
  folder,
  go,
  health,
  leader,
  member,
  page,
  region,
  run,
  send,
  served,
  shows,
  textOf,
} from './browser.js';
import { queueWith } from './bullmq.js';
import { Served, slowElections } from './served.js';

describe('Cluster', () => {
  it('shows a killed leader, the election, no lost write, and the return of the node', async () => {
    await page.goto(served.url);
    await health('Healthy');
    await button('Start the load').click();
    await eventually(() => figure('Acknowledged')).toBeGreaterThan(20);
    const old = await leader();
    await button('Kill the leader').click();
    await shows(member(old), 'killed');
    await shows(region('Elections'), `took over from node ${old}`);
    await shows(region('Elections'), 'was already leading');
    const next = await leader();
    expect(next).not.toBe(old);
    await eventually(() => page.locator('.picture .leader .id, .picture .down .id').count()).toBe(2);
    expect(await page.locator('.picture .leader .id').textContent()).toBe(`${next}`);
    expect(await page.locator('.picture .down .id').textContent()).toBe(`${old}`);
    const before = await figure('Acknowledged');
    await eventually(() => figure('Acknowledged')).toBeGreaterThan(before + 20);
    await shows(region('Commands a second'), new RegExp(`Node ${old}\\s+–`));
    await shows(region('Memory'), new RegExp(`Node ${next}\\s+[\\d.,]+ KiB`));

    await button('Stop the load').click();
    await button(`Restart node ${old}`).click();
    await health('Healthy');
    await eventually(async () => {
      const readBack = /([\d,]+) writes read back/.exec(await textOf(region('Try a failover')))![1]!;
      return (await figure('Acknowledged')) - Number(readBack.replaceAll(',', ''));
    }).toBe(0);
    expect(await figure('Lost')).toBe(0);
    const hashes = () => region('Members').locator('code').allInnerTexts();
    await eventually(async () => (await hashes()).join()).toMatch(/^(\w{8}),\1,\1$/);
  });

  it('shows frozen nodes, and the loss of the majority', async () => {
    await page.goto(served.url);
    await health('Healthy');
    for (const id of [1, 2]) await button(`Freeze node ${id}`).click();
    await shows(page.getByRole('status'), /No majority\s+Node 1 is frozen. Node 2 is frozen./);
    expect(await page.locator('.picture .frozen').count()).toBe(2);
    for (const id of [1, 2]) await button(`Resume node ${id}`).click();
    await health('Healthy');
  });

  it('names a slow member until it has recovered', async () => {
    const cluster = await Cluster.start(slowElections);
    onTestFinished(() => cluster.stop());
    const { id, address } = await cluster.leader();
    const ui = await Served.start(['ui', '--at', address]);
    onTestFinished(async () => void (await ui.stop()));
    await page.goto(ui.url);
    await health('Healthy');
    const sick = cluster.node((id % 3) + 1);
    let ticks = 0;
    const throttle = setInterval(() => (++ticks % 7 === 0 ? sick.resume() : sick.pause()), 100);
    try {
      await shows(alerts(), new RegExp(`Node ${sick.id} is slow: .* the cluster can still lose a member`));
      await shows(page.getByRole('status'), 'A member is slow or cut off');
      await health('Degraded');
    } finally {
      clearInterval(throttle);
      sick.resume();
    }
    await health('Healthy');
    await eventually(() => textOf(alerts())).toBe('');
  });
});

describe('resource shortages', () => {
  it('the page shows a memory shortage with the limit and a remedy, until the shortage ends', async () => {
    const lone = await Cluster.start({ size: 1, args: ['--memory-limit', '1MiB'] });
    onTestFinished(() => lone.stop());
    const [ui, client] = [await Served.start(['ui', '--at', lone.node(1).address]), await lone.node(1).connect()];
    onTestFinished(async () => void (await ui.stop()));
    await page.goto(ui.url);
    await client.ask(`SET a ${'v'.repeat(950_000)}`);
    await health('Memory low');
    await shows(region('Memory'), /limit 1 MiB[\s\S]*Node 1\s+9\d\d KiB/);
    expect(await client.ask(`SET b ${'v'.repeat(200_000)}`)).toMatch(/^ERR out-of-memory/);
    await health('Memory full');
    await shows(alerts(), /The memory limit is reached: .* delete keys, or raise the limit with: distributed cluster/);
    await client.ask('DEL a');
    client.close();
    await health('Healthy');
  });
});

describe('Keys', () => {
  it('keeps the draft of a conflicting edit, and offers both ways to resolve the conflict', async () => {
    await db.set('edit/a', 'first');
    await browse('edit/');
    await button('edit/a').click();
    const collide = async (mine: string, theirs: string): Promise<void> => {
      await button('Edit').click();
      await field('Value').fill(mine);
      await db.set('edit/a', theirs);
      // The page knows the new revision by now, and must not save with it.
      await shows(region('Keys'), theirs);
      await shows(region('Key'), `${theirs.length} B`);
      await button('Save').click();
      await shows(alerts(), 'The key has changed');
      await shows(page.getByRole('figure'), theirs);
      expect(await field('Value').inputValue()).toBe(mine);
      expect(await db.get('edit/a')).toBe(theirs);
    };
    await collide('dropped', 'second');
    await button('Cancel').click();
    await shows(region('Key'), 'second');
    await collide('mine', 'the third');
    await button('Save anyway').click();
    await eventually(() => db.get('edit/a')).toBe('mine');
  });

  it('shows markup and control characters as text, in every view', async () => {
    const markup = '<img src=x onerror=alert(1)>';
    await db.set(markup, `<script>alert(2)</script>\x1b[2J\u202e`);
    const lock = await db.lock(markup);
    onTestFinished(async () => void (await lock.release()));
    await browse('<');
    await eventually(() => region('Keys').textContent()).toContain(`${markup}\\u0000lock:`);
    await button(markup).click();
    await shows(region('Key'), '<script>alert(2)</script>\\u001b[2J\\u202e');
    await go('Locks');
    await shows(region('Locks'), markup);
    await go('Console');
    await run(`ECHO "${markup}"`, markup);
    expect(await page.locator('main img, main script').count()).toBe(0);
  });

  it('shows a db.cache value without its header byte, but includes that byte in the editor', async () => {
    await db.cache('cached/', { ttlMs: 600_000 }).set('a', { n: 1 });
    await browse('cached/');
    await page.getByRole('cell', { name: '{"n":1}', exact: true }).waitFor();
    await button('cached/a').click();
    await shows(region('Key').locator('pre'), /^\{\n {2}"n": 1\n\}$/);
    await button('Edit').click();
    expect(await region('Key').getByRole('textbox').inputValue()).toBe('={"n":1}');
  });

  it('edits a value that is not text without changing its other bytes', async () => {
    await page.goto(`${served.url}#console`);
    await run('SET bytes/a "a\\udcff\\r\\n"', 'OK');
    await browse('bytes/');
    await button('bytes/a').click();
    await button('Edit').click();
    const area = region('Key').getByRole('textbox');
    const text = await area.inputValue();
    await area.fill('no quotes');
    await button('Save').click();
    await shows(alerts(), 'must be one JSON string');
    await area.fill(text.replace('a', 'b'));
    await button('Save').click();
    await button('Edit').waitFor();
    await go('Console');
    await run('GET bytes/a', '"b\\udcff\\r\\n"');
  });

  it('lists keys one page at a time, with live updates for writes, deletions and TTLs', async () => {
    await Promise.all(Array.from({ length: 60 }, (_, i) => db.set(`many/${100 + i}`, '{"n":[1]}')));
    await browse('many/');
    const keys = () => region('Keys').locator('tbody button').allInnerTexts();
    await eventually(async () => (await keys()).at(-1)).toBe('many/149');
    await button('Next').click();
    await eventually(keys).toHaveLength(10);
    await db.set('many/new', 'v', { ttlMs: 3_600_000 });
    await shows(region('Keys'), /many\/new\s+string\s+v\s+80 B\s+(59|60) min/);
    await shows(region('Live changes'), /set\s+many\/new/);
    await button('many/150').click();
    await shows(region('Key'), '{\n  "n": [\n    1\n  ]\n}');
    await db.delete('many/150');
    await shows(region('Key'), 'This key does not exist');
    await button('Previous').click();
    await eventually(keys).toHaveLength(50);
  });

  it('cuts a long key in the middle, and keeps prefix and key in the URL', async () => {
    const key = `url/a&b #%?+\0${'m'.repeat(200)}:end`;
    await db.set(key, 'found');
    await browse('url/');
    const cell = region('Keys').locator('td').first();
    const [box, end] = [(await cell.boundingBox())!, (await cell.getByText(/m:end$/).boundingBox())!];
    expect(end.x).toBeLessThan(box.x);
    expect(end.x + end.width).toBeLessThanOrEqual(box.x + box.width);
    await cell.getByRole('button').click();
    await go('Console');
    await go('Keys');
    await page.reload();
    await shows(region('Key'), 'found');
    expect(await field('Prefix').inputValue()).toBe('url/');
    await button('Close').click();
    expect(new URL(page.url()).hash).toBe('#keys?prefix=url/');
    await page.goBack();
    await shows(region('Key'), 'found');
    await button('Delete all…').click();
    await button('Delete 1 key').waitFor();
    await page.goto(`${served.url}#keys?prefix=u`);
    await region('Delete by prefix').waitFor({ state: 'hidden' });
  });

  it('opens a stream at its newest entry, and shows hash field TTLs and preserves them in an edit', async () => {
    await send('XADD new/s 1-1 a old', 'XADD new/s 2-1 a new', 'HSET new/h a 1 b 2', 'HEXPIRE new/h 36000 FIELDS 1 b');
    await page.goto(`${served.url}#keys?prefix=new/&key=new/s`);
    await shows(region('Key'), /2-1\s+a new.*1-1\s+a old/s);
    await button('new/h').click();
    await shows(region('Key'), /a\s+1\s+–.*b\s+2\s+10 h/s);
    await button('Edit').last().click();
    await field('Value').fill('3');
    await button('Save').click();
    await shows(region('Key'), /b\s+3\s+10 h/);
  });

  it("treats the prefix literally, and shows a folder's full name when the prefix covers only part of it", async () => {
    await db.set('tree/branch/leaf', '1');
    await browse('tree/*');
    await shows(region('Keys'), 'A prefix is no pattern');
    await field('Prefix').fill('tree/br');
    await button('branch/').click();
    await eventually(() => field('Prefix').inputValue()).toBe('tree/branch/');
  });

  it('shows each type of collection, and edits elements', async () => {
    await page.goto(`${served.url}#console`);
    const types = [
      ['RPUSH type/list x y', /2 elements.*0\s+x.*1\s+y/s],
      ['SADD type/set red', /1 member.*red/s],
      ['ZADD type/zset 1.5 ada', /1 member.*ada\s+1\.5/s],
      ['XADD type/stream 5-1 kind login', /1 entry.*5-1\s+kind login/s],
      ['HSET type/hash name Ada', /1 field.*name\s+Ada/s],
    ] as const;
    for (const [line] of types) await run(line, /integer|5-1/);
    await browse('type/');
    for (const [line, shown] of types) {
      await button(line.split(' ')[1]!).click();
      await shows(region('Key'), shown);
    }
    await button('Add field').click();
    await field('Field').fill('city');
    await field('Value').fill('London');
    await button('Save').click();
    await shows(region('Key'), '2 fields');
    await page.getByRole('row', { name: 'name Ada' }).getByRole('button', { name: 'Remove' }).click();
    await button('Remove').click();
    await shows(region('Key'), '1 field');
    await go('Console');
    await run('HGETALL type/hash', /field\s+value\s+city\s+London/);
  });
});

it('drills down by memory use to a large prefix, and deletes it after a confirmation', async () => {
  await Promise.all(Array.from({ length: 2_500 }, (_, n) => db.set(`mem/<i>:${n}`, '1')));
  await db.set('mem/small/a', 'x'.repeat(1_000));
  const lock = await db.lock('mem/<i>:job');
  await browse('mem/');
  await shows(region('Keys'), /2,502 keys · 197 KiB.*80 B/s);
  await shows(region('Memory'), /<i>:\s+2,501 keys.*small\/\s+1 key.*Largest keys\s+mem\/small\/a/s);
  await region('Memory').getByRole('button', { name: '2,501 keys' }).click();
  await button('Delete all…').click();
  await button('Cancel').click();
  await button('Delete all…').click();
  await button('Delete 2,500 keys').click();
  await shows(region('Delete by prefix'), 'Deleted 2,500 keys.');
  await button('Done').click();
  expect(await lock.release()).toBe(true);
  await button('mem/').click();
  await shows(region('Keys'), '1 key ·');
  for (const request of [{ prefix: '' }, { prefix: 'n', from: 'm' }])
    await expect(served.post('deletePrefix', request)).rejects.toMatchObject({ code: 'invalid' });
});

describe('Activity', () => {
  async function clients(): Promise<Client[]> {
    const all = await Promise.all(at.split(',').map((address) => Client.connect(address)));
    onTestFinished(async () => void (await Promise.all(all.map((client) => client.close()))));
    return all;
  }

  it('shows the rates of commands, and the slow log of every node', async () => {
    const all = await clients();
    await page.goto(`${served.url}#activity`);
    for (const [i, client] of all.entries()) {
      await client.line('CONFIG SET slowlog-log-slower-than 0');
      await client.line(`HGET <b>${i} "a b"`);
      await client.line('CONFIG SET slowlog-log-slower-than 10000');
      await page.getByRole('checkbox', { name: 'Group' }).uncheck();
      await shows(region('Slow log'), new RegExp(`HGET <b>${i} "a b"\\s.* node ${i + 1} · 127`));
    }
    await eventually(() => all[2]!.line('ZCARD z').then(() => textOf(region('Commands a second')))).toMatch(
      /ZCARD\s+\d/,
    );
  });

  it('groups the slow log by command and script, sorts it, and opens sources as text', async () => {
    const source = JSON.stringify(`--[[\n  Counts <b>é</b>\n${'é'.repeat(99)}]]\nreturn '<img src=x>'`);
    const library = JSON.stringify("#!lua name=shop\nredis.register_function('buy', function() return 1 end)");
    for (const client of await clients()) await client.line('SLOWLOG RESET');
    const [digest] = await send(`SCRIPT LOAD ${source}`, `FUNCTION LOAD ${library}`);
    const calls = [`EVAL ${source} 0`, `EVALSHA ${digest} 0`, `evalsha ${digest} 0`, 'hset g a 1', 'HSET g b 1'];
    const threshold = 'CONFIG SET slowlog-log-slower-than';
    await send(`${threshold} 0`, ...calls, 'FCALL buy 0', `${threshold} 10000`);
    await page.goto(`${served.url}#activity`);
    await page.getByRole('combobox', { name: 'Order' }).selectOption('Most calls');
    await shows(region('Slow log'), /Counts <b>é<\/b> script \w{7}\s+3 calls.*HSET\s+2 calls.*buy function\s+1 call/s);
    await page.getByRole('combobox', { name: 'Order' }).selectOption('Newest');
    await shows(region('Slow log'), /buy.*HSET.*Counts/s);
    for (const name of ['buy', 'Counts']) await region('Slow log').getByText(name).click();
    await shows(page.getByRole('figure', { name: 'Source' }), /#!lua name=shop.*return '<img src=x>'/s);
    await send('SCRIPT FLUSH');
    await eventually(() => served.post('source', { kind: 'script', name: JSON.parse(digest!) })).toEqual({
      source: null,
    });
  });

  it('warns of a reservation, and shows its holder', async () => {
    const [client, other] = await clients();
    await page.goto(served.url);
    const script = client!.line(`EVAL "for i=1,3000 do redis.call('SET','held/'..i,1) end while true do end" 0`);
    await go('Show the request');
    await shows(region('Long requests'), /EVAL [0-9a-f]{40}\s+holds the reservation.*Node\s+1/s);
    await other!.line('SCRIPT KILL');
    await script;
    await shows(region('Long requests'), 'None is running');
  });
});

it('shows the holder of a lock and its waiters, and the next holder', async () => {
  const first = await db.lock('report', { label: '<b>May</b>\n' });
  const waiting = db.lock('report');
  await page.goto(`${served.url}#locks`);
  await field('Prefix').fill('rep');
  await shows(region('Locks'), new RegExp(`report\\s+1 waiting\\s+Holder\\s+Token ${first.token}\\s.*Waiter 1`, 's'));
  await shows(page.locator('.holder'), `${hostname()} · pid\u00a0${process.pid}\n<b>May</b>\\n`);
  await first.release();
  const second = await waiting;
  await shows(region('Locks'), new RegExp(`No waiters\\s+Holder\\s+Token ${second.token}\\s`));
  await second.release();
  await shows(region('Locks'), 'No lock is held');
});

it('shows each client once with its user, and the recent denials, as text', async () => {
  const markup = '<img/src=x/onerror=alert(1)>';
  const add = ['user', 'add', 'shop', '--keys', 'shop:', '--at', at, '--data-dir', folder];
  const password = 'a long enough password';
  expect(await runProgram(add, { input: `${password}\n` })).toMatchObject({ code: 0 });
  const client = await Client.connect({ ...parseAddress(at.split(',')[1]!), user: 'shop', password });
  onTestFinished(() => client.close());
  for (const line of [`CLIENT SETNAME ${markup}`, `GET "${markup}\\n"`]) await client.line(line);
  await page.goto(`${served.url}#clients`);
  await shows(region('Clients'), markup);
  await field('Filter').fill('shop');
  await shows(region('Clients').locator('tbody'), /^shop\s+<img\S+\s+GET\s+127\.0\.0\.1:\d+\s+2\s[^<:]*$/);
  await shows(region('Recent denials'), /shop\s+key <img\S+>\\n\s+GET\s+127\.0\.0\.1:\d+\s+2\s+1\s/);
  expect(await page.locator('main img').count()).toBe(0);
});

it('searches by pattern and type, and shows that it is loading', async () => {
  const fill = "for i = 10000, 21999 do redis.call('SET', 'f[x]:' .. i, 1) end";
  await send(`EVAL "${fill}" 0`, 'HSET "f[x]:<b>00" f v', 'SET fx:00 1');
  const found: string[] = [];
  for (let from: string | null | undefined; from !== null; ) {
    const reply = await served.post('keys', { prefix: 'f[x]:', pattern: '*0[01]', type: 'string', from });
    found.push(...reply.rows.map(({ key }) => key));
    from = reply.next;
  }
  expect(found).toEqual(Array.from({ length: 240 }, (_, i) => `f[x]:${100 + (i >> 1)}0${i % 2}`));
  await browse('f[x]:');
  await button('Next').click();
  let release = () => {};
  const released = new Promise<void>((resolve) => {
    release = resolve;
  });
  await page.route('**/api/keys', (route) => released.then(() => route.continue()));
  await field('Pattern').fill('*00');
  await shows(region('Keys'), 'Loading…');
  release();
  await shows(region('Keys'), /:10000\s[^:]*:10100\s/);
  expect(await textOf(region('Keys'))).not.toMatch(/Loading|Delete all/);
  await page.getByRole('combobox', { name: 'Type' }).selectOption('hash');
  await shows(region('Keys').locator('tbody'), /^\s*f\[x\]:<b>00\s+hash[^:]*$/);
  await field('Pattern').fill('none');
  await shows(region('Keys'), 'No key matches');
});

it('shows all holders of a semaphore', async () => {
  const pool = db.semaphore('pool', 2);
  const permits = [await pool.acquire(), await pool.acquire(), pool.acquire()];
  await page.goto(`${served.url}#locks?prefix=pool`);
  await shows(region('Locks'), /2 of 2 permits taken\s+1 waiting\s+Holder.*Holder.*Waiter 1/s);
  for await (const permit of permits) await permit.release();
});

it('the console shows an open transaction, and its history omits passwords', async () => {
  await page.goto(`${served.url}#console`);
  await health('Healthy');
  await run('AUTH ada secret-word', 'ERR');
  await run('BEGIN', 'OK');
  await run('SET console/a 1', 'OK');
  await shows(page.getByRole('status'), 'A transaction is open');
  await page.getByRole('link', { name: 'open transaction' }).waitFor();
  expect(await db.get('console/a')).toBeUndefined();
  await field('Command').fill('unfinished');
  const recalled = [];
  for (const key of ['ArrowUp', 'ArrowUp', 'ArrowUp', 'ArrowDown', 'ArrowDown']) {
    await page.keyboard.press(key);
    recalled.push(await field('Command').inputValue());
  }
  expect(recalled).toEqual(['SET console/a 1', 'BEGIN', 'BEGIN', 'SET console/a 1', 'unfinished']);
  await button('Commit').click();
  await page.getByRole('status').waitFor({ state: 'hidden' });
  expect(await db.get('console/a')).toBe('1');
  await run('HELP GET', /^GET key/);
  expect(await textOf(region('Console'))).not.toContain('secret-word');
});

it("shows the CLI's tables in the console, with their cells as text", async () => {
  const fields = Array.from({ length: 120 }, (_, n) => `f${n} 1`).join(' ');
  await send('XADD table/s 1-1 <img> "\\u001b"', `HSET table/h ${fields}`);
  await page.goto(`${served.url}#console`);
  await health('Healthy');
  await run('XREAD STREAMS table/s 0', 'table/s');
  expect(await page.getByRole('cell').allInnerTexts()).toEqual(['1-1', '<img>', '"\\u001b"']);
  await page.getByText('Raw reply').click();
  await shows(page.getByRole('log'), '"table/s": [');
  await run('HGETALL table/h', '20 rows left');
  await run('CLIENT LIST', /id\s+addr\s+name/);
});

it('keeps the newest reply of the console in sight when the window shrinks', async () => {
  await page.goto(`${served.url}#console`);
  await health('Healthy');
  await run('HELP', 'COMMIT');
  await run('KEYS none*', '[]');
  await shows(page.getByRole('log'), 'KEYS takes a prefix');
  const below = "((log) => log.scrollHeight - log.scrollTop - log.clientHeight)(document.querySelector('.log'))";
  for (const height of [740, 400]) {
    await page.setViewportSize({ width: 360, height });
    await eventually(() => page.evaluate('innerHeight')).toBe(height);
    await eventually(() => page.evaluate(below)).toBeLessThan(2);
  }
});

it('creates, edits and deletes a key by keyboard alone, with a visible focus', async () => {
  const { keyboard } = page;
  const hasFocus = (target: Locator) => target.and(page.locator(':focus-visible'));
  const press = async (target: Locator): Promise<void> => {
    await target.waitFor();
    for (let tabs = 0; (await hasFocus(target).count()) === 0; tabs++) {
      expect(tabs).toBeLessThan(20);
      await keyboard.press('Tab');
    }
    const outlines = "[null, '::after'].map((part) => getComputedStyle(document.activeElement, part).outlineStyle)";
    expect(await page.evaluate(outlines)).toContain('solid');
    await keyboard.press('Enter');
  };
  await page.goto(served.url);
  await press(page.getByRole('link', { name: 'Keys' }));
  await press(field('Prefix'));
  await keyboard.type('typed/');
  await press(button('New key'));
  await hasFocus(field('Key')).waitFor();
  await keyboard.press('End');
  for (const text of ['a', 'one', '']) {
    await keyboard.type(text);
    await keyboard.press('Tab');
  }
  await keyboard.type('600\n');
  await shows(region('Key'), /(9|10) min.*one/s);
  await keyboard.press('Escape');
  await hasFocus(button('New key')).waitFor();
  await press(button('typed/a'));
  await press(button('Edit'));
  await hasFocus(field('Value')).waitFor();
  await keyboard.press('Control+a');
  await keyboard.type('two');
  await keyboard.press('Control+Enter');
  await eventually(() => db.get('typed/a')).toBe('two');
  await shows(region('Key'), /min.*Remove TTL\s+two/s);
  await press(button('Delete'));
  await button('Cancel').waitFor();
  await press(button('Delete'));
  await eventually(() => db.get('typed/a')).toBeUndefined();
});

it("fits a phone's width in every view, and follows the dark theme", async () => {
  await db.set(`wide/${'k'.repeat(300)}`, 'v'.repeat(300));
  await page.setViewportSize({ width: 360, height: 740 });
  const overflow =
    "Math.max(...[...document.querySelectorAll('html, .card')].map((e) => e.scrollWidth - e.clientWidth))";
  await browse('wide/');
  await page.getByRole('button', { name: 'wide/k' }).click();
  for (const [view, text] of [
    ['Keys', 'vvv'],
    ['Cluster', 'State hash'],
    ['Locks', 'No lock'],
    ['Clients', 'Recent denials'],
    ['Activity', 'Slow log'],
    ['Console', 'Run'],
  ]) {
    await go(view!);
    await shows(page.getByRole('main'), text!);
    expect(await page.evaluate(overflow), view).toBe(0);
  }
  const background = () => page.evaluate('getComputedStyle(document.body).backgroundColor');
  const light = await background();
  await page.emulateMedia({ colorScheme: 'dark' });
  expect(await background()).not.toBe(light);
});

describe('the page explains the problem in a sentence', () => {
  it('for a request without the token', async () => {
    const response = await page.goto(new URL('/', served.url).href);
    expect(response!.status()).toBe(403);
    await shows(page.locator('body'), 'lacks the token');
    expect(await page.getByRole('navigation').count()).toBe(0);
  });

  it('for a user without permissions', async () => {
    const password = 'a long enough password';
    const add = ['user', 'add', 'guest', '--read', 'public/', '--at', at, '--data-dir', folder];
    expect(await runProgram(add, { input: `${password}\n` })).toMatchObject({ code: 0 });
    await db.set('public/a', 'open');
    const guest = await Served.start(['ui', '--at', at, '--user', 'guest'], {
      env: { DISTRIBUTED_PASSWORD: password },
    });
    onTestFinished(async () => void (await guest.stop()));
    await page.goto(guest.url);
    await leader();
    expect(await page.getByRole('button', { name: /Kill|load/ }).count()).toBe(0);
    await go('Activity');
    await shows(region('Activity'), 'needs @admin');
    await go('Clients');
    await shows(region('Clients'), 'needs @admin');
    await shows(page.getByRole('banner'), 'User guest');
    await expect(guest.post('running', {})).rejects.toMatchObject({ code: 'denied' });
    for (const name of ['usage', 'deletePrefix'] as const)
      await expect(guest.post(name, { prefix: 'p', scan: '' })).rejects.toMatchObject({ code: 'denied' });
    await queueWith(at.split(',')[0]!, 'q', [{}], { prefix: 'public/jobs' });
    expect((await guest.post('queues', { prefix: 'public/' })).queues).toMatchObject([{ jobs: { wait: 1 } }]);
    for (const view of ['Queues', 'Locks', 'Keys']) {
      await go(view);
      await shows(region(view), /Access denied.*Type a prefix that your user may list/s);
    }
    await field('Prefix').fill('public/');
    await shows(region('Memory'), /public\/a\s+80 B/);
    await button('public/a').click();
    await button('Edit').click();
    expect(await textOf(alerts())).toBe('');
    await field('Value').fill('changed');
    await button('Save').click();
    await shows(region('Key').getByRole('alert'), 'Access denied');
    expect(await db.get('public/a')).toBe('open');
    await go('Console');
    await run('GET private', 'ERR denied');
    await shows(page.getByRole('log'), 'for the key "private"');
  });

  it('while the connection to the server is lost, and the page recovers', async () => {
    const relay = await startRelay(new URL(served.url));
    await browse('lost/', relay.url);
    await go('Console');
    await health('Healthy');
    await run('BEGIN', 'OK');
    await go('Keys');
    relay.setCut(true);
    await shows(alerts(), 'The connection to the server of this page is lost');
    await db.set('lost/during', '1');
    relay.setCut(false);
    await button('lost/during').waitFor();
    await eventually(() => textOf(alerts())).toBe('');
    await db.set('lost/after', '1');
    await button('lost/after').waitFor();
    await go('Console');
    await shows(region('Console'), 'was interrupted');
    await run('COMMIT', 'ERR aborted');
  });

  it('while no node runs, and the page recovers', async () => {
    await db.set('down/a', '1');
    await page.goto(served.url);
    await health('Healthy');
    for (const id of [1, 2, 3]) await button(`Kill node ${id}`).click();
    await shows(page.getByRole('status'), 'No node answers');
    await browse('down/');
    await shows(region('Keys').getByRole('alert'), /answer/);
    for (const id of [1, 2, 3]) await served.post('node', { id, action: 'restart' });
    await button('down/a').waitFor();
    await eventually(() => textOf(alerts())).toBe('');
    await health('Healthy');
  });
});

/** A proxy in front of the page's server, whose connections can be cut. */
async function startRelay(target: URL) {
  let isCut = false;
  const server = createServer((incoming, outgoing) => {
    if (isCut) return void outgoing.destroy();
    const headers = { ...incoming.headers, host: target.host, origin: target.origin };
    const sent = request(new URL(incoming.url!, target), { method: incoming.method, headers, agent: false }, (reply) =>
      reply.on('error', () => outgoing.destroy()).pipe(outgoing.writeHead(reply.statusCode!, reply.headers)),
    );
    incoming.pipe(sent.on('error', () => outgoing.destroy()));
    outgoing.on('close', () => sent.destroy());
  });
  const upgraded = new Set<Duplex>();
  server.on('upgrade', (incoming, socket: Duplex) => {
    if (isCut) return void socket.destroy();
    const headers = Object.entries({ ...incoming.headers, host: target.host, origin: target.origin });
    const upstream = createConnection(Number(target.port), target.hostname);
    upstream.write(`GET ${incoming.url} HTTP/1.1\r\n${headers.map((pair) => `${pair.join(': ')}\r\n`).join('')}\r\n`);
    upgraded.add(socket);
    pipeline(socket, upstream, socket, () => {});
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => {
    setCut(true);
    server.close();
  });
  const setCut = (cut: boolean): void => {
    isCut = cut;
    if (!cut) return;
    server.closeAllConnections();
    for (const socket of upgraded) socket.destroy();
  };
  return { url: `http://127.0.0.1:${(server.address() as AddressInfo).port}${target.pathname}`, setCut };
}

it('shows and changes only the keys of the chosen database', async () => {
  await using third = connect(at, { database: 3 });
  await Promise.all([db.set('chosen/zero', ''), third.set('chosen/three', '')]);
  await browse('chosen/');
  await shows(region('Keys'), 'chosen/zero');
  await page.getByRole('combobox', { name: 'Database' }).selectOption('3');
  await shows(region('Keys'), 'chosen/three');
  await third.set('chosen/live', '');
  await shows(region('Keys'), 'chosen/live');
  expect(await textOf(region('Keys'))).not.toContain('chosen/zero');
  await go('Console');
  await run('HSET chosen/hash a 1', '1');
  const hash = { key: 'chosen/hash', database: 3 };
  const { revision } = (await served.post('value', hash)).value!;
  await served.post('write', { ...hash, revision, edit: { action: 'put', name: 'a', value: 'edited' } });
  await run('HGET chosen/hash a', 'edited');
  await run('SELECT 0', 'OK');
  await run('QUIT', 'OK');
  await run('TYPE chosen/hash', 'none');
});
