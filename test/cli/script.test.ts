import { randomBytes } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { adviceFor } from '../../src/cli/shell/advice.js';
import { Script } from '../../src/cli/shell/script.js';
import { quote } from '../../src/shared/base/quote.js';
import { cpuMs, minRatio } from '../support/windows.js';
import { fakeNode, ScriptRun } from './script-run.js';

/** The warnings about a line, and its refusal. */
function toldOf(line: string): string[] {
  const told: string[] = [];
  const refusal = new Script((text) => told.push(text)).command(Buffer.from(line))?.refusal;
  return refusal ? [...told, refusal] : told;
}

describe('a line of a script', () => {
  it.each([
    'SET a "he says “yes”, \'no\' and {"',
    'SET a "b" NX\r',
    'SET a "b\rc"',
    "SET it's a[1] b{2}",
    'SET "a \\" \'b" c',
    'ZRANGEBYLEX z [a [b',
    'MSET {u}:a [1,2] {u}:b {"c":3}',
    '  ',
  ])('is sent without a warning: %s', (line) => {
    expect(toldOf(line)).toEqual([]);
  });

  it.each([
    ["SET a 'b", /^ERR syntax ' is not closed/],
    ["SET a 'b' # c", /^ERR syntax a comment/],
    ['SET a \'b "c\'\rDEL "d"', /^ERR syntax a CR without LF/],
    ['SET "a" “b”', /^line 1: “ is part of the value/],
    ['SET a [1,', /^ERR syntax \[ is not closed/],
    ['SET a "open \'b', /^ERR syntax " is not closed/],
    ['DEL a\rDEL b', /^ERR syntax a CR without LF/],
  ])('is refused, or sent with a warning: %s', (line, told) => {
    expect(toldOf(line)).toEqual([expect.stringMatching(told)]);
  });

  it.each([
    ["SET a 'x y'\r", 'SET a "x y"'],
    ["RPUSH q 'a # b' 'it'\\''s' O'Brien", 'RPUSH q "a # b" "it\'s" O\'Brien'],
    ['exit\r', 'QUIT'],
    ['SET a {"b": 1}', 'SET a "{\\"b\\": 1}"'],
    ["SET a 'caf\xe9 \xff'", 'SET a "caf\xe9 \xff"'],
    ["SET a 'caf\xc3\xa9 \xc3\xa0'", 'SET a "caf\xc3\xa9 \xc3\xa0"'],
  ])('is read as at the prompt, and keeps its bytes: %j', (line, sent) => {
    const command = new Script(() => {}).command(Buffer.from(line, 'latin1'))!;
    expect([command.refusal, command.line.toString('latin1')]).toEqual([undefined, sent]);
  });

  it('line numbers in warnings count blank lines and comments', () => {
    const told: string[] = [];
    const script = new Script((text) => told.push(text));
    const commands = ['', '# comment', '  # indented', 'SET a “b”'].map((line) => script.command(Buffer.from(line)));
    expect(commands.map((one) => one?.line.toString())).toEqual([undefined, undefined, undefined, 'SET a “b”']);
    expect(told).toEqual([expect.stringMatching(/^line 4: /)]);
  });

  it('checking a line with a 1 MiB binary value takes less than half the CPU time of JSON.parse', () => {
    const quoted = quote(randomBytes(1_048_576).toString('latin1'));
    const line = Buffer.from(`SET a ${quoted}`, 'latin1');
    const script = new Script(() => {});
    const json = () => cpuMs(() => void JSON.parse(quoted));
    expect(minRatio(0.5, () => cpuMs(() => void script.command(line)), json)).toBeLessThan(0.5);
  });
});

describe('a bare CR', () => {
  it.each([
    ['# a " comment\rSET a 1\r\r# another\rSET b 2\r', ['SET a 1', 'SET b 2']],
    ['\ufeff# comment\rSET a 1\rSET b 2\r\n', ['SET a 1', 'SET b 2']],
    ['SET a 1\rSET b "2\r3"\rGET a', ['SET a 1', 'SET b "2\r3"', 'GET a']],
    ['SET a 1\n# comment\rSET b 2\n', ['SET a 1', 'SET b 2']],
    ['SET a 1\nSET b 2\rFLUSHALL\n', ['SET a 1']],
  ])('ends a line, unless it may be part of a value: %j', async (input, commands) => {
    const { node } = await fakeNode();
    await new ScriptRun(node).end(input);
    const received = node.received.filter((line) => !/^(SESSION|MEMBERS|STATUS)/.test(line));
    expect(received.map((line) => line.replace(/^SEQ \d+ (FROM \d+ )?(ORDERED )?/, ''))).toEqual(commands);
  });
});

it.each([
  ['set t 2 keepttl ex 5', undefined],
  ['set t 2 ifeq', undefined],
  ['set t 2 get get', undefined],
  ['set t 2 exat 99 pxat 99', undefined],
  ['delex t ifne 2', expect.stringMatching(/^IFNE is an option only /)],
  ['set t we get it', 'a value with blanks needs quotes: SET t "we get it"'],
])('the quoting hint for a refused `%s` does not include options in the quoted value', (line, advice) => {
  expect(adviceFor(line, 'ERR syntax SET takes EX seconds or more')).toEqual(advice);
});
