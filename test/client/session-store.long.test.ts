/** `distributed/session` under the real express-session and @fastify/session, beside the real connect-redis. */
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from 'vitest';
import { connect, type Db } from '../../src/client/client.js';
import { sessionStore } from '../../src/client/session-store.js';
import { newestVersion } from '../redis/server.js';
import { Cluster, hangMs, Program, until } from '../support/cluster.js';
import { assertPackages } from '../support/packages.js';
import { read, root } from '../support/sources.js';

let cluster: Cluster;
let servers: Program;
let urls: Record<string, string>;
let db: Db;

beforeAll(async () => {
  assertPackages('test/redis');
  cluster = await Cluster.start({ size: 1 });
  const node = cluster.node(1);
  await newestVersion(node);
  db = connect(node.address, { timeoutMs: hangMs });
  servers = new Program([node.address], { program: join(root, 'test/redis/programs/sessions.mjs') });
  await until('the servers', hangMs, () => servers.stdout.includes('\n') || servers.exit !== undefined);
  expect(servers.exit, servers.stderr).toBeUndefined();
  urls = JSON.parse(servers.stdout);
});
afterEach(async () => {
  await db.command('FLUSHALL');
  // Above all, there is no warning about the Date in a cookie.
  expect(servers.stderr).toBe('');
});
afterAll(async () => {
  servers?.signal('SIGKILL');
  await db?.close();
  await cluster?.stop();
});

/** Keeps its cookie between requests. */
function browser(cookie = '') {
  const get = async (server: string, route: string): Promise<unknown> => {
    const response = await fetch(`${urls[server]}/${route}`, { headers: { cookie } });
    cookie = response.headers.get('set-cookie')?.split(';')[0] ?? cookie;
    const text = await response.text();
    expect(response.status, text).toBe(200);
    return JSON.parse(text);
  };
  return { get, copy: () => browser(cookie) };
}

const storedKeys = (): Promise<string[]> => db.command('SCAN', 0).then((reply) => (reply as [string, string[]])[1]);

describe.each(['express', 'fastify', 'fastify 11.1'])('with %s', (server) => {
  it('keeps, reloads, regenerates and destroys a session', async () => {
    const ann = browser();
    expect([await ann.get(server, 'visit'), await ann.get(server, 'visit')]).toEqual([1, 2]);
    expect([await ann.get(server, 'reload'), await browser().get(server, 'peek')]).toEqual([2, 0]);
    const beforeLogin = ann.copy();
    await ann.get(server, 'login');
    expect([await ann.get(server, 'visit'), await beforeLogin.get(server, 'peek')]).toEqual([101, 0]);
    await ann.get(server, 'logout');
    expect(await storedKeys()).toEqual([]);
  });

  it("gives a session its cookie's TTL, and renews it on a request that changes nothing", async () => {
    const ann = browser();
    await ann.get(server, 'visit');
    const [key] = await storedKeys();
    const expectHour = async () => expect(Math.ceil((await db.ttl(key!))! / 600_000)).toBe(6);
    await expectHour();
    await db.expire(key!, { ttlMs: 600_000 });
    await ann.get(server, 'peek');
    await expectHour();
  });

  it('serves concurrent requests of one session', async () => {
    const ann = browser();
    await ann.get(server, 'visit');
    expect(await Promise.all(Array.from({ length: 30 }, () => ann.get(server, 'peek')))).toEqual(Array(30).fill(1));
  });
});

it.each([
  ['express, connect-redis', 'express, second'],
  ['fastify 11.1, connect-redis', 'fastify 11.1'],
  ['fastify 11.1, connect-redis', 'fastify'],
])('a session created with %s can be used with %s, and vice versa', async (theirs, ours) => {
  const ann = browser();
  expect(await ann.get(theirs, 'visit')).toBe(1);
  const [[key], first] = [await storedKeys(), ann.copy()];
  const cookie = async () => ({ ...JSON.parse((await db.get(key!))!).cookie, expires: 0, originalExpires: 0 });
  // A millisecond may pass within express-session's setter of `maxAge`.
  const written = { ...(await cookie()), originalMaxAge: expect.closeTo(3_600_000, -5) };
  expect(await ann.get(ours, 'visit')).toBe(2);
  expect([await storedKeys(), await cookie()]).toEqual([[key], written]);
  expect(await first.get(theirs, 'visit')).toBe(3);
});

it.each([
  ['fastify', 'logout', []],
  ['fastify', 'login', [100]],
  ['express', 'logout', []],
  ['express', 'login', [100]],
  ['express', 'deletePrefix', []],
])('with %s, a request in flight does not undo a %s', async (server, route, visits) => {
  const ann = browser();
  await ann.get(server, 'visit');
  const slow = ann.copy().get(server, 'slow');
  await until('the slow request', hangMs, async () => (await browser().get(server, 'waiting')) === 1);
  await (route === 'deletePrefix' ? db.deletePrefix('sess:') : ann.get(server, route));
  await browser().get(server, 'resume');
  await slow;
  const sessions = await db.space<{ visits: number }>('').getMany(await storedKeys());
  expect(sessions.map((session) => session?.visits)).toEqual(visits);
});

it('the request that has created a session does not undo its logout', async () => {
  const slow = browser().get('express', 'saveThenSlow');
  await until('the slow request', hangMs, async () => (await browser().get('express', 'waiting')) === 1);
  await sessionStore(db).clear();
  await browser().get('express', 'resume');
  expect([await slow, await storedKeys()]).toEqual([2, []]);
});

it('save keeps the session of a user who has been active for longer than maxAge', async () => {
  const ann = browser();
  await ann.get('express', 'visit');
  const [key] = await storedKeys();
  await db.set(key!, (await db.get(key!))!.replace(/"expires":"\d+/, '"expires":"2001'));
  expect([await ann.get('express', 'save'), await ann.get('express', 'peek')]).toEqual([2, 2]);
});

it.each([
  'express',
  'express, connect-redis',
])('with %s, the callback of save gets its own exception', async (server) => {
  expect(await browser().get(server, 'throwing')).toBe('TypeError');
});

it('load does not call the options genid and cookie', async () => {
  const ann = browser();
  await ann.get('express', 'visit');
  expect(await ann.get('express', 'loadFirst')).toBe(true);
});

it('load returns an express-session Session object', async () => {
  const ann = browser();
  await ann.get('express', 'visit');
  const header = 'name=value; Path=/; HttpOnly; SameSite=Strict';
  expect(await ann.get('express', 'load')).toEqual({ isSame: true, visits: 1, header });
});

it('takes a prefix, a TTL for cookies without an expiry date, and touch: false', async () => {
  const ann = browser();
  await ann.get('express, options', 'visit');
  const [key] = await storedKeys();
  expect([key!.slice(0, 4), Math.ceil((await db.ttl(key!))! / 300_000)]).toEqual(['web/', 2]);
  await db.expire(key!, { ttlMs: 300_000 });
  expect(await ann.get('express, options', 'peek')).toBe(1);
  expect(await db.ttl(key!)).toBeLessThanOrEqual(300_000);
});

describe('the store alone', () => {
  const call = (method: 'get' | 'set' | 'touch' | 'compareAndSet', ...args: readonly unknown[]): Promise<unknown> =>
    new Promise((resolve, reject) => {
      const callback = (error: unknown, result: unknown) => (error ? reject(error) : resolve(result));
      Reflect.apply(sessionStore(db)[method], sessionStore(db), [...args, callback]);
    });

  it.each(['set', 'touch'] as const)('%s deletes a session whose cookie has expired', async (method) => {
    await call('set', 'id', {});
    expect(await call('get', 'id')).toEqual({});
    await call(method, 'id', { cookie: { expires: new Date(0) } });
    expect(await call('get', 'id')).toBeNull();
  });

  it('compareAndSet handles sessions with arbitrary text, and deletes a session whose cookie has expired', async () => {
    const session = { text: '\ud83d \\ud83d 😀 \0', nested: { __fastifySessionMetadata: { generation: 'other' } } };
    await call('set', 'id', session);
    await expect(call('compareAndSet', 'id', 'other', {})).rejects.toMatchObject({ code: 'ENOENT' });
    await call('compareAndSet', 'id', 'id', { ...session, visits: 1 });
    expect(await call('get', 'id')).toEqual({ ...session, visits: 1 });
    await call('compareAndSet', 'id', 'id', { cookie: { expires: new Date(0) } });
    expect(await storedKeys()).toEqual([]);
  });

  it('lists, counts and clears more sessions than fit a page, and no other keys', async () => {
    const store = sessionStore(db);
    const ids = Array.from({ length: 1_100 }, (_, n) => String(n)).sort();
    await Promise.all([db.set('session', 'other'), ...ids.map((id) => store.set(id, { user: id }))]);
    expect([await store.ids(), await store.length()]).toEqual([ids, ids.length]);
    expect(await store.all()).toEqual(ids.map((id) => ({ id, user: id })));
    await expect(sessionStore(db, { prefix: '' }).clear()).rejects.toThrow('prefix must not be empty');
    await store.clear();
    expect(await storedKeys()).toEqual(['session']);
  });

  it('writes back the result of get only while it exists, whatever date its cookie has', async () => {
    const store = sessionStore(db);
    await db.set('sess:id', JSON.stringify({ cookie: { expires: new Date(1), originalMaxAge: 600_000 } }));
    const session = (await store.get<object>('id'))!;
    await store.set('id', Object.assign(session, { role: 'admin' }));
    expect(await store.get('id')).toMatchObject({ role: 'admin' });
    await store.destroy('id');
    await Promise.all([store.set('id', session), store.set('copy', session)]);
    expect(await store.ids()).toEqual(['copy']);
  });

  it('keeps the expiry of an idle session that a job loads and saves', async () => {
    const store = sessionStore(db);
    const cookie = { expires: new Date(Date.now() + 600_000), originalMaxAge: 86_400_000 };
    await store.set('id', { cookie });
    await store.set('id', Object.assign((await store.get<object>('id'))!, { role: 'admin' }));
    expect(await store.get('id')).toMatchObject({ role: 'admin', cookie: { expires: cookie.expires.toJSON() } });
    expect(await db.ttl('sess:id')).toBeLessThanOrEqual(600_000);
  });

  it('keeps the expiry of a session that a job gets from load, and saves', async () => {
    const store = sessionStore(db);
    const session = createRequire(join(root, 'test/redis/package.json'))('express-session');
    session({ store, secret: 'secret', resave: false, saveUninitialized: false });
    await store.set('id', { cookie: { expires: new Date(Date.now() + 600_000), originalMaxAge: 86_400_000 } });
    type Session = { req: { session: object }; reload(done: () => void): void };
    const loaded = (await store.load<Session>('id'))!;
    await store.set('id', Object.assign(loaded, { role: 'admin' }));
    await new Promise<void>((resolve) => loaded.reload(resolve));
    await store.set('id', loaded.req.session);
    expect(await db.ttl('sess:id')).toBeLessThanOrEqual(600_000);
  });

  it('keeps a date that the application has set on the result of get', async () => {
    const store = sessionStore(db);
    await db.set('sess:id', JSON.stringify({ cookie: { expires: new Date(1), originalMaxAge: 600_000 } }));
    const session = (await store.get<{ cookie: { expires: Date } }>('id'))!;
    session.cookie.expires = new Date(0);
    await store.set('id', session);
    expect(await storedKeys()).toEqual([]);
  });

  it('regenerate replaces the session even if the old one cannot be deleted', async () => {
    const closed = connect(cluster.node(1).address);
    await closed.close();
    const store = Object.assign(sessionStore(closed), { generate: vi.fn() });
    const error = await new Promise((resolve) => store.regenerate({ sessionID: 'id' }, resolve));
    expect(error).toMatchObject({ code: 'closed' });
    expect(store.generate).toHaveBeenCalledOnce();
  });

  it('touch does not recreate a deleted session', async () => {
    await call('touch', 'id', {});
    expect(await storedKeys()).toEqual([]);
  });

  it('passes errors to the callback, without the session id', async () => {
    await db.set('sess:secret', '{');
    const message = 'the value of "sess:<session id>" is not JSON';
    await expect(call('get', 'secret')).rejects.toMatchObject({ code: 'bad-value', message });
    await expect(call('set', 'secret', { count: 1n })).rejects.toThrow('something that JSON can hold');
  });

  it('warns of a failed write that has no callback', async () => {
    const closed = connect(cluster.node(1).address);
    await closed.close();
    const warning = once(process, 'warning');
    await expect(sessionStore(closed).get('id')).rejects.toMatchObject({ code: 'closed' });
    sessionStore(closed).destroy('id');
    expect(String(await warning)).toContain('a session write failed');
  });

  it('refuses wrong arguments', () => {
    expect(() => sessionStore({ client: db } as never)).toThrow('db must be the result of connect()');
    expect(() => sessionStore(db, { ttl: 60 } as never)).toThrow("no option 'ttl'; it has prefix, ttlMs, touch");
    expect(() => sessionStore(db, { ttlMs: 0 })).toThrow('ttlMs must be an integer');
    expect(() => sessionStore(db).get('id', {} as never)).toThrow('callback must be a function');
  });

  it('does not depend on any session library', () => {
    expect(read('package.json')).not.toMatch(/express|fastify|connect-redis/);
    expect(read('dist/client/session-store.d.ts').match(/(?<=from ')[^.].*(?=')/g)).toEqual(['node:events']);
  });
});
