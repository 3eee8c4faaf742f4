import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { Users } from '../../../src/core/replica/users/users.js';
import { PubSub } from '../../../src/node/server/pubsub/pubsub.js';
import { cacheRequest, encodeRequest } from '../../../src/shared/protocol/cluster.js';
import { Failure, type RespValue, respRequest, respValue } from '../../../src/shared/protocol/resp-client.js';
import type { SimCluster } from '../../../src/testing/sim/cluster.js';
import { Queues } from '../../execution/commands/collections/queues.js';

/** A client of RESP3 with a cache, which holds each reply until an invalidation follows it. */
class Caching {
  readonly cache = new Map<string, RespValue>();
  readonly pushes: RespValue[][] = [];
  isClosed = false;
  readonly #cluster: SimCluster;
  readonly #socket;
  readonly #waiting: ((reply: RespValue) => void)[] = [];
  #text = '';

  constructor(cluster: SimCluster, id: number) {
    this.#cluster = cluster;
    this.#socket = cluster.dial(cluster.node(id));
    const close = () => {
      this.isClosed = true;
    };
    this.#socket.on({ data: (bytes) => this.#data(Buffer.from(bytes)), end: close, drain() {}, close });
  }

  #data(bytes: Buffer): void {
    // As RESP2, but for the mark of a push.
    this.#text = (this.#text + bytes.toString('latin1')).replace(/^_\r/gm, '$-1\r').replace(/^%7\r/gm, '*14\r');
    for (let found = respValue(this.#text); found; found = respValue(this.#text)) {
      const push = this.#text[0] === '>' ? (found.value as RespValue[]) : undefined;
      this.#text = this.#text.slice(found.end);
      if (!push || String(push[0]).endsWith('subscribe')) this.#waiting.shift()!(found.value);
      else this.pushes.push(push);
      if (push?.[0] === 'invalidate')
        for (const key of (push[1] as string[]) ?? this.cache.keys()) this.cache.delete(key);
    }
  }

  send(line: string, answered: (reply: RespValue) => void = () => {}): void {
    this.#waiting.push(answered);
    this.#socket.write(Buffer.from(respRequest(line.split(' '))));
  }

  read(key: string, line = `GET ${key}`): void {
    this.send(line, (reply) => reply instanceof Failure || this.cache.set(key, reply));
  }

  get isIdle(): boolean {
    return this.#waiting.length === 0;
  }

  async ask(...lines: string[]): Promise<RespValue> {
    const replies: RespValue[] = [];
    for (const line of lines) this.send(line, (reply) => replies.push(reply));
    await this.#cluster.until(() => this.isIdle);
    return replies.at(-1)!;
  }
}

async function connected(cluster: SimCluster, id: number, ...lines: string[]): Promise<Caching> {
  const client = new Caching(cluster, id);
  expect(await client.ask('HELLO 3', ...lines)).not.toBeInstanceOf(Failure);
  return client;
}

const addUser = 'ACL SETUSER app on nopass ~a* &* +@all';
const slowRead = "local\tv=redis.call('get',KEYS[1])for\ti=1,3e6\tdo\tend\treturn\tv";

describe('client tracking', () => {
  it.each([1, 2])('leaves no outdated reply in a cache, through partitions and snapshots: seed %i', {
    tags: ['slow'],
  }, async (seed) => {
    const cluster = await Queues.start(`tracking ${seed}`, { snapshotLogBytes: 65_536, segmentBytes: 65_536 });
    const { random } = cluster;
    await cluster.run(addUser);
    const clients: (readonly [number, Caching])[] = [];
    for (const id of [1, 2, 3])
      for (const mode of ['ON', 'ON BCAST'])
        clients.push([id, await connected(cluster, id, 'AUTH app x', `CLIENT TRACKING ${mode}`)]);
    const keys = ['a1', 'a2', 'a3', 'a4', 'a5', 'a6', 'secret'];
    /** When each value of a key was outdated. */
    const outdatedAt = new Map<string, number>();
    let [cutOff, checked] = [0, 0];
    for (let step = 0; step < 600; step++) {
      if (step % 300 === 100) {
        cutOff = random.pick([2, 3]);
        cluster.partition(cluster.node(cutOff));
      } else if (step % 300 === 220) cluster.heal();
      else if (step % 300 === 0) cutOff = 0;
      let key = random.pick(keys);
      for (const [, client] of clients)
        if (client.isIdle && random.chance(0.1))
          client.read(key, random.chance(0.05) ? `EVAL_RO ${slowRead} 1 ${key}` : undefined);
      await cluster.sleep(random.pick([0, 2, 170]));
      if (random.chance(0.7)) key = random.pick(keys);
      outdatedAt.set(`${key} ${Number((await cluster.run(`INCR ${key}`))!.slice(10)) - 1}`, cluster.now);
      await cluster.run(`SET filler ${'v'.repeat(9_000)}`);
      for (const [id, { cache }] of clients)
        for (const [name, value] of cache) {
          const staleMs = cluster.now - (outdatedAt.get(`${name} ${Number(value)}`) ?? cluster.now);
          expect(staleMs, `${name} on node ${id}`).toBeLessThan(id === cutOff ? 5_000 : 1_000);
          checked++;
        }
    }
    expect(checked).toBeGreaterThan(100);
    expect(cluster.nodes.flatMap(({ lines }) => lines).join()).toMatch(/loaded the snapshot/);
    expect(JSON.stringify(clients.map(([, { pushes }]) => pushes))).not.toMatch(/secret|filler/);
  });

  it.each([
    ['EVAL_RO', "return\tredis.call('get','hidden')", [['hidden']]],
    ['EVAL', "return\tredis.call('get','hidden')", [null]],
    ['EVAL_RO', "for\ti=1,3e6\tdo\tend\treturn\tredis.call('get','hidden')", [null]],
    ['EVAL', "redis.call('set','other',1)return\tredis.call('get',KEYS[1])", []],
  ])('invalidates what %s %j has read without declaring it', async (command, script, invalidations) => {
    const cluster = await Queues.start('undeclared');
    const client = await connected(cluster, 2, 'CLIENT TRACKING ON', `${command} ${script} 1 declared`);
    await cluster.run('SET hidden 1');
    await cluster.sleep(500);
    expect(client.pushes.map(([, keys]) => keys)).toEqual(invalidations);
  });

  it('invalidates a tracked key only once, and invalidates all keys after a flush or a change ring overflow', async () => {
    const cluster = await Queues.start('once', { changeRingBytes: 4_096 });
    const client = await connected(cluster, 2, 'SELECT 1', 'CLIENT TRACKING ON', 'MULTI', 'HGET h f', 'EXEC');
    await client.ask('SET k 1 PX 300');
    await client.ask('GET k');
    const writer = await connected(cluster, 3, 'SELECT 1');
    for (const line of ['HSET h f 1', 'HSET h f 2', 'FLUSHALL', `SET big ${'v'.repeat(5_000)}`]) {
      await writer.ask(line);
      await cluster.sleep(500);
    }
    await client.ask('GET k', 'CLIENT TRACKING OFF', 'SET k 2');
    expect(client.pushes.map(([, keys]) => keys)).toEqual([['h'], ['k'], null, null]);
  });

  it('bounds its table by invalidating the oldest keys', async () => {
    const cluster = await Queues.start('bounded', { memoryBytes: 256 * 1024 ** 2 });
    const client = await connected(cluster, 1, 'CLIENT TRACKING ON');
    for (let n = 0; n < 1_200; n++) client.read(`${n}`.padEnd(16_000, 'k'));
    await client.ask('PING');
    expect(client.cache.size).toBeGreaterThan(900);
    expect(await cluster.run('INFO')).toContain(`tracking_total_keys:${client.cache.size}\\r`);
    expect(client.cache.has('0'.padEnd(16_000, 'k'))).toBe(false);
  });

  it.each([
    2_000, 12_000,
  ])('notifies 100 BCAST clients of %i keys without work for each client-key pair', async (count) => {
    const cluster = await Queues.start('broadcast');
    const clients: Caching[] = [];
    for (let n = 0; n < 100; n++)
      clients.push(await connected(cluster, 2, `CLIENT TRACKING ON BCAST PREFIX own${n}: PREFIX k`));
    const other = await connected(cluster, 2, 'CLIENT TRACKING ON BCAST PREFIX k1999 PREFIX x');
    const lookups = vi.spyOn(Users.prototype, 'permissionsOf');
    onTestFinished(() => lookups.mockRestore());
    await cluster.run(`EVAL for\ti=1,${count}\tdo\tredis.call('set','k'..i,1)end 0`);
    await cluster.until(() => [other, ...clients].every(({ pushes }) => pushes.length > 0));
    expect(lookups.mock.calls.length).toBeLessThan(1_000);
    expect(other.pushes).toEqual([['invalidate', ['k1999']]]);
    const told = clients.map(({ pushes }) => (pushes[0]![1] as string[] | null)?.length ?? 'all');
    expect(new Set(told)).toEqual(new Set([count > 10_000 ? 'all' : count]));
  });

  it('sends a key once to each client with a matching prefix, even if prefixes overlap', async () => {
    const cluster = await Queues.start('prefixes');
    const names = ['a', 'b'].flatMap((first) => ['', 'a', 'b', 'aa', 'ab', 'ba', 'bb'].map((rest) => first + rest));
    const clients = new Map<Caching, string[]>();
    for (let n = 0; n < 20; n++) {
      const prefixes = [1, 2, 3].map(() => cluster.random.pick(names));
      const client = await connected(cluster, 2, ...prefixes.map((one) => `CLIENT TRACKING ON BCAST PREFIX ${one}`));
      if (n % 3 === 0) await client.ask('CLIENT TRACKING OFF');
      clients.set(client, n % 3 === 0 ? [] : prefixes);
    }
    await cluster.run(`MSET ${names.join(' 1 ')} 1`);
    await cluster.sleep(500);
    for (const [{ pushes }, prefixes] of clients)
      expect(pushes.flatMap(([, keys]) => keys as string[]).sort()).toEqual(
        names.filter((name) => prefixes.some((prefix) => name.startsWith(prefix))).sort(),
      );
  });

  it('invalidates keys read inside the EXEC that turns tracking on', async () => {
    const client = await connected(
      await Queues.start('exec'),
      1,
      'MULTI',
      'CLIENT TRACKING ON',
      'GET a',
      'EXEC',
      'PING',
    );
    expect(client.pushes).toEqual([['invalidate', null]]);
  });

  it('explains why it refuses an unsupported mode', async () => {
    const cluster = await Queues.start('refusals');
    expect(await cluster.ask(cluster.node(1), 'CLIENT TRACKING ON')).toContain('needs RESP');
    expect(await cluster.run('CLIENT TRACKING ON REDIRECT 9999')).toContain('to the same node');
    expect(await cluster.run('CONFIG SET notify-keyspace-events KEn')).toContain("class 'n' is not supported");
  });
});

describe('keyspace events', () => {
  const texts = ({ pushes }: Caching) => pushes.map((push) => push.slice(-2).join(' '));

  it("reach each node's subscribers once and in order, filtered by the user's key permissions", async () => {
    const cluster = await Queues.start('events');
    await cluster.run(addUser);
    expect(await cluster.run('CONFIG SET notify-keyspace-events KEx', 2)).toBe('OK');
    expect(await cluster.run('CONFIG GET notify-keyspace-events', 2)).toContain('xKE');
    const all = await connected(cluster, 2, 'PSUBSCRIBE __keyevent@*');
    const restricted = await connected(cluster, 3, 'AUTH app x', 'PSUBSCRIBE __keyspace@*');
    await connected(
      cluster,
      1,
      'SET secret 1 PX 100',
      'SET gone 1',
      'DEL gone',
      'SELECT 2',
      'HSET a f 1',
      'PEXPIRE a 1500',
    );
    await cluster.sleep(500);
    cluster.kill(cluster.node(1));
    cluster.restart(cluster.node(1));
    await cluster.sleep(8_000);
    expect(texts(all)).toEqual(['__keyevent@0__:expired secret', '__keyevent@2__:expired a']);
    expect(texts(restricted)).toEqual(['__keyspace@2__:a expired']);
    const other = await connected(cluster, 2, 'CONFIG SET notify-keyspace-events Ex', 'PSUBSCRIBE *:chat');
    cluster.partition(cluster.node(2));
    await cluster.sleep(5_000);
    expect([all.isClosed, other.isClosed]).toEqual([true, false]);
  });

  /** A timer has fired, and node 2 has restarted. It is cut off, so it has not replayed its log. */
  async function beforeReplay(read: 'quorum' | 'stale' = 'quorum'): Promise<Queues> {
    const cluster = await Queues.start('replay', { read });
    await cluster.run('CONFIG SET notify-keyspace-events Ex');
    for (let n = 0; n < 12; n++) await cluster.run(`SET filler ${'v'.repeat(500_000)}`);
    await cluster.run('SET old 1 PX 10');
    await cluster.sleep(1_000);
    cluster.kill(cluster.node(2));
    cluster.partition(cluster.node(2));
    cluster.restart(cluster.node(2));
    await cluster.sleep(500);
    return cluster;
  }

  it.each(['quorum', 'stale'] as const)('are not repeated when a node replays its log: --read %s', async (read) => {
    const cluster = await beforeReplay(read);
    const client = await connected(cluster, 2);
    client.send('SUBSCRIBE __keyevent@0__:expired');
    await cluster.sleep(100);
    cluster.heal();
    await client.ask('SET new 1 PX 10');
    await cluster.sleep(1_000);
    expect(texts(client)).toEqual(['__keyevent@0__:expired new']);
  });

  it('a client that subscribed before a log replay is disconnected instead of receiving replayed events', async () => {
    const cluster = await beforeReplay();
    const clients: Caching[] = [];
    for (const pattern of ['__keyevent@*', '*', '*:chat'])
      clients.push(await connected(cluster, 2, `PSUBSCRIBE ${pattern}`));
    cluster.heal();
    await cluster.sleep(5_000);
    expect(clients.flatMap(texts)).toEqual([]);
    expect(clients.map(({ isClosed }) => isClosed)).toEqual([true, true, false]);
  });

  it('an expired event is sent even if the expired key is overwritten before it is removed', {
    tags: ['slow'],
  }, async () => {
    const cluster = await Queues.start('overwritten');
    const client = await connected(cluster, 2, 'CONFIG SET notify-keyspace-events Ex', 'PSUBSCRIBE __key*');
    await cluster.run("EVAL for\ti=1,9000\tdo\tredis.call('set',i,1,'px',500)end 0");
    const sets = Array.from({ length: 90 }, (_, i) => `SET ${100 * i + 1} 2 NX`);
    const writer = await connected(cluster, 1);
    while (client.pushes.length === 0) await writer.ask(...sets);
    await cluster.sleep(3_000);
    expect([client.pushes.length, new Set(texts(client)).size]).toEqual([9_000, 9_000]);
  });

  it('an event is sent for each evicted key', async () => {
    const cluster = await Queues.start('evictions', { memoryLimitBytes: 1024 ** 2 });
    await cluster.ask(cluster.node(1), encodeRequest(cacheRequest('', true)).trimEnd());
    const client = await connected(
      cluster,
      2,
      'CONFIG SET notify-keyspace-events Ee',
      'SUBSCRIBE __keyevent@0__:evicted',
    );
    for (let n = 0; n < 200; n++) await client.ask(`SET ${n} ${'v'.repeat(9_000)}`);
    await cluster.sleep(500);
    expect(client.pushes.length).toBeGreaterThan(50);
    expect(await client.ask('DBSIZE')).toBe(200 - client.pushes.length);
  });
});

describe('FLUSHDB', () => {
  const fill = (count: number, options = '') => `EVAL for\ti=1,${count}\tdo\tredis.call('set',i,1${options})end 0`;

  it.each([
    100, 20_000,
  ])('flushing %i keys sends invalidations only to clients that may have read those keys', async (count) => {
    const cluster = await Queues.start('flush', { changeRingBytes: 65_536 });
    const writer = await connected(cluster, 2, 'SELECT 1', fill(count));
    const clients: Caching[] = [];
    for (const lines of [
      ['CLIENT TRACKING ON', 'GET 1'],
      ['CLIENT TRACKING ON', 'SELECT 1', 'GET 1', 'SELECT 0'],
      ['CLIENT TRACKING ON', 'MULTI', 'SELECT 1', 'GET 1', 'SELECT 0', 'EXEC'],
      ['CLIENT TRACKING ON', "EVAL redis.call('select',1)return\tredis.call('get',1) 1 1"],
      ['CLIENT TRACKING ON BCAST'],
    ])
      clients.push(await connected(cluster, 2, ...lines));
    await writer.ask('FLUSHDB');
    await cluster.sleep(100);
    expect(clients.map(({ pushes }) => pushes.length)).toEqual([0, 1, 1, 1, 1]);
    await clients[0]!.ask('SET 1 x', 'PING');
    expect(clients[0]!.pushes).toEqual([['invalidate', ['1']]]);
  });

  it('loses no keyspace event or change in another database whose keys keep expiring', { tags: ['slow'] }, async () => {
    const cluster = await Queues.start('flush', { changeRingBytes: 262_144 });
    const writer = await connected(cluster, 2, 'SELECT 1', fill(20_000), 'CONFIG SET notify-keyspace-events Ex');
    const subscriber = await connected(cluster, 2, 'PSUBSCRIBE __keyevent@*');
    const [own, other] = [cluster.client(cluster.node(2)), cluster.client(cluster.node(2))];
    await own.ask('SELECT 1');
    await connected(cluster, 2, fill(900, ",'px',i"));
    const polls = Promise.all([own, other].map((client) => client.ask('CHANGES AFTER NOW WAIT 3000 k')));
    await writer.ask('FLUSHDB');
    await cluster.run('SET k v');
    expect(await polls).toEqual([expect.stringMatching(/^ERR compacted/), expect.stringContaining('"set","k"')]);
    await cluster.sleep(2_000);
    expect([subscriber.isClosed, subscriber.pushes.length]).toEqual([false, 900]);
  });
});

describe('keyspace events for writes', () => {
  const lua = (source: string) => `EVAL ${source.replaceAll(' ', '\t')} 0`;
  const pushing = (count: number) => lua(`for i = 1, ${count} do redis.call('set', 'k', i) end`);
  const slowly = 'for i = 1, 3e5 do end';

  async function start(classes: string, options: Parameters<typeof Queues.start>[1] = {}) {
    const cluster = await Queues.start(classes, {
      thresholds: { scriptSteps: 250_000, optimisticKeys: 3, pieceBytes: 50 },
      ...options,
    });
    const writer = await connected(cluster, 3, `CONFIG SET notify-keyspace-events ${classes}`);
    const subscriber = await connected(cluster, 2, 'PSUBSCRIBE __keyevent@*');
    const eventsOf = async (...lines: string[]) => {
      await writer.ask(...lines);
      await cluster.sleep(500);
      return subscriber.pushes
        .splice(0)
        .map(([, , channel, key]) => `${String(channel).split(':')[1]} ${key}`)
        .join(', ');
    };
    return { cluster, writer, subscriber, eventsOf };
  }

  it('have the same names as in Redis, and stay in order with expiries and line-protocol writes', async () => {
    const { cluster, eventsOf } = await start('EA');
    expect(await cluster.run('CONFIG GET notify-keyspace-events')).toContain('AE');
    expect(await eventsOf('INCR n', 'RENAME n m', 'SET t 1 PX 100')).toBe(
      'incrby n, rename_from n, rename_to m, set t, expire t, expired t',
    );
    expect(await eventsOf('MULTI', 'HSET h f v', 'HDEL h f', 'EXEC')).toBe('hset h, hdel h, del h');
    const line = cluster.client(cluster.node(1));
    await Promise.all(['SET a 1', 'SADD s x', 'INCR a', 'DEL s'].map((text) => line.ask(text)));
    expect(await eventsOf('FLUSHALL')).toBe('set a, sadd s, set a, del s');
  });

  it('are filtered by the configured classes, and follow changes to that setting', async () => {
    const { eventsOf } = await start('El');
    const writes = ['SET a 1', 'RPUSH l x', 'LPOP l', 'SADD s x', 'ZADD z 1 x', 'XADD t * f v', 'DEL s z'];
    expect(await eventsOf(...writes)).toBe('rpush l, lpop l');
    const heard = { Eg: 'del l, del s, del z', E$: 'set a', Es: 'sadd s', Ez: 'zadd z', Et: 'xadd t', A: '' };
    for (const [classes, events] of Object.entries(heard))
      expect(await eventsOf(`CONFIG SET notify-keyspace-events ${classes}`, ...writes)).toBe(events);
  });

  it('a long request sends each event exactly once, and undone writes send no events', async () => {
    const { eventsOf } = await start('EA');
    expect(await eventsOf(lua(`redis.call('incr', 'a') ${slowly}`))).toBe('incrby a');
    expect(await eventsOf(lua(`${slowly} for i = 1, 5 do redis.call('incr', i) end`))).toBe(
      'incrby 1, incrby 2, incrby 3, incrby 4, incrby 5',
    );
    expect(await eventsOf(lua(`${slowly} redis.call('incr', 'b') redis.call('del', 'b')`))).toBe('incrby b, del b');
    const undone = lua("redis.call('incr', 'a') redis.call('get', ('k'):rep(70000))");
    expect(await eventsOf(undone, 'RPUSH l x', 'BLMOVE l m LEFT LEFT never')).toBe('rpush l');
  });

  it('a new subscriber does not receive events that were queued before it subscribed', async () => {
    const { cluster, writer, subscriber } = await start('E$');
    const late = await connected(cluster, 2);
    const slowDelivery = new Promise<number>((resolve) => cluster.clients.timers.after(1_000, () => resolve(1)));
    const notify = vi.spyOn(PubSub.prototype, 'notify').mockReturnValueOnce(slowDelivery);
    onTestFinished(() => notify.mockRestore());
    await writer.ask(pushing(1_500));
    await late.ask('SUBSCRIBE __keyevent@0__:set');
    await cluster.until(() => subscriber.pushes.length === 1_499);
    expect([late.pushes, late.isClosed]).toEqual([[], false]);
  });

  it('subscribers are disconnected if one request, other than FLUSHDB, causes too many events', async () => {
    const { writer, subscriber, eventsOf } = await start('Eg', { changeRingBytes: 4_096 });
    await writer.ask('SET other 1', 'SELECT 1');
    for (let n = 0; n < 40; n++) await writer.ask(`SET ${String(n).padEnd(100, 'k')} 1`);
    expect([await eventsOf('FLUSHDB'), subscriber.isClosed]).toEqual(['', false]);
    expect(await eventsOf('CONFIG SET notify-keyspace-events EA', pushing(100_001))).toBe('');
    expect([subscriber.isClosed, await writer.ask('GET k')]).toEqual([true, '100001']);
  });

  it('subscribers are disconnected if notify-keyspace-events changes during a long request', async () => {
    const { cluster, writer, subscriber } = await start('El');
    writer.send(lua("redis.call('incr', 'a') for i = 1, 3e6 do end"));
    await cluster.sleep(50);
    await cluster.run('CONFIG SET notify-keyspace-events EA');
    await cluster.until(() => subscriber.isClosed);
    expect(await writer.ask('GET a')).toBe('1');
  });
});
