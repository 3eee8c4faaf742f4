/** SET with GET, EXAT and PXAT on the line protocol, which the kernel passes to the executor. */
import { expect, it } from 'vitest';
import { start } from './support.js';

const date = 9_000_000_000;

it('SET takes GET, EXAT and PXAT, also in a pipeline and in another database', async () => {
  const { a, b } = await start('set options');
  const lines = ['SET k 1 GET', `set k 2 exat ${date} get`, 'EXPIRETIME k', 'SET k 3 GET NX', 'GET k'];
  const replies = ['(nil)', '"1"', `(integer) ${date}`, '"2"', '"2"'];
  for (const [at, line] of lines.entries()) expect(await a(line), line).toEqual([replies[at]]);
  expect(await b('SELECT 1', ...lines)).toEqual(['OK', ...replies]);
  expect(await a(`SET k 4 PXAT ${date}001 IFEQ 2 GET`, 'PEXPIRETIME k')).toEqual(['"2"', `(integer) ${date}001`]);
  expect(await a('SET k 5 PXAT 1', 'EXISTS k')).toEqual(['OK', '(integer) 0']);
  expect(await b('GET k')).toEqual(['"2"']);
});

it('SET refuses contradicting options, a bad date, and GET on a collection, and writes nothing', async () => {
  const { a } = await start('set errors');
  const options = ['EX 5 EXAT 5', 'PXAT 5 KEEPTTL', 'GET GET', 'EXAT', 'EXAT 0', 'PXAT soon'];
  const replies = await a(...options.map((option) => `SET k v ${option}`), 'SADD s m', 'SET s v GET');
  expect(replies.map((reply) => reply.split(' ')[1])).toEqual([
    ...Array(5).fill('syntax'),
    'not-an-integer',
    '1',
    'wrong-type',
  ]);
  expect(await a('EXISTS k', 'TYPE s')).toEqual(['(integer) 0', '"set"']);
});

it('a repeated SEQ … SET … GET returns the first reply, and writes once', async () => {
  const { a, b } = await start('set sequence');
  await a('SET k old');
  const [session] = await a('SESSION');
  expect(await a('SEQ 1 SET k new GET')).toEqual(['"old"']);
  await b('SET k other', `SESSION ${/\d+/.exec(session!)![0]}`);
  expect(await b('SEQ 1 SET k new GET', 'GET k')).toEqual(['"old"', '"other"']);
});

it("in a transaction, SET … GET sees the transaction's writes, and conflicts like a read", async () => {
  const { a, b } = await start('set transaction');
  await a('BEGIN');
  expect(await a('SET k 1', `SET k 2 GET EXAT ${date}`, 'GET k')).toEqual(['OK', '"1"', '"2"']);
  expect(await b('GET k')).toEqual(['(nil)']);
  expect(await a('COMMIT', 'GET k', 'EXPIRETIME k')).toEqual(['OK', '"2"', `(integer) ${date}`]);
  await a('BEGIN');
  expect(await a('SET k 3 GET')).toEqual(['"2"']);
  await b('SET k other');
  expect(await a('COMMIT', 'GET k')).toEqual([expect.stringMatching(/^ERR conflict /), '"other"']);
});

it('a write-only user cannot read with SET … GET', async () => {
  const { a, b } = await start('set permissions');
  expect(await a('SET k secret', 'ACL SETUSER writer on >password %W~* +@all')).toEqual(['OK', 'OK']);
  expect(await b('AUTH writer password', 'SET k v GET', `SET k v EXAT ${date}`)).toEqual([
    'OK',
    expect.stringMatching(/^ERR denied /),
    'OK',
  ]);
});
