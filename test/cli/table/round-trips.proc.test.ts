/** No row or value of `table import` vanishes or changes in silence. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text as readAll } from 'node:stream/consumers';
import fc from 'fast-check';
import { expect, it, onTestFinished } from 'vitest';
import { all, clean } from '../../client/tables/support.js';
import { root } from '../../support/sources.js';
import { clientUrl, withUsers } from './support.js';

const has = (text: string) => expect.stringContaining(text);
const load = 'table import app/users -';
const define = (cwd: string, standard: string) =>
  writeFileSync(
    join(cwd, 'shop.mjs'),
    `import { defineTable } from '${clientUrl}';
    export const Shop = defineTable('app/users', {
      schema: { '~standard': { ${standard} } }, unique: { email: ['email'] }, retired: ['old'],
    });`,
  );
const converting = `
  validate(row) {
    if (row.deep?.n) row.deep.n++;
    return { value: { ...row, price: row.price * 100, pin: 'hash', at: Date.now() } };
  },
  jsonSchema: { input: () => ({ properties: { pin: { type: ['number', 'null'] } } }) }`;

it.each(['', ' --csv', ' --spreadsheet'])('export%s, drop and import give equal records under a converting schema', {
  tags: 'slow',
}, async (flag) => {
  const { cwd, db, users, run } = await withUsers(0);
  define(cwd, converting);
  const text = fc.oneof(
    fc.string({ unit: 'binary' }),
    fc.constantFrom('NULL', '\\N', '{}', '4012345678901', '1.2E+12'),
  );
  const price = fc.double({ noNaN: true, noDefaultInfinity: true });
  const pin = fc.constantFrom('1234', 'hash');
  const fields = fc.record(
    { price, pin, Email: pin, at: fc.maxSafeInteger(), old: text, deep: fc.jsonValue({ maxDepth: 2 }) },
    { requiredKeys: [] },
  );
  await Promise.all(fc.sample(fields, 500).map((one, n) => users.insert({ ...one, id: `${n}` })));
  const records = await all(users.list('id'));
  const { stdout } = await run(`table export app/users${flag}`);
  await run('table drop app/users --yes');
  expect(await run(load, stdout)).toMatchObject({ code: 3, stderr: has('--as-stored') });
  expect(await run(`${load} --definition shop.mjs --as-stored`, stdout)).toMatchObject({ code: 0 });
  expect([await all(users.list('id')), await users.verify()]).toEqual([records, clean(500)]);
  expect(await db.get('app/users#catalog')).toContain('email');
});

it('--definition names each field that it changes, and quotes no text of the input', async () => {
  const { cwd, run } = await withUsers(0);
  define(cwd, converting);
  const { stderr } = await run(
    `${load} --definition shop.mjs`,
    '{"id":"a","price":500,"pin":"secret"}\n{"id":"b","price":1,"deep":{"n":1}}',
  );
  expect(stderr).toContain('changes the field "price" in 2 rows, first in line 1: 500 becomes 50000');
  expect(stderr).toMatch(/changes the field "pin".*adds the field "at".*changes the field "deep"/s);
  expect(stderr).not.toContain('secret');
});

it('a rounded number does not replace its original', { tags: 'slow' }, async () => {
  const { users, run } = await withUsers(0);
  const record = await users.insert({ id: 'a', score: 1767225612345, team: '4012345678901' });
  expect(await run('table export app/users --csv')).toMatchObject({
    stdout: '\ufeffid,score:number,team\r\na,1767225612345,4012345678901\r\n',
    stderr: has('--spreadsheet'),
  });
  expect(await run('table export app/users --spreadsheet')).toMatchObject({
    stdout: has("a,'1767225612345,'4012345678901"),
    stderr: '',
  });
  for (const csv of ['id,score:number\na,1.76723E+12', 'id;team\na;4,01235E+12', 'id,score:number\na,1.76723e+12'])
    expect(await run(`${load} --replace`, csv)).toMatchObject({ code: 3, stderr: has('rounded form') });
  expect(await users.get('a')).toEqual(record);
  for (const cell of ['1.767225612345E+12', '1.76722E+12', '2e+12'])
    expect(await run(`${load} --replace`, `id,score:number\na,${cell}`)).toMatchObject({
      code: 0,
      stderr: has('may have rounded'),
    });
});

it('--as-stored warns of CSV without types, because its schema supplies none', async () => {
  const { cwd, run } = await withUsers(0);
  define(cwd, converting);
  const command = `${load} --definition shop.mjs --as-stored --dry-run`;
  expect((await run(command, 'id,price\na,500')).stderr).toContain('--types');
  expect((await run(command, 'id,price:number\na,500')).stderr).not.toContain('--types');
});

it('the warnings explain a bad line', async () => {
  const { run } = await withUsers(1);
  expect(await run(load, 'id,score:number\na,NULL')).toMatchObject({ code: 3, stderr: has('--null NULL') });
});

it('a rounded number does not stop an import that keeps its original', async () => {
  const { users, run } = await withUsers(0);
  await users.insert({ id: 'a', score: 1767225612345 });
  expect(await run(`${load} --if-absent`, 'id,score:number\na,1.76723E+12')).toMatchObject({ code: 0 });
});

it('a repeated id is named with both lines, and without the advice to replace', async () => {
  const { run } = await withUsers(1);
  for (const [flag, code] of [
    ['', 1],
    [' --replace', 0],
  ] as const) {
    const result = await run(`${load}${flag}`, 'id,team\na,x\nb,y\na,z');
    expect(result).toMatchObject({ code, stderr: has('lines 2 and 4 have the id "a"') });
    expect(result.stderr).not.toContain('--replace');
  }
});

it('the files of databases import, or their errors name the remedy', { tags: 'slow' }, async () => {
  const { cwd, users, run } = await withUsers(0);
  const csv = 'id,n,zip,tags\na,1,2,{red}';
  define(cwd, "validate: () => ({ issues: ['n', 'tags'].map((key) => ({ message: 'wrong type', path: [{ key }] })) })");
  expect((await run(`${load} --definition shop.mjs`, csv)).stderr).toMatch(/--types n:number;.*to_jsonb/);
  define(
    cwd,
    "validate: (value) => ({ value }), jsonSchema: { input: () => ({ properties: { tags: { type: 'array' } } }) }",
  );
  await run(`${load} --definition shop.mjs --null NULL --no-quotes`, `${csv}\nb,NULL,"x,{}`);
  expect(await all(users.list('id'))).toMatchObject([{ tags: ['red'] }, { n: null, zip: '"x', tags: [] }]);
});

it('a short number replaces one that rounds to it, and --rounded overrides the decision', {
  tags: 'slow',
}, async () => {
  const { users, run } = await withUsers(0);
  for (const [score, cell, flag, code] of [
    [187654321000, '2E+11', '', 0],
    [200000000123, '2E+11', '', 0],
    [2931200000000, '2.93E+12', '', 0],
    [1767240000000, '1.7672E+12', '', 0],
    [1767200012345, '1.7672E+12', '', 3],
    [187654321000, '2E+11', ' --rounded refuse', 3],
    [1767225612345, '1.76723E+12', ' --rounded allow', 0],
  ] as const) {
    await users.put({ id: 'a', score });
    const result = await run(`${load} --replace${flag}`, `id,score:number\na,${cell}`);
    expect(result).toMatchObject({ code, stderr: has('rounded form') });
    expect(result.stderr).not.toContain(`${score}`);
    expect((await users.get('a'))!.score).toBe(code === 0 ? Number(cell) : score);
  }
});

it('the warnings quote no secret that the schema has kept or made', async () => {
  const { cwd, run } = await withUsers(0);
  define(cwd, "validate: ({ id, key, code }) => ({ value: { id, key: key.trim(), code: +code, auth: ['secret'] } })");
  const { stderr } = await run(`${load} --definition shop.mjs`, '{"id":"a","key":" secret","code":"4711","pin":4711}');
  expect(stderr).toContain('key becomes other text');
  expect(stderr).not.toMatch(/secret|4711/);
});

it('only the first repeated ids are named, and the others are counted', async () => {
  const { run } = await withUsers(1);
  const ids = Array.from({ length: 1_000 }, (_, n) => n % 500);
  const { code, stderr } = await run(`${load} --replace`, `id\n${ids.join('\n')}`);
  expect([code, stderr.trim().split('\n').length]).toEqual([0, 21]);
  expect(stderr).toContain('further ids are repeated in 480 rows, first in line 522');
});

it('an interrupted import counts all that it has written', {
  tags: 'slow',
}, async () => {
  const { at, users } = await withUsers(1);
  const child = spawn(process.execPath, [join(root, 'dist/cli/main.js'), ...load.split(' '), '--at', at]);
  onTestFinished(() => void child.kill('SIGKILL'));
  child.stdin.end(Array.from({ length: 100_000 }, (_, n) => `{"id":"${n}"}`).join('\n'));
  const ended = Promise.all([readAll(child.stderr), once(child, 'exit')]);
  while (!(await users.get('3000'))) expect(child.exitCode).toBeNull();
  child.kill('SIGTERM');
  const [stderr] = await ended;
  // This write follows any batch that the node has received.
  await users.delete('u0');
  expect(stderr).toContain(`: ${(await users.count('id')).toLocaleString('en')} added before that`);
});
