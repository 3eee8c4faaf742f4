/** CSV as people save it, and as `table export` writes it. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import fc from 'fast-check';
import { afterAll, expect, it, onTestFinished, vi } from 'vitest';
import { cellOf, columnIn, columnsOf, declaredColumns, headingOf, valueIn } from '../../../src/cli/table/columns.js';
import { type CsvTarget, csvRows } from '../../../src/cli/table/csv.js';
import { Notices } from '../../../src/cli/table/notices.js';
import { rowsOf } from '../../../src/cli/table/rows.js';
import { defineTable, unchecked } from '../../../src/client/client.js';
import { all } from '../../client/tables/support.js';
import { removeDirectory, temporaryDirectory } from '../../support/cluster.js';

const directory = temporaryDirectory();
afterAll(() => removeDirectory(directory));

const target: CsvTarget = {
  notices: new Notices(),
  fieldOf: (name) => (name === 'id' ? name : undefined),
  columnsFor: (headings) => headings.map((name) => columnIn(name) ?? { name, type: 'text', isNullable: false }),
};

async function read(content: string | Buffer, encoding?: string, options: Partial<CsvTarget> = {}) {
  writeFileSync(join(directory, 'file'), content);
  return (await all(rowsOf(join(directory, 'file'), encoding, { ...target, ...options })))
    .flat()
    .map(({ fields }) => fields);
}

it.each<[string, string | Buffer, string?]>([
  ['commas', 'id,name\n007,"é,€"'],
  ['semicolons', 'id;name\r\n007;é,€\r\n'],
  ['bars and CR', 'id|name\r007|é,€\r'],
  ['a named separator', 'sep=~\nid~name\n007~é,€'],
  ['UTF-16 with tabs', Buffer.from('\ufeffid\tname\r\n007\té,€\r\n', 'utf16le')],
  ['UTF-16 without a mark', Buffer.from('id\tname\n007\té,€', 'utf16le'), 'utf-16le'],
  ['a byte order mark', '\ufeff"id","name"\n"007","é,€"'],
  ['empty rows and columns', '\n,,,\n,id,name,\n \n,007,"é,€",\n,,,\n'],
  ['a title', 'Users, all of them, in May;\n;\nid;name\n007;é,€'],
  ['spaces after commas', 'id, name\n007, "é,€"'],
  ['Windows-1252', Buffer.from('id;name\n007;\xe9,\x80', 'latin1'), 'windows-1252'],
  ['the row numbers of pandas', ',id,name\n0,007,"é,€"'],
  ['the row numbers of R', '"","id","name"\n"1","007","é,€"'],
  ['titles with quotes', '24" screens\n"Best" of May\nid,name\n007,"é,€"'],
  ['a JSON array', '[\n{"id":"007","name":"é,€"}]'],
])('reads %s', async (_, content, encoding) =>
  expect(await read(content, encoding)).toEqual([{ id: '007', name: 'é,€' }]));

it.each<[RegExp, string | Buffer]>([
  [/without a byte-order mark.*--encoding utf-16le/, Buffer.from('id\n1\n', 'utf16le')],
  [/line 40002: this is not UTF-8.*--encoding/, Buffer.from(`id\r\n${'a\r\n'.repeat(40_000)}\xe9\r\n`, 'latin1')],
  [/line 4: this row has 1 of/, 'id,a\r\n1,"x\r\ny"\r\n2'],
  [/line 2: column 3 has no heading/, 'id,a\n1,x,y'],
  [/line 3: a quote is not closed/, 'id,a\n1,x\n2,"y\n3,z'],
  [/line 3: this row repeats the header/, 'id,a\n1,x\nid,a'],
  [/line 2: .*"n" should have a number/, 'id;n:number\n1;1,5'],
  [/line 2: .*"note" should have JSON, in which text needs double quotes/, 'id,note:json\n1,bye'],
  [/line 2: 1.234 .* is ambiguous/, 'id;n:number\n1;1.234'],
  [/line 2: .*too many digits/, 'id,n:number\n1,9007199254740993'],
  [/line 2: a record may have 256 KiB/, `id,a\n1,"${'x'.repeat(3_000_000)}`],
  [/line 2: .*too many digits/, 'id,n:number\n1,1152921504606846976'],
  [/line 2: .*too many digits/, 'id,n:number\n1,0.10000000000000003123'],
  [/line 2: a quote.*--no-quotes/, 'id\ta\n1\t"Weird Al" Yankovic'],
  [/line 2: a quote/, 'id,a\n1,"x\n2,"y"'],
  [/line 2: a quote/, 'id,a\n1, "x"'],
  [/line 2: a quote/, 'id,a\r\n"""a" b,x'],
  [/line 2: .*to_jsonb/, 'id,a:json\n1,{red}'],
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
  const text = fc.string({
    unit: fc.constantFrom(...'=\'" ,;|\t\r\n07.ea:{', '123456789012', 'NULL', '\\N'),
    maxLength: 4,
  });
  const value = fc.oneof({ arbitrary: text, weight: 4 }, fc.jsonValue({ maxDepth: 1 }));
  const name = fc.oneof(fc.constantFrom('a', 'b', 'c:number'), text);
  const record = fc.tuple(text.filter(Boolean), fc.dictionary(name, value, { maxKeys: 3 }));
  const property = fc.asyncProperty(fc.array(record, { maxLength: 3 }), async (pairs) => {
    const records = pairs.map(([id, fields]) => JSON.parse(JSON.stringify({ id, ...fields })));
    const columns = columnsOf([records]);
    const lines = records.map((one) => columns.map((column) => cellOf(column, one)));
    expect(
      await read([columns.map((column) => headingOf(column)), ...lines].join('\r\n'), undefined, {
        totals: false,
        quotes: true,
      }),
    ).toEqual(records);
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
  '123456789012',
  ...['NULL', 'wahr', '1. Mai', '3 Okt', 'März 2024'],
  ...['007 ', '(5)', '5-', '50%', '$5', '1/2', '2024-01-02', '12:30', '1:30 pm', 'March 1', 'true'],
])('escapes %s, except in plain CSV', (id) => {
  const [column] = columnsOf([[{ id }]]);
  expect([cellOf(column!, { id }), cellOf(column!, { id }, true)]).toEqual([`'${id}`, id]);
});

it.each(['7', 'u1', 'e5', 'May', '1@example.com', '2024-01-02T03:04:05.000Z'])('does not escape %s', (id) =>
  expect(cellOf(columnsOf([[{ id }]])[0]!, { id })).toBe(id));

it('reads the booleans of a spreadsheet in a column of JSON', async () =>
  expect(await read('id,a:json,b:json\n1,TRUE,FALSE')).toEqual([{ id: '1', a: true, b: false }]));

it.each([...',;\t|'])('a quote within a cell is text, with the separator %j', async (separator) =>
  expect(await read('id,a,b,c,d\n1,24" screen,,"",5""'.replaceAll(',', separator))).toEqual([
    { id: '1', a: '24" screen', c: '', d: '5""' },
  ]));

it('only an unquoted cell is null', async () =>
  expect(await read('id,a,b,c:number\r\n1,NULL,"NULL",NULL\r\n', undefined, { null: 'NULL' })).toEqual([
    { id: '1', a: null, b: 'NULL', c: null },
  ]));

it.each([
  '0.10000000000000001',
  '1.000000000000000056e-01',
  '19.989999999999998436',
  ...['10.249999999999999999', '99.999999999999999999', '4.1099999999999997694e+30'],
  '402786194.06559563',
])('the decimal %s needs --rounded allow', async (cell) => {
  for (const content of [`id,n:number\n1,${cell}`, `{"id":"1","n":${cell}}`]) {
    await expect(read(content)).rejects.toThrow(/line \d: .*, or pass --rounded allow/);
    expect(await read(content, undefined, { rounded: 'allow' })).toEqual([{ id: '1', n: Number(cell) }]);
  }
});

it.each(['9007199254740993', '1e999', '1e-999'])('--rounded allow does not accept %s', (cell) =>
  expect(read(`id,n:number\n1,${cell}`, undefined, { rounded: 'allow' })).rejects.toThrow(/as text$/));

it.each<[string, RegExp, Partial<CsvTarget>, unknown]>([
  ['id,a\n1,NULL', /line 2: .*"a" has NULL; pass --null NULL/, { null: 'NULL' }, null],
  ['id,a:number\n1,NA', /"a" has NA; pass --null NA/, { null: 'NA' }, null],
  ['"id","a"\n"1",NA', /--no-null/, { null: false }, 'NA'],
  ['id\ta\n1\t\\N', /--null '\\N'/, { escapes: true }, null],
  ['id\ta\n1\t"C:\\\\temp\\t\\n', /a quote is not closed/, { escapes: true }, '"C:\\temp\t\n'],
  ['id\ta\n1\tC:\\\\temp', /line 2: .*--escapes/, { escapes: true }, 'C:\\temp'],
  ['id\ta\n1\tC:\\temp', /--no-escapes/, { escapes: false }, 'C:\\temp'],
  ['id,a\nx,1\nTotal,1\n,', /line 3: .*row of totals/, { totals: false }, '1'],
  ['id,a\nx,0.1\ny,0.2\nz,0.4\nSum,0.7', /line 5: .*--no-totals/, { totals: false }, '0.7'],
  ['id;a\nx;1,5\ny;1,5\nz;2\nSumme;5,00 €', /line 5: .*totals/, { totals: false }, '5,00 €'],
  ['id,a\nx,1\nTOTAL (1 item),1\nas of May,x', /line 3: .*totals/, { totals: false }, 'x'],
  ['id\ta\n1\t"x\n2\t24"', /line 2: quotes join lines/, { quotes: false }, '24"'],
  ['id\ta\n1\t"x\n2\t24"', /or else --quotes/, { quotes: true }, 'x\n2\t24'],
  ['id;a\n1;4,01235E+12', /may have rounded.*--rounded allow/, { rounded: 'allow' }, '4,01235E+12'],
])('%j is refused with %s, and read with %j', async (content, message, choices, value) => {
  await expect(read(content)).rejects.toThrow(message);
  expect((await read(content, undefined, choices)).at(-1)!.a).toBe(value);
});

it.each<[string, object]>([
  ['id,a\nNA,NA\nNULL,x', [{ id: 'NA', a: 'NA' }, { id: 'NULL' }]],
  ['id,a:number\n1,1\n2,2\n3,3\n6,6', [{ id: '1' }, { id: '2' }, { id: '3' }, { id: '6', a: 6 }]],
  ['id,a\nShell,3\nTotal,5', [{ id: 'Shell' }, { id: 'Total', a: '5' }]],
  ['id,a\n1,"Hello\nBest, Ann"', [{ a: 'Hello\nBest, Ann' }]],
  ['id,a:number,b:number\n1,6.022E+23,1e+11', [{ a: 6.022e23, b: 1e11 }]],
])('reads %j without a flag', async (content, records) => expect(await read(content)).toMatchObject(records));

it.each([
  ['windows-949', '8c63bee7b2e1', '똠양꿍'],
  ['big5', '8862', '\u00ca\u0304'],
  ['iso-8859-16', 'ba', 'ș'],
])('reads %s as the Encoding Standard defines it', async (encoding, hex, id) =>
  expect(await read(Buffer.from(`69640a${hex}`, 'hex'), encoding)).toEqual([{ id }]));

it.each<[string, RegExp]>([
  ['[{\n"id": "1",\n"a": "secret",\n}]', /line 3: .* at the field "a": remove the extra comma/],
  ['{\n"id": "1"\n"a": "secret"}', /line 2: .* at the field "id": a comma is missing/],
  ['{"id":"1","a":"24" secret"}\n', /line 1: .* at the field "a": .*quote within text/],
  ['{"id":"1","a":"C:\\secret"}', /at the field "a": write a backslash as/],
  ['{"id":"1","a":“secret”}', /at the field "a": .*straight double quotes/],
  ['{"id":"1","a":None}', /at the field "a": .*true or null/],
  ['{"id":"1",\u00a0"a":1}', /no-break space/],
  ['{"id":"1", // a "secret\n"a":1}', /line 1: .*no comments/],
  ['```json\n[{"id":"1"}]\n```', /line 1: a JSON object should begin here/],
  ['// secret\n[{"id":"1"}]', /line 1: JSON has no comments/],
  ['{"id":"1"}\n{"id":"2"\n{"id":"3"}', /line 2: .*a } or a comma is missing/],
  ['{"id":"1","a":"secret"', /has no end/],
  ['{"id":"1","a":{"n":-12345678901234567890}}', /a number at the field "n" has too many digits/],
  ['id,n:number\n1,12345678901234567890', /a number in the column "n" has too many digits/],
])('names the place and the cause in %j, and quotes no value', async (content, message) => {
  await expect(read(content)).rejects.toThrow(message);
  await expect(read(content)).rejects.not.toThrow('secret');
});

it("with --null '\\N', only a possible escape needs a decision", async () => {
  const options = { null: '\\N' };
  for (const content of ['id,a\n1,C:\\\\temp', 'id,a\n1,"C:\\\\temp"', 'id\ta\n1\t"all"', 'id\ta\n1\t'])
    await expect(read(content, undefined, options)).rejects.toThrow('--escapes');
  expect(await read('id,a,b\n1,C:\\Users,\\N', undefined, options)).toEqual([{ id: '1', a: 'C:\\Users', b: null }]);
});

it('quoted cells, an exact exponent and a label within the text need no flag', async () =>
  expect(await read('id,a\n1,"NULL"\n2,1e+21\n"""3"" b","Total\nRecall"')).toEqual([
    { id: '1', a: 'NULL' },
    { id: '2', a: '1e+21' },
    { id: '"3" b', a: 'Total\nRecall' },
  ]));

it('warns of an unnamed first column', async () => {
  const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(() => write.mockRestore());
  const notices = new Notices();
  await read(',id\n0,x', undefined, { notices });
  notices.print();
  expect(write.mock.calls.join()).toContain('unnamed first column');
});

it('no part of an exported line begins a formula, whichever separator splits it', () => {
  const text = fc.string({ unit: fc.constantFrom(...'x;|\t\r\n" =+@'), minLength: 1, maxLength: 6 });
  const property = fc.property(text, fc.oneof(text, fc.array(text), fc.dictionary(text, text)), (id, a) => {
    const line = `${columnsOf([[{ id, a }]]).map((column) => cellOf(column, { id, a }))}`;
    expect(line).not.toMatch(/(^"?\s*|[;|\t\r\n]["\s]*)[=+@]/);
  });
  fc.assert(property, { numRuns: 2_000 });
});

it.each([
  [12.345, "'12.345"],
  [-1767225612345, "'-1767225612345"],
  [-12345, '-12345'],
])('exports the number %d as %s', (n, cell) => expect(cellOf(columnsOf([[{ id: 'a', n }]])[1]!, { n })).toBe(cell));

it.each<[string, object, unknown]>([
  ['{1,"a, \\"}",NULL,"NULL",""}', { type: 'array', items: { type: 'string' } }, ['1', 'a, "}', null, 'NULL', '']],
  ['{{1},{2}}', { type: 'array', items: { type: 'array', items: { type: 'integer' } } }, [[1], [2]]],
  ['{t,f}', { anyOf: [{ type: 'array', items: { type: 'boolean' } }, { type: 'null' }] }, [true, false]],
  ['{}', { type: ['array', 'object'] }, {}],
  ['{}', { anyOf: [{ type: 'array' }, { $ref: '#/$defs/node' }] }, {}],
  ['{}', { anyOf: [{ type: 'array' }, {}] }, {}],
  ['{}', { type: 'array', anyOf: [{ maxItems: 0 }, { minItems: 2 }] }, []],
  ['{"a":1}', { type: 'array' }, { a: 1 }],
  ['{"a\\":1"}', { type: 'array' }, ['a":1']],
])('reads %s under the schema %j', (cell, a, expected) => {
  const standard = {
    ...unchecked<{ id: string }>()['~standard'],
    jsonSchema: { input: () => ({ properties: { a } }) },
  };
  const [column] = declaredColumns(defineTable('t', { schema: { '~standard': standard } }));
  expect(valueIn(column!, cell, ',')).toEqual(expected);
});
