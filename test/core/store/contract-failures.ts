/** A transaction with an error writes nothing, and no command runs in place of one whose BEGIN was refused. */
import { describe, expect, test } from 'vitest';
import { messages } from '../../../src/shared/protocol/commands.js';
import type { MakeHarness } from './contract.js';

const refused = messages.beginRefused;
const failed = (description: string) => messages.transactionFailed + description;

function connection(make: MakeHarness, options?: Parameters<MakeHarness>[0]) {
  const h = make(options);
  const c = h.open();
  const send = (...lines: readonly string[]) =>
    h
      .send(c, `${lines.join('\n')}\n`)
      .slice(0, -1)
      .split('\n');
  send('SET alice 100', 'SET bob x');
  return { h, c, send };
}

export function failureContract(make: MakeHarness): void {
  describe('a transaction with an error', () => errorTests(make));
  describe('after a refused BEGIN', () => refusedBeginTests(make));
}

function errorTests(make: MakeHarness): void {
  test.each([
    ['INCR bob 10', 'INCR: '],
    ['INCR bob ten', 'INCR: '],
    ['SET bob', 'SET: '],
    ['GET bob STALE', 'GET: '],
    [`GET ${'k'.repeat(65_537)}`, 'GET: '],
    ['BEGIN', 'BEGIN: '],
    ['SESSION', 'SESSION: '],
    ['SEQ 1 SET bob 1', 'SET: '],
    ['COMMIT WORK', 'COMMIT: '],
    ['ROLLBACK TO start', 'ROLLBACK: '],
    ['INCRR bob 10', ''],
    ['SET bob "10', ''],
    ['', ''],
  ])('writes nothing, and its COMMIT names the first error: %.20s', (line, name) => {
    const { h, send } = connection(make);
    const replies = send('BEGIN', 'INCR alice -10', line, 'GET', 'SET carol 1', 'GET alice', 'COMMIT');
    expect(replies.slice(2, 6)).toEqual([expect.stringMatching(/^ERR /), expect.stringMatching(/^ERR /), 'OK', '"90"']);
    expect(replies[6]).toBe(failed(name + replies[2]!.slice('ERR '.length)));
    expect([send('MGET alice carol'), h.store.stats().transactions]).toEqual([['["100",null]'], 0]);
    expect(send('BEGIN', 'INCR alice', 'COMMIT')).toEqual(['OK', '(integer) 101', 'OK']);
  });

  test('fails if a reply was too long', () => {
    const { send } = connection(make, { limits: { maxReply: 400 } });
    send(`SET long ${'v'.repeat(300)}`);
    expect(send('BEGIN', 'DEL bob', 'MGET long long', 'COMMIT', 'GET bob').slice(3)).toEqual([
      expect.stringContaining(failed('MGET: too-large reply')),
      '"x"',
    ]);
  });

  test('is not failed by a condition that does not hold, or by an error before its BEGIN or after its COMMIT', () => {
    const { send } = connection(make);
    const conditions = ['SET bob 1 NX', 'SET carol 1 XX', 'CAS bob y z'];
    const replies = send('INCR bob', 'BEGIN', ...conditions, 'PING', 'HELP GET', 'INCR alice', 'COMMIT', 'GET');
    expect([...replies.slice(2, 5), replies[8]]).toEqual(['(nil)', '(nil)', '(nil)', 'OK']);
    expect(send('BEGIN', 'INCR alice', 'COMMIT')).toEqual(['OK', '(integer) 102', 'OK']);
  });

  test('ends with ROLLBACK, which leaves no failure behind', () => {
    const { send } = connection(make);
    send('SESSION');
    expect(send('BEGIN', 'INCR bob', 'ROLLBACK', 'SEQ 1 COMMIT').slice(2)).toEqual(['OK', messages.fenced]);
    expect(send('BEGIN', 'INCR alice', 'COMMIT').at(-1)).toBe('OK');
  });

  test('takes its sequence, so that no retry can commit under it', () => {
    const { send } = connection(make);
    send('SESSION');
    expect(send('BEGIN', 'INCR alice', 'INCR bob', 'SEQ 1 COMMIT').at(-1)).toContain(failed('INCR: not-an-integer '));
    expect(send('SEQ 1 COMMIT')).toEqual([messages.fenced]);
    expect(send('BEGIN', 'INCR alice', 'SEQ 1 COMMIT', 'GET alice').slice(2)).toEqual([messages.fenced, '"100"']);
  });

  test('reports the earlier commit, if its sequence has one', () => {
    const { send } = connection(make);
    send('SESSION', 'BEGIN', 'SET alice text', 'SEQ 1 COMMIT');
    expect(send('BEGIN', 'INCR alice', 'SEQ 1 COMMIT').at(-1)).toBe('OK');
    expect(send('SEQ 2 COMMIT')).toEqual([messages.fenced]);
  });

  test('names its error also after it has expired', () => {
    const { h, send } = connection(make);
    send('BEGIN', 'INCR bob');
    h.store.rollBackIdle(Number.POSITIVE_INFINITY);
    expect(send('GET bob', 'COMMIT', 'GET bob')).toEqual([
      messages.transactionExpired,
      expect.stringContaining(failed('INCR: ')),
      '"x"',
    ]);
  });
}

function refusedBeginTests(make: MakeHarness): void {
  const inside = ['INCR alice', 'GET alice', 'DEL bob', 'SEQ 1 INCR alice', 'KEYS'];

  test.each([
    'BEGIN TRANSACTION',
    ' begin;',
    'BEGIN "',
    'SEQ 1 BEGIN',
  ])('reads and writes are refused until COMMIT: %s', (begin) => {
    const { send } = connection(make);
    send('SESSION');
    // The SET keeps the connection busy, so that the refusals have to queue.
    const replies = send('SET carol 1', begin, ...inside, 'PING', 'COMMIT', 'MGET alice bob');
    expect(replies.slice(2)).toEqual([...inside.map(() => refused), 'PONG', refused, '["100","x"]']);
  });

  test.each([
    [['ROLLBACK'], ['OK']],
    [['SEQ 1 COMMIT'], [messages.fenced]],
    [
      ['BEGIN', 'GET alice', 'COMMIT'],
      ['OK', '"100"', 'OK'],
    ],
  ])('%j lets commands run again', (lines, replies) => {
    const { send } = connection(make);
    send('BEGIN WORK', 'SESSION');
    expect(send(...lines, 'INCR alice')).toEqual([...replies, '(integer) 101']);
  });

  test('for lack of a leader, the commands behind it are refused', () => {
    const { h, c, send } = connection(make);
    h.feed(c, 'BEGIN\nINCR alice\nCOMMIT\n');
    h.ingest();
    h.store.sealReads();
    h.store.failReads('no-leader');
    h.ingest();
    expect(h.take(c)).toBe(`${messages.noLeader}\n${refused}\n${refused}\n`);
    expect(send('GET alice')).toEqual(['"100"']);
  });
}
