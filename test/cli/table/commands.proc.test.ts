/** `distributed table`, and what `set`, `del`, `import` and `cache` do to a table. */
import { execFileSync } from 'node:child_process';
import { expect, it } from 'vitest';
import { all, clean, dump, Users, userOf } from '../../client/tables/support.js';
import { program, runProgram } from '../../support/cluster.js';
import { withUsers } from './support.js';

const has = (text: string) => expect.stringContaining(text);

it('the commands create, show, change, repair and drop a table', async () => {
  const { db, users, run } = await withUsers(0);
  const csv = 'ID,Email,score,junk\n007,A@b,1,x\n8,a@b,2,\n';
  const load = 'table import app/users - --definition tables.mjs';
  expect(await run('table import app/users -', csv)).toMatchObject({ code: 3, stderr: has('--definition') });
  expect(await run(load, `${csv}9,,3,\n`)).toMatchObject({ code: 3, stderr: has('line 4') });
  expect(await run(`${load} --dry-run`, csv)).toMatchObject({ code: 1, stdout: has('1 added, 1 refused') });
  expect(await dump(db)).toEqual([]);
  expect((await run(load, csv)).stderr).toMatch(/drops the field "junk".*"8", which has the same email as "007"/s);
  expect((await run('table get app/users a@b --by email')).stdout).toBe('{"id":"007","email":"a@b","score":1}\n');
  expect((await run('table list')).stdout).toBe('app/users\n');
  expect(JSON.parse((await run('table show app/users --json')).stdout).records).toBe(1);
  expect((await run('table import app/users -', 'id,score\nx,1')).stderr).toContain('--types score:number');
  expect(await run('table import app/users -', 'id\n007')).toMatchObject({ code: 1, stderr: has('--replace') });
  expect(await run('table put app/users {"id":"b"}')).toMatchObject({ code: 0 });
  expect(await run('table verify app/users --definition tables.mjs')).toMatchObject({ code: 1, stdout: has('"b"') });
  await run('set app/users#r/b {"id":"b","email":"raw"} --raw');
  await expect(users.page('email')).rejects.toThrow('distributed table verify app/users --repair');
  expect(await run('table verify app/users')).toMatchObject({ code: 1, stdout: has('1 missing, 1 extra') });
  expect(await run('table verify app/users --repair')).toMatchObject({ code: 0 });
  expect([(await run('table delete app/users b')).code, await users.verify()]).toEqual([0, clean(1)]);
  expect(await run('table drop app/users')).toMatchObject({ code: 2 });
  expect([(await run('table drop app/users --yes')).code, await dump(db)]).toEqual([0, []]);
});

it('a field for any value does not become text in silence', { tags: 'slow' }, async () => {
  const { users, run } = await withUsers(0);
  const load = 'table import app/users - --definition tables.mjs --replace';
  const csv = 'id,email,note,shape\n1,a,[1],{}';
  expect(await run(load, csv)).toMatchObject({ code: 0, stderr: has('--types note:json') });
  expect(await run(`${load} --types note:json`, csv)).toMatchObject({ code: 0, stderr: '' });
  expect(await run(load, csv)).toMatchObject({ code: 3, stderr: has('--types note:json') });
  expect(await users.get('1')).toEqual({ id: '1', email: 'a', note: [1], shape: {} });
});

it('set and del keep the indexes, and leave other keys with # alone', async () => {
  const { db, users, run } = await withUsers(12);
  expect(await run('set app/users#r/u0 {"id":"u0","email":"new"} --ttl 1h')).toMatchObject({ code: 0 });
  expect(await db.command('TTL', 'app/users#r/u0')).toBeGreaterThan(3_000);
  expect(await run('set app/users#r/x {"id":"x","email":"new"}')).toMatchObject({ code: 3, stderr: has('same email') });
  expect(await run('set app/page#r/1 text')).toMatchObject({ code: 0, stderr: '' });
  expect(await run('del app/users#r/u2 missing')).toMatchObject({ code: 1, stdout: '1\n' });
  expect((await run('del --prefix app/users#r/u1 --yes')).stdout).toBe('3\n');
  expect(await users.verify()).toEqual(clean(8));
  for (const command of ['del app/users#catalog', 'set app/users#i/x u0', 'del --prefix app/users#i/ --yes'])
    expect(await run(command)).toMatchObject({ code: 3, stderr: has('would break the table app/users; pass --raw') });
  expect(await users.verify()).toEqual(clean(8));
  expect(await run('del --prefix app/ --yes')).toMatchObject({ stdout: '26\n', stderr: has('drops the table') });
  expect(await dump(db)).toEqual([]);
});

it('undoing a deletion after a new registration leaves a whole table', async () => {
  const { db, users, run } = await withUsers(5);
  await db.set('app/page#r/1', 'text');
  const { stdout: file } = await run('export app/');
  await db.deletePrefix('app/');
  await users.insert({ ...userOf(1), id: 'new' });
  for (const flag of [' --dry-run', ' --if-absent', ''])
    expect(await run(`import -${flag}`, file)).toMatchObject({
      code: 1,
      stderr: has('"u1", which has the same email'),
    });
  expect([await users.verify(), await db.get('app/page#r/1')]).toEqual([clean(5), 'text']);
  expect(await users.getBy('email', { email: '0@example.com' })).toEqual(userOf(0));
  expect((await run('import -', 'id,email\n')).stderr).toContain('table import');
});

it('undoing a raw deletion of one record removes its stale entries, and keeps its TTL', { tags: 'slow' }, async () => {
  const { db, users, run } = await withUsers(2);
  await users.put(userOf(0), { ttlMs: 3_600_000 });
  const { stdout: file } = await run('export app/');
  await users.put({ ...userOf(0), email: 'changed' });
  await db.command('DEL', 'app/users#r/u0', 'app/users#r/u1');
  expect(await run('import - --if-absent', file.replace(/.*#r\/u1.*\n/, ''))).toMatchObject({ code: 0 });
  expect(await users.verify()).toEqual(clean(1));
  expect(await db.command('TTL', 'app/users#r/u0')).toBeGreaterThan(3_000);
});

it('cache add refuses a prefix with a table, however many keys come before it', async () => {
  const { db, run } = await withUsers(1);
  await db.command('EVAL', "for i = 1, 210000 do redis.call('set', 'app/k' .. i, 1) end", 0);
  for (const scope of ['app/', 'app/users#r/', '--all'])
    expect(await run(`cache add ${scope} --yes`)).toMatchObject({ code: 1, stderr: has('the table app/users') });
  expect((await run('cache list --json')).stdout).not.toContain('prefix');
});

it('a table stores nothing in a cache, also if its client knew it before', async () => {
  const { db, users, run } = await withUsers(1);
  await db.command('FLUSHALL');
  expect(await run('cache add --all')).toMatchObject({ code: 0 });
  const inTransaction = () => db.transaction((tx) => tx.table(Users).insert(userOf(1)));
  for (const write of [() => users.insert(userOf(1)), inTransaction, () => users.sync()])
    await expect(write()).rejects.toThrow('under the prefix of a cache');
  expect(await run('table put app/users {"id":"a","email":"a"} --definition tables.mjs')).toMatchObject({ code: 3 });
  expect(await dump(db)).toEqual([]);
  await run('cache remove --all');
  expect(await users.insert(userOf(1))).toEqual(userOf(1));
});

it('set fails if its user may not keep the indexes, unless it has --raw', async () => {
  const { db, users, run } = await withUsers(2);
  const env = { DISTRIBUTED_USER: 'writer', DISTRIBUTED_PASSWORD: 'an example password' };
  await db.command('ACL', 'SETUSER', 'writer', 'on', `>${env.DISTRIBUTED_PASSWORD}`, '~*', '+@all', '-multi');
  const set = 'set app/users#r/u0 {"id":"u0","email":"1@example.com"}';
  expect(await run(set, '', env)).toMatchObject({ code: 3, stderr: has('--raw') });
  expect(await users.verify()).toEqual(clean(2));
  expect(await run(`${set} --raw`, '', env)).toMatchObject({ code: 0 });
});

it('a user who may only write needs --raw to import the keys of a table', { tags: 'slow' }, async () => {
  const { db, users, run } = await withUsers(3);
  const { stdout: file } = await run('export app/');
  await db.deletePrefix('app/');
  const env = { DISTRIBUTED_USER: 'writer', DISTRIBUTED_PASSWORD: 'an example password' };
  await db.command('ACL', 'SETUSER', 'writer', 'on', `>${env.DISTRIBUTED_PASSWORD}`, '%W~app/*', '+@all', '-@admin');
  const record = file.split('\n').find((line) => line.includes('#r/'))!;
  for (const input of [file, record])
    expect(await run('import -', input, env)).toMatchObject({ code: 1, stderr: has('pass --raw') });
  expect(await db.command('DBSIZE')).toBe(0);
  expect(await run('import - --raw', file, env)).toMatchObject({ code: 0, stderr: '' });
  expect(await users.verify()).toEqual(clean(3));
  expect(await run('del app/users#r/u0', '', env)).toMatchObject({ code: 3, stderr: has('--raw') });
});

it('an import names --raw if its user may not run transactions', { tags: 'slow' }, async () => {
  const { db, users, run } = await withUsers(3);
  const { stdout: file } = await run('export app/');
  await users.delete('u0');
  const env = { DISTRIBUTED_USER: 'plain', DISTRIBUTED_PASSWORD: 'an example password' };
  await db.command('ACL', 'SETUSER', 'plain', 'on', `>${env.DISTRIBUTED_PASSWORD}`, '~app/*', '+@all', '-@transaction');
  expect(await run('import -', file, env)).toMatchObject({ code: 1, stderr: has('pass --raw') });
  expect(await users.verify()).toEqual(clean(2));
});

it('an export comes back exactly', { tags: 'slow' }, async () => {
  const { users, run } = await withUsers(3);
  await users.insert({ id: '007', email: null, team: '=1+1', note: { a: ['\n'] } });
  const records = await all(users.list('id'));
  for (const flag of ['', ' --csv']) {
    const { stdout } = await run(`table export app/users${flag}`);
    for (const { id } of records) await users.delete(id);
    expect([(await run('table import app/users -', stdout)).code, await all(users.list('id'))]).toEqual([0, records]);
  }
});

it('Bash completes commands, flags and the names of tables', { tags: 'slow' }, async () => {
  const { at, db } = await withUsers(1);
  await db.set('app/$(false)#catalog', '{"format":1,"indexes":[]}');
  const script = `${(await runProgram(['completion'])).stdout}
    run() { DISTRIBUTED_AT=${at} '${process.execPath}' '${program}' "$@"; }
    try() { COMP_WORDS=(run "$@"); COMP_CWORD=$#; _distributed run "\${!#}"; echo "\${COMPREPLY[@]}"; }
    try ta; try table d; try table verify a --rep; try table show app/`;
  expect(`${execFileSync('bash', ['-c', script])}`).toBe(
    'table\ndelete drop\n--repair\napp/\\$\\(false\\) app/users\n',
  );
});
