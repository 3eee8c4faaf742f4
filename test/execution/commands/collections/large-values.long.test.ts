/** Strings and elements in sequences of pages: commands cannot tell, and no page is lost or left behind. */
import { beforeAll, describe, expect, it, vi } from 'vitest';
import { ValueType } from '../../../../src/core/store/collections.js';
import { JsStore } from '../../../../src/core/store/twin/js-store.js';
import { WasmStore } from '../../../../src/core/store/wasm-store.js';
import { limitsOf } from '../../../../src/execution/commands/limits.js';
import { encode } from '../../../../src/execution/commands/replies/reply.js';
import { runRequest, shortBudget } from '../../../../src/execution/executor/run-request.js';
import { Dice } from '../../../core/store/dice.js';
import { testOptions } from '../../../core/store/harness.js';
import { scriptOf } from '../../../support/keyspace.js';
import { stillClock } from '../../../support/still-clock.js';
import { RoundsOnStore } from './rounds-on-store.js';
import { check } from './tree-checker.js';

const MIB = 1024 ** 2;
const keys = ['a', 'b', 'c', 'd'];

function randomCommand(dice: Dice): (string | number)[] {
  const key = dice.of(...keys);
  const text = () => dice.of('x', '1', 'abc\xff\0').repeat(dice.of(0, 1, 9, 31, 32, 33, 64, 300, 301));
  const n = () => dice.below(dice.of(40, 700));
  const signed = () => n() * dice.of(1, -1);
  const field = () => ['u8', 'i13', 'i64'].flatMap((type) => dice.of(['GET', type, 8 * n()], ['INCRBY', type, n(), 7]));
  return dice.of<() => (string | number)[]>(
    () => ['SET', key, text(), ...dice.of([], ['GET'], ['KEEPTTL'], ['IFEQ', text()], ['IFNE', text()], ['EX', 900])],
    () => [dice.of('GET', 'STRLEN', 'GETDEL', 'INCR', 'TYPE', 'PTTL', 'PERSIST', 'BITCOUNT', 'DEL', 'PFCOUNT'), key],
    () => [dice.of('APPEND', 'APPEND', 'GETSET', 'SETNX', 'PFADD'), key, text()],
    () => ['SETRANGE', key, n(), text()],
    () => ['GETRANGE', key, signed(), signed()],
    () => dice.of(['SETBIT', key, 9 * n(), dice.below(2)], ['GETBIT', key, 9 * n()], ['BITPOS', key, 1, signed()]),
    () => [...dice.of(['BITCOUNT', key], ['BITPOS', key, dice.below(2)]), signed(), signed(), dice.of('BIT', 'BYTE')],
    () => ['BITFIELD', key, ...[1, 2, 3].flatMap(() => ['SET', 'u9', 9 * n(), dice.of(0, 511)]), ...field()],
    () => ['BITFIELD', key, ...field()],
    () => dice.of(['BITOP', 'XOR', key, 'a', 'b'], ['MGET', ...keys], ['MSET', key, text(), 'a', text()]),
    () => dice.of(['GETEX', key, 'EX', 500], ['DELEX', key, 'IFEQ', text()], ['LCS', key, 'none', 'LEN']),
    () => dice.of(['RENAME', key, dice.of(...keys)], ['COPY', key, dice.of(...keys), 'REPLACE']),
    () => dice.of(['HSET', key, text(), text()], ['HDEL', key, text()], ['HGETALL', key]),
    () => dice.of(['RPUSH', key, text(), text()], ['LPOP', key], ['LSET', key, 0, text()], ['LRANGE', key, 0, -1]),
    () => dice.of(['ZADD', key, n(), text()], ['ZREM', key, text()], ['ZRANGE', key, 0, -1], ['SADD', key, text()]),
    () => dice.of(['XADD', key, 'MAXLEN', 2, '*', text(), text()], ['XRANGE', key, '-', '+']),
  )();
}

it('random commands give the same replies when the page size is only 32 bytes', () => {
  const dice = new Dice(1);
  const plain = new RoundsOnStore(new JsStore(testOptions()));
  const paged = new RoundsOnStore(new WasmStore(testOptions(), 'debug'), { inlineBytes: 32 });
  let large = 0;
  for (let i = 0; i < 2_500; i++) {
    const command = randomCommand(dice);
    const [expected, reply] = [plain, paged].map((one) => encode(one.call(...command).reply, false));
    expect(reply, JSON.stringify(command)).toBe(expected);
    const item = paged.store.read(dice.of(...keys), paged.store.logTime);
    if (item && item.type !== ValueType.string) check(item.value, paged.store);
    if (item?.type === ValueType.largeString) large++;
  }
  expect(large).toBeGreaterThan(300);
  paged.call('DEL', ...keys);
  paged.freeTrash(50);
  expect(paged.bytes).toBe(0);
});

const realSize = () => new RoundsOnStore(new WasmStore(testOptions()));

it('accessing part of a large string touches only a few pages', () => {
  const rounds = realSize();
  rounds.call('SET', 'a', 'x'.repeat(MIB));
  expect(rounds.call('APPEND', 'a', 'y').reply).toBe(MIB + 1);
  expect(rounds.call('SETRANGE', 'a', 5 * MIB, 'z').reply).toBe(5 * MIB + 1);
  for (const [reply, ...command] of [
    [5 * MIB + 1, 'STRLEN', 'a'],
    ['xy\0', 'GETRANGE', 'a', MIB - 1, MIB + 1],
    [5 * MIB + 2, 'APPEND', 'a', '!'],
    [5 * MIB + 2, 'SETRANGE', 'a', 2 * MIB, 'middle'],
    [0, 'SETBIT', 'a', 24 * MIB, 1],
    [1, 'GETBIT', 'a', 24 * MIB],
    [1, 'EXPIRE', 'a', 100],
    ['raw', 'OBJECT', 'ENCODING', 'a'],
  ]) {
    const ran = rounds.call(...command);
    expect(ran.reply).toBe(reply);
    expect(ran.reads).toBeLessThan(4);
    expect(ran.logged).toBeLessThan(200);
  }
  expect(rounds.call('MEMORY', 'USAGE', 'a').reply).toBe(rounds.bytes);
  expect(rounds.bytes).toBeLessThan(5.1 * MIB);
});

it('a command or script that handles more than about 12 MiB moves off the main thread', () => {
  const rounds = realSize();
  rounds.call('SETRANGE', 'few', 6 * MIB, 'x');
  rounds.call('SETRANGE', 'many', 15 * MIB, 'x');
  const kinds = (key: string) =>
    [['GET', key], scriptOf("return #redis.call('get', KEYS[1])", key)].map(
      (program) => runRequest({ program, permissions: 'all' }, rounds.keyspace(), shortBudget(stillClock)).kind,
    );
  expect([kinds('few'), kinds('many')]).toEqual([
    ['done', 'done'],
    ['overrun', 'overrun'],
  ]);
});

it('frees a leaf of large elements in bounded steps', () => {
  const rounds = new RoundsOnStore(new WasmStore(testOptions()), { inlineBytes: 4 });
  rounds.call('RPUSH', 'a', ...Array(50).fill('x'.repeat(1_000)));
  rounds.call('DEL', 'a');
  expect(Math.max(...rounds.freeTrash(100))).toBeLessThan(1_000);
  expect(rounds.bytes).toBe(0);
});

it('refuses to grow a string past the limit, and names the remedy', () => {
  const rounds = new RoundsOnStore(new JsStore(testOptions()), limitsOf(16 * MIB));
  expect(rounds.call('SETRANGE', 'a', 2 * MIB - 1, 'x').reply).toBe(2 * MIB);
  for (const command of [
    ['APPEND', 'a', 'x'],
    ['SETBIT', 'a', 16 * MIB, 1],
  ])
    expect(encode(rounds.call(...command).reply, false)).toMatch(/^-ERR string exceeds .*cluster memory-limit/);
});

describe('a command that needs a few bytes of a large value reads a few pages', () => {
  const rounds = new RoundsOnStore(new JsStore(testOptions()));
  const spread = (operation: (offset: number) => string) =>
    [6, 1, 4, 2, 7, 3, 5].map((n) => operation(n * 4e6)).join(' ');
  beforeAll(() => {
    const value = `${'\0'.repeat(16_384)}\x40`.padEnd(4 * MIB, '\x01');
    rounds.call('SET', 'b', value);
    rounds.call('HSET', 'h', 'f', value);
  });

  it.each([
    [`BITFIELD b ${spread((at) => `GET u1 ${at + 7}`)}`, `*7${' :1'.repeat(7)}`],
    [`BITFIELD b ${spread((at) => `SET u1 ${at} 1`)} GET u9 3999999`, `*8${' :0'.repeat(7)} :385`],
    ['BITCOUNT b 20100 20200', ':101'],
    ['BITCOUNT b -9 -2 BIT', ':1'],
    ['BITCOUNT b 4294967296 -1', ':0'],
    ['BITPOS b 1', ':131073'],
    ['BITPOS b 1 1 -1 BIT', ':131073'],
    ['BITPOS b 1 -1', `:${32 * MIB - 1}`],
    ['INCRBYFLOAT b 1', '-ERR value is not a valid float'],
    ['PFCOUNT b', '-WRONGTYPE'],
    ['LCS b b', '-ERR too-large'],
    ['HSTRLEN h f', `:${4 * MIB}`],
    ['HEXISTS h f', ':1'],
    ['HSETNX h f 1', ':0'],
    ['HINCRBY h f 1', '-ERR hash value is not an integer'],
    ['HINCRBYFLOAT h f 1', '-ERR hash value is not a float'],
  ])('%s', (line, expected) => {
    const page = vi.spyOn(rounds.store, 'page').mockClear();
    const { reply } = rounds.call(...line.split(' '));
    expect(encode(reply, false).replaceAll('\r\n', ' ')).toContain(`${expected} `);
    expect(page.mock.calls.length).toBeLessThanOrEqual(8);
  });
});

describe.each([500_000, 4 * MIB])('an element of %i bytes is replaced or deleted without being read', (bytes) => {
  it.each([
    ['HSET k f A', 'HSET k f 1'],
    ['HSET k f A', 'HSET k f B f 1'],
    ['HSET k f A', 'HDEL k f'],
    ['HSET k f A g A', 'HDEL k f'],
    ['XADD k 1-1 f A', 'XDEL k 1-1'],
    ['RPUSH k A', 'LSET k 0 1'],
  ])('%s, %s', (first, second) => {
    const rounds = new RoundsOnStore(new JsStore(testOptions()));
    const values: Record<string, string> = { A: 'a'.repeat(bytes), B: 'b'.repeat(4 * MIB) };
    const call = (line: string) => rounds.call(...line.split(' ').map((word) => values[word] ?? word));
    call(first);
    const before = rounds.bytes;
    const page = vi.spyOn(rounds.store, 'page');
    const { growth } = call(second).changes;
    expect(page.mock.results.reduce((sum, { value }) => sum + (value?.length ?? 0), 0)).toBeLessThan(70_000);
    expect(growth).toBeLessThan(-0.9 * bytes);
    expect(rounds.bytes - before).toBe(growth);
  });
});
