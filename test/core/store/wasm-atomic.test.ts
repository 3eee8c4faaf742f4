/** The commands on which the client of `connect` builds: what they reply, and what they leave in the store. */

import { describe, expect, test } from 'vitest';
import { onlyDeletes } from '../../../src/core/store/entry-operations.js';
import { EntryType, type StoreLimits } from '../../../src/core/store/store.js';
import { JsStore } from '../../../src/core/store/twin/js-store.js';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Harness, testOptions } from './harness.js';
import { configPayload, u64 } from './payloads.js';
import { Talk } from './talk.js';

const start = (limits: Partial<StoreLimits> = {}) =>
  new Talk(new Harness(new WasmStore({ ...testOptions(), limits }, 'debug')));
const one = (talk: Talk, line: string) => talk.send(line)[0]!;
const json = (talk: Talk, line: string) => JSON.parse(one(talk, line));
/** The codes of errors, and other replies as they are. */
const codes = (replies: readonly string[]) => replies.map((reply) => /^ERR (\S+)/.exec(reply)?.[1] ?? reply);
/** A command of another connection. */
const beside = (talk: Talk, line: string) => talk.h.send(talk.h.open(), `${line}\n`).slice(0, -1);

describe('ATOMIC', () => {
  test('applies all its effects at the revision that it returns', () => {
    const talk = start();
    talk.send('SET kept 0 PX 900', 'SET gone 0', 'SET timed 0', 'SET lasting 0 PX 900', 'SET plain 0 PX 900');
    const { revision, deleted } = json(
      talk,
      'atomic set plain 1 SETPX px 2 500 SETKEEP kept 3 DEL gone DEL absent PEXPIRE timed 700 PERSIST lasting',
    );
    expect(deleted).toBe(1);
    expect(json(talk, 'ENTRY plain px kept gone timed lasting')).toEqual({
      revision,
      entries: [
        ['1', revision, -1],
        ['2', revision, 500],
        ['3', revision, 895],
        null,
        ['0', revision, 700],
        ['0', revision, -1],
      ],
    });
  });

  test('returns the index of the first failed condition, and changes nothing', () => {
    const talk = start();
    const { revision } = json(talk, 'ATOMIC SET a 1');
    expect(
      talk.send(
        'ATOMIC IFVALUE a 2 IFEXISTS b DEL a',
        `ATOMIC IFVALUE a 1 IFREV a ${revision} IFEXISTS b IFREV b 1 DEL a`,
        'ATOMIC IFEXISTS a IFREV a 0 DEL a',
        `ATOMIC IFREV a ${2 ** 53 - 1}`,
        'ATOMIC IFVALUE b "" SET a 2',
        'GET a',
      ),
    ).toEqual(['{"failed":0}', '{"failed":2}', '{"failed":1}', '{"failed":0}', '{"failed":0}', '"1"']);
    expect(json(talk, `ATOMIC IFVALUE a 1 IFREV a ${revision} IFREV b 0 DEL a`).deleted).toBe(1);
  });

  test('an ATOMIC that writes nothing returns the revision at which its conditions were checked', () => {
    const talk = start();
    expect(json(talk, 'ATOMIC IFREV a 0 DEL a')).toEqual({ revision: talk.h.store.stats().revision, deleted: 0 });
  });

  test('applies several effects on one key in order', () => {
    const talk = start();
    const { revision, deleted } = json(talk, 'ATOMIC SET a 1 DEL a DEL a SETPX a 2 50 SETKEEP a 3 SET b 1 DEL b');
    expect([deleted, json(talk, 'ENTRY a b').entries]).toEqual([2, [['3', revision, 50], null]]);
  });

  test('STAMP writes the revision into the value, and renewing the TTL keeps that value', () => {
    const talk = start();
    const { revision } = json(talk, 'ATOMIC STAMP a :me 100 STAMP b "" 0');
    const stamp = String(revision).padStart(16, '0');
    const renewed = json(talk, `ATOMIC IFVALUE a ${stamp}:me PEXPIRE a 300`).revision;
    expect(json(talk, 'ENTRY a b').entries).toEqual([
      [`${stamp}:me`, renewed, 300],
      [stamp, revision, -1],
    ]);
    talk.pass(300);
    expect(one(talk, 'ATOMIC IFEXISTS a')).toBe('{"failed":0}');
  });

  test('a retry with the same SEQ gets the same reply, even if the keys have changed', () => {
    const talk = start();
    const lines = ['SEQ 1 ATOMIC STAMP s "" 0 DEL a', 'SEQ 2 ATOMIC IFEXISTS s IFEXISTS a SET b 1'];
    talk.send('SESSION', 'SET a 1');
    const first = talk.send(...lines);
    expect(first).toEqual([`{"revision":${Number(json(talk, 'GET s'))},"deleted":1}`, '{"failed":1}']);
    talk.send('SET a 1');
    expect(talk.send(...lines, 'MGET a b')).toEqual([...first, '["1",null]']);
  });

  test.each([
    ['ATOMIC', /^ERR syntax usage: ATOMIC clause/],
    ['ATOMIC SET a 1 GET a', /^ERR syntax "GET" is no clause/],
    ['ATOMIC SET a 1 SETPX a 1', /^ERR syntax "SETPX" is no clause of ATOMIC, or lacks/],
    ['ATOMIC SET a 1 IFEXISTS a', /"IFEXISTS" follows an effect/],
    ['ATOMIC IFREV a -1 SET a 1', /^ERR syntax IFREV .* not "-1"/],
    [`ATOMIC IFREV a ${2 ** 53} SET a 1`, /^ERR syntax IFREV/],
    ['ATOMIC SETPX a 1 0', /milliseconds.* not "0"/],
    ['ATOMIC SET a 1 STAMP a 1 10000000000001', /milliseconds/],
    ['ATOMIC SET a 1 DEL 123456789', /^ERR too-large key of 9 /],
    ['ATOMIC STAMP a 12345 0', /^ERR too-large value of 21 /],
    [`ATOMIC${' SET a 1'.repeat(7)}`, /^ERR too-large ATOMIC of more than 100 /],
  ])('refuses %s', (line, error) => {
    const talk = start({ maxKey: 8, maxValue: 20, maxTransaction: 100 });
    expect(talk.send(line, 'GET a')).toEqual([expect.stringMatching(error), '(nil)']);
  });

  test('is refused in a transaction', () => {
    expect(codes(start().send('BEGIN', 'ATOMIC SET a 1'))).toEqual(['OK', 'in-transaction']);
  });

  test('a delete-only ATOMIC, such as a lock release, is accepted on a full disk', () => {
    const talk = start();
    talk.send('SESSION', 'SET lock me');
    talk.h.store.acceptOnlyDeletions(true);
    expect(codes(talk.send('ATOMIC DEL lock SET a 1', 'ATOMIC PERSIST lock'))).toEqual(['disk-full', 'disk-full']);
    talk.h.store.feed(talk.c, Buffer.from('SEQ 1 ORDERED ATOMIC IFVALUE lock me IFREV a 0 DEL lock\nSESSION CLOSE\n'));
    talk.h.store.ingest(0);
    expect(onlyDeletes(talk.h.store.seal()!.record)).toBe(true);
  });

  test('at the memory limit, an ATOMIC that stores data is refused, but checks and deletes still work', () => {
    const talk = start();
    talk.send('SESSION', 'SET lock me');
    talk.h.commitPayload(configPayload({ key: 'limit', value: u64(1n) }), EntryType.config);
    expect(codes(talk.send('ATOMIC DEL lock SET a 1 SET b 2', 'SEQ 1 ATOMIC SET lock it SET a 1', 'GET lock'))).toEqual(
      ['out-of-memory', 'out-of-memory', '"me"'],
    );
    expect(json(talk, 'SEQ 2 ATOMIC IFVALUE lock me DEL lock').deleted).toBe(1);
  });
});

describe('SEQ with ORDERED', () => {
  test('a command that arrives before its predecessor is refused, and can be retried later', () => {
    const talk = start();
    talk.send('SESSION');
    const [first, second] = ['SEQ 1 ORDERED INCR n', 'SEQ 2 FROM 1 ordered INCR n 10'];
    expect(codes(talk.send(second, first, second, first, 'GET n'))).toEqual([
      'order',
      '(integer) 1',
      '(integer) 11',
      '(integer) 1',
      '"11"',
    ]);
  });

  test('does not wait for a sequence number that was skipped by FROM or fenced', () => {
    const talk = start();
    talk.send('SESSION');
    expect(
      codes(talk.send('SEQ 2 FROM 2 ORDERED SET k 2', 'SEQ 1 ORDERED SET k 1', 'SEQ 3 COMMIT', 'SEQ 4 ORDERED DEL x')),
    ).toEqual(['OK', 'session', 'aborted', '(integer) 0']);
    expect(codes(talk.send('SEQ 3 ORDERED SET k 3', 'SEQ 5 ORDERED', 'GET k'))).toEqual(['aborted', 'syntax', '"2"']);
  });
});

describe('COMMIT IFVALUE', () => {
  test('commits if the guard key has the expected value, even if that key was rewritten', () => {
    const talk = start();
    talk.send('SET lock me', 'BEGIN', 'GET a', 'SET a 1');
    beside(talk, 'PEXPIRE lock 500');
    expect(talk.send('COMMIT IFVALUE lock me', 'GET a')).toEqual(['OK', '"1"']);
  });

  test.each([
    ['SET a 2', 'conflict'],
    ['DEL lock', '(nil)'],
    ['ATOMIC SET lock other SET a 2', '(nil)'],
  ])('after %s, the COMMIT and its retry both get the reply %s', (line, reply) => {
    const talk = start();
    const commit = 'SEQ 1 ORDERED COMMIT IFVALUE lock me';
    talk.send('SESSION', 'SET lock me', 'BEGIN', 'GET a', 'SET b 1');
    beside(talk, line);
    expect(codes(talk.send(commit, commit, 'GET b'))).toEqual([reply, reply, '(nil)']);
  });

  test('checks its condition through the log even if the transaction wrote nothing', () => {
    const talk = start();
    talk.send('SET lock me', 'BEGIN', 'GET lock');
    beside(talk, 'SET lock other');
    expect(talk.send('COMMIT IFVALUE lock me', 'BEGIN', 'COMMIT ifvalue lock other')).toEqual(['(nil)', 'OK', 'OK']);
  });

  test('a refused COMMIT ends the transaction, unless the error is a syntax error', () => {
    const talk = start({ maxKey: 4 });
    expect(
      codes(
        talk.send('BEGIN', 'COMMIT IFVALUE k', 'COMMIT IF k v', 'COMMIT', 'BEGIN', 'COMMIT IFVALUE 12345 v', 'COMMIT'),
      ),
    ).toEqual(['OK', 'syntax', 'syntax', 'aborted', 'OK', 'too-large', 'no-transaction']);
  });
});

test('SESSION CLOSE ends the session on all connections, and frees its record', () => {
  const talk = start();
  talk.send('DEL a');
  const { logicalBytes } = talk.h.store.stats();
  const resume = `SESSION ${one(talk, 'SESSION').split(' ')[1]}`;
  const other = talk.h.open();
  talk.h.send(other, `${resume}\n`);
  expect(codes(talk.send('SEQ 1 DEL a', 'session close', 'SESSION CLOSE', 'SEQ 2 DEL a', resume))).toEqual([
    '(integer) 0',
    'OK',
    'session',
    'session',
    'session',
  ]);
  expect(talk.h.send(other, 'SEQ 2 DEL a\nSESSION CLOSE\n')).toMatch(/^ERR session number .*\nOK\n$/);
  expect(talk.h.store.stats().logicalBytes).toBe(logicalBytes);
});

describe('ENTRY and RANGE with REVISIONS', () => {
  test('both return the same value, revision and TTL, without waiting for log time to advance', () => {
    const talk = start();
    const { revision } = json(talk, 'ATOMIC SET a 1 SETPX b 2 500');
    talk.pass(100);
    expect(json(talk, 'RANGE a "" revisions').entries).toEqual([
      ['a', '1', revision, -1],
      ['b', '2', revision, 400],
    ]);
    expect(one(talk, 'ENTRY b c')).toBe(`{"revision":${revision},"entries":[["2",${revision},400],null]}`);
    const { store } = talk.h;
    store.feed(talk.c, Buffer.from('ENTRY b\n'));
    store.feed(talk.h.open(), Buffer.from('RANGE a z REVISIONS\n'));
    store.ingest(0);
    expect([store.sealReads(), store.readsShowTime]).toEqual([true, false]);
  });

  test('RANGE with STALE waits for the writes of its connection, and needs no read index', () => {
    const talk = start();
    const replies = talk.h.send(talk.c, 'SET a 1\nRANGE a z STALE\nDEL a\n').split('\n');
    expect(JSON.parse(replies[1]!).keys).toEqual(['a']);
    const { store } = talk.h;
    store.feed(talk.c, Buffer.from('RANGE a z STALE\n'));
    store.ingest(0);
    expect([store.gatheredReads, store.deferredConnections]).toEqual([0, 1]);
  });

  test('ENTRY between writes shows the state at its position in the pipeline', () => {
    const talk = start();
    const replies = talk.h.send(talk.c, 'ATOMIC SETPX a 1 50\nENTRY a b a\nDEL a\nENTRY a\n').split('\n');
    const { revision } = JSON.parse(replies[0]!);
    const entry = `["1",${revision},50]`;
    expect(replies.slice(1, 4)).toEqual([
      `{"revision":${revision},"entries":[${entry},null,${entry}]}`,
      '(integer) 1',
      `{"revision":${revision + 1},"entries":[null]}`,
    ]);
  });

  test.each([
    ['ENTRY a b', []],
    ['RANGE a z REVISIONS', ['a', 'b']],
  ])('%s in a transaction shows uncommitted writes with revision 0, and adds a conflict check', (line, keys) => {
    const talk = start();
    const { revision } = json(talk, 'ATOMIC SET a 1');
    talk.send('BEGIN', 'SET b 2 PX 70');
    beside(talk, 'SET a 3');
    expect(json(talk, line).entries).toEqual([
      [...keys.slice(0, 1), '1', revision, -1],
      [...keys.slice(1), '2', 0, 70],
    ]);
    expect(codes(talk.send('COMMIT'))).toEqual(['conflict']);
  });
});

describe('REPLIES RAW', () => {
  const escapes: Readonly<Record<string, string>> = { '"': '\\"', '\\': '\\\\', '\n': '\\n', '\r': '\\r' };
  const raw = (bytes: string) => `"${bytes.replace(/["\\\n\r]/g, (byte) => escapes[byte]!)}"`;
  const everyByte = String.fromCharCode(...Array.from({ length: 256 }, (_, byte) => byte));

  test('escapes quote, backslash, CR and LF at any offset in a value', () => {
    const talk = start();
    talk.send('REPLIES RAW');
    const values = [1, 15, 16, 17, 4095, 4096].flatMap((n) => ['\0'.repeat(n), `${'\xff'.repeat(n)}\n`]);
    for (const value of [...values, everyByte.repeat(40)].map(raw)) {
      expect(talk.send(`SET k ${value}`, 'GET k')).toEqual(['OK', value]);
    }
  });

  test('affects all later replies on its connection, including listings, and no other connection', () => {
    const talk = start();
    expect(talk.h.send(talk.c, 'SET \xff \x01\nGET \xff\nREPLIES raw\nKEYS\nMGET \xff\n')).toBe(
      'OK\n"\\u0001"\nOK\n["\xff"]\n["\x01"]\n',
    );
    expect([beside(talk, 'KEYS'), beside(talk, 'GET \xff')]).toEqual(['["\\udcff"]', '"\\u0001"']);
    expect(codes(talk.send('REPLIES XML', 'REPLIES JSON', 'GET \xff'))).toEqual(['syntax', 'OK', '"\\u0001"']);
  });
});

test('--store js refuses ATOMIC, ORDERED, SESSION CLOSE and a guarded COMMIT as unsupported', () => {
  const talk = new Talk(new Harness(new JsStore(testOptions())));
  talk.send('SESSION');
  for (const line of ['ATOMIC SET a 1', 'SEQ 1 ORDERED SET a 1', 'SESSION CLOSE'])
    expect(codes(talk.send(line))).toEqual(['unsupported']);
  for (const line of ['COMMIT IFVALUE a 1', 'SEQ 1 ORDERED COMMIT'])
    expect(codes(talk.send('BEGIN', 'SET a 1', line, 'GET a'))).toEqual(['OK', 'OK', 'unsupported', '(nil)']);
});
