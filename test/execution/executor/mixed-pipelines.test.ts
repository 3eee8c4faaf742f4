/** Pipelines that mix string commands, collections and messages: they share commits, and keep their order. */

import { describe, expect, it } from 'vitest';
import type { Db } from '../../../src/client/db/db.js';
import { messages } from '../../../src/shared/protocol/commands.js';
import { RawClient } from '../../node/server/clients/raw-client.js';
import { keepPipelinesWhole } from '../../support/sim-clusters.js';
import { Queues } from '../commands/collections/queues.js';
import { Wire } from './wire.js';

const times = <T>(length: number, make: (n: number) => T): T[] => Array.from({ length }, (_, n) => make(n));

/** Returns a function that takes the texts of the messages that have reached a subscriber on node 2. */
async function subscribe(cluster: Queues): Promise<() => Promise<string[]>> {
  const subscriber = new RawClient(cluster, 2);
  await subscriber.ask('PSUBSCRIBE news __keyspace*');
  return async () => (await subscriber.ask()).map((push) => push.split('\r\n').at(-2)!);
}

describe('log entries per pipeline', () => {
  it.each<[string, (db: Db, key: string) => Promise<unknown>[]]>([
    ['set and hset', (db, key) => [db.set(key, 'v', { ttlMs: 9_000 }), db.hset('h', { [key]: 'v' })]],
    ['get and hset', (db, key) => [db.get(key), db.hset('h', { [key]: 'v' })]],
    ['hget and set', (db, key) => [db.hget('h', key), db.set(key, 'v')]],
    ['increment and rpush', (db, key) => [db.increment(key, 2), db.rpush('l', [key])]],
    ['limit and hset', (db, key) => [db.limit(key, { max: 5, windowMs: 9_000 }), db.hset('h', { [key]: 'v' })]],
    ['sadd and expire', (db, key) => [db.sadd(key, ['v']), db.expire(key, { ttlMs: 9_000 })]],
    ['getMany, delete and sadd', (db, key) => [db.getMany([key, 'k']), db.delete(key), db.sadd('s', [key])]],
  ])('100 repetitions of %s through the client library need at most 10 entries', async (name, calls) => {
    const cluster = await Queues.start(name);
    const db = cluster.db();
    const before = await cluster.entries();
    let answered = 0;
    for (let n = 0; n < 100; n++) void Promise.all(calls(db, `k${n}`)).then(() => answered++);
    await cluster.until(() => answered === 100);
    expect((await cluster.entries()) - before).toBeLessThanOrEqual(10);
  });

  it.each([
    'SET k #,PUBLISH news #',
    'HSET h f #,PUBLISH news #',
    'MULTI,SET k #,PUBLISH news #,EXEC',
    'MULTI,PUBLISH news #,HSET h f #,SPUBLISH shard #,EXEC',
  ])('200 repetitions of %s need at most 10 entries', async (commands) => {
    const cluster = await Queues.start(commands);
    const heard = await subscribe(cluster);
    const before = await cluster.entries();
    await new RawClient(cluster, 3).ask(...times(200, (n) => commands.replaceAll('#', `${n}`).split(',')).flat());
    expect((await cluster.entries()) - before).toBeLessThanOrEqual(10);
    expect(await heard()).toEqual(times(200, String));
  });
});

describe('a PUBLISH in a pipeline', () => {
  it.each([
    'SET k v,PUBLISH news after',
    'MULTI,PUBLISH news after,SET k v,EXEC',
  ])('waits for the outcome of the write in %s', async (commands) => {
    const cluster = await Queues.start('outcome');
    const heard = await subscribe(cluster);
    const client = new RawClient(cluster, 2);
    cluster.partition(cluster.node(2));
    client.send('HSET h f v', ...commands.split(','));
    await cluster.sleep(500);
    expect(await heard()).toEqual([]);
    cluster.heal();
    await client.ask();
    expect(await heard()).toEqual(['after']);
  });

  it('is not delivered if its transaction has an unknown outcome', async () => {
    const cluster = await Queues.start('unknown');
    const heard = await subscribe(cluster);
    cluster.partition(cluster.node(2));
    const replies = await new RawClient(cluster, 2).ask('HSET h f v', 'MULTI', 'SET k v', 'PUBLISH news 1', 'EXEC');
    expect(replies.at(-1)).toMatch(/^-UNKNOWN/);
    expect(await heard()).toEqual([]);
  });

  it('does not wait for a later blocking command, and has its permissions checked only after an earlier blocking command ends', async () => {
    const cluster = await Queues.start('blocked');
    const heard = await subscribe(cluster);
    const client = new RawClient(cluster, 2);
    await client.ask('ACL SETUSER ann on nopass ~* &* +@all -@admin', 'AUTH ann x');
    client.send('HSET h f v', 'PUBLISH news before', 'BLPOP l 0', 'PUBLISH news after');
    await cluster.sleep(200);
    expect(await heard()).toEqual(['before']);
    await new RawClient(cluster, 1).ask('ACL SETUSER ann resetchannels', 'RPUSH l v');
    expect((await client.ask()).slice(2)).toEqual(['*2\r\n$1\r\nl\r\n$1\r\nv\r\n', expect.stringMatching(/^-NOPERM/)]);
    expect(await heard()).toEqual([]);
  });
});

describe('a line-protocol command in an executor run', () => {
  it('a read that times out gets the read timeout error, even between writes', async () => {
    const cluster = await Queues.start('timeout');
    keepPipelinesWhole(cluster);
    cluster.partition(cluster.node(2));
    const { writeTimeout, readTimeout } = messages;
    const replies = await new Wire(cluster, 'line').together(['HSET h f v', 'GET k', 'SET k v', 'HGET h f']);
    expect(replies).toEqual([writeTimeout, readTimeout, writeTimeout, readTimeout]);
  });

  it('an oversized reply gives the same error as in the kernel', async () => {
    const wire = new Wire(await Queues.start('too long'), 'line');
    const reads = ['GET k', 'MGET k k k k k k'];
    // Each zero byte takes six bytes in a reply.
    const [, ...replies] = await wire.together(['SETRANGE k 1500000 v', ...reads]);
    expect(replies).toEqual(reads.map(() => expect.stringMatching(/^ERR too-large/)));
    expect(await wire.oneByOne(reads)).toEqual(replies);
  });

  it.each([
    'kernel',
    'executor',
  ])('takes effect once when retried after the %s ran the first attempt', async (first) => {
    const wire = new Wire(await Queues.start(first), 'line');
    const writes = ['INCR n 5', 'SET k v NX', 'PEXPIRE k 90000 NX', 'PERSIST k', 'DEL k', 'SET k v XX'];
    const lines = ['HLEN h', ...writes.map((write, at) => `SEQ ${at + 1} ORDERED ${write}`), 'GET n'];
    const expected = ['(integer) 0', '(integer) 5', 'OK', ...times(3, () => '(integer) 1'), '(nil)', '"5"'];
    await wire.together(['SESSION']);
    for (const inKernel of [first === 'kernel', first !== 'kernel'])
      expect(await (inKernel ? wire.oneByOne(lines) : wire.together(lines))).toEqual(expected);
  });
});
