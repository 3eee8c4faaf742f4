/** No row or value of `table import` vanishes or changes in silence. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text as readAll } from 'node:stream/consumers';
import fc from 'fast-check';
import { expect, it, onTestFinished } from 'vitest';
import { all, clean, userOf } from '../../client/tables/support.js';
import { root } from '../../support/sources.js';
import { clientUrl, withUsers } from './support.js';

const has = (text: string) => expect.stringContaining(text);
const load = 'table import app/users -';
const define = (cwd: string, standard: string, more = '') =>
  writeFileSync(
    join(cwd, 'shop.mjs'),
    `import { defineTable } from '${clientUrl}';
    export const Shop = defineTable('app/users', {
      schema: { '~standard': { ${standard} } }, unique: { email: ['email'] }, retired: ['old'], ${more}
    });`,
  );
const converting = `
  validate(row) {
    if (row.deep?.n) row.deep.n++;
    return { value: { ...row, price: row.price * 100, pin: 'hash', at: 1 } };
  },
  jsonSchema: { input: () => ({ properties: { pin: { type: ['number', 'null'] } } }) }`;

it.each(['', ' --csv'])('export%s, drop and import give equal records under a converting schema', {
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
  const command = `${load} --definition shop.mjs`;
  const again = await run(command, '{"id":"a","price":500}');
  expect(again).toMatchObject({
    code: 3,
    stderr: expect.stringMatching(/line 1: .*price: the schema changes.*--as-stored/),
  });
  const { code, stderr } = await run(command, '{"id":"a","price":0,"pin":"secret"}');
  expect([code, stderr]).toEqual([0, expect.stringMatching(/changes the field "pin".*adds the field "at"/s)]);
  expect(stderr).not.toContain('secret');
});

it('an export protects long numbers, and a rounded one needs --rounded allow', { tags: 'slow' }, async () => {
  const { users, run } = await withUsers(0);
  const record = await users.insert({ id: 'a', score: 1767225612345, team: '4012345678901' });
  for (const flag of ['--csv', '--spreadsheet'])
    expect((await run(`table export app/users ${flag}`)).stdout).toContain("a,'1767225612345,'4012345678901");
  expect((await run('table export app/users --plain')).stdout).toContain('a,1767225612345,4012345678901');
  const csv = 'id,score:number\na,1.76723E+12';
  expect(await run(`${load} --replace`, csv)).toMatchObject({ code: 3, stderr: has('may have rounded') });
  expect(await users.get('a')).toEqual(record);
  await run(`${load} --replace --rounded allow`, csv);
  expect(await users.get('a')).toEqual({ id: 'a', score: 1.76723e12 });
});

it('an export for a spreadsheet refuses a cell that would be cut, and a heading that would run', async () => {
  const { users, run } = await withUsers(1);
  for (const [fields, problem] of [
    [{ note: 'x'.repeat(32_768) }, 'cut the field "note" of the record "a"'],
    [{ 'x;=1+1;': 1 }, 'could run'],
  ] as const) {
    await users.put({ id: 'a', ...fields });
    expect(await run('table export app/users --csv')).toMatchObject({ code: 3, stdout: '', stderr: has(problem) });
  }
});

it.each(['', ' --csv'])('TTLs survive export%s and import, also into an empty table', async (flag) => {
  const { db, users, run } = await withUsers(1);
  await users.insert(userOf(1), { ttlMs: 3_600_000 });
  const { stdout } = await run(`table export app/users${flag}`);
  await users.delete('u1');
  expect(await run(`${load} --replace`, stdout.replace(/\d{4}(?=-\d\d-)/, '2001'))).toMatchObject({
    code: 0,
    stderr: has('skipping an expired record'),
  });
  expect(await users.get('u1')).toBeUndefined();
  expect(await run(`${load} --replace`, stdout)).toMatchObject({ code: 0 });
  expect([await users.get('u1'), await users.verify()]).toEqual([userOf(1), clean(2)]);
  expect(await db.command('TTL', 'app/users#r/u0')).toBe(-1);
  expect(await db.command('TTL', 'app/users#r/u1')).toSatisfy((ttl: number) => ttl > 3_000 && ttl <= 3_601);
});

it('put takes the TTL of an exported line', async () => {
  const { db, users, run } = await withUsers(0);
  await users.insert(userOf(1), { ttlMs: 3_600_000 });
  const { stdout } = await run('table export app/users');
  expect(await run('table put app/users', stdout.replace(/\.\d+Z/, 'Z'))).toMatchObject({ code: 0 });
  expect(await users.get('u1')).toEqual(userOf(1));
  expect(await db.command('TTL', 'app/users#r/u1')).toBeGreaterThan(3_000);
});

it('get, piped to put, keeps the TTL', async () => {
  const { db, users, run } = await withUsers(0);
  await users.insert(userOf(1), { ttlMs: 3_600_000 });
  const { stdout } = await run('table get app/users u1');
  await run('table put app/users', (await run('table put app/users', stdout)).stdout);
  expect((await run('set app/users#r/u1', stdout)).stderr).toContain('table put');
  expect(await users.get('u1')).toEqual(userOf(1));
  expect(await db.command('TTL', 'app/users#r/u1')).toBeGreaterThan(3_000);
  await run('table put app/users', '{"id":"u1","#expires":"2099-01-31 13:00+01:00"}');
  expect(await db.command('TTL', 'app/users#r/u1')).toBeGreaterThan(1e9);
});

it.each(['', ' --csv'])('an import of an export%s renews computed fields only in edited rows', async (flag) => {
  const { cwd, users, run } = await withUsers(0);
  define(cwd, 'validate: (row) => ({ value: { ...row, score: 2 } })', "computed: ['score']");
  for (const id of ['gone', 'same', 'edited', 'newer']) await users.insert({ id, team: `of-${id}`, score: 1 });
  const { stdout } = await run(`table export app/users${flag}`);
  await users.delete('gone');
  await users.put({ id: 'newer', team: 'x', score: 5 });
  await run(`${load} --definition shop.mjs --replace`, stdout.replace('of-edited', 'new'));
  const scores = Object.fromEntries((await all(users.list('id'))).map(({ id, score }) => [id, score]));
  expect(scores).toEqual({ gone: 1, same: 1, edited: 2, newer: 1 });
});

it('the refusal of a JSON record names its real cause', async () => {
  const { cwd, run } = await withUsers(1);
  expect((await run(load, '{"ID":"a"}')).stderr).toContain('"id" is missing or empty; rename "ID"');
  expect((await run(load, '{"users":[{"id":"a"}]}')).stderr).toContain('in its field "users"');
  define(cwd, "validate: () => ({ issues: [{ message: 'must be a number', path: ['n'] }] })");
  expect((await run(`${load} --definition shop.mjs`, '{"id":"a","n":"1"}')).stderr).toMatch(
    /^(?!.*CSV).*must be a number/,
  );
});

it('import and put with a definition do not convert a stored value again', async () => {
  const { cwd, users, run } = await withUsers(0);
  define(cwd, "validate: (row) => ({ value: { ...row, note: row.note === 'on' } })");
  const record = await users.insert({ id: 'a', note: true });
  for (const command of [`${load} --replace`, 'table put app/users'])
    expect((await run(`${command} --definition shop.mjs`, JSON.stringify(record))).stderr).toContain(
      'note: the schema',
    );
  expect(await users.get('a')).toEqual(record);
});

it('--replace keeps the exact deadline of a record, also for its new entries', async () => {
  const { db, users, run } = await withUsers(0);
  await users.insert(userOf(1), { ttlMs: 3_600_000 });
  await db.command('COPY', 'app/users#r/u1', 'witness');
  expect(await run(`${load} --replace`, 'id,email\nu1,new')).toMatchObject({ code: 0 });
  expect(await users.getBy('email', { email: 'new' })).toEqual({ id: 'u1', email: 'new' });
  // A script reads all at one instant. Dates of two requests differ if the machine's clock is adjusted in between.
  const script = "local ttls = {} for i, key in ipairs(KEYS) do ttls[i] = redis.call('PTTL', key) end return ttls";
  const keys = ['witness', ...(await all(db.keys('app/users#')))];
  const [ttl, ...ttls] = await db.command<number[]>('EVAL', script, `${keys.length}`, ...keys);
  expect([ttl! > 0, ttls]).toEqual([true, [-1, ttl, ttl, ttl]]);
  expect((await run(load, '{"id":"a","#expires":"2999-02-30T00:00:00.000Z"}')).stderr).toContain('should be a time');
});

it('--as-stored warns of CSV without types, because its schema supplies none', async () => {
  const { cwd, run } = await withUsers(0);
  define(cwd, converting);
  const command = `${load} --definition shop.mjs --as-stored --dry-run`;
  expect((await run(command, 'id,price\na,500')).stderr).toContain('--types');
  expect((await run(command, 'id,price:number\na,500')).stderr).not.toContain('--types');
});

it('different rows with one id are refused, unless --repeated chooses one', async () => {
  const { users, run } = await withUsers(1);
  const csv = 'id,team\na,x\nb,y\nb,y\na,z';
  for (const flag of ['', ' --replace', ' --if-absent'])
    expect(await run(`${load}${flag}`, csv)).toMatchObject({
      code: 3,
      stderr: has('line 5: line 2 has the id "a" too'),
    });
  expect(await users.count('id')).toBe(1);
  expect(await run(`${load} --repeated last`, csv)).toMatchObject({ code: 0, stdout: has('2 added') });
  expect((await users.get('a'))!.team).toBe('z');
  await run(`${load} --replace --repeated first`, csv);
  expect((await users.get('a'))!.team).toBe('x');
});

it('the flags for ambiguous cells reach the reader', { tags: 'slow' }, async () => {
  const { users, run } = await withUsers(1);
  for (const [flag, text, team] of [
    ['--no-null', 'id,team\na,NULL', 'NULL'],
    ['--escapes', 'id\tteam\na\tC:\\\\temp', 'C:\\temp'],
    ['--no-escapes', 'id\tteam\na\tC:\\temp', 'C:\\temp'],
    ['--quotes', 'id\tteam\na\t"x\nb\ty"', 'x\nb\ty'],
    ['--no-totals', 'id,team\nb,1\nc,2\nTotal,3\na,4', '4'],
  ]) {
    expect(await run(`${load} --replace`, text), flag).toMatchObject({ code: 3, stderr: has(flag!) });
    expect(await run(`${load} --replace ${flag}`, text), flag).toMatchObject({ code: 0 });
    expect(await users.get('a')).toEqual({ id: 'a', team });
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

it('the warnings quote no secret that the schema has kept or made', async () => {
  const { cwd, run } = await withUsers(0);
  define(cwd, "validate: ({ id, key, code }) => ({ value: { id, key: key.trim(), code: +code, auth: ['secret'] } })");
  const { stderr } = await run(`${load} --definition shop.mjs`, '{"id":"a","key":" secret","code":"4711","pin":4711}');
  expect(stderr).toContain('key becomes other text');
  expect(stderr).not.toMatch(/secret|4711/);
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
