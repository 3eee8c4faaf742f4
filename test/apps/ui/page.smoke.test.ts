/** What can be checked of the page without a browser: its size, and how it turns keys and values into text. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { expect, it } from 'vitest';
import { cachedValue } from '../../../src/apps/ui/page/cached.js';
import {
  duration,
  fromInput,
  indented,
  invisibleInBlock,
  quoted,
  size,
  toInput,
} from '../../../src/apps/ui/page/format.js';
import { textOf } from '../../../src/cli/display/words.js';
import { jsonEncoding } from '../../../src/client/cache/json.js';
import { msgpackEncoding } from '../../../src/client/cache/msgpack.js';
import { filesUnder, linesWith, root } from '../../support/sources.js';

it('the web page is under 100 kB compressed', () => {
  const folder = join(root, 'dist/apps/ui/page');
  const names = readdirSync(folder);
  expect(names).toContain('page.js');
  const bytes = names.reduce((sum, name) => sum + gzipSync(readFileSync(join(folder, name))).length, 0);
  expect(bytes).toBeLessThan(100_000);
});

it('the page’s source never uses innerHTML, outerHTML or insertAdjacentHTML', () => {
  const files = filesUnder('src/apps/ui/page', '.ts', '.tsx');
  expect(files.length).toBeGreaterThan(5);
  expect(files.flatMap((path) => linesWith(path, /(inner|outer|Adjacent)HTML/i))).toEqual([]);
});

it('indents JSON, and changes nothing but white space', () => {
  const text = ' {"id":12345678901234567890,"id" : [1.0,{ }],"a, b":"\\u0041\\\\\\" [: "}';
  expect(indented(text)?.split('\n')).toEqual([
    '{',
    '  "id": 12345678901234567890,',
    '  "id": [',
    '    1.0,',
    '    { }',
    '  ],',
    '  "a, b": "\\u0041\\\\\\" [: "',
    '}',
  ]);
  for (const other of ['', '7', '"a"', '{a}', '[1] x']) expect(indented(other)).toBeUndefined();
});

it('indents deeply nested JSON in linear space', () => {
  expect(indented('['.repeat(2000) + ']'.repeat(2000))!.length).toBeLessThan(4000 * 40);
});

it('displays every key in a visible form that an input field parses back', () => {
  for (const key of ['', 'a b', '"a"', '"', 'a\\n', 'a\0\n\x7f\x9b', '\udcff', 'a\u202eb', 'é😀']) {
    expect(fromInput(toInput(key))).toBe(key);
    expect(invisibleInBlock.test(toInput(key))).toBe(false);
  }
  expect(quoted('\x9b\u202e\udcff😀')).toBe('"\\u009b\\u202e\\udcff😀"');
});

it('shows sizes and TTLs in a fitting unit', () => {
  expect([0, 1023, 1536, 3 * 2 ** 30].map(size)).toEqual(['0 B', '1,023 B', '1.5 KiB', '3 GiB']);
  expect([-5, 1, 119_000, 600_000, 864e5, 864e6].map(duration)).toEqual([
    '0 s',
    '1 s',
    '119 s',
    '10 min',
    '24 h',
    '10 d',
  ]);
});

it('recognises db.cache values, but not ordinary strings that only resemble them', () => {
  const shown = (text: string, isInCache: boolean, ttlMs: number | null = 1_000, isCut = false) => {
    const value = cachedValue({ text, isCut, ttlMs }, isInCache);
    return value && `${value.format} ${value.text}`;
  };
  const json = String(jsonEncoding.encode({ a: 1 }));
  const packed = textOf(msgpackEncoding.encode({ a: 1 }) as Buffer);
  expect([shown(json, false), shown(packed, false)]).toEqual(['JSON {"a":1}', `MessagePack ${packed.slice(1)}`]);
  expect(shown('={"a":', false, 1_000, true)).toBe('JSON {"a":');
  expect(shown(`?${'a'.repeat(24)}`, false)).toMatch(/^placeholder /);
  expect(['=1', '#fff'].map((text) => shown(text, true))).toEqual(['JSON 1', 'bytes fff']);
  for (const text of ['=1', '#fff', '%20', '={a}', '=SUM(A1)', '?', '']) expect(shown(text, false)).toBeUndefined();
  expect([shown(json, true, null), shown('=SUM(A1)', true)]).toEqual([undefined, undefined]);
});
