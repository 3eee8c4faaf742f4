/** COMMIT … WITH, on a simulated cluster. */
import { expect, it } from 'vitest';
import { maxFinalWrites } from '../../../src/protocol/final-writes.js';
import { start } from './support.js';

const withWrites = (...writes: readonly string[]): string =>
  `WITH ${writes.map((write) => `${write.split(' ').length} ${write}`).join(' ')}`;

it('final writes run after the other writes, and cause no conflict', async () => {
  const { a, b } = await start('final writes');
  expect(JSON.parse((await a('STATUS'))[0]!).finalWrites).toBe(true);
  await a('BEGIN', 'SET n 1');
  await b('HSET h f 10');
  const writes = withWrites('HINCRBY h f 1', 'INCRBY n 2', 'RPUSH q m', 'SET k v', 'SET k w NX');
  expect(await a(`COMMIT ${writes}`, 'MGET n k')).toEqual(['[11,3,"QUEUED","OK",null]', '["3","v"]']);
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
