/** Imports and exports of tables beside writers, between clusters, and at size. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { clean, Users, userOf } from '../../client/tables/support.js';
import { together } from '../../client/transactions/support.js';
import { hangMs, Program, until } from '../../support/cluster.js';
import { withUsers } from './support.js';

const linesOf = (count: number) => Array.from({ length: count }, (_, n) => JSON.stringify(userOf(n))).join('\n');
const create = 'table import app/users - --definition tables.mjs';

it('an import that is killed, and repeated beside 20 writers, leaves a whole table', async () => {
  const { at, db, users, run } = await withUsers(0);
  await run(create, linesOf(10_000));
  const { stdout: input } = await run('export app/');
  await db.deletePrefix('app/');
  const killed = new Program(['import', '-', '--at', at], { input });
  await until('the first records', hangMs, async () => (await users.page('id', { limit: 1 })).next);
  killed.signal('SIGKILL');
  await killed.exited;
  expect(await users.verify()).toEqual(clean(expect.toSatisfy((count: number) => count < 10_000)));
  let isDone = false;
  let writes = 0;
  const writing = together(20, async (writer) => {
    while (!isDone) await users.put({ id: `u${500 * writer}`, email: `changed ${writes++}` });
  });
  const { code } = await run('import -', input);
  isDone = true;
  await writing;
  expect([code, await users.verify(), writes > 100]).toEqual([0, clean(10_000), true]);
});

it('--delete-extra frees a unique value, and compare finds tables with other tokens equal', async () => {
  const source = await withUsers(5);
  const { users, run } = await withUsers(0);
  await users.insert({ ...userOf(1), id: 'extra' });
  expect(await run(`compare redis://${source.at}`)).toMatchObject({ code: 1 });
  expect(await run(`import redis://${source.at} --delete-extra --yes`)).toMatchObject({ code: 0 });
  expect([await users.verify(), (await run(`compare redis://${source.at}`)).code]).toEqual([clean(5), 0]);
});

it('an export is one snapshot', async () => {
  const { db, run } = await withUsers(0);
  await run(create, linesOf(5_000));
  let isDone = false;
  let note = 0;
  const writing = (async () => {
    for (; !isDone; note++)
      await db.transaction((tx) => Promise.all(['u0', 'u999'].map((id) => tx.table(Users).update(id, { note }))));
  })();
  const notes = (await run('table export app/users')).stdout.match(/"note":\d+/g)!;
  isDone = true;
  await writing;
  expect([notes, note > 2]).toEqual([[notes[0], notes[0]], true]);
});

it('a dry run of a million records stays below 300 MB, and finds a duplicate of the first', async () => {
  const { cwd, run } = await withUsers(0);
  // On Linux, `maxRSS` begins with the size of the parent process.
  const peak = "/VmHWM:.*?([0-9]+)/.exec(require('fs').readFileSync('/proc/self/status'))[1]";
  writeFileSync(join(cwd, 'peak.cjs'), `process.on('exit', () => console.error(${peak}))`);
  const input = `${linesOf(1_000_000)}\n${JSON.stringify({ ...userOf(0), id: 'last' })}`;
  const { stdout, stderr } = await run(`${create} --dry-run --replace`, input, { NODE_OPTIONS: '-r ./peak.cjs' });
  expect(stdout).toContain('1,000,000 added, 1 refused');
  expect(1_024 * Number(/\d+$/.exec(stderr.trim())![0])).toBeLessThan(300e6);
});

it('a batch that was planned early cannot take a unique value of the batch before', async () => {
  const { users, run } = await withUsers(0);
  const late = JSON.stringify({ ...userOf(2_999), id: 'late' });
  expect((await run(create, `${linesOf(3_000)}\n${late}`)).stdout).toContain('3,000 added, 1 refused');
  expect([await users.get('u2998'), await users.verify()]).toEqual([userOf(2_998), clean(3_000)]);
});
