import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { widthOf, wrap } from '../../src/cli/display/layout.js';
import { coloured, uncoloured } from '../../src/cli/display/style.js';
import { adviceFor } from '../../src/cli/shell/advice.js';
import { familyNames, localHelp } from '../../src/cli/shell/help.js';
import { replyLines } from '../../src/cli/shell/reply.js';
import { messages } from '../../src/shared/protocol/commands.js';
import { lineCommands } from '../../src/shared/protocol/line-commands.js';

const view = (width: number) => ({ width, paint: uncoloured });
const shown = (command: string, reply: string, width = 80) => replyLines(command, reply, view(width)).join('\n');

describe("the CLI's display of a reply", () => {
  it.each([
    ['KEYS', '[]', '(empty)'],
    ['MGET', '["a",null]', '1) "a"\n2) (nil)'],
    ['EVAL', '[9007199254740993,["a",[]]]', '1) 9007199254740993\n2) 1) "a"\n   2) (empty)'],
    ['HGETALL', '{"b":"x","2":"","__proto__":" y"}', 'field      value\nb          x\n2          ""\n__proto__  " y"'],
    ['ZRANGE', '[["a","1"],["b","22.5"]]', 'member  score\na           1\nb        22.5'],
    ['BZPOPMIN', '["z","a","1"]', 'key  member  score\nz    a           1'],
    ['ZSCAN', '["7",["a","1"]]', 'member  score\na           1\nnext cursor: 7'],
    ['XREAD', '{"s":[["1-0",["a","x","b","y"]]]}', 's\n  id   field  value\n  1-0  a      x\n       b      y'],
    ['XREADGROUP', '{"s":[["1-0",null]]}', 's\n  1) 1) "1-0"\n     2) (nil)'],
    ['RANGE', '{"revision":4,"keys":["a"],"next":"b"}', 'key\na\nrevision 4; next: "b"'],
    ['RANGE', '{"revision":4,"entries":[],"next":null}', '(empty)\nrevision 4'],
    [
      'HISTORY KEY k',
      '{"floor":2,"versions":[{"revision":9,"date":60500,"author":null,"key":"k","value":["hash"]}],"next":9}',
      'revision  time UTC                 author  value\n       9  1970-01-01 00:01:00.500   (nil)  (hash, not kept)\nfloor: 2; next: 9',
    ],
    ['HISTORY KEY k', '{"floor":2,"versions":[],"next":null}', '(empty)\nfloor: 2; next: (nil)'],
    [
      'HISTORY RANGE a b 4',
      '{"revision":4,"entries":[["a","x",3]],"next":"b"}',
      'key  value  revision\na    x             3\nrevision: 4; next: b',
    ],
    ['HISTORY LIST', '[{"prefix":"a/","oldestDate":null}]', 'prefix  oldest UTC\na/           (nil)'],
    ['INFO', '"# Server\\r\\na:1\\r\\n"', '# Server\na:1'],
    ['GET', JSON.stringify('{"2":1.50,"1":[ ]}'), '{\n  "2": 1.50,\n  "1": []\n}'],
    ['GET', JSON.stringify('{"a":'), '"{\\"a\\":"'],
    ['GET', '"12"', '"12"'],
    [
      'slowlog get 1',
      '[[7,86400,12500,["HGET","a b",""],"h:1","web"]]',
      'id  time UTC                ms  client   command\n 7  1970-01-02 00:00:00  12.50  h:1 web  HGET "a b" ""',
    ],
    ['SLOWLOG GET', '[]', '(empty)'],
    [
      'LATENCY LATEST',
      '[["commit",60,12,30]]',
      'event   time UTC             latest ms  max ms\ncommit  1970-01-01 00:01:00         12      30',
    ],
    [
      'CLIENT "list"',
      '"id=3 laddr=h:2 addr=h:1 lib-name=x name= age=5 idle=0 flags=N db=1 cmd=get user=app\\n"',
      'id  addr  name  user  db  age  idle  flags  cmd\n 3  h:1         app    1    5     0  N      get\nthe raw reply (cli --raw) has more fields',
    ],
    ['CLIENT LIST', '""', '(empty)'],
    ['CLIENT INFO', '"id=3 fd=0\\n"', 'id=3 fd=0'],
    [
      'FUNCTION LIST WITHCODE',
      '[{"library_name":"a","functions":[{"name":"f","description":null,"flags":["no-writes"]}],"library_code":"b\\nc"}]',
      'library  function  flags      description\na        f         no-writes\n\nb\nc',
    ],
  ])('for the command %s, formats the reply %s', (command, reply, expected) => {
    expect(shown(command, reply)).toBe(expected);
  });

  it('shows table rows as separate records if the columns do not fit the width', () => {
    const row = { name: 'workers', consumers: 1, pending: 2, 'last-delivered-id': '1-0', 'entries-read': 3 };
    expect(shown('XINFO', JSON.stringify([row]), 40)).toMatch(/^name {15}workers\nconsumers {10}1\n/);
  });

  it('shows a slow log entry in a few lines, whatever its arguments', () => {
    const entry = [1, 0, 10_000, ['EVALSHA', ...Array(31).fill('\x1b'.repeat(128))], '127.0.0.1:50000', ''];
    expect(shown('SLOWLOG GET', JSON.stringify([entry]))).toMatch(/^([ -~…]+\n){2,6}the raw reply/);
  });

  it('truncates a long table cell, and leaves deeply nested JSON unformatted', () => {
    expect(shown('HGETALL', `{"a":"${'x'.repeat(1 << 20)}"}`).split('\n')).toHaveLength(9);
    const deep = `"${'['.repeat(10_000)}${']'.repeat(10_000)}"`;
    expect(shown('GET', deep)).toBe(deep);
  });

  const parts = fc.constantFrom(...'a "{}[]:1日😀\u0301\x1b\n\x7f\x9b\u202e\u2028\udcff');
  const text = fc.string({ unit: parts, maxLength: 60, size: 'max' });

  it('keeps a table within the terminal width', () => {
    const rows = fc.array(fc.tuple(text, text, fc.nat(), fc.integer()), { minLength: 1 });
    const fits = fc.property(rows, fc.integer({ min: 20, max: 100 }), (entries, width) => {
      const lines = replyLines('RANGE', JSON.stringify({ revision: 1, entries, next: entries[0]![0] }), view(width));
      expect(lines.filter((line) => widthOf(line) > width)).toEqual([]);
    });
    fc.assert(fits, { seed: 1 });
  });

  it('has no control characters except colour codes, for any JSON', () => {
    const { json } = fc.letrec((tie) => ({
      json: fc.oneof(
        { maxDepth: 3 },
        text,
        text.map((one) => JSON.stringify([one])),
        fc.constantFrom(null, 1, '1-0'),
        fc.array(tie('json'), { maxLength: 3 }),
        fc.dictionary(fc.oneof(text, fc.constantFrom('keys', 'next', 'revision')), tie('json'), { maxKeys: 3 }),
      ),
    }));
    const reports = ['SLOWLOG GET', 'LATENCY LATEST', 'CLIENT LIST', 'FUNCTION LIST'];
    const commands = fc.constantFrom(
      ...reports,
      'GET',
      'RANGE',
      'HGETALL',
      'HSCAN',
      'ZPOPMIN',
      'XRANGE',
      'INFO',
      'MEMBERS',
    );
    const isSafe = fc.property(commands, json, (command, reply) => {
      const all = replyLines(command, JSON.stringify(reply), { width: 40, paint: coloured }).join('');
      expect(all.replace(/\x1b\[\d+m/g, '')).not.toMatch(/[\p{Cc}\u202e\u2028]/u);
    });
    fc.assert(isSafe, { seed: 1, numRuns: 1_000 });
  });
});

it('measures text in columns, and breaks it between words', () => {
  expect(['abc', 'e\u0301', '日本', '한글', 'ｱ', 'Ａ', '😀', '🇩🇪'].map(widthOf)).toEqual([3, 1, 4, 4, 1, 2, 2, 2]);
  // A circled number is of ambiguous width, although it lies among wide characters.
  expect(widthOf('\u3248')).toBe(1);
  expect(wrap('one two three 日本語日本語', 7)).toEqual(['one two', 'three', '日本語', '日本語']);
});

it('HELP lists each command in exactly one family, and no family name shadows a command', () => {
  const names = lineCommands.map(({ name }) => name);
  const listed = localHelp([], view(80))!
    .join('\n')
    .split('\n\n')[0]!
    .match(/\b[A-Z][A-Z_-]*\b/g)!;
  expect(listed.toSorted()).toEqual([...names, 'SUBSCRIBE', 'PSUBSCRIBE', 'LEADER', 'MONITOR'].toSorted());
  expect(familyNames.filter((family) => names.includes(family.toUpperCase()))).toEqual([]);
  for (const words of [[], ...familyNames.map((family) => [family])])
    expect(localHelp(words, view(40))!.filter((line) => line.length > 40)).toEqual([]);
});

it('HELP says what each command that Redis lacks replies', () => {
  const own = lineCommands.filter(({ name, summary }) => name !== 'HISTORY' && summary.includes('no such command'));
  expect(own.length).toBeGreaterThan(0);
  for (const { name } of own) {
    const text = localHelp([name], view(80))?.join(' ');
    expect(text).toMatch(new RegExp(`^${name} .* Replies: `));
    expect(text).not.toContain('Redis');
  }
});

const keyList = (length: number): string => JSON.stringify(Array.from({ length }, (_, n) => `k${n}`));

it.each([
  ['KEYS *', '[]', /KEYS alone lists all keys$/],
  ['KEYS user:*', '[]', /use KEYS user:$/],
  ['KEYS "a*b"', '[]', /use SCAN 0 MATCH a\*b$/],
  ['KEYS user:', '[]', /^none$/],
  ['KEYS k', keyList(1_000), /stops at 1,000 keys.* AFTER "k999"$/],
  ['KEYS k AFTER j', keyList(999), /^none$/],
  ['keys k limit 1000', keyList(1_000), /^none$/],
  ['EVAL "return 1" 0', 'ERR in-transaction "EVAL" cannot', /atomic by itself/],
  ['SCAN 0', 'ERR in-transaction "SCAN" cannot', /KEYS and RANGE/],
  ['PUBLISH a b', 'ERR in-transaction "PUBLISH" cannot', /only commands on keys/],
  ['rpush l a', 'QUEUED', /LLEN/],
  ['XADD s * a 1', 'QUEUED', /XREVRANGE/],
  ['BEGIN', 'ERR in-transaction "BEGIN" cannot', /^none$/],
  ['set "a \\"b\\u001b" 1', messages.mayNotUseKey, /for the key "a \\"b\\u001b"$/],
  ['MSET a secret b secret', messages.mayNotUseKey, /one of the keys "a", "b"$/],
  ['EVAL "return 1" 1 a secret', messages.mayNotUseKey, /the key "a"$/],
  ['ATOMIC IFREV a 1 SETPX a secret 5 del b', messages.mayNotUseKey, /keys "a", "b"$/],
  ['DEL 1 2 3 4 5 6 7 8 9 10', messages.mayNotUseKey, /"8" and 2 more$/],
  ['FLUSHALL', messages.mayNotUseKey, /^none$/],
  ['GET a', messages.notLoggedIn, /^none$/],
  ['GET a', 'ERR wrong-type the key', /HGETALL/],
  ['WATCH a', 'ERR syntax unknown command "WATCH"', /COMMIT fails/],
  ['PSUBSCRIBE a', 'ERR syntax unknown command "PSUBSCRIBE"', /distributed cli has SUBSCRIBE/],
])('the CLI gives the expected hint for %s', (line, reply, advice) => {
  expect(adviceFor(line, reply) ?? 'none').toMatch(advice);
});
