import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { InputConverter } from '../../src/cli/shell/typed.js';

/** What the CLI sends for these lines, and what was open after each line but the last. */
function read(...lines: readonly string[]): { line: string | undefined; open: string } {
  const typed = new InputConverter();
  let open = '';
  let line: string | undefined;
  for (const text of lines) {
    expect(line).toBeUndefined();
    line = typed.add(text);
    open += typed.open ?? '';
  }
  return { line, open };
}

/** The value of a SET, as the protocol reads it. */
const stored = (...lines: readonly string[]): unknown => JSON.parse(read(...lines).line!.replace(/^SET \S+ /, ''));

describe('a typed line', () => {
  it.each([
    ...[
      'LPUSH l',
      'rpushx l',
      'HSET h f',
      'ZADD z 1',
      'XADD s * f',
      'MSET a 1 {b}c',
      'SETEX a 5',
      'LINSERT l BEFORE a',
    ],
    ...['SISMEMBER s', 'PUBLISH news', 'EVAL "return 1" 0', 'ATOMIC SET a', 'SEQ 1 FROM 1 SETNX a'],
  ])('keeps JSON as one argument after %s', (start) => {
    expect(read(`${start} {"a": 1}`).line).toBe(`${start} "{\\"a\\": 1}"`);
  });

  it.each([
    'SET a 1',
    '  set  a   "b c"  EX 5',
    'SET a "a \\"b\\" \\u00e9"',
    "SET a it's",
    'SET a {"b":[1,{"c":"}"}]}',
    'SET a [1,2]',
    'SET a "b"c',
    'KEYS {',
    'GET {user:1',
    'DEL [a b]',
    'INCR a {',
    'ZRANGEBYLEX z [a [b',
    'ZRANGE z [a [b BYLEX',
    'RANGE a {',
    'SCAN 0 MATCH [a',
    'HELP SET',
    'SET a b}',
    'SET a \\x',
    "SET a b\u00a0'c'",
    "# it's 'open",
    'SET a "he says \u201cyes\u201d, \'no\' and {"',
    '',
  ])('is sent unchanged if the protocol reads it in the same way: %s', (line) => {
    const typed = new InputConverter();
    expect(typed.add(line)).toBe(line);
    expect(typed.curly).toBeUndefined();
  });

  it.each([
    'SET a “b”',
    'SET “a b',
    'SET a {"b": “c”}',
    'SET a {“b”: 1}',
  ])('is refused if a value begins with a curly quote: %s', (line) => {
    const typed = new InputConverter();
    typed.add(line);
    expect(typed.curly).toBe('“');
  });

  it.each(['"%"', '\'"%"\'', '{"b": "%"}', '\'\'"%"'])('may have millions of escapes: %s', (value) => {
    const line = `SET a ${value.replace('%', () => '\\\\'.repeat(3_500_000))}`;
    expect(new InputConverter().add(line)?.length).toBeGreaterThan(7_000_000);
  });

  it.each([
    ["SET a 'hello'", 'SET a "hello"'],
    ["SET a 'hello world' NX", 'SET a "hello world" NX'],
    [`SET a '{"b": "c\\n"}'`, String.raw`SET a "{\"b\": \"c\\n\"}"`],
    [`SET a 'it'\\''s'`, `SET a "it's"`],
    [`SET a 'it'"'"'s'`, `SET a "it's"`],
    ["SET a ''", 'SET a ""'],
    ["GET 'a b'", 'GET "a b"'],
    ['SET a {"b": 1, "c": [2, 3]} EX 5', String.raw`SET a "{\"b\": 1, \"c\": [2, 3]}" EX 5`],
    ['SET a {"b": "} x"}', String.raw`SET a "{\"b\": \"} x\"}"`],
    ['cas a {} [ 1 ]', 'cas a {} "[ 1 ]"'],
    ['SEQ 3 FROM 1 SET a { }', 'SEQ 3 FROM 1 SET a "{ }"'],
    ['SET a {5" wide}', String.raw`SET a "{5\" wide}"`],
  ])("is converted to the protocol's quoting: %s", (typed, line) => {
    expect(read(typed)).toEqual({ line, open: '' });
  });

  it('continues on the next line while a value is unterminated', () => {
    const json = ['{', '  "a": [', '    "x } y"', '  ]', '}'];
    const [first, ...rest] = json;
    expect(stored(`SET cfg ${first}`, ...rest)).toBe(json.join('\n'));
    expect(read(`SET cfg ${first}`, ...rest).open).toBe('{{{{');
    expect(stored("SET a 'one", '', "it two'")).toBe('one\n\nit two');
    expect(stored('SET a "one \\', 'two', 'three"')).toBe('one two\nthree');
    expect(read('SET a [1,', '2] EX 5')).toEqual({ line: String.raw`SET a "[1,\n2]" EX 5`, open: '[' });
    expect(read("SET a 'x", "y'z 'open", "it'").open).toBe("''");
  });

  it('a multi-line value is escaped only once', () => {
    const escaping = vi.spyOn(JSON, 'stringify');
    onTestFinished(() => escaping.mockRestore());
    const typed = new InputConverter();
    typed.add('SET a {');
    for (let i = 0; i < 30_000; i++) {
      const line = `  "key ${i}": "some value \\" of it",`;
      escaping.mockClear();
      typed.add(line);
      expect(escaping.mock.calls.join('')).toBe(line);
    }
    expect(typed.add('}')).toMatch(/^SET a "\{\\n {2}\\"key 0.*\}"$/);
    expect(new InputConverter().add(`SET a {"${'\\"'.repeat(500_000)}`)).toBeUndefined();
  });
});
