/** `subscribe` and `publish` on a simulated cluster. */
import { expect, it } from 'vitest';
import { LineSplitter } from '../../../src/client/lines.js';
import { encodeRequest, type Frame, FrameReader } from '../../../src/client/messaging/resp-lines.js';
import { Failure } from '../../../src/shared/protocol/resp-client.js';
import { collect, inCluster, isolate, redis, tapped } from '../coordination/support.js';

const reset = { type: 'reset' };
const message = (channel: string, value: unknown) => ({ type: 'message', channel, value });

it('decodes frames that are split anywhere', () => {
  const strings = ['', '\n', 'a\r\n\nb\r', '*1'];
  const bytes = Buffer.concat([encodeRequest(strings), Buffer.from('+OK\r\n-ERR no\r\n*3\r\n:7\r\n$-1\r\n*0\r\n')]);
  for (let at = 0; at < bytes.length; at++) {
    const frames: Frame[] = [];
    const reader = new FrameReader((frame) => frames.push(frame));
    const lines = new LineSplitter(100, { line: (line) => reader.add(line), tooLong() {} });
    for (const piece of [bytes.subarray(0, at), bytes.subarray(at)]) lines.push(piece);
    expect(frames).toEqual([
      strings.map((text) => Buffer.from(text)),
      Buffer.from('OK'),
      new Failure('ERR no'),
      [7, null, []],
    ]);
  }
});

it('takes a line that is not RESP for an error, and goes on', () => {
  const frames: Frame[] = [];
  const reader = new FrameReader((frame) => frames.push(frame));
  for (const line of ['ERR busy', ':1\r', '-ERR für\r']) reader.add(Buffer.from(line));
  expect(frames).toEqual([new Failure('ERR busy'), 1, new Failure('ERR für')]);
});

it('a request that a dead node left unanswered does not take a reply of the next node', () =>
  inCluster(async (cluster) => {
    const { db } = tapped(cluster);
    const { items } = collect(await db.subscribe(['first']));
    const second = db.subscribe(Array.from({ length: 100 }, (_, n) => `c${n}`));
    cluster.kill(cluster.node(1));
    await second;
    await db.publish('first', 'hello');
    await cluster.sleep(100);
    expect(items).toContainEqual(message('first', 'hello'));
    await db.subscribe(['third'], { timeoutMs: 500 });
  }));

it('subscriptions of one client share a connection, and each gets the channels of its space', () =>
  inCluster(async (cluster) => {
    const [{ db }, publisher] = [tapped(cluster, { database: 3 }), tapped(cluster).db];
    const space = db.space<{ n: number }>('a[1]:');
    const leaving = await space.subscribe(['one']);
    const exact = collect(await space.subscribe(['one', 'two', 'one']));
    const matching = collect(await space.subscribe(['t*'], { patterns: true }));
    await leaving.return!();
    const counts = [];
    for (const channel of ['one', 'two', 'three'])
      counts.push(await publisher.space('a[1]:').publish(channel, { n: 1 }));
    await cluster.sleep(100);
    expect(counts).toEqual([1, 2, 1]);
    expect(exact.items).toEqual(['one', 'two'].map((channel) => message(channel, { n: 1 })));
    expect(matching.items).toEqual(['two', 'three'].map((channel) => message(channel, { n: 1 })));
    await db.close();
    await cluster.sleep(100);
    expect([exact.end.isSettled, exact.end.error, await publisher.publish('a[1]:one', '')]).toEqual([
      true,
      undefined,
      0,
    ]);
  }));

it.each([
  false,
  true,
])('ending a subscription unsubscribes only from channels that no other subscription uses (patterns: %s)', (patterns) =>
  inCluster(async (cluster) => {
    const { db } = tapped(cluster);
    const staying = await db.subscribe(['a'], { patterns });
    await (await db.subscribe(['a', 'b', 'c'], { patterns })).return!();
    await db.subscribe(['d'], { patterns });
    expect(await Promise.all(['a', 'b', 'c', 'd'].map((channel) => db.publish(channel, '')))).toEqual([1, 0, 0, 1]);
    expect((await staying.next()).value).toEqual(message('a', ''));
  }));

it.each([
  'killed',
  'cut off from the cluster',
  'cut off from the client',
])('subscribes again when its node is %s, and then yields a reset', (fault) =>
  inCluster(async (cluster) => {
    const [own, ...others] = cluster.nodes;
    const [subscriber, { db }] = [tapped(cluster), tapped(cluster, {}, others)];
    const { items } = collect(await subscriber.db.subscribe(['c']));
    await db.publish('c', 'before');
    await cluster.until(() => items.length === 1);
    if (fault === 'killed') cluster.kill(own!);
    else
      cluster.world.network.partition(
        [own!.host],
        fault.endsWith('client') ? [subscriber.host] : others.map(({ host }) => host),
      );
    await cluster.sleep(10_000);
    expect(items.at(-1)).toEqual(reset);
    await db.publish('c', 'after');
    await cluster.sleep(100);
    expect([items[0], items.at(-1)]).toEqual([message('c', 'before'), message('c', 'after')]);
  }));

it('yields a reset when another node dies with messages that it had not yet relayed', () =>
  inCluster(async (cluster) => {
    const leader = await cluster.leader();
    const other = cluster.nodes.find((node) => node !== leader)!;
    const [subscriber, { db }] = [tapped(cluster, {}, [leader]), tapped(cluster, {}, [other])];
    const { items } = collect(await subscriber.db.subscribe(['c']));
    await cluster.sleep(5_000);
    expect(items).toEqual([]);
    cluster.world.network.partition([leader.host], [other.host]);
    await db.publish('c', 'lost').catch(() => {});
    cluster.kill(other);
    await cluster.sleep(5_000);
    expect(items).toContainEqual(reset);
    expect(items).not.toContainEqual(message('c', 'lost'));
  }));

it('replaces more than 16 MiB of unread messages by a reset', () =>
  inCluster(async (cluster) => {
    const { db } = tapped(cluster);
    const messages = await db.subscribe(['c']);
    for (let n = 0; n < 18; n++) await db.publish('c', `${n}`.padEnd(1_000_000));
    await cluster.sleep(100);
    const { items } = collect(messages);
    await cluster.sleep(100);
    expect(items.map((item) => (item.type === 'reset' ? 'reset' : Number(item.value)))).toEqual(['reset', 16, 17]);
  }));

it('a subscription honours its abort signal and its timeout', () =>
  inCluster(async (cluster) => {
    const { db, host } = tapped(cluster);
    const controller = new AbortController();
    const { end } = collect(await db.subscribe(['c'], { signal: controller.signal, timeoutMs: 500 }));
    await cluster.sleep(2_000);
    expect(end.isSettled).toBe(false);
    controller.abort();
    await cluster.sleep(100);
    expect([end.error, await db.publish('c', '')]).toMatchObject([{ code: 'cancelled' }, 0]);
    isolate(cluster, host);
    await expect(db.subscribe(['c'], { timeoutMs: 500 })).rejects.toMatchObject({ code: 'unreachable' });
  }));

it('all waiting calls work for a user with the documented permissions, and a denial ends a subscription', () =>
  inCluster(async (cluster) => {
    await redis(cluster, 'ACL SETUSER app on >secret ~app:* &app:* +@read +@write +@pubsub +@transaction +@connection');
    const { db } = tapped(cluster, { user: 'app', password: 'secret', database: 1, clientName: 'shop' });
    const space = db.space<number>('app:');
    const messages = collect(await space.subscribe(['c']));
    await expect(db.subscribe(['other'])).rejects.toMatchObject({ code: 'denied' });
    const waiting = [
      space.blpop('a'),
      space.blmove('b', 'c', 'left', 'left'),
      space.consume('s', { group: 'g' }).next(),
    ];
    await cluster.sleep(500);
    await Promise.all([space.rpush('a', [1]), space.rpush('b', [2]), space.xadd('s', { n: 3 }), space.publish('c', 4)]);
    expect(await Promise.all(waiting)).toMatchObject([1, 2, { value: { fields: { n: 3 } } }]);
    expect(messages.items).toEqual([message('c', 4)]);
    await redis(cluster, 'ACL SETUSER app resetchannels');
    await cluster.until(() => messages.end.isSettled);
    expect(messages.end.error).toMatchObject({ code: 'denied' });
  }));

it('a message that is not JSON ends a subscription with an error that names skipInvalid, which skips it', () =>
  inCluster(async (cluster) => {
    const { db, warnings } = tapped(cluster);
    const strict = collect(await db.json.subscribe(['c']));
    const lenient = collect(await db.json.subscribe(['c'], { skipInvalid: true }));
    for (const text of ['{', '{', '1']) await db.publish('c', text);
    await cluster.until(() => lenient.items.length === 1);
    expect(strict.end.error).toMatchObject({ code: 'bad-value', message: expect.stringContaining('skipInvalid') });
    expect([lenient.items, warnings]).toMatchObject([[{ value: 1 }], [expect.stringContaining('"c" is not JSON')]]);
  }));
