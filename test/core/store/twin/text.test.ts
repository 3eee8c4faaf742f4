import { randomBytes } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { splitArgs } from '../../../../src/core/store/twin/text.js';
import { quote } from '../../../../src/shared/base/quote.js';
import { cpuMs, minRatio } from '../../../support/windows.js';

describe('a value of 1 MiB', () => {
  it.each([
    ['random bytes', randomBytes(1_048_576)],
    ['zeros', Buffer.alloc(1_048_576)],
    ['bytes that are not text', Buffer.alloc(1_048_576, 0xff)],
  ])('quoting and parsing take less than 8 times as long as with JSON: %s', (_, value) => {
    const text = value.toString('latin1');
    const quoted = quote(text);
    const words: string[] = [];
    expect(splitArgs(`SET key ${quoted}`, words)).toBeUndefined();
    expect(words[2] === text).toBe(true);
    const json = () => cpuMs(() => void JSON.parse(quoted));
    const own = () =>
      cpuMs(() => {
        quote(text);
        splitArgs(quoted, words);
      });
    expect(minRatio(8, own, json)).toBeLessThan(8);
  });
});
