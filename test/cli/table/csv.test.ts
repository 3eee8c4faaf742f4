/** CSV as people save it, and as `table export` writes it. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import fc from 'fast-check';
import { afterAll, expect, it } from 'vitest';
import { cellOf, columnIn, columnsOf, headingOf } from '../../../src/cli/table/columns.js';
import { type CsvTarget, csvRows } from '../../../src/cli/table/csv.js';
import { rowsOf } from '../../../src/cli/table/rows.js';
import { all } from '../../client/tables/support.js';
import { removeDirectory, temporaryDirectory } from '../../support/cluster.js';

const directory = temporaryDirectory();
afterAll(() => removeDirectory(directory));

const target: CsvTarget = {
  fieldOf: (name) => (name === 'id' ? name : undefined),
  columnsFor: (headings) => headings.map((name) => columnIn(name) ?? { name, type: 'text', isNullable: false }),
};

async function read(content: string | Buffer, encoding?: string) {
  writeFileSync(join(directory, 'file'), content);
  return (await all(rowsOf(join(directory, 'file'), encoding, target))).flat().map(({ fields }) => fields);
}

it.each<[string, string | Buffer, string?]>([
  ['commas', 'id,name\n007,"é,€"'],
  ['semicolons', 'id;name\r\n007;é,€\r\n'],
  ['bars and CR', 'id|name\r007|é,€\r'],
  ['a named separator', 'sep=~\nid~name\n007~é,€'],
  ['UTF-16 with tabs', Buffer.from('\ufeffid\tname\r\n007\té,€\r\n', 'utf16le')],
  ['a byte order mark', '\ufeff"id","name"\n"007","é,€"'],
  ['empty rows and columns', '\n,,,\n,id,name,\n \n,007,"é,€",\n,,,\n'],
  ['a title', 'Users, all of them, in May;\n;\nid;name\n007;é,€'],
  ['spaces after commas', 'id, name\n007, "é,€"'],
  ['Windows-1252', Buffer.from('id;name\n007;\xe9,\x80', 'latin1'), 'windows-1252'],
  ['a JSON array', '[\n{"id":"007","name":"é,€"}]'],
])('reads %s', async (_, content, encoding) =>
  expect(await read(content, encoding)).toEqual([{ id: '007', name: 'é,€' }]));

it.each<[RegExp, string | Buffer]>([
  [/line 40002: this is not UTF-8.*--encoding/, Buffer.from(`id\r\n${'a\r\n'.repeat(40_000)}\xe9\r\n`, 'latin1')],
  [/line 4: this row has 1 of/, 'id,a\r\n1,"x\r\ny"\r\n2'],
  [/line 2: column 3 has no heading/, 'id,a\n1,x,y'],
  [/line 3: a quote is not closed/, 'id,a\n1,x\n2,"y\n3,z'],
  [/line 3: this row repeats the header/, 'id,a\n1,x\nid,a'],
  [/line 2: .*"n" should have a number/, 'id;n:number\n1;1,5'],
  [/line 2: 1.234 .* is ambiguous/, 'id;n:number\n1;1.234'],
  [/line 2: .*too many digits/, 'id,n:number\n1,9007199254740993'],
  [/line 2: a record may have 256 KiB/, `id,a\n1,"${'x'.repeat(3_000_000)}`],
  [/is a workbook/, 'PK\x03\x04'],
])('refuses a file with %s', (message, content) => expect(read(content)).rejects.toThrow(message));

it('reads a file that is split anywhere', async () => {
  const bytes = Buffer.from('id,a,b\r\n1,"é\r\n""",\r\n2,"",x');
  for (let at = 1; at < bytes.length; at++) {
    const chunks = (async function* () {
      yield* [bytes.subarray(0, at), bytes.subarray(at)];
    })();
    expect((await all(csvRows('file', chunks, `${bytes}`, target))).flat()).toEqual([
      { line: 2, fields: { id: '1', a: 'é\r\n"' } },
      { line: 4, fields: { id: '2', a: '', b: 'x' } },
    ]);
  }
});

it('reads what an export writes', () => {
  const text = fc.string({ unit: fc.constantFrom(...'=\'" ,;|\t\r\n07.ea:{'), maxLength: 4 });
  const value = fc.oneof({ arbitrary: text, weight: 4 }, fc.jsonValue({ maxDepth: 1 }));
  const name = fc.oneof(fc.constantFrom('a', 'b', 'c:number'), text);
  const record = fc.tuple(text.filter(Boolean), fc.dictionary(name, value, { maxKeys: 3 }));
  const property = fc.asyncProperty(fc.array(record, { maxLength: 3 }), async (pairs) => {
    const records = pairs.map(([id, fields]) => JSON.parse(JSON.stringify({ id, ...fields })));
    const columns = columnsOf([records]);
    const lines = records.map((one) => columns.map((column) => cellOf(column, one)));
    expect(await read([columns.map((column) => headingOf(column)), ...lines].join('\r\n'))).toEqual(records);
  });
  return fc.assert(property, { numRuns: 500 });
});

it.each([
  '=1+1',
  '@a',
  '+1',
  '-a',
  ' =a',
  '007',
  '1e5',
  '1234567890123456',
  ...['007 ', '(5)', '5-', '50%', '$5', '1/2', '2024-01-02', '12:30', '1:30 pm', 'March 1', 'true'],
])('escapes %s, except in plain CSV', (id) => {
  const [column] = columnsOf([[{ id }]]);
  expect([cellOf(column!, { id }), cellOf(column!, { id }, true)]).toEqual([`'${id}`, id]);
});

it.each(['7', 'u1', 'e5', 'May', '1@example.com', '2024-01-02T03:04:05.000Z'])('does not escape %s', (id) =>
  expect(cellOf(columnsOf([[{ id }]])[0]!, { id })).toBe(id));

it('reads the booleans of a spreadsheet in a column of JSON', async () =>
  expect(await read('id,a:json,b:json\n1,TRUE,FALSE')).toEqual([{ id: '1', a: true, b: false }]));
