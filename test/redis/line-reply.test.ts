/** Replies of the Redis commands as lines, and what the client makes of them. */
import { expect, it } from 'vitest';
import { parseReply, ServerError } from '../../src/client/line-codec.js';
import { lineReply } from '../../src/execution/commands/replies/line-reply.js';
import {
  double,
  Failure,
  Fields,
  nullArray,
  ok,
  Pairs,
  type Reply,
  Resp3Scalar,
  Status,
  VerbatimText,
} from '../../src/execution/commands/replies/reply.js';

it.each<[Reply, string, string]>([
  [ok, 'OK', 'text'],
  [new Status('string'), '"string"', 'value'],
  [new Status('ERR'), '"ERR"', 'value'],
  [null, '(nil)', 'nil'],
  [2n ** 63n - 1n, '(integer) 9223372036854775807', 'integer'],
  [new Resp3Scalar('#', 't', 1), '(integer) 1', 'integer'],
  [double('1.5'), '"1.5"', 'value'],
  [nullArray, '(nil)', 'nil'],
  [new Pairs([['a', double('inf')]]), '[["a","inf"]]', 'json'],
  [new VerbatimText('a\r\nb'), '"a\\r\\nb"', 'value'],
  [['a\xff\x00', null], '["a\\udcff\\u0000",null]', 'list'],
  [['0', [1, ok, new Failure('ERR no')]], '["0",[1,"OK",{"error":"ERR failed no"}]]', 'json'],
  [new Fields([[1, new Fields([['a', []]])]]), '{"1":{"a":[]}}', 'json'],
])('encodes %o as %s', (reply, line, kind) => {
  expect(lineReply(reply, false)).toBe(line);
  expect(parseReply(Buffer.from(line, 'latin1')).kind).toBe(kind);
});

it('in raw reply mode, escapes only the bytes that would break the line format', () => {
  expect(lineReply([['\xff\x00\t"\\\r\n']], true)).toBe('[["\xff\x00\t\\"\\\\\\r\\n"]]');
});

it('in raw reply mode, every byte has the same form alone, in a list of strings and beside a number', () => {
  for (let byte = 0; byte < 256; byte++) {
    const char = String.fromCharCode(byte);
    const quoted = `"${{ '"': '\\"', '\\': '\\\\', '\n': '\\n', '\r': '\\r' }[char] ?? char}t"`;
    const lines = [`${char}t`, [`${char}t`], [`${char}t`, 1]].map((reply) => lineReply(reply, true));
    expect(lines).toEqual([quoted, `[${quoted}]`, `[${quoted},1]`]);
  }
});

it.each([
  ["ERR wrong number of arguments for 'mset' command", 'syntax'],
  ['ERR value is not an integer or out of range', 'not-an-integer'],
  [`ERR value is not an integer or out of range script: ${'a'.repeat(40)}, on @user_script:1.`, 'failed'],
  ['ERR increment or decrement would overflow', 'overflow'],
  ['ERR key of 70000 bytes; the limit is 65536', 'too-large'],
  ['CLUSTERDOWN no majority answered within the time-out; nothing was done', 'timeout'],
  ['CLUSTERDOWN no leader is known here now', 'no-leader'],
  ["OOM command not allowed when used memory > 'maxmemory'.", 'out-of-memory'],
  ["NOPERM this user has no permissions to run the 'acl|list' command", 'denied'],
  ['NOSCRIPT No matching script. Please use EVAL.', 'no-script'],
  ['ERR session number 7 is unknown or has expired; nothing was done now', 'session'],
  ['WRONGTYPE Operation against a key holding the wrong kind of value', 'wrong-type'],
  ['WRONGTYPE Key is not a valid HyperLogLog string value.', 'wrong-type'],
  ['my own\nerror', 'failed'],
  ['', 'failed'],
  ['UNKNOWN the leader has not answered', 'timeout'],
])('gives the error %j the code %s', (text, code) => {
  const line = lineReply(new Failure(text), false);
  expect(line).toMatch(/^(ERR|UNKNOWN) \S+ .*$/);
  expect(new ServerError(line)).toMatchObject({ code, definite: !text.startsWith('UNKNOWN') });
});

it('replies UNKNOWN, not ERR, if escaping makes a reply too long', () => {
  expect(lineReply('\x00'.repeat(2 ** 21), false)).toMatch(/^UNKNOWN too-large /);
});
