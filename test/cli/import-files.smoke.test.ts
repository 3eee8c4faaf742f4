/** The files that `distributed import` reads, however they were saved; and what it says of a bad line. */
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { afterAll, describe, expect, it } from 'vitest';
import { etcdKeys, fileKeys, jsonLines } from '../../src/apps/transfer/files.js';
import { reasons } from '../../src/apps/transfer/source.js';
import { savedForms } from '../support/saved-forms.js';

const folder = mkdtempSync(join(tmpdir(), 'distributed-import-'));
// A read stream closes its file asynchronously, and Windows cannot remove the directory before that.
afterAll(() => rm(folder, { recursive: true, maxRetries: 10 }));

async function read(content: string | Buffer, reader: (path: string) => ReturnType<typeof jsonLines> = jsonLines) {
  const path = join(folder, 'file');
  writeFileSync(path, content);
  const items = [];
  for await (const piece of reader(path)) items.push(...piece);
  return items;
}

describe('JSON Lines', () => {
  const objects = [
    { key: 'Zoë', value: '}"\\\n{' },
    { keyBase64: '/wA=', valueBase64: '', expires: '2030-01-31T13:00:00+01:00', type: 'string' },
    { key: 'cart', type: 'ReJSON-RL', value: { a: 1 } },
  ];
  const items = [
    { key: 'Zo\xc3\xab', value: '}"\\\n{' },
    { key: '\xff\x00', value: '', expiresMs: Date.UTC(2030, 0, 31, 12) },
    { key: 'cart', skipped: reasons.type('ReJSON-RL') },
  ];
  const lines = objects.map((object) => JSON.stringify(object));
  const windows = `\ufeff${lines.join('\r\n\r\n')}\r\n`;

  it('may have an object or an array as a value, which is stored as db.json does it', async () => {
    const content = '{"key":"a","value":{ "name": "Zo\\u00eb", "tags": [1.5, null] }}\n{"key":"b","value":[]}';
    expect(await read(content)).toEqual([
      { key: 'a', value: '{"name":"Zo\xc3\xab","tags":[1.5,null]}' },
      { key: 'b', value: '[]' },
    ]);
    const nested = `${'['.repeat(100_000)}${']'.repeat(100_000)}`;
    await expect(read(`{"key":"a","value":${nested}}`)).rejects.toThrow('nested too deeply');
  });

  it.each([
    ['no last newline', lines.join('\n')],
    ['a byte-order mark, CRLF and blank lines', windows],
    ['CR alone', lines.join('\r')],
    ['UTF-16LE', Buffer.from(windows, 'utf16le')],
    ['UTF-16BE', Buffer.from(windows, 'utf16le').swap16()],
    ['files that were joined', lines.map((line) => `\ufeff${line}\n`).join('')],
    ['an indented array', JSON.stringify(objects, null, 2)],
  ])('are read with %s', async (_, content) => {
    expect(await read(content)).toEqual(items);
  });

  it('are refused in UTF-16 without a byte-order mark', async () => {
    await expect(read(Buffer.from(lines[0]!, 'utf16le'))).rejects.toThrow(/file: .* without a byte-order mark; save/);
  });

  it('may have a long decimal rounded if the user allows it, but never an integer', async () => {
    const allowing = (path: string) => jsonLines(path, { rounded: 'allow' });
    const line = (number: string) => `{"key":"a","value":[${number}]}`;
    expect(await read(line('0.10000000000000001'), allowing)).toEqual([{ key: 'a', value: '[0.1]' }]);
    await expect(read(line('9007199254740993'), allowing)).rejects.toThrow(/as text$/);
  });

  it.each([
    ['2032-02-29 23:30-0100', Date.UTC(2032, 2, 1, 0, 30)],
    ['2030-03-01t00:30:00.5+01:00', Date.UTC(2030, 1, 28, 23, 30, 0, 500)],
    ['+012030-01-31T12:00z', Date.UTC(12_030, 0, 31, 12)],
  ])('may expire at %s', async (expires, expiresMs) => {
    expect(await read(JSON.stringify({ key: 'a', value: '', expires }))).toEqual([{ key: 'a', value: '', expiresMs }]);
  });

  it('name their types in any letter case', async () => {
    const file = (hash: string, text: string) =>
      `{"key":"h","type":"${hash}","value":[["a","1"]]}\n{"key":"s","type":"${text}","value":"a"}`;
    expect(await read(file('HASH', 'String'))).toEqual(await read(file('hash', 'string')));
  });

  it('are refused if they form an array that is truncated between two objects', async () => {
    await expect(read(`[${lines[0]},\n${lines[1]},`)).rejects.toThrow(/line 2: the array has no end/);
  });

  it('a collection is read in bounded parts, and may span several lines', async () => {
    const list = { key: 'l', type: 'list', value: Array(1_001).fill('x'), more: true };
    const objects = [
      list,
      { ...list, value: [{ base64: '/w==' }], more: false },
      { key: 'z', type: 'zset', value: [['é', 1.5]] },
    ];
    expect(await read(objects.map((object) => JSON.stringify(object)).join('\n'))).toMatchObject([
      { key: 'l', rows: { length: 1_000 }, isFirst: true, isLast: false },
      { key: 'l', rows: [['x']], isFirst: false, isLast: false },
      { key: 'l', rows: [['\xff']], isFirst: false, isLast: true },
      { key: 'z', rows: [['\xc3\xa9', '1.5']], isFirst: true, isLast: true },
    ]);
    await expect(read(JSON.stringify(list))).rejects.toThrow(/is cut short/);
    await expect(read(`${JSON.stringify(list)}\n${lines[0]}`)).rejects.toThrow(/line 2: the line before has "more"/);
  });

  it('may contain lines longer than one read buffer', async () => {
    const value = '"'.repeat(700_001);
    expect(await read(`${JSON.stringify({ key: 'a', value })}\n`.repeat(2))).toEqual(
      Array(2).fill({ key: 'a', value }),
    );
  });

  it.each([
    ['{"key":"a","type":"hash","value":{"f":"v"}}', 'of a hash should be a list of'],
    ['{"key":"a","type":"zset","value":[["m","high"]]}', 'of a zset should be a list of'],
    ['{"key":"a","type":"stream","value":[["1-1","f"]]}', 'of a stream should be a list of'],
    ['{"key":"a","type":"set","value":[]}', 'at least one element'],
    ['{"key":"a","type":"set","groups":[]}', 'there is no field'],
    ['SET a b', 'a JSON object should begin'],
    ['{"key":"a","value":"b}', 'no closing quote'],
    ['{"key":"a","value":"b"', 'a } or a comma is missing'],
    ['{"key":"a" "value":"b"}', 'not valid JSON'],
    ['{"key":"a"}', 'either "value" or "valueBase64"'],
    ['{"key":"a","value":1}', 'should be a string'],
    ['{"key":{"a":1},"value":"b"}', 'should be a string'],
    ['{"key":"a","value":{"id":12345678901234567890}}', 'too many digits to keep exactly'],
    ['{"key":"a","value":[-1e999]}', 'too many digits to keep exactly'],
    ['{"key":"a","value":{"sum":402786194.06559563}}', 'too many digits.*--rounded allow'],
    ['{"key":"a","value":[1e-999]}', 'too many digits'],
    ['{"key":"a","type":"stream","ids":[["1-1",9007199254740993,"0-0"]]}', 'too many digits'],
    ['{"key":"a","value":"b","expires":"2030-02-30T12:00:00Z"}', 'there is no date 2030-02-30'],
    ['{"key":"a","value":"b","expires":"2031-02-29 12:00+0100"}', 'there is no date'],
    ['{"key":"a","value":"b","expires":"2030-01-31 12:00+2500"}', 'there is no date'],
    ['{"key":"a","type":"hash","value":[["f","v","2030-04-31T12:00:00Z"]]}', 'there is no date'],
    ['{"key":"a","valueBase64":"?"}', 'not base64'],
    ['{"key":"a","value":"\\udcff"}', 'half a surrogate pair'],
    ['{"key":"a","value":"b","ttl":5}', 'no field "ttl"'],
    ['{"key":"a","value":"b","ttlMs":-1}', 'whole number'],
    ['{"key":"a","value":"b","expires":"2030-01-31T12:00:00"}', 'with a zone'],
    ['{"key":"a","value":"\xeb"}', 'not UTF-8'],
  ])('the error gives the line number for %s', async (line, cause) => {
    const good = '{"key":"a","value":"b"}\r\n';
    const content = Buffer.from(`${good}\r\n${line}\r\n${good}`, 'latin1');
    await expect(read(content)).rejects.toThrow(new RegExp(`file, line 3: .*${cause}`));
  });
});

it.each([
  'utf8',
  'utf16le',
] as const)('the error names an RDB file that a shell has converted to %s', async (encoding) => {
  const reading = read(Buffer.from('\ufeffREDIS0010\xfa', encoding), (path) => fileKeys(path, {}));
  await expect(reading).rejects.toThrow('converted as text');
});

describe('the output of etcdctl', () => {
  const output = readFileSync(new URL('./etcdctl-3.4.txt', import.meta.url), 'utf8');

  it('is read with binary and empty values, skipping keys with a lease', async () => {
    expect(await read(output, etcdKeys)).toEqual([
      { key: '/binary', value: '\xff\x00\n' },
      { key: '/config/name', value: 'Zo\xc3\xab' },
      { key: '/empty', value: '' },
      { key: '/lock', skipped: reasons.lease },
    ]);
    expect(await read('{"header":{"revision":1}}', etcdKeys)).toEqual([]);
  });

  it('output with only empty values is accepted with a warning about --keys-only', async () => {
    const warnings: string[] = [];
    const reader = (path: string) => etcdKeys(path, (text) => warnings.push(text));
    const empty = output.replace(/,"value":"[^"]*"/g, '');
    await read(`${output}${empty}`, reader);
    expect(warnings).toEqual([]);
    expect(await read(empty, reader)).toContainEqual({ key: '/config/name', value: '' });
    expect(warnings).toEqual([expect.stringContaining('--keys-only')]);
  });

  it.each([
    ['plain', '/a/b\n{"x":1}\nk\nv\n'],
    ['plain, with a key that begins with a letter', 'k\n\xff\n'],
    ['fields', '"ClusterID" : 14443903163313418560\n'],
  ])('in the format %s is refused with the command for JSON', async (_, text) => {
    const advice = /line 1: this is no JSON; etcdctl's plain output .*: etcdctl get --prefix "" -w json$/;
    await expect(read(Buffer.from(text, 'latin1'), etcdKeys)).rejects.toThrow(advice);
  });

  it('is what the error for a snapshot asks for, with or without --etcd', async () => {
    // The start of a file from `etcdctl snapshot save` of etcd 3.5.16.
    const snapshot = Buffer.from('00000000000000000400000000000000edda0ced020000000010000000000000', 'hex');
    for (const reader of [etcdKeys, (path: string) => fileKeys(path, {})])
      await expect(read(snapshot, reader)).rejects.toThrow(/is a snapshot of etcd.*etcdutl snapshot restore.*-w json$/);
  });

  it('is refused if it is incomplete, or if --etcd is missing', async () => {
    await expect(read('', etcdKeys)).rejects.toThrow(/is empty/);
    await expect(read(output.slice(0, output.indexOf(']')), etcdKeys)).rejects.toThrow(/cut short/);
    await expect(read(output.replace('"count"', '"more":true,"count"'), etcdKeys)).rejects.toThrow(/--limit/);
    await expect(read(output)).rejects.toThrow(/pass --etcd/);
  });
});

describe('the output of consul kv export', () => {
  const entry = (key: string, value: string, flags = '0', more = '') =>
    `\t{\n\t\t"key": "${key}",\n\t\t"flags": ${flags},\n\t\t"value": "${value}"${more}\n\t}`;
  const exported = (...entries: string[]) => `[\n${entries.join(',\n')}\n]\n`;
  const file = exported(entry('app/', ''), entry('app/Zoë\\u003c', 'eyJhIjoxfQ=='), entry('app/logo', '/wA='));
  const items = [
    { key: 'app/', value: '' },
    { key: 'app/Zo\xc3\xab<', value: '{"a":1}' },
    { key: 'app/logo', value: '\xff\x00' },
  ];
  const problems: string[] = [];
  const options = { reportProblem: (...texts: string[]) => void problems.push(texts.join(': ')) };
  const reader = (path: string) => fileKeys(path, options);

  it.each<readonly [string, Buffer]>([
    ...Object.entries(savedForms).map(([name, save]) => [name, save(file)] as const),
    ['gzip', gzipSync(file)],
    ['a file with flags only in its first entry', Buffer.from(file.replace(/(?<="flags".*)"flags": 0,/gs, ''))],
    ['a file with flags only in its last entry', Buffer.from(file.replace(/"flags": 0,(?=.*"flags")/gs, ''))],
    [
      "jq -c '.[]'",
      Buffer.from(
        JSON.parse(file)
          .map((one: object) => `${JSON.stringify(one)}\n`)
          .join(''),
      ),
    ],
    ['two exports in one file', Buffer.from(`[]\n${file}`)],
  ])('is decoded as %s', async (_, content) => {
    expect([await read(content, reader), problems]).toEqual([items, []]);
  });

  it.each([
    ['[{"key":"a","value":"true"},{"key":"b","value":"8080"}]', ['true', '8080']],
    ['[{"key":"a","value":"YQ=="},{"key":"b","value":"x y"}]', ['YQ==', 'x y']],
    ['[{"key":"a","type":"string","value":"YQ=="},{"key":"b","value":"Yg=="}]', ['YQ==', 'Yg==']],
    ['{"key":"a","value":"YQ=="}\n{"key":"b","value":"Yg=="}', ['YQ==', 'Yg==']],
    ['[{"key":"a","flags":0,"value":"YQ=="},{"key":"b/","value":null}]\n{"key":"c","value":"Yg=="}', ['a', '', 'Yg==']],
  ])('is told from our own format in %s', async (content, values) =>
    expect((await read(content, reader)).map((item) => 'value' in item && item.value)).toEqual(values));

  it('has its locks skipped, and other flags reported', async () => {
    const flagged = ['3304740253564472344', '16210313421097356768', '42', '43'].map((flags) =>
      entry(flags, 'YQ==', flags),
    );
    const outcomes = (await read(exported(...flagged), reader)).map((item) =>
      'value' in item ? item.value : 'skipped',
    );
    expect(outcomes).toEqual(['skipped', 'skipped', 'a', 'a']);
    expect(problems.splice(0)).toEqual([expect.stringMatching(/flags are not copied.*"42"/)]);
  });

  it.each([
    [exported(entry('a', 'hello world')), 'import that file unchanged'],
    [exported(entry('a', 'yes')), 'import that file unchanged'],
    [exported(entry('a', '', '0', ', "ttlMs": 5')), 'import that file unchanged'],
    [exported(entry('a', ''), entry('a', '', '0', ', "namespace": "b"')), 'line 7: this is a second namespace'],
    [file.replaceAll('"flags": 0,', ''), 'add "flags": 0 to the first entry'],
    ['[{"key":"a","value":"x y"},{"key":"b","flags":0,"value":""}]', 'an earlier one is not'],
    [file.slice(0, -2), 'cut short'],
    ['[{"LockIndex":0,"Key":"a","Flags":0,"Value":"YQ==","CreateIndex":1,"ModifyIndex":1}]', 'use: consul kv export'],
  ])('is refused as %j', async (content, message) => {
    await expect(read(content, reader)).rejects.toThrow(message);
  });
});
