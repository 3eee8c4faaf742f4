/** The commands and options that only the kernel has. It encodes them as steps (assembly/front/steps.ts). */
import { describe, expect, test } from 'vitest';
import { JsStore } from '../../../src/core/store/twin/js-store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Harness, testOptions } from './harness.js';
import { Talk } from './talk.js';

const outOfDisk = /^ERR disk-full /;

test("a special character in a value is escaped at any position in the encoder's blocks", () => {
  const talk = new Talk();
  for (const before of [0, 1, 15, 16, 17, 32, 4094, 4095, 4096, 8191]) {
    for (const after of [0, 1, 15, 16, 17, 4096]) {
      for (const special of ['', '"', '\0']) {
        const value = JSON.stringify('a'.repeat(before) + special + 'b'.repeat(after));
        expect(talk.send(`SET k ${value}`, 'GET k')).toEqual(['OK', value]);
      }
    }
  }
});

describe('SET with IFEQ', () => {
  test('sets a key only if it has the given value, and combines with other options', () => {
    const talk = new Talk();
    expect(talk.send('SET k new IFEQ old', 'SET k old', 'SET k new IFEQ old', 'SET k newer IFEQ old', 'GET k')).toEqual(
      ['(nil)', 'OK', 'OK', '(nil)', '"new"'],
    );
    expect(talk.send('SET k "" PX 500 ifeq new', 'SET k "a b" IFEQ "" EX 1', 'GET k')).toEqual(['OK', 'OK', '"a b"']);
    talk.pass(999);
    expect(talk.send('GET k')).toEqual(['"a b"']);
    talk.pass(1);
    expect(talk.send('GET k')).toEqual(['(nil)']);
    expect(talk.send('SET k 1 EX 9', 'SET k 2 IFEQ 1', 'TTL k')).toEqual(['OK', 'OK', '(integer) -1']);
  });

  test('allows only one condition, and requires a value after IFEQ', () => {
    const option = (word: string) =>
      `ERR syntax SET takes EX seconds or PX milliseconds, and NX, XX or IFEQ value, once each after the value, not "${word}"`;
    expect(
      new Talk().send(
        'SET k v IFEQ',
        'SET k v NX IFEQ a',
        'SET k v IFEQ a XX',
        'SET k v IFEQ a IFEQ b',
        'SET k v IFNE a',
      ),
    ).toEqual(['IFEQ', 'IFEQ', 'XX', 'IFEQ', 'IFNE'].map(option));
  });
});

describe.each([
  ['alone', (talk: Talk, lines: string[]) => talk.send(...lines)],
  ['in a transaction', (talk: Talk, lines: string[]) => talk.send('BEGIN', ...lines, 'COMMIT').slice(1, -1)],
])('TTL options, %s', (_, send) => {
  test.each([
    ['SET k 1 EX 50', 'keepttl', '"2"', 50],
    ['SET k 1', 'KEEPTTL', '"2"', -1],
    ['DEL k', 'KEEPTTL NX', '"2"', -1],
    ['DEL k', 'XX KEEPTTL', '(nil)', -2],
    ['SET k 1 EX 50', 'NX KEEPTTL', '"1"', 50],
    ['SET k 1 EX 50', 'KEEPTTL IFEQ 1', '"2"', 50],
  ])('after %s, SET k 2 %s leaves the expected value and TTL', (before, options, value, ttl) => {
    for (const isOwn of [false, true]) {
      const talk = new Talk();
      if (!isOwn) talk.send(before);
      send(talk, [...(isOwn ? [before] : []), `SET k 2 ${options}`]);
      expect(talk.send('GET k', 'TTL k')).toEqual([value, `(integer) ${ttl}`]);
    }
  });

  /** The times to live afterwards, of a key without a deadline and of one with 50 s. */
  test.each([
    ['10 nx', 10, 50],
    ['10 XX', -1, 10],
    ['10 GT', -1, 50],
    ['90 GT XX', -1, 90],
    ['10 LT', 10, 10],
    ['90 LT', 90, 50],
    ['10 XX LT', -1, 10],
    ['0 NX', -2, 50],
    ['-5 GT', -1, 50],
    ['0 LT', -2, -2],
  ])('EXPIRE k %s changes the TTL only if its condition holds', (words, lasting, expiring) => {
    const talk = new Talk();
    talk.send('SET a 1', 'SET b 1 EX 50');
    const integers = (...all: (number | boolean)[]) => all.map((n) => `(integer) ${Number(n)}`);
    const lines = ['a', 'b', 'none'].map((key) => `EXPIRE ${key} ${words}`);
    expect(send(talk, lines)).toEqual(integers(lasting !== -1, expiring !== 50, 0));
    expect(talk.send('TTL a', 'TTL b')).toEqual(integers(lasting, expiring));
  });

  test('contradictory options are refused', () => {
    const lines = [
      'SET k 1 EX 5 KEEPTTL',
      'EXPIRE k 5 NX XX',
      'PEXPIRE k 5 GT LT',
      'EXPIRE k 5 NX GT',
      'EXPIRE k 5 ZZ',
    ];
    const blamed = send(new Talk(), lines).map((reply) => /^ERR syntax .*, not "(.*)"$/.exec(reply)?.[1]);
    expect(blamed).toEqual(['KEEPTTL', 'XX', 'LT', 'GT', 'ZZ']);
  });
});

describe('DELEX', () => {
  test('deletes a key, and with IFEQ only if the key has the given value', () => {
    const talk = new Talk();
    expect(
      talk.send(
        'SET lock me',
        'DELEX lock IFEQ you',
        'DELEX lock IFEQ me',
        'DELEX lock IFEQ me',
        'SET a 1',
        'DELEX a',
        'DELEX a',
      ),
    ).toEqual(['OK', '(integer) 0', '(integer) 1', '(integer) 0', 'OK', '(integer) 1', '(integer) 0']);
    expect(talk.send('DELEX a IFEQ', 'DELEX a IFNE b')).toEqual([
      'ERR syntax DELEX takes IFEQ and a value after the key, not "IFEQ"',
      'ERR syntax DELEX takes IFEQ and a value after the key, not "IFNE"',
    ]);
  });

  test('works while the disks are full, unlike commands that store data', () => {
    const talk = new Talk();
    talk.send('SET a 1', 'SET b 1');
    talk.h.store.acceptOnlyDeletions(true);
    const [set, incr, expire, deleted, expired] = talk.send(
      'SET a 2 IFEQ 1',
      'INCR a PX 5',
      'EXPIRE a 5',
      'DELEX a',
      'EXPIRE b 0',
    );
    for (const reply of [set, incr, expire]) expect(reply).toMatch(outOfDisk);
    expect([deleted, expired]).toEqual(['(integer) 1', '(integer) 1']);
  });
});

describe('EXPIRE and PEXPIRE', () => {
  test("set a key's TTL, and delete the key if the TTL is not positive", () => {
    const talk = new Talk();
    expect(talk.send('EXPIRE k 5', 'SET k v', 'EXPIRE k 5', 'PTTL k', 'PEXPIRE k 70', 'PTTL k', 'GET k')).toEqual([
      '(integer) 0',
      'OK',
      '(integer) 1',
      '(integer) 5000',
      '(integer) 1',
      '(integer) 70',
      '"v"',
    ]);
    talk.pass(70);
    expect(talk.send('GET k', 'EXPIRE k 5')).toEqual(['(nil)', '(integer) 0']);
    for (const line of ['EXPIRE k 0', 'PEXPIRE k -1', 'EXPIRE k -9223372036854775808']) {
      expect(talk.send('SET k v', line, line, 'EXISTS k')).toEqual(['OK', '(integer) 1', '(integer) 0', '(integer) 0']);
    }
  });

  test('take a whole number of at most 10^10 seconds or 10^13 milliseconds', () => {
    const bad = (word: string) =>
      `ERR syntax EXPIRE takes up to 10000000000 seconds and PEXPIRE up to 10000000000000 milliseconds, not "${word}"`;
    expect(new Talk().send('EXPIRE k x', 'EXPIRE k 1.5', 'EXPIRE k 10000000001', 'PEXPIRE k 10000000000001')).toEqual(
      ['x', '1.5', '10000000001', '10000000000001'].map(bad),
    );
    expect(new Talk().send('SET k v', 'EXPIRE k 10000000000', 'PTTL k')).toEqual([
      'OK',
      '(integer) 1',
      '(integer) 10000000000000',
    ]);
  });

  test("EXPIREs of many large values are split over several entries to stay within each entry's copy limit", () => {
    const talk = new Talk();
    const keys = Array.from({ length: 30 }, (_, i) => `k${i}`);
    for (const key of keys) expect(talk.send(`SET ${key} ${'x'.repeat(1_000_000)}`)).toEqual(['OK']);
    const before = talk.h.records.length;
    const other = talk.h.open();
    expect(talk.h.send(other, keys.map((key) => `EXPIRE ${key} 100\n`).join(''))).toBe('(integer) 1\n'.repeat(30));
    expect(talk.h.records.length - before).toBeGreaterThanOrEqual(4);
  });
});

describe('INCR with PX', () => {
  test("sets the TTL of a new counter, and leaves an existing counter's TTL unchanged", () => {
    const talk = new Talk();
    expect(talk.send('INCR n PX 100', 'INCR n 5 PX 900', 'PTTL n', 'INCR n px 900', 'INCR n')).toEqual([
      '(integer) 1',
      '(integer) 6',
      '(integer) 99',
      '(integer) 7',
      '(integer) 8',
    ]);
    talk.pass(100);
    expect(talk.send('INCR n -2 PX 900', 'PTTL n', 'SET n x', 'INCR n PX 5')).toEqual([
      '(integer) -2',
      '(integer) 900',
      'OK',
      'ERR not-an-integer the value of the key is not a 64-bit integer',
    ]);
  });

  test('names an invalid option in its error', () => {
    const bad = (word: string) =>
      `ERR syntax INCR takes PX and 1 to 10000000000000 milliseconds at the end, not "${word}"`;
    expect(new Talk().send('INCR n EX 5', 'INCR n PX 0', 'INCR n 1 5 5', 'INCR n 1 PX x')).toEqual(
      ['EX', '0', '5', 'x'].map(bad),
    );
    expect(new Talk().send('INCR n x PX 5')).toEqual(['ERR not-an-integer INCR takes a 64-bit integer, not "x"']);
  });
});

const lines = ['SET k 2 IFEQ 1', 'DELEX k IFEQ 1', 'DELEX k', 'EXPIRE k 5', 'PEXPIRE k 5', 'EXPIRE k 0', 'INCR k PX 5'];

describe('the commands that only the kernel implements', () => {
  test('run once with a sequence number, and give every retry the same reply', () => {
    for (const line of lines) {
      const talk = new Talk();
      const [session] = talk.send('SESSION', 'SET k 1');
      const [first] = talk.send(`SEQ 1 ${line}`);
      expect(first).toMatch(/^(OK|\(integer\) [12])$/);
      const state = () => talk.send('GET k', 'EXISTS k');
      const after = state();
      expect(new Talk(talk.h).send(`SESSION ${session!.slice('(integer) '.length)}`, `SEQ 1 ${line}`)).toEqual([
        'OK',
        first,
      ]);
      expect(state()).toEqual(after);
    }
  });

  test('are refused by a node that runs the store in plain TypeScript', () => {
    const talk = new Talk(new Harness(new JsStore(testOptions())));
    const refused = (what: string) =>
      `ERR unsupported this node runs with --store js, which does not have "${what}"; ask a node without that option`;
    const missing = ['IFEQ', 'DELEX', 'DELEX', 'EXPIRE', 'PEXPIRE', 'EXPIRE', 'PX'];
    expect(talk.send(...lines)).toEqual(missing.map(refused));
    expect(talk.send('BEGIN', ...lines, 'ROLLBACK')).toEqual(['OK', ...missing.map(refused), 'OK']);
    expect(talk.send('SESSION', ...lines.map((line) => `SEQ 1 ${line}`)).slice(1)).toEqual(missing.map(refused));
  });
});

describe('kernel-only commands in a transaction', () => {
  test("see the transaction's writes, and take effect at COMMIT", () => {
    const talk = new Talk();
    talk.send('SET k 1', 'SET gone 1');
    expect(
      talk.send(
        'BEGIN',
        'SET k 2 IFEQ 2',
        'SET k 2 IFEQ 1 PX 50',
        'PTTL k',
        'SET k 3 IFEQ 2',
        'EXPIRE k 9',
        'PTTL k',
        'DELEX gone IFEQ 2',
        'DELEX gone IFEQ 1',
        'DELEX gone',
        'EXPIRE gone 5',
        'INCR n PX 40',
        'INCR n PX 99',
        'PTTL n',
        'SET t 1',
        'EXPIRE t 0',
        'EXISTS t gone',
      ),
    ).toEqual([
      'OK',
      '(nil)',
      'OK',
      '(integer) 50',
      'OK',
      '(integer) 1',
      '(integer) 9000',
      '(integer) 0',
      '(integer) 1',
      '(integer) 0',
      '(integer) 0',
      '(integer) 1',
      '(integer) 2',
      '(integer) 40',
      'OK',
      '(integer) 1',
      '(integer) 0',
    ]);
    const other = talk.h.open();
    expect(talk.h.send(other, 'MGET k gone n t\n')).toBe('["1","1",null,null]\n');
    expect(talk.send('COMMIT', 'MGET k gone n t', 'PTTL k', 'PTTL n')).toEqual([
      'OK',
      '["3",null,"2",null]',
      '(integer) 9000',
      '(integer) 40',
    ]);
  });

  test("EXPIRE keeps the key's value, and causes a conflict if the key changed after BEGIN", () => {
    const talk = new Talk();
    const other = talk.h.open();
    talk.send('SET k 1');
    expect(talk.send('BEGIN', 'EXPIRE k 5', 'GET k', 'COMMIT', 'PTTL k')).toEqual([
      'OK',
      '(integer) 1',
      '"1"',
      'OK',
      '(integer) 5000',
    ]);
    for (const line of ['EXPIRE k 7', 'DELEX k IFEQ no', 'SET k 1 IFEQ no', 'INCR k PX 5']) {
      talk.send('BEGIN', line, 'SET other 1');
      talk.h.send(other, 'SET k 2\n');
      expect(talk.send('COMMIT')[0], line).toMatch(/^ERR conflict key "k"/);
    }
  });

  test("count against the transaction's size limit, and leave no trace if refused", () => {
    const talk = new Talk(new Harness(new WasmStore({ ...testOptions(), limits: { maxTransaction: 100 } })));
    talk.send(`SET long ${'x'.repeat(90)}`, 'SET k 1');
    const tooLarge = 'ERR too-large transaction of more than 100 bytes; split it into smaller ones';
    expect(talk.send('BEGIN', 'EXPIRE long 5', 'EXPIRE k 5', 'EXPIRE k 6', 'SET k 2 PX 5', 'EXPIRE k 7')).toEqual([
      'OK',
      tooLarge,
      '(integer) 1',
      '(integer) 1',
      'OK',
      '(integer) 1',
    ]);
    expect(talk.send('DELEX k', 'DELEX long', 'EXISTS k long')).toEqual(['(integer) 1', '(integer) 1', '(integer) 0']);
  });
});
