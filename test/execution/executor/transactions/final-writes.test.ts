/** COMMIT … WITH, on a simulated cluster. */
import { expect, it } from 'vitest';
import { maxFinalWrites } from '../../../../src/shared/protocol/final-writes.js';
import { RawClient } from '../../../node/server/clients/raw-client.js';
import { start, withWrites } from './support.js';

it('final writes run after the other writes, and cause no conflict', async () => {
  const { a, b } = await start('final writes');
  expect(JSON.parse((await a('STATUS'))[0]!).finalWrites).toBe(true);
  await a('BEGIN', 'SET n 1');
  await b('HSET h f 10');
  const writes = withWrites('HINCRBY h f 1', 'INCRBY n 2', 'RPUSH q m', 'SET k v', 'SET k w NX');
  expect(await a(`COMMIT ${writes}`, 'MGET n k')).toEqual(['[11,3,"QUEUED","OK",null]', '["3","v"]']);
});

it('final writes have the same replies when the commit runs on a thread', async () => {
  const { a } = await start('final long', { thresholds: { roundBytes: 2_000, pieceBytes: 500, optimisticKeys: 20 } });
  await a('SESSION', 'BEGIN', ...Array.from({ length: 300 }, (_, n) => `ZADD z${n % 30} ${n} m${n}`));
  expect(await a(`SEQ 1 COMMIT ${withWrites('SADD s m', 'SET k v')}`)).toEqual(['[1,"OK"]']);
});

it('a conflict, a failing final write or an invalid list writes nothing, and ends the transaction', async () => {
  const { a, b } = await start('final errors');
  await a('BEGIN', 'GET text');
  await b('SET text v');
  expect((await a(`COMMIT ${withWrites('SET k v')}`))[0]).toMatch(/^ERR conflict/);
  for (const writes of [
    withWrites('SADD s m', 'SADD text m'),
    withWrites('SADD s m', 'LPOP q'),
    withWrites('SET s v GET'),
    withWrites('SADD s'),
    withWrites(...Array(maxFinalWrites + 1).fill('SADD s m')),
    ...['4', '0', '-1', 'x'].map((count) => `WITH ${count} SADD s m`),
  ]) {
    const replies = await a('BEGIN', 'SET k v', `COMMIT ${writes}`, 'EXISTS k s');
    expect(replies, writes).toEqual(['OK', 'OK', expect.stringMatching(/^ERR /), '(integer) 0']);
  }
});

it('final writes obey the fence and the selected database', async () => {
  const { a, b } = await start('final fence');
  const writes = withWrites('INCRBY n 1');
  await a('SET lock other', 'SELECT 3', 'SET lock me');
  expect(await a('BEGIN', `COMMIT IFVALUE lock other ${writes}`)).toEqual(['OK', '(nil)']);
  expect(await a('BEGIN', `COMMIT IFVALUE lock me ${writes}`, 'GET n')).toEqual(['OK', '[1]', '"1"']);
  expect(await b('GET n')).toEqual(['(nil)']);
});

it('a final write gets the error that it would get before COMMIT, also for missing permissions', async () => {
  const { a, b } = await start('final permissions');
  await b(
    'SET app:text v',
    'HSET app:h f v',
    'SET app:max 9223372036854775807',
    'ACL SETUSER app on nopass ~app:* +@all -sadd',
  );
  expect(await a('AUTH app any')).toEqual(['OK']);
  const denied = ['SADD app:s m', 'HSET other f v', 'SET other v', 'DEL app:text other'];
  for (const write of [...denied, 'INCRBY app:text 1', 'INCRBY app:max 1', 'INCRBY app:h 1', 'HINCRBY app:h f 1']) {
    const [, error] = await a('BEGIN', write.replace(/^INCRBY/, 'INCR'), 'ROLLBACK');
    expect(error).toMatch(denied.includes(write) ? /^ERR denied/ : /^ERR /);
    expect(await a('BEGIN', `COMMIT ${withWrites('SET app:k v', write)}`, 'GET app:k')).toEqual(['OK', error, '(nil)']);
  }
  expect(await a('BEGIN', `COMMIT IFVALUE app:text v ${withWrites('set app:k v')}`)).toEqual(['OK', '["OK"]']);
});

it('final writes obey the memory limit', async () => {
  const { a } = await start('final memory', { memoryLimitBytes: 1024 ** 2 });
  const value = 'v'.repeat(600_000);
  const replies = await a(
    `SET old ${value}`,
    'BEGIN',
    `COMMIT ${withWrites('SADD s m', `SET k ${value}`)}`,
    'EXISTS s k',
  );
  expect(replies.slice(2)).toEqual([expect.stringMatching(/^ERR out-of-memory/), '(integer) 0']);
  expect(await a('BEGIN', `COMMIT ${withWrites('DEL old', `SET k ${value}`)}`)).toEqual(['OK', '[1,"OK"]']);
});

it('after a failover, a repeated COMMIT gets even the longest replies, and writes nothing', async () => {
  const { cluster, open, b } = await start('final failover');
  const [a, score] = [open(1), '-1.2345678901234567e-300'];
  const session = (await a('SESSION'))[0]!.split(' ')[1];
  const commit = `SEQ 1 COMMIT ${withWrites(...Array.from({ length: maxFinalWrites }, (_, n) => `ZINCRBY z ${score} m${n}`))}`;
  const [, reply] = await a('BEGIN', commit);
  cluster.kill(cluster.node(1));
  await cluster.leader();
  expect(await b(`SESSION ${session}`, 'SEQ 1 COMMIT', commit, 'BEGIN', commit)).toEqual([
    'OK',
    reply,
    reply,
    'OK',
    reply,
  ]);
  expect(await b('ZSCORE z m0')).toEqual([JSON.stringify(JSON.parse(reply!)[0])]);
});

it('MONITOR and the statistics show each final write, and a replayed read counts once', async () => {
  const { cluster, a, b } = await start('final statistics');
  await b('HSET h f v');
  const monitor = new RawClient(cluster, 2);
  await monitor.ask('MONITOR');
  await a('BEGIN', 'HGET h f', `COMMIT ${withWrites('SADD s a', 'SADD s b')}`);
  await cluster.sleep(100);
  const shown = (await monitor.ask()).join('').match(/(?<=\] ).*/g);
  expect(shown).toEqual(['"BEGIN"', '"HGET" "h" "f"', '"SADD" "s" "a"', '"SADD" "s" "b"', '"COMMIT"']);
  const [info] = await a('INFO everything');
  expect(info).toMatch(/cmdstat_sadd:calls=2,/);
  expect(info).toMatch(/keyspace_hits:1\b/);
});

it.each([
  ['03 SADD s a 3.0 sadd s b', 2],
  ['3 SADD s a 3 GETSET s b', 0],
])('the statistics count the writes that run after WITH %s', async (writes, count) => {
  const { a, b } = await start('final counts');
  await a('BEGIN', `COMMIT WITH ${writes}`);
  const [info] = await a('INFO everything');
  expect([await b('SCARD s'), Number(/cmdstat_sadd:calls=(\d+)/.exec(info!)?.[1] ?? 0)]).toEqual([
    [`(integer) ${count}`],
    count,
  ]);
});
