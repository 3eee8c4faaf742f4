/** The reads that the kernel answers in place of the executor, which is their reference: it runs all of an EXEC. */
import { expect, it, onTestFinished, vi } from 'vitest';
import type { StoreOptions } from '../../../../src/core/store/store.js';
import { WasmStore } from '../../../../src/core/store/wasm-store.js';
import { Dispatcher } from '../../../../src/execution/executor/dispatcher.js';
import { spillAll } from '../../../core/store/harness.js';
import { Queues } from '../../../execution/commands/collections/queues.js';
import { type Command, RawClient } from './raw-client.js';

const times = <T>(length: number, make: (n: number) => T): T[] => Array.from({ length }, (_, n) => make(n));

/** Returns a function that takes the lengths of the runs that the executor has got. */
function spyOnRuns(): () => number[] {
  const spy = vi.spyOn(Dispatcher.prototype, 'execute');
  onTestFinished(() => spy.mockRestore());
  return () => spy.mock.calls.splice(0).map(([, requests]) => requests.length);
}

const ofKey = (key: string): string[][] => ['HLEN', 'SCARD', 'LLEN', 'ZCARD'].map((name) => [name, key]);
const ofFields = (key: string, fields: readonly string[]): string[][] => [
  ...fields.flatMap((field) => ['HGET', 'HEXISTS', 'HSTRLEN', 'SISMEMBER'].map((name) => [name, key, field])),
  ['HMGET', key, ...fields.slice(0, 256)],
];

async function compare(client: RawClient, reads: readonly Command[]): Promise<void> {
  const replies = await client.ask(...reads, 'PING', 'MULTI', ...reads, 'EXEC');
  expect(`*${reads.length}\r\n${replies.slice(0, reads.length).join('')}`).toBe(replies.at(-1));
}

const seeds = times(process.env.FULL_SIZE ? 40 : 2, (seed) => seed);

it.each(seeds)("kernel reads match the executor's replies at page format boundaries: seed %i", async (seed) => {
  const arenas = seed % 2 === 1 ? spillAll : undefined;
  const makeStore = (options: StoreOptions) => new WasmStore({ ...options, arenas });
  const cluster = await Queues.start(`borders ${seed}`, { makeStore, thresholds: { inlineBytes: 20_000 } });
  const { random } = cluster;
  const client = new RawClient(cluster, 2);
  await client.ask(`HELLO ${2 + (seed % 2)}`, `SELECT ${seed % 3}`, 'SET string 1', 'XADD stream * f v');
  const letters = () => times(3, () => random.pick([...'\0az\x80\xfe\xff'])).join('');
  const text = (...lengths: number[]) => {
    const length = random.pick(lengths);
    return letters()[random.chance(0.7) ? 'padStart' : 'padEnd'](length, '\xff').slice(0, length);
  };
  const integer = () => String(Math.round((random.float() - 0.5) * 10 ** random.pick([1, 2, 3, 18])));
  const edges = ['9223372036854775807', '-9223372036854775808', '9223372036854775808', '-0', '01', ''];
  const shapes: (readonly [field: () => string, value: () => string])[] = [
    [() => text(0, 1, 2, 3), () => text(0, 1)],
    [integer, integer],
    [() => (random.chance(0.2) ? random.pick(edges) : integer()), integer],
    [() => text(7, 8, 9, 31, 32, 33, 252, 253, 254, 255, 256), () => text(0, 252, 253, 254, 255, 256)],
    [() => (random.chance(0.05) ? text(20_000, 20_001) : text(32, 40)), () => text(1, 1, 1, 1, 20_000, 20_001)],
  ];
  for (const [at, [field, value]] of shapes.entries()) {
    const keys = [`\xff\xff\xff\xff\xff\xff\xffh${at}`, `s${at}`, `l${at}`, `z${at}`] as const;
    const fields: string[] = [];
    for (const change of at === 4 ? [2, 12, -8] : [1, 7, -2, 60, 400, -440]) {
      const some = change > 0 ? times(change, field) : fields.splice(0, -change);
      if (change > 0) {
        fields.push(...some);
        client.send(['HSET', keys[0], ...some.flatMap((one) => [one, value()])], ['SADD', keys[1], ...some]);
        await client.ask(['RPUSH', keys[2], ...some], ['ZADD', keys[3], ...some.flatMap((one) => ['1', one])]);
      } else await client.ask(['HDEL', keys[0], ...some], ['SREM', keys[1], ...some], `LPOP ${keys[2]} ${-change}`);
      const asked = [...times(12, () => random.pick(fields)), ...times(4, field)];
      // A large field would take the reads after it to the executor.
      const short = asked.map((one) => one.slice(0, 253));
      await compare(client, [...keys.flatMap(ofKey), ...ofFields(keys[0], short), ...ofFields(keys[1], short)]);
      await compare(client, [['HGETALL', keys[0]], 'PING', ['SMEMBERS', keys[1]], ['HMGET', keys[0], ...asked]]);
    }
  }
  for (const key of ['absent', 'string', 'stream', '', 'k'.repeat(65_537)])
    await compare(client, [...ofKey(key), ...ofFields(key, ['f']), ['HGETALL', key], ['SMEMBERS', key]]);
});

it('the kernel lists a hash correctly at each size as the hash outgrows insertion order and then its head record', async () => {
  const client = new RawClient(await Queues.start('growth'), 1);
  await client.ask(['HSET', 'h', ...times(126, (n) => [`${999 - n}`, 'v']).flat()]);
  for (const field of ['a', 'b', 'c', ...[252, 253].map((length) => `d ${'v'.repeat(length)}`), 'a vv', 'e']) {
    await client.ask(`HSET h ${field.includes(' ') ? field : `${field} v`}`);
    await compare(client, ['HGETALL h', 'HLEN h']);
  }
});

it('the kernel answers HGET on a multi-level hash without the executor, even for a tracking client', async () => {
  const client = new RawClient(await Queues.start('deep'), 2);
  const fields = times(600, (n) => `${n}`.padStart(200, '.'));
  await client.ask(['HSET', 'h', ...fields.flatMap((field, n) => [field, `${1_000 + n}`])], 'HSET small f v');
  await client.ask('HELLO 3', 'CLIENT TRACKING ON', 'CONFIG RESETSTAT');
  const runs = spyOnRuns();
  const replies = await client.ask(...fields.map((field) => ['HGET', 'h', field]));
  expect(replies).toEqual(times(600, (n) => `$4\r\n${1_000 + n}\r\n`));
  await client.ask(...ofKey('h'), ...ofFields('h', ['f']), 'HGETALL small', 'SMEMBERS none', 'GET none');
  expect(runs()).toEqual([]);
  expect((await client.ask('INFO all'))[0]).toMatch(/keyspace_hits:610\s+keyspace_misses:2\s.*hget:calls=601,/s);
  await client.ask('HGETALL h', 'HGETALL h', 'HGETALL h');
  expect(runs().length).toBeLessThan(3);
});

it.each([
  ['HSET h f 1', 'HGET h f'],
  ['HGET h f', 'HSET h f 1'],
  ['SET k 1', 'HGET h f'],
  ['HGET h f', 'SET k 1'],
])('executes a pipeline that mixes %s and %s in only a few log entries', async (...pair) => {
  const cluster = await Queues.start('commits');
  const before = await cluster.entries();
  await new RawClient(cluster, 2).ask(...times(500, () => pair).flat());
  expect((await cluster.entries()) - before).toBeLessThanOrEqual(8);
});

it('client tracking registers the keys of every kind of kernel read', async () => {
  const cluster = await Queues.start('tracked');
  const client = new RawClient(cluster, 2);
  const reads = ['GET a', 'MGET b c', 'STRLEN d', 'GETRANGE e 0 1', 'EXISTS f g', 'TYPE h', 'TTL i', 'HGET j k'];
  await client.ask('HELLO 3', 'SELECT 3', 'CLIENT TRACKING ON', ...reads);
  await new RawClient(cluster, 2).ask('SELECT 3', `MSET ${[...'abcdefghijk'].join(' 1 ')} 1`);
  expect((await client.ask()).join('').match(/^\w$/gm)).toEqual([...'abcdefghij']);
});

it('keeps an exact key count per database through expiry, flushes and a restart', async () => {
  const cluster = await Queues.start('sizes', { snapshotLogBytes: 65_536, segmentBytes: 65_536 });
  const { random } = cluster;
  const databases = [0, 1, 15];
  const fill = ['EVAL', "for i = 1, 3000 do redis.call('set', i, 1, 'px', 300) end", '0'];
  let client = new RawClient(cluster, 2);
  for (let step = 0; step < 120; step++) {
    const [key, other] = [random.pick(['a', 'b', '1', `${'\xff'.repeat(7)}\x01a`]), random.pick(databases)];
    const usual = [`SET ${key} 1`, `SADD ${key} 1`, `EXPIRE ${key} 999`, `DEL ${key}`, `MOVE ${key} ${other}`];
    const write = random.pick(random.chance(0.1) ? ['FLUSHDB', 'FLUSHALL', `SWAPDB 1 ${other}`] : usual);
    await client.ask(`SELECT ${random.pick(databases)}`, step % 50 === 0 ? fill : write);
    if (step % 50 === 0) {
      // All expire at once, and are removed over several entries.
      const sizes = new Set<string>();
      for (const end = cluster.now + 1_500; cluster.now < end; ) sizes.add((await client.ask('DBSIZE'))[0]!);
      expect(sizes.size).toBe(2);
    } else if (step === 80) {
      cluster.kill(cluster.node(2));
      cluster.restart(cluster.node(2));
      await cluster.sleep(2_000);
      client = new RawClient(cluster, 2);
    }
    const [, size, keys, info] = await client.ask(`SELECT ${other}`, 'DBSIZE', 'KEYS *', 'INFO keyspace');
    const count = Number.parseInt(keys!.slice(1), 10);
    expect([size, new RegExp(`db${other}:keys=(\\d+)`).exec(info!)?.[1] ?? '0']).toEqual([`:${count}\r\n`, `${count}`]);
  }
});
