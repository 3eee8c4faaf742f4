/** `GET /watch/PREFIX` on one node. watch-browser.long.test.ts has failovers. */
import { once } from 'node:events';
import { type IncomingMessage, ServerResponse } from 'node:http';
import { connect as dial } from 'node:net';
import { expect, it, onTestFinished, vi } from 'vitest';
import { connect } from '../../../src/client/client.js';
import { Pacer, watchBudgetBytes } from '../../../src/node/rest/pacer.js';
import { hangMs, until } from '../../support/cluster.js';
import { smallNode } from './small-node.js';
import { call, failure, newSecret, open } from './support.js';

interface Event {
  readonly id?: string;
  readonly type?: string;
  readonly key?: string;
  readonly value?: string;
  readonly revision?: number;
}

const get = (headers: Record<string, string> = {}) => ({ method: 'GET', headers });

/** The events so far. Those named `progress` have only their id. */
function eventsOf(response: IncomingMessage) {
  const stream = { events: [] as Event[], rest: '', hasEnded: false };
  onTestFinished(() => void response.destroy());
  response.setEncoding('utf8').on('data', (text: string) => {
    const blocks = (stream.rest + text).split('\n\n');
    stream.rest = blocks.pop()!;
    for (const block of blocks) {
      const [id, data] = [/^id: (.*)/m, /^data: (.*)/m].map((pattern) => pattern.exec(block)?.[1]);
      stream.events.push({ ...(id && { id }), ...(!/^event: progress$/m.test(block) && JSON.parse(data!)) });
    }
  });
  response.on('error', () => {}).on('close', () => (stream.hasEnded = true));
  const reaches = (test: (event: Event) => boolean) => until('an event', hangMs, () => stream.events.find(test));
  return Object.assign(stream, { reaches });
}

const watch = async (url: string, headers?: Record<string, string>) =>
  eventsOf(await open(url, undefined, get(headers)));
const isReady = ({ type }: Event): boolean => type === 'ready';
const brief = (events: readonly Event[]): string[] =>
  events.flatMap(({ id, type, key, value }) =>
    type ? [type, key, value, type !== 'reset' && id && '#'].filter(Boolean).join(' ') : [],
  );

async function started() {
  const node = await smallNode();
  const db = connect(`127.0.0.1:${node.port}`, { timeoutMs: hangMs });
  onTestFinished(() => db.close());
  return { ...node, db };
}

it('sends the keys and then their changes, with an id for each transaction, and resumes from any id', async () => {
  const { url, db } = await started();
  await db.set('p/é', 'line\none');
  await db.hset('p/hash', { a: '1' });
  await db.set('q', 'other');
  const stream = await watch(`${url}/watch/p/`);
  const ready = await stream.reaches(isReady);
  await db.withLock('p/lock', () => db.expire('p/é', { ttlMs: 600_000 }));
  await db.atomic().set('p/a', '1', { ttlMs: 50 }).delete('p/é').set('q', '2').commit();
  await stream.reaches(({ type }) => type === 'expire');
  await db.hset('p/hash', { a: '2' });
  expect(await stream.reaches(({ type }) => type === 'modify')).toMatchObject({ valueType: 'hash' });
  const changes = ['set p/a 1', 'delete p/é #', 'expire p/a #', 'modify p/hash #'];
  expect(brief(stream.events)).toEqual(['reset', 'set p/é line\none', 'ready #', ...changes]);
  const resumed = await watch(`${url}/watch/p%2F`, { 'last-event-id': ready.id! });
  await resumed.reaches(({ type }) => type === 'modify');
  expect(brief(resumed.events)).toEqual(changes);
  await db.command('FLUSHALL');
  await resumed.reaches(isReady);
  expect(brief(resumed.events).slice(changes.length)).toEqual(['reset', 'ready #']);
});

it('begins again after an id of another cluster, of 0.13 or of a reset, or one whose changes are gone', async () => {
  const [{ url, db }, other] = await Promise.all([started(), started()]);
  const idsOf = async (origin: string) => {
    const stream = await watch(`${origin}/watch/p/`);
    await stream.reaches(isReady);
    return stream.events.flatMap(({ id }) => id ?? []);
  };
  const [, foreignId] = await idsOf(other.url);
  const [resetId, ownId] = await idsOf(url);
  // A node of 0.13 refuses any other form.
  expect([resetId, ownId].join()).toMatch(/^\d{16},\d{16}$/);
  for (let n = 0; n < 10; n++) await db.set('p/a', '1');
  for (const id of [foreignId!, resetId!, '1', 'null', `${Number(ownId) + 1_000}`, ownId!]) {
    if (id === ownId) for (let n = 0; n < 40; n++) await db.set('noise', 'x'.repeat(1_000_000));
    const stream = await watch(`${url}/watch/p/`, { 'last-event-id': id });
    await stream.reaches(isReady);
    expect(brief(stream.events)).toEqual(['reset', 'set p/a 1', 'ready #']);
  }
});

it('continues from a history with the events and ids of the ring, and begins again once that is trimmed', async () => {
  const { url, db } = await started();
  await db.history.add('p/');
  const live = await watch(`${url}/watch/p/`);
  const lastId = { 'last-event-id': (await live.reaches(isReady)).id! };
  // This transaction takes several pages of the history.
  const keys = Array.from({ length: 250 }, (_, n) => `p/${`${n}`.padStart(3, '0')}`);
  await keys.reduce((all, key) => all.set(key, 'é'), db.atomic()).commit();
  await db.withLock('p/lock', () => db.expire('p/000', { ttlMs: 50 }));
  await live.reaches(({ type }) => type === 'expire');
  await db.hset('p/hash', { a: '1' });
  await db.set('p/long', 'x'.repeat(1_500_000));
  await db.set('p/long', 'x'.repeat(3_000_000));
  await db.delete('p/001');
  await live.reaches(({ type }) => type === 'delete');
  for (let n = 0; n < 40; n++) await db.set('noise', 'x'.repeat(1_000_000));
  const resumed = await watch(`${url}/watch/p/`, lastId);
  await resumed.reaches(({ type }) => type === 'delete');
  await db.set('p/last', '1');
  const [last] = await Promise.all([live, resumed].map((stream) => stream.reaches(({ key }) => key === 'p/last')));
  const changesOf = ({ events }: typeof live) => events.filter(({ type }) => type);
  expect(changesOf(resumed)).toEqual(changesOf(live).slice(2));
  await db.history.trim('p/', last!.revision!);
  const trimmed = await watch(`${url}/watch/p/`, lastId);
  await trimmed.reaches(isReady);
  expect(trimmed.events[0]!.type).toBe('reset');
});

it('keeps bytes that are not UTF-8, and names strings that are too large', async () => {
  const { url, db } = await started();
  await db.command('SET', Buffer.of(0xff, 0xff, 1), Buffer.of(0xc3));
  await db.command('SET', Buffer.of(0xff, 0xff, 2), 'x'.repeat(2_000_000));
  await db.command('SET', Buffer.of(0xff, 0xfe), 'outside');
  const stream = await watch(`${url}/watch/%ff%ff`);
  await stream.reaches(isReady);
  expect(stream.events.slice(1, -1)).toMatchObject([
    { type: 'set', keyBase64: '//8B', valueBase64: 'ww==' },
    { type: 'modify', keyBase64: '//8C', valueType: 'string' },
  ]);
});

it('has a consistent state at ready and at each id, while transactions change a prefix of many pages', async () => {
  const { url, db } = await started();
  const keys = Array.from({ length: 24 }, (_, n) => `p/${`${n}`.padStart(2, '0')}`);
  const spread = [0, 5, 11, 17, 23].map((at) => keys[at]!);
  for (const key of keys) await db.set(key, '0'.padEnd(400_000));
  let [isWriting, version] = [true, 0];
  // Each transaction is longer than a reply of CHANGES.
  const write = () => spread.reduce((all, key) => all.set(key, `${version}`.padEnd(100_000)), db.atomic()).commit();
  await write();
  const writer = (async () => {
    for (version++; isWriting; version++) await write();
  })();
  const stream = await watch(`${url}/watch/p/`);
  const { revision } = await stream.reaches(isReady);
  await stream.reaches((event) => event.type === 'set' && event.revision! > revision! + 10);
  isWriting = false;
  await writer;
  const state = new Map<string, Event>();
  for (const event of stream.events) {
    if (event.type === 'reset') state.clear();
    if (event.type === 'set') {
      expect(event.revision).toBeGreaterThan(state.get(event.key!)?.revision ?? 0);
      state.set(event.key!, event);
    }
    if (event.id && event.type !== 'reset')
      expect([state.size, new Set(spread.map((key) => state.get(key)!.revision)).size]).toEqual([24, 1]);
  }
  const listed = stream.events.slice(0, stream.events.findIndex(isReady));
  expect(listed.filter(({ key }) => key === keys[0]).length).toBeGreaterThan(1);
});

it('shows a user only its prefixes, and ends when its token or permission is revoked', async () => {
  const { url, db } = await started();
  const secret = newSecret();
  const setUser = (...rules: string[]) => db.command('ACL', 'SETUSER', 'app', ...rules);
  const headers = { authorization: `Bearer app:${secret}` };
  for (const [rule, refusal] of [
    [`<${secret}`, failure(401, /revoked token/)],
    ['resetkeys', failure(400, /^NOPERM/)],
  ] as const) {
    await setUser('reset', 'on', `>${secret}`, `>${newSecret()}`, '%R~app/*', '+@read');
    for (const prefix of ['', 'app', 'other/'])
      expect(await call(`${url}/watch/${prefix}`, undefined, get(headers))).toEqual(failure(400, /^NOPERM/));
    const [busy, idle] = [await watch(`${url}/watch/app/`, headers), await watch(`${url}/watch/app/idle`, headers)];
    for (const stream of [busy, idle]) await stream.reaches(isReady);
    await setUser(rule);
    const revokedAt = performance.now();
    await db.set('app/secret', rule);
    await until('both have ended', hangMs, () => busy.hasEnded && idle.hasEnded);
    // The poll would end by itself after 15 s.
    expect(performance.now() - revokedAt).toBeLessThan(10_000);
    expect([JSON.stringify(busy.events).includes(rule), idle.rest]).toEqual([
      false,
      expect.stringMatching(/WRONGPASS|NOPERM/),
    ]);
    const again = get({ ...headers, accept: 'text/event-stream' });
    expect(await call(`${url}/watch/app/`, undefined, again)).toEqual(refusal);
  }
});

it('holds one page in the memory ledger for each stalled reader, serves others, and then closes them', async () => {
  const { url, db, restPort, pools } = await started();
  for (let n = 0; n < 200; n++) await db.set(`p/${n}`, 'x'.repeat(200_000));
  const sockets = Array.from({ length: 5 }, () =>
    dial(restPort, '127.0.0.1')
      .on('error', () => {})
      .pause(),
  );
  onTestFinished(() => {
    for (const socket of sockets) socket.destroy();
  });
  const { mock } = vi.spyOn(pools.replies, 'charge');
  for (const socket of sockets)
    socket.write('GET /watch/p/ HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer test\r\n\r\n');
  const pauses = vi.spyOn(Pacer.prototype, 'pause');
  await (await watch(`${url}/watch/p/`)).reaches(isReady);
  expect(pauses.mock.calls.length).toBeGreaterThan(190);
  pauses.mockRestore();
  const leases = new Set(mock.calls.map(([lease]) => lease));
  await until('all have stalled', hangMs, () => [...leases].filter(({ bytes }) => bytes > 200_000).length === 5);
  expect(Math.max(...Array.from(leases, ({ bytes }) => bytes))).toBeLessThan(250_000);
  for (let n = 0; n < 100; n++) await db.set('p/0', 'y'.repeat(200_000));
  expect(pools.replies.bytes).toBeGreaterThan(5 * 200_000);
  expect(Math.max(...mock.calls.map(([, bytes]) => bytes))).toBeLessThan(1_500_000);
  await until('they are closed', hangMs, () => pools.replies.bytes === 0);
  await Promise.all(sockets.map((socket) => once(socket.resume(), 'close')));
});

it('readers with long replies share one budget for each iteration, and a short event overtakes them', async () => {
  const { url, db } = await started();
  const streams = await Promise.all(Array.from({ length: 51 }, (_, n) => watch(`${url}/watch/${n > 0 ? 'p' : 'q'}/`)));
  await Promise.all(streams.map((stream) => stream.reaches(isReady)));
  /** The keys of the events that each iteration has written. */
  const iterations: string[][] = [[]];
  const timer = {
    current: setImmediate(function next() {
      iterations.push([]);
      timer.current = setImmediate(next);
    }),
  };
  onTestFinished(() => clearImmediate(timer.current));
  const { write } = ServerResponse.prototype;
  vi.spyOn(ServerResponse.prototype, 'write').mockImplementation(function (this: ServerResponse, ...args) {
    iterations.at(-1)!.push(...(/"key":"(.)/.exec(args[0])?.slice(1) ?? []));
    return write.apply(this, args);
  });
  await db.atomic().set('p/long', 'x'.repeat(watchBudgetBytes)).set('q/short', 'x').commit();
  await Promise.all(streams.map((stream) => stream.reaches(({ key }) => key !== undefined)));
  expect(Math.max(...iterations.map((keys) => keys.filter((key) => key === 'p').length))).toBeLessThanOrEqual(2);
  expect(iterations.flat().indexOf('q')).toBeLessThan(25);
});

it('answers HEAD at once, and refuses a query and other methods', async () => {
  const { url } = await started();
  const head = await open(`${url}/watch/p/`, undefined, { method: 'HEAD' });
  expect([head.statusCode, head.headers['content-type']]).toEqual([200, 'text/event-stream; charset=utf-8']);
  expect(await call(`${url}/watch/p?after=1`, undefined, get())).toEqual(failure(400, /takes no query/));
  expect(await call(`${url}/watch/p`)).toEqual(failure(400, /use GET \/watch/));
});
