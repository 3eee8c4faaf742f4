import { randomBytes } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { Script } from '../../src/cli/shell/script.js';
import { quote } from '../../src/store/twin/text.js';
import { cpuMs, minRatio } from '../support/windows.js';

/** The warnings about a line. */
function toldOf(line: string): string[] {
  const told: string[] = [];
  new Script((text) => told.push(text)).command(Buffer.from(line));
  return told;
}

describe('a line of a script', () => {
  it.each([
    'SET a "he says “yes”, \'no\' and {"',
    'SET a "b" NX\r',
    "SET it's a[1] b{2}",
    'SET "a \\" \'b" c',
    'SET a "open \'b',
    '  ',
  ])('is sent without a warning: %s', (line) => {
    expect(toldOf(line)).toEqual([]);
  });

  it.each([
    ["SET a 'b'", 'single quotes'],
    ['SET a\t{"b": 1}', 'a value without quotes'],
    ['SET "a" “b”', '“ is part of the value'],
    ['SET a [1,', '[ is not closed'],
  ])('is sent with a warning: %s', (line, warning) => {
    expect(toldOf(line)).toEqual([expect.stringContaining(warning)]);
  });

  it('has its number among all lines, including blank ones and comments', () => {
    const told: string[] = [];
    const script = new Script((text) => told.push(text));
    const commands = ['', '# comment', '  # indented', "SET a 'b'"].map((line) => script.command(Buffer.from(line)));
    expect(commands.map(String)).toEqual(['undefined', 'undefined', 'undefined', "SET a 'b'"]);
    expect(told).toEqual([expect.stringMatching(/^line 4: /)]);
  });

  it('costs little more than with JSON if it has a value of 1 MiB of bytes', () => {
    const quoted = quote(randomBytes(1_048_576).toString('latin1'));
    const line = Buffer.from(`SET a ${quoted}`, 'latin1');
    const script = new Script(() => {});
    const json = () => cpuMs(() => void JSON.parse(quoted));
    expect(minRatio(0.5, () => cpuMs(() => void script.command(line)), json)).toBeLessThan(0.5);
  });
});
