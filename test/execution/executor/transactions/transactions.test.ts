/** Collections between BEGIN and COMMIT, on a simulated cluster. */
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { maxArgs } from '../../../../src/core/store/packed-args.js';
import { Dispatcher } from '../../../../src/execution/executor/dispatcher.js';
import { FieldExpiry } from '../../../../src/execution/executor/fields/expiry.js';
import { endedFailure } from '../../../../src/execution/executor/long/run-failure.js';
import { scriptTask } from '../../../../src/execution/executor/long/task.js';
import type { Node } from '../../../../src/node/server/node.js';
import { RawClient } from '../../../node/server/clients/raw-client.js';
import { start } from './support.js';

const MIB = 1024 ** 2;
const failedAt = (name: string) => expect.stringMatching(`^ERR aborted .* a command failed: ${name}: `);
const conflictOn = (key: string) => `ERR conflict key "${key}" has changed since BEGIN; nothing was written`;
const numbered = (count: number, make: (n: number) => string, from = 0): string[] =>
  Array.from({ length: count }, (_, n) => make(from + n));

it('a transaction sees its snapshot and its own writes, which others see only after the commit', async () => {
  const { cluster, a, b } = await start('isolation');
  await b('SET stock 5', `RPUSH long ${numbered(5_000, (n) => `element-${n}`).join(' ')}`);
  await a('BEGIN');
  expect(await a('INCR stock -1', 'HSET orders 1 x', 'SET s v', 'RPUSH out m', 'EXPIRE out 90', 'APPEND s w')).toEqual([
    '(integer) 4',
    '(integer) 1',
    'OK',
    'QUEUED',
    '(integer) 1',
    '(integer) 2',
  ]);
  expect(await a('KEYS o', 'GET s', 'LLEN out')).toEqual(['["orders","out"]', '"vw"', '(integer) 1']);
  expect(await b('EXISTS orders out s')).toEqual(['(integer) 0']);
  await cluster.sleep(5_000);
  expect(await a('COMMIT', 'HGET orders 1', 'GET s', 'TTL out')).toEqual(['OK', '"x"', '"vw"', '(integer) 90']);
  await a('BEGIN');
  await b('DEL long');
  await cluster.sleep(1_000);
  expect(await a('LINDEX long 2500', 'COMMIT')).toEqual(['"element-2500"', 'OK']);
});

it('a transaction may start by deleting the key with the empty name', async () => {
  const { a } = await start('empty key');
  await a('RPUSH "" x', 'BEGIN');
  expect(await a('LPOP ""', 'LLEN ""', 'COMMIT', 'EXISTS ""')).toEqual(['"x"', '(integer) 0', 'OK', '(integer) 0']);
});

it('the second of two concurrent transactions conflicts only if one of its replies would change', async () => {
  const { a, b } = await start('conflicts');
  const cases: readonly (readonly [first: string, second: string, conflict?: string])[] = [
    ['RPUSH q a; XADD x * f a; HSET h a 1', 'RPUSH q b; XADD x * f b; HSET h b 1'],
    ['RPUSH q a', 'LPOP q'],
    ['LPOP q', 'LPOP q', 'q'],
    ['HINCRBY h n 1', 'HINCRBY h n 1', 'h'],
    ['HSET h a 1', 'HGET h f; SADD s m'],
    ['HSET h a 1', 'HGET h f; SET k v'],
    ['HSET h f 1', 'HGET h f'],
    ['HSET h a 1', 'HGET h a; SADD s m', 'h'],
    ['HSET h f 1', 'HGET h f; SET k v', 'h'],
    ['HSET h a 1', 'HGET h f; HTTL h FIELDS 1 f; SET k v', 'h'],
    ['RPUSH q a', 'RPUSH q b; LLEN q', 'q'],
    ['RPUSH new a', 'RPUSH new b; EXISTS new', 'new'],
    ['RPUSH q a', 'LPOP q 2; KEYS q', 'q'],
    ['RPUSH q a', 'KEYS mine/; RPUSH q b'],
    ['RPUSH q a', 'RPUSH q b; RANGE a q; RANGE qa ""'],
    ['RPUSH q a', 'KEYS q; RPUSH q b'],
    ['RPUSH q a', 'LPOP q 2; RANGE q ""', 'q'],
    ['RPUSH q 0', 'SORT q'],
    ['RPUSH q 0', 'SORT q; SET k v', 'q'],
    ['RPUSH q 0', 'SORT q STORE sorted', 'q'],
    ['SET text other; GEOADD g 1 1 m', 'GETEX text; BITFIELD text GET u8 0; GEORADIUS g 1 1 1 km'],
    ['RPUSH new a', 'LPOP new'],
    ['RPUSH new a', 'LPOP new; SET k v', 'new'],
    ['SCARD s1; SADD s2 m', 'SCARD s2; SADD s1 m', 's2'],
    ['SET new text', 'SET k v; RPUSH new x', 'new'],
    ['SET text other', 'APPEND text x', 'text'],
    ['RPUSH q a', 'RENAME q moved', 'q'],
    ['SADD new m', 'DEL q; COPY new q', 'new'],
    ['HSET p:1 f v', 'KEYS p:; SADD s m', 'p:'],
    ['SET z 1', 'RANGE t u VALUES; SADD s m'],
    ['SET text other', 'RANGE t u VALUES; SADD s m', 't'],
  ];
  for (const [first, second, conflict] of cases) {
    await a('FLUSHALL', 'RPUSH q 1 2', 'HSET h f v', 'SET text value');
    await a('BEGIN', ...first.split('; '));
    await b('BEGIN', ...second.split('; '));
    expect(await a('COMMIT')).toEqual(['OK']);
    const [before] = await a('KEYS ""');
    expect(await b('COMMIT'), second).toEqual([conflict ? conflictOn(conflict) : 'OK']);
    if (conflict) expect(await a('KEYS ""')).toEqual([before]);
  }
});

it('COMMIT stores the same generated stream id and random choices that the transaction’s replies showed', async () => {
  const { cluster, a } = await start('repeatable');
  await a(`SADD s ${numbered(100, String).join(' ')}`);
  await cluster.sleep(60_000);
  const [, , entries, , left] = await a('BEGIN', 'XADD x * f v', 'XRANGE x - +', 'SPOP s 50', 'SORT_RO s');
  const [seconds] = JSON.parse((await a('COMMIT', 'TIME'))[1]!);
  expect(await a('XRANGE x - +', 'SORT_RO s')).toEqual([entries, left]);
  expect(Math.abs(Number.parseInt(JSON.parse(entries!)[0][0], 10) / 1_000 - Number(seconds))).toBeLessThan(2);
});

it('only one of ten conflicting transactions commits if their COMMITs share a round', async () => {
  const { open } = await start('one round');
  const clients = Array.from({ length: 10 }, () => open());
  for (const [n, send] of clients.entries()) await send('BEGIN', 'SCARD s', `SADD s m${n}`);
  const replies = await Promise.all(clients.map((send) => send('COMMIT')));
  expect(replies.flat().filter((reply) => reply === 'OK')).toHaveLength(1);
});

it("a command in the same round as a COMMIT does not inherit that transaction's timestamp", async () => {
  const { cluster, open } = await start('dates');
  const clients = Array.from({ length: 10 }, () => [open(), open()] as const);
  for (const [send] of clients) await send('BEGIN', 'XADD x * f v', 'XRANGE x 1 1');
  await cluster.sleep(20_000);
  const [seconds] = JSON.parse((await open()('TIME'))[0]!);
  const sent = clients.map(([send, other], n) => Promise.all([send('COMMIT'), other(`XADD y${n} * f v`)]));
  for (const [, [id]] of await Promise.all(sent))
    expect(Number.parseInt(JSON.parse(id!), 10) / 1_000).toBeGreaterThan(seconds - 2);
});

it.each([
  'SET k v',
  'RPUSH q m',
])('a transaction that reads a hash field and runs %s conflicts if the field expires before COMMIT', async (write) => {
  // The leader's removal of the field would give the hash a new revision.
  const spy = vi.spyOn(FieldExpiry.prototype, 'tick').mockImplementation(FieldExpiry.prototype.stop);
  onTestFinished(() => spy.mockRestore());
  const { cluster, a, b } = await start('fields');
  await b('HSETEX h PX 2000 FIELDS 1 f v', 'HSET h stays v');
  expect(await a('BEGIN', 'HGET h f', write, 'COMMIT', 'BEGIN', 'HGET h f', write)).toContain('"v"');
  await cluster.sleep(3_000);
  expect(await a('COMMIT')).toEqual([conflictOn('h')]);
  expect(await a('BEGIN', 'HGET h f', write, 'COMMIT')).toEqual(['OK', '(nil)', expect.any(String), 'OK']);
});

it('a scan continues with a cursor from another node', async () => {
  const { a, b } = await start('cursors');
  const [, page] = await b(`SADD s ${numbered(1_000, (n) => `m${n}`).join(' ')}`, 'SSCAN s 0 COUNT 600');
  const [cursor, first] = JSON.parse(page!);
  const [last, rest] = JSON.parse((await a('BEGIN', `SSCAN s ${cursor} COUNT 600`))[1]!);
  expect([last, new Set([...first, ...rest]).size]).toEqual(['0', 1_000]);
});

it('COMMIT IFVALUE and the selected database apply to the whole transaction', async () => {
  const { a, b } = await start('fence');
  await a('SET lock other', 'SELECT 3', 'SET lock me');
  expect(await a('BEGIN', 'RPUSH q 1', 'COMMIT IFVALUE lock other')).toEqual(['OK', 'QUEUED', '(nil)']);
  await a('BEGIN', 'SET k 2', 'RENAME k renamed', 'RPUSH q 2');
  expect(await a('COMMIT IFVALUE lock me', 'LRANGE q 0 -1', 'GET renamed')).toEqual(['OK', '["2"]', '"2"']);
  expect(await b('EXISTS q renamed')).toEqual(['(integer) 0']);
  expect((await a('BEGIN', 'SADD s m', 'COMMIT IFVALUE q 2'))[2]).toMatch(/^ERR wrong-type/);
});

it('a COMMIT with a sequence number takes effect at most once', async () => {
  const { a, b, open } = await start('once');
  const session = (await a('SESSION'))[0]!.split(' ')[1];
  await a('BEGIN', 'RPUSH q 1', 'SEQ 1 COMMIT', 'BEGIN', 'LLEN q', 'RPUSH q 2');
  await open()('RPUSH q other');
  await a('SEQ 2 COMMIT', 'BEGIN', 'RPUSH q 3');
  expect(await b(`SESSION ${session}`, 'SEQ 1 COMMIT', 'SEQ 2 COMMIT')).toEqual(['OK', 'OK', conflictOn('q')]);
  for (const send of [b, a]) expect((await send('SEQ 3 COMMIT'))[0]).toMatch(/^ERR aborted/);
  expect(await b('LRANGE q 0 -1')).toEqual(['["1","other"]']);
});

it('a transaction refuses scripts and keyless commands, and then cannot commit', async () => {
  const { a } = await start('refusals');
  const refused = ['FLUSHALL', 'SCAN 0', 'EVAL "return 1" 1 k', 'PUBLISH c m', 'SELECT 1', 'INFO', 'SEQ 1 SADD s m'];
  const replies = await a('SESSION', 'BEGIN', ...refused, 'BLPOP none 0', 'SADD s m', 'COMMIT');
  expect(replies.slice(2, -3)).toEqual(refused.map(() => expect.stringMatching(/^ERR in-transaction /)));
  expect(replies.slice(-3)).toEqual(['(nil)', '(integer) 1', failedAt('FLUSHALL')]);
});

it('a transaction wakes blocked consumers and emits keyspace events only after its commit', async () => {
  const { cluster, a } = await start('effects');
  await a('CONFIG SET notify-keyspace-events EA');
  await cluster.sleep(500);
  const subscriber = new RawClient(cluster, 3);
  await subscriber.ask('PSUBSCRIBE __keyevent*');
  const heard = async () => (await subscriber.ask()).join('').match(/(?<=@0__:)\w+/g);
  const consumer = await cluster.block(3, 'BLPOP q 0');
  await a('BEGIN', 'RPUSH q lost', 'ROLLBACK', 'BEGIN', 'HSET h f v', 'RPUSH q job', 'SET k v');
  await cluster.sleep(500);
  expect([consumer.replies, await heard()]).toEqual([[], null]);
  await a('COMMIT');
  expect((await cluster.repliesOf(consumer))[0]).toContain('job');
  expect(await heard()).toEqual(['hset', 'rpush', 'set', 'lpop', 'del']);
});

describe('a transaction commits wholly or not at all', () => {
  it('in a full store', async () => {
    const { a, b } = await start('full', { memoryLimitBytes: 2 * MIB });
    const value = 'v'.repeat(300_000);
    await b(...numbered(6, (n) => `SET filler${n} ${value}`));
    const replies = await a('BEGIN', 'SET k v', 'SADD s m', `RPUSH q ${value} ${value}`, 'COMMIT', 'EXISTS k s q');
    expect(replies.slice(-2)).toEqual([expect.stringMatching(/^ERR out-of-memory/), '(integer) 0']);
    expect((await a('BEGIN', 'DEL filler0 filler1', `RPUSH q ${value} ${value}`, 'COMMIT')).at(-1)).toBe('OK');
  });

  it('when a permission is revoked before the COMMIT is sent, or while it is in flight', async () => {
    const { cluster, a, open } = await start('revoked');
    const admin = open(1);
    await admin('ACL SETUSER admin on >secret ~* &* +@all', 'AUTH admin secret');
    for (const isOnItsWay of [false, true]) {
      expect(await admin('ACL SETUSER app on >secret ~* +@all')).toEqual(['OK']);
      expect(await a('AUTH app secret', 'BEGIN', 'SET k v', 'SADD s m')).toEqual(['OK', 'OK', 'OK', '(integer) 1']);
      if (isOnItsWay) for (const node of cluster.nodes) node.slowDisk(200, 200);
      const revoked = admin('ACL SETUSER app -sadd');
      await (isOnItsWay ? cluster.sleep(50) : revoked);
      expect((await a('COMMIT'))[0]).toMatch(isOnItsWay ? /^ERR denied/ : /^ERR aborted/);
      await revoked;
      expect(await admin('EXISTS k s')).toEqual(['(integer) 0']);
    }
  });

  it('while a long script has reserved one of its keys', async () => {
    const thresholds = { optimisticKeys: 20, scriptSteps: 250_000 };
    const { cluster, a, b, open } = await start('reserved', { thresholds });
    const source =
      "for i = 1, 3e5 do end for i = 1, 50 do redis.call('rpush', 'q' .. i, 's') end for i = 1, 2e7 do end";
    await a('BEGIN', 'SET k v', 'RPUSH q1 t');
    const script = b(`EVAL "${source}" 0`);
    while (!/"reservedMs":[1-9]/.test((await cluster.ask(cluster.node(3), 'STATUS'))!)) await cluster.sleep(20);
    const commit = a('COMMIT');
    await cluster.sleep(100);
    expect(await open()('EXISTS k q1')).toEqual(['(integer) 0']);
    expect([await script, await commit]).toEqual([['(nil)'], ['OK']]);
    expect(await a('GET k', 'LRANGE q1 0 -1')).toEqual(['"v"', '["s","t"]']);
  });

  it.each([false, true])('when its replay needs a thread; conflict: %s', async (hasConflict) => {
    const { a, b } = await start('long', { thresholds: { roundBytes: 2_000, pieceBytes: 500, optimisticKeys: 20 } });
    const onThread = vi.spyOn(scriptTask as { run: typeof scriptTask.run }, 'run');
    onTestFinished(() => onThread.mockRestore());
    await a('SESSION', 'BEGIN', 'KEYS k', 'SET k v', ...numbered(300, (n) => `ZADD z${n % 30} ${n} m${n}`), 'LPOP q');
    if (hasConflict) await b('RPUSH q x');
    expect(await a('SEQ 1 COMMIT', 'COUNT ""')).toEqual(
      hasConflict ? [conflictOn('q'), '(integer) 1'] : ['OK', '(integer) 31'],
    );
    if (!hasConflict) expect(onThread).toHaveBeenCalled();
  });

  it.each([false, true])('when validating a large key listing needs a thread; conflict: %s', async (hasConflict) => {
    const { a, b } = await start('long listing');
    await b(...numbered(6, (part) => `MSET ${numbered(5_000, (n) => `k${n} v`, 5_000 * part).join(' ')}`));
    const onThread = vi.spyOn(scriptTask as { run: typeof scriptTask.run }, 'run');
    onTestFinished(() => onThread.mockRestore());
    await a('SESSION', 'BEGIN', 'COUNT k', 'SADD s m');
    if (hasConflict) await b('RENAME k9999 k9999x');
    const [reply, size] = hasConflict ? [conflictOn('k'), '(integer) 0'] : ['OK', '(integer) 1'];
    expect(await a('SEQ 1 COMMIT', 'SEQ 1 COMMIT', 'SCARD s')).toEqual([reply, reply, size]);
    expect(onThread).toHaveBeenCalled();
  });
});

it('pipelined commands of a transaction reach the executor together, and keep their order', async () => {
  const { a, b } = await start('runs');
  const execute = vi.spyOn(Dispatcher.prototype, 'execute');
  onTestFinished(() => execute.mockRestore());
  const increments = numbered(300, () => 'HINCRBY h n 1');
  const lines = ['BEGIN', ...increments, 'PUBLISH c m', 'HGET h n', 'DEL h', 'HINCRBY h n 1'];
  const replies = await a(...lines);
  expect(replies.slice(1, 301)).toEqual(numbered(300, (n) => `(integer) ${n}`, 1));
  expect(replies.slice(301)).toEqual([
    expect.stringMatching(/^ERR in-transaction/),
    '"300"',
    '(integer) 1',
    '(integer) 1',
  ]);
  expect(execute.mock.calls.length).toBeLessThan(30);
  expect(await b('EXISTS h')).toEqual(['(integer) 0']);
  expect(await a('HINCRBY h n 1', 'ROLLBACK', 'HINCRBY h n 1')).toEqual(['(integer) 2', 'OK', '(integer) 1']);
});

describe('transaction limits', () => {
  it('a command is refused for the amount of data that it touches, not for its elapsed time', async () => {
    const { cluster, a } = await start('limits');
    for (let from = 0; from < 200_000; from += 10_000) {
      const fields = numbered(10_000, (n) => `f${n} v`, from).join(' ');
      await a(`HSET huge ${fields}`, ...(from === 0 ? [`HSET wide ${fields}`] : []));
    }
    const clock = (cluster.node(2).running as unknown as Node).replica.workClock;
    let ms = 0;
    vi.spyOn(clock, 'monotonic').mockImplementation(() => (ms += 1_000));
    vi.spyOn(clock, 'cpu').mockImplementation(() => ms);
    onTestFinished(() => void vi.restoreAllMocks());
    const replies = await a('BEGIN', 'HGETALL wide', 'HGETALL huge', `SETRANGE k ${2 * MIB} x`, 'SADD s m', 'COMMIT');
    expect(Object.keys(JSON.parse(replies[1]!))).toHaveLength(10_000);
    for (const reply of replies.slice(2, 4)) expect(reply).toMatch(/^ERR too-large .*use less data/);
    expect(replies.slice(4)).toEqual(['(integer) 1', failedAt('HGETALL')]);
  });

  it('the command that takes a transaction past 16 MiB is refused, and nothing commits', async () => {
    const { a } = await start('size');
    const pushes = (await a('BEGIN', ...numbered(12, () => `RPUSH q ${'v'.repeat(1e6)}`))).slice(1);
    const taken = pushes.filter((reply) => reply === 'QUEUED').length;
    expect([taken, pushes.at(-1)]).toEqual([
      8,
      expect.stringMatching(/^ERR too-large transaction of more than 16777216/),
    ]);
    expect(await a('COMMIT', 'LLEN q')).toEqual([failedAt('RPUSH'), '(integer) 0']);
  });

  it('a replay of many strings needs no thread, and does not copy the values that it overwrites', async () => {
    const { cluster, a } = await start('overwrites', { memoryLimitBytes: 3 * MIB });
    const large = (fill: string) => numbered(2, (n) => `SET large${n} ${fill.repeat(900_000)}`);
    await a(...large('a'));
    const read = vi.spyOn((cluster.node(1).running as unknown as Node).replica.store, 'read');
    const onThread = vi.spyOn(scriptTask as { run: typeof scriptTask.run }, 'run');
    onTestFinished(() => void vi.restoreAllMocks());
    await a('BEGIN', ...large('b'), ...numbered(9_000, (n) => `SET k${n} v`), 'SADD s m');
    // The new values fit the limit only if the old ones are subtracted.
    expect(await a('COMMIT', 'GETRANGE large1 -2 -1')).toEqual(['OK', '"bb"']);
    expect(read.mock.calls.map(([key]) => key).filter((key) => !key.startsWith('k'))).toEqual(['s']);
    expect(onThread).not.toHaveBeenCalled();
  });

  it('a replay counts for the memory budget until it has committed or conflicted', async () => {
    const { cluster, a, b } = await start('budget');
    const count = vi.spyOn((cluster.node(2).running as unknown as Node).replica.store, 'countReplay');
    await a('BEGIN', 'SADD s m', 'COMMIT', 'BEGIN', 'SADD s other');
    await b('SADD s other');
    expect(await a('COMMIT')).toEqual([conflictOn('s')]);
    const sizes = count.mock.calls.flat();
    expect([sizes.map(Math.sign), sizes.reduce((sum, bytes) => sum + bytes)]).toEqual([[1, -1, 1, -1], 0]);
  });

  it('a command with too many arguments is refused, and fails the transaction', async () => {
    const { a } = await start('arguments');
    const replies = await a('BEGIN', `SADD s ${numbered(maxArgs, String).join(' ')}`, 'SADD s m', 'COMMIT');
    expect(replies.slice(1)).toEqual([
      expect.stringMatching(/^ERR too-large .*use less data/),
      '(integer) 1',
      failedAt('SADD'),
    ]);
  });

  it('the error for a replay that is aborted on a thread says "the transaction"', () => {
    expect(endedFailure('took too long').forProgram({ kind: 'replay', operations: '' }).text).toBe(
      'ERR the transaction took too long; nothing was done',
    );
  });

  it('a page counts only once towards the size limit, however often the transaction rewrites it', async () => {
    const { a } = await start('rewrites');
    const replies = await a('BEGIN', ...numbered(10_000, (n) => `ZADD z ${n} m${n}`), 'COMMIT', 'ZCARD z');
    expect(replies.slice(-2)).toEqual(['OK', '(integer) 10000']);
  });

  it('a transaction that was idle for too long reports that it was aborted', async () => {
    const { cluster, a } = await start('idle');
    await a('BEGIN', 'SADD s m');
    await cluster.sleep(32_000);
    const aborted = expect.stringMatching(/^ERR aborted the transaction was idle/);
    expect(await a('SCARD s', 'COMMIT', 'SCARD s')).toEqual([aborted, aborted, '(integer) 0']);
  });
});

it('clients that keep conflicting on one hash are queued, which bounds their retries', async () => {
  const { open } = await start('contention');
  let attempts = 0;
  const increment = async (send = open()): Promise<void> => {
    for (let done = 0; done < 10; attempts++) if ((await send('BEGIN', 'HINCRBY h n 1', 'COMMIT'))[2] === 'OK') done++;
  };
  await Promise.all(Array.from({ length: 30 }, () => increment()));
  expect(await open()('HGET h n')).toEqual(['"300"']);
  expect(attempts).toBeLessThan(2 * 300);
});

it("the slow log records a transaction's commands and its COMMIT", async () => {
  const { a } = await start('slow log');
  await a('CONFIG SET slowlog-log-slower-than 0', 'BEGIN', 'SADD s m', 'COMMIT');
  expect((await a('SLOWLOG GET'))[0]).toMatch(/\["COMMIT"\].*\["SADD","s","m"\]/);
});
