/** `distributed ui` on a cluster of one node: its defences, and each request of the page. */

import { once } from 'node:events';
import { request as httpRequest } from 'node:http';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { WebSocket } from 'ws';
import type { Edit, Element } from '../../../src/apps/ui/api.js';
import { Locks } from '../../../src/apps/ui/locks.js';
import { Client, connect } from '../../../src/client/client.js';
import { Cluster, runProgram, until } from '../../support/cluster.js';
import { fake } from '../../support/fake.js';
import { type Events, Served } from './served.js';

let cluster: Cluster;
let client: Client;
let served: Served;
let events: Events;

beforeAll(async () => {
  cluster = await Cluster.start({ size: 1, args: ['--change-ring', '2MiB'] });
  const { address } = cluster.node(1);
  [client, served] = await Promise.all([Client.connect(address), Served.start(['ui', '--at', address])]);
  events = await served.open();
  await events.cluster(({ leader }) => leader === 1);
});

afterAll(async () => {
  client.close();
  const code = await served.stop();
  await cluster.stop();
  expect([code, served.program.stderr]).toEqual([0, '']);
});

const read = async (key: string, cursor?: string) => (await served.post('value', { key, cursor })).value!;
const write = (key: string, revision: number, edit: Edit) => served.post('write', { key, revision, edit });
const numbered = (count: number) => Array.from({ length: count }, (_, i) => `${i}`.padStart(4, '0'));

async function allElements(key: string): Promise<Element[][]> {
  const pages: Element[][] = [];
  for (let page = await read(key); ; page = await read(key, page.next)) {
    pages.push([...page.elements!]);
    if (page.next === undefined) return pages;
  }
}

function statusOf(url: string, method = 'GET', headers: Record<string, string> = {}): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    const request = httpRequest(url, { method, headers }, (response) => resolve(response.destroy().statusCode));
    request.on('error', reject).end(method === 'POST' ? '{"prefix":""}' : undefined);
  });
}

describe('the server', () => {
  it.each([
    ['GET', ''],
    ['GET', 'page.js'],
    ['POST', 'api/keys'],
  ])('answers %s /%s only with the token, its own Host and its own Origin', async (method, path) => {
    const { origin, port } = new URL(served.url);
    const url = served.url + path;
    expect(await statusOf(url, method, { origin })).toBe(200);
    expect(await statusOf(url, method, { host: `localhost:${port}` })).toBe(200);
    const refused = [
      statusOf(`${origin}/${path}`, method),
      statusOf(`${served.url.slice(0, -2)}/${path}`, method),
      statusOf(url, method, { host: `other.example:${port}` }),
      statusOf(url, method, { origin: 'http://127.0.0.1:1' }),
      statusOf(url, method, { origin: 'null' }),
    ];
    expect(await Promise.all(refused)).toEqual([403, 403, 403, 403, 403]);
  });

  it('opens a socket for events only with the token, its own Host and its own Origin', async () => {
    const { origin, port } = new URL(served.url);
    const opens = (url: string, headers: Record<string, string> = { origin }) => {
      const socket = new WebSocket(`${url.replace('http', 'ws')}api/events`, { headers });
      return once(socket, 'open').then(() => socket.terminate() ?? true, String);
    };
    expect(await opens(served.url)).toBe(true);
    const refused = [
      opens(`${origin}/`),
      opens(`${served.url.slice(0, -2)}/`),
      opens(served.url, { host: `other.example:${port}` }),
      opens(served.url, { origin: 'null' }),
    ];
    expect(await Promise.all(refused)).toEqual(refused.map(() => expect.stringContaining('403')));
  });

  it('listens on loopback, and sets a strict Content-Security-Policy', async () => {
    expect(served.url).toMatch(/^http:\/\/127\.0\.0\.1:\d+\/[\w-]{32}\/$/);
    const { headers } = await fetch(served.url);
    expect(headers.get('content-security-policy')).toMatch(/^default-src 'none'; script-src 'self';/);
    expect(headers.get('content-security-policy')).not.toContain('unsafe');
    expect(headers.get('referrer-policy')).toBe('no-referrer');
    expect(await statusOf(`${served.url}ui.js`)).toBe(404);
    expect(await (await fetch(`${served.url}licenses.md`)).text()).toMatch(/preact[\s\S]*uplot/);
  });

  it.each([
    ['keys', '{', 'The request is not JSON.'],
    ['keys', 'null', "'the request' should be an object."],
    ['keys', '{"prefix":"\\ud800"}', "'prefix' should be a string"],
    ['constructor', '{}', 'There is no such request.'],
    ['write', '{"key":"a","revision":-1}', "'revision' should be a whole number from 0 on."],
    ['write', '{"key":"a","revision":0,"edit":{"action":"drop"}}', "'action' should be one of set,"],
    ['demo', '{"run":true}', 'Only the page of `distributed up --ui`'],
    ['watch', '{"tab":"gone"}', 'The page has lost its connection.'],
  ])('refuses %s %s with a readable error', async (name, body, text) => {
    const response = await fetch(`${served.url}api/${name}`, { method: 'POST', body });
    expect(response.ok).toBe(false);
    expect(await response.json()).toMatchObject({ error: expect.stringContaining(text) });
  });

  it('refuses a body above its limit', async () => {
    await expect(served.post('keys', { prefix: 'x'.repeat(9 << 20) })).rejects.toMatchObject({ code: 'invalid' });
  });

  it('ends with one line if its port is in use', async () => {
    const { port } = new URL(served.url);
    expect(await runProgram(['ui', '--at', cluster.node(1).address, '--port', port])).toMatchObject({
      code: 1,
      stderr: `distributed: cannot serve the page on port ${port}: it is in use; choose another port\n`,
    });
  });
});

describe('keys', () => {
  it('keys under a prefix are listed in pages, each key with a truncated preview of its value', async () => {
    await Promise.all(numbered(70).map((n) => client.set(`page/${n}`, `a${'é'.repeat(500)}`, { ttlMs: 900_000 })));
    await client.set('page0', 'outside');
    const first = await served.post('keys', { prefix: 'page/' });
    const second = await served.post('keys', { prefix: 'page/', from: first.next! });
    expect([first.rows.length, second.next]).toEqual([50, null]);
    expect([...first.rows, ...second.rows].map(({ key }) => key)).toEqual(numbered(70).map((n) => `page/${n}`));
    expect(first.rows[0]).toMatchObject({ type: 'string', size: 1001, preview: `a${'é'.repeat(49)}` });
    expect(first.rows[0]!.ttlMs).toBeGreaterThan(1_000);
  });

  it('keys and values may contain arbitrary bytes', async () => {
    const prefix = 'bin\udcff';
    const [key, text] = [`${prefix}\0"\n 💀`, '\udc80\r\n\\💀'];
    await write(key, 0, { action: 'set', text });
    const bytes = Buffer.concat([Buffer.from('bin\xff', 'latin1'), Buffer.from('\0"\n 💀')]);
    expect((await client.get(bytes))!.toString('hex')).toBe('800d0a5cf09f9280');
    expect((await served.post('keys', { prefix })).rows).toMatchObject([{ key, preview: text }]);
    await client.command('HSET', Buffer.from('bin\xff', 'latin1'), 'a', '1');
    await write(prefix, (await read(prefix)).revision, { action: 'add', name: text, value: text });
    expect((await read(prefix)).elements).toContainEqual({ name: text, value: text });
  });

  it('an edit succeeds only at the revision that was read, and keeps the key’s TTL', async () => {
    await write('text', 0, { action: 'set', text: 'one', ttlMs: 900_000 });
    const { revision } = await read('text');
    await write('text', revision, { action: 'set', text: 'two' });
    for (const old of [0, revision])
      for (const edit of [{ action: 'set', text: 'three' }, { action: 'delete' }] as const)
        await expect(write('text', old, edit)).rejects.toMatchObject({ code: 'conflict' });
    expect(await read('text')).toMatchObject({ text: 'two', ttlMs: expect.any(Number) });
    await write('text', (await read('text')).revision, { action: 'expire', ttlMs: null });
    expect((await read('text')).ttlMs).toBeNull();
    await write('text', (await read('text')).revision, { action: 'delete' });
    expect(await read('text')).toBeNull();
  });

  it.each([
    ['hash', (n: string) => `HSET hash f${n} v${n}`, { name: 'f0007', value: 'v0007' }],
    ['list', (n: string) => `RPUSH list v${n}`, { name: '7', value: 'v0007' }],
    ['set', (n: string) => `SADD set m${n}`, { name: 'm0007', value: '' }],
    ['zset', (n: string) => `ZADD zset ${Number(n)} m${n}`, { name: 'm0007', value: '7' }],
    ['stream', (n: string) => `XADD stream 1-${Number(n)} f v${n}`, { name: '1-592', value: '["f","v0592"]' }],
  ])('a %s is read in pages, and can be edited unless it has changed since the read', async (key, add, element) => {
    await Promise.all(numbered(600).map((n) => client.line(add(n))));
    const pages = await allElements(key);
    expect(pages.flat()).toHaveLength(600);
    expect(pages[0]).toHaveLength(50);
    expect(pages[0]![7]).toEqual(element);
    const { revision, ...value } = await read(key);
    expect(value).toMatchObject({ type: key, size: 600 });
    await client.set(`${key}-neighbour`, 'is no conflict');
    await write(key, revision, { action: 'remove', name: element.name });
    expect((await read(key)).size).toBe(599);
    expect((await read(key)).elements).not.toContainEqual(element);
    await expect(write(key, revision, { action: 'delete' })).rejects.toMatchObject({ code: 'conflict' });
    if (key !== 'stream') {
      await write(key, (await read(key)).revision, { action: key === 'list' ? 'put' : 'add', ...element });
      expect((await read(key)).elements).toContainEqual(element);
    }
    await write(key, (await read(key)).revision, { action: 'delete' });
    expect(await client.exists(key)).toBe(0);
  });

  it('huge elements are truncated, and an edit that cannot be checked for conflicts is refused', async () => {
    await client.command('SADD', 'old', 'a');
    const { revision } = await read('old');
    const huge = 'x'.repeat(1 << 20);
    for (const n of numbered(9)) {
      await client.command('RPUSH', 'huge-list', huge);
      await client.command('HSET', 'huge-hash', n, huge);
    }
    for (const key of ['huge-list', 'huge-hash'])
      expect((await allElements(key)).flat()).toMatchObject(Array(9).fill({ value: 'x'.repeat(4096), isCut: true }));
    for (const _ of numbered(3)) await client.set('huge', huge);
    expect((await read('huge')).text).toHaveLength(1 << 20);
    await expect(write('old', revision, { action: 'delete' })).rejects.toMatchObject({ code: 'conflict' });
  });

  it('a page of elements shrinks if escaping would make the reply too long', async () => {
    for (const field of numbered(2)) await client.command('HSET', 'binary-hash', field, '\0'.repeat(750_000));
    expect(await allElements('binary-hash')).toMatchObject([[{ name: '0000' }], [{ name: '0001' }]]);
  });

  it('a watch reports key changes, or a gap if there are too many changes', async () => {
    await served.post('watch', { tab: events.tab, prefix: 'live/' });
    const from = events.all.length;
    await Promise.all([client.set('elsewhere', '1'), client.set('live/a', '1')]);
    expect(await events.next('changes', () => true, from)).toMatchObject({
      changes: [{ type: 'set', key: 'live/a' }],
      hasGap: false,
    });
    await client.command('MSET', ...numbered(1_000).flatMap((n) => [`live/${n}`, '1']));
    expect((await events.next('changes', ({ hasGap }) => hasGap, from)).changes).toHaveLength(100);
    await client.del('live/a');
    await events.next('changes', ({ changes }) => changes[0]?.type === 'delete', from);
    expect(events.of('changes')).toHaveLength(3);
  });

  it('a watch does not report changes to lock keys', async () => {
    await served.post('watch', { tab: events.tab, prefix: 'quiet/' });
    const [from, key] = [events.all.length, `quiet/job\0lock:${'0'.repeat(24)}`];
    await client.set(key, '1');
    await client.command('PEXPIRE', key, '60000');
    await client.del(key);
    await client.set('quiet/a', '1');
    await events.next('changes', ({ changes }) => changes.at(-1)?.key === 'quiet/a', from);
    const changes = events.all.slice(from).flatMap((event) => (event.type === 'changes' ? event.changes : []));
    expect(changes).toMatchObject([{ key: 'quiet/a' }]);
  });

  it('the folder list covers keys beyond the first page, and says when it is truncated', async () => {
    const long = `${'z'.repeat(40)}:`;
    const keys = [...numbered(1_000).map((n) => `f/big/${n}`), 'f/plain', `f/${long}1`];
    await client.command('MSET', ...[...keys, ...numbered(30).map((n) => `g/${n}/a`)].flatMap((key) => [key, '1']));
    expect(await served.post('folders', { prefix: 'f/' })).toEqual({ folders: ['big/', long], isCut: false });
    expect(await served.post('folders', { prefix: 'g/' })).toMatchObject({ folders: { length: 20 }, isCut: true });
  });
});

describe('locks', () => {
  it('the list shows each lock’s holder and waiters with their tokens', async () => {
    const db = connect(cluster.node(1).address);
    const held = await db.lock('jobs/nightly');
    const waiting = db.lock('jobs/nightly');
    // Neither the owner key of a lease nor the pointer of a waiter is a lock.
    const registration = await db.register('jobs/runner', 'up');
    const list = () => served.post('locks', { prefix: '' });
    await until('one waits', 20_000, async () => (await list()).locks[0]?.waiting === 1);
    const before = await list();
    await held.release();
    const next = await waiting;
    expect(before).toMatchObject({
      locks: [{ name: 'jobs/nightly', holders: [{ token: held.token }], waiters: [{ token: next.token }] }],
      isComplete: true,
      searched: null,
    });
    await next.release();
    expect((await list()).locks).toEqual([]);
    await registration.release();
    await db.close();
  });

  it('the list shows all holders of a semaphore whose callers pass a VALUE', async () => {
    const db = connect(cluster.node(1).address);
    const ids = ['a', 'b', 'c'].map((digit) => digit.repeat(24));
    for (const id of ids) await db.command('ACQUIRE', 'pool', id, '600000', 'PERMITS', '2', 'VALUE', 'me', 'WAIT', '0');
    expect((await served.post('locks', { prefix: 'pool' })).locks).toMatchObject([{ holding: 2, waiting: 1 }]);
    for (const id of ids) await db.command('RELEASE', id, 'pool');
    await db.close();
  });

  it('a search that spans several requests reports its progress, and says when its result is truncated', async () => {
    const names = numbered(500).map((n) => `${n}\0lock:${'0'.repeat(24)}`);
    const pages = [...numbered(29).map(() => ['a', 'b']), names];
    const read = async (command: string, from: string, ...options: unknown[]) => {
      if (command !== 'RANGE' || options.includes('REVISIONS')) return { entries: [], next: null };
      return { keys: pages[Number(from)], next: Number(from) + 1 < pages.length ? `${Number(from) + 1}` : null };
    };
    const locks = new Locks();
    const list = () => locks.list(fake({ address: {}, read }), '');
    expect(await list()).toMatchObject({ isComplete: false, searched: 50, isCut: false });
    expect(await list()).toMatchObject({ isComplete: true, searched: 558, isCut: true });
    expect(await list()).toMatchObject({ isComplete: true, searched: 50 });
  });
});

describe('the console', () => {
  it("accepts the CLI's quoting, and gives the CLI's advice", async () => {
    const run = (line: string) => events.run(line);
    await run(`MSET typed/a 'b' typed/c {"d": 1}`);
    expect((await run("SET typed/a 'open")).reply).toContain('not closed');
    expect(JSON.parse((await run('MGET typed/a typed/c')).reply)).toEqual(['b', '{"d": 1}']);
    expect((await run('KEYS typed/*')).advice).toMatch(/use KEYS typed\/$/);
  });

  it('refuses what the prompt refuses, and shows invisible characters in an error', async () => {
    const run = async (line: string) => (await events.run(line)).reply;
    await run('SET kept 1');
    expect(await run('DEL tmp # but not kept')).toMatch(/^ERR syntax a comment needs a line of its own/);
    expect(await run('SET kept caf\ufffd')).toMatch(/^ERR syntax .* not UTF-8/);
    expect(await run('GET\u00a0kept')).toContain('GET\\u00a0kept');
    expect(await run('GET kept')).toBe('"1"');
  });

  it('each browser tab has its own transaction, which ends when the tab closes', async () => {
    const other = await served.open();
    const run = (tab: Events, line: string) => tab.run(line);
    await run(other, 'BEGIN');
    expect(await run(other, 'SET mine 1')).toEqual({ reply: 'OK', transaction: 'open' });
    expect(await run(events, 'GET mine')).toEqual({ reply: '(nil)', transaction: 'none' });
    expect(await run(other, 'COMMIT')).toEqual({ reply: 'OK', transaction: 'none' });
    expect((await run(events, 'QUIT')).reply).toBe('OK');
    expect((await run(events, 'GET mine')).reply).toBe('"1"');
    await run(other, 'BEGIN');
    other.close();
    await until('it is rolled back', 20_000, async () => (await client.line('STATUS')).includes('"transactions":0'));
  });
});
