/** Text and JSON views parse a reply with `JSON.parse` if it allows that, and get the same values as from Buffers. */
import { expect, it, vi } from 'vitest';
import { Reader } from '../../src/client/strings.js';
import { onOneNode } from './messaging/support.js';
import { all } from './tables/support.js';

it.each([
  '',
  'é€😀\u2028\ufeff',
  '"\\\n\r',
  '\\u0041\\t',
  '\t\0\x7f',
  '__proto__',
])('reads return %j as written', (text) =>
  onOneNode(async ({ db }) => {
    const space = db.space('é/');
    await Promise.all([space.set(`k${text}`, text), db.rpush('l', [text, 'a']), db.hset('h', { [text]: text })]);
    await db.json.rpush('j', [{ text }]);
    expect(await space.get(`k${text}`)).toBe(text);
    expect(await space.getMany([`k${text}`, 'none'])).toEqual([text, undefined]);
    expect(await all(space.list())).toEqual([{ key: `k${text}`, value: text }]);
    expect(await db.lrange('l', 0, -1)).toEqual([text, 'a']);
    expect(Object.entries(await db.hgetall('h'))).toEqual([[text, text]]);
    expect(await db.json.lrange('j', 0, -1)).toEqual([{ text }]);
    expect(await db.bytes.lrange('l', 0, 0)).toEqual([Buffer.from(text)]);
  }));

it('a list of text takes no Buffer for each element, and one that is not UTF-8 still arrives', () =>
  onOneNode(async ({ db }) => {
    await db.rpush('l', Array(100).fill('é'));
    const strings = vi.spyOn(Reader.prototype, 'string');
    expect(await db.lrange('l', 0, -1)).toHaveLength(100);
    expect(strings).not.toHaveBeenCalled();
    strings.mockRestore();
    await db.bytes.rpush('l', [Buffer.of(0xff)]);
    expect(await db.lrange('l', -2, -1)).toEqual(['é', '\ufffd']);
  }));
