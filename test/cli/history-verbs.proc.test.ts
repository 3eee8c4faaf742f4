/** `distributed history`, `--as-of`, and the history of a table's record. */
import { execFile } from 'node:child_process';
import { tmpdir } from 'node:os';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { complete, hint } from '../../src/cli/shell/completion.js';
import { connect } from '../../src/client/client.js';
import { Users, userOf } from '../client/tables/support.js';
import { newestVersion } from '../redis/server.js';
import { Cluster, hangMs, runProgram, until } from '../support/cluster.js';
import { PseudoTerminal } from './pseudo-terminal.js';

let cluster: Cluster;
let at: string;
let db: ReturnType<typeof connect>;

beforeAll(async () => {
  cluster = await Cluster.start({ size: 1 });
  await newestVersion(cluster.nodes[0]!);
  at = cluster.nodes[0]!.address;
  db = connect(at, { timeoutMs: hangMs });
});
afterAll(async () => {
  await db?.close();
  await cluster?.stop();
});

const has = (text: string) => expect.stringContaining(text);
const run = (line: string, ...args: string[]) =>
  runProgram([...line.split(' '), ...args], { input: '', env: { DISTRIBUTED_AT: at } });

/** The output of a command that must succeed, with its dates replaced. */
async function output(line: string, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await run(line, ...args);
  expect(code, stderr).toBe(0);
  return stdout.replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, 'DATE');
}
const objects = async (line: string) => (await output(`${line} --json`)).match(/.+/g)?.map((one) => JSON.parse(one));

/** Sets or deletes a key, and returns the revision. */
async function set(key: string, value: string | undefined): Promise<number> {
  const result = await (value === undefined ? db.atomic().delete(key) : db.atomic().set(key, value)).commit();
  return result.ok ? result.revision : Number.NaN;
}

function terminal(line: string): PseudoTerminal {
  const opened = new PseudoTerminal(line.split(' '), { DISTRIBUTED_AT: at, DISTRIBUTED_HISTORY: '', NO_COLOR: '1' });
  onTestFinished(() => opened.kill());
  return opened;
}

/** Declares a prefix. After the revision `good`, `a` is changed, `b` deleted and `c` added. */
async function withMistake(prefix: string) {
  await output(`history add ${prefix}`);
  await set(`${prefix}a`, 'good');
  const good = await set(`${prefix}b`, 'kept');
  const a = await set(`${prefix}a`, 'bad');
  const b = await set(`${prefix}b`, undefined);
  return { good, a, b, c: await set(`${prefix}c`, 'new') };
}

describe('a declaration', () => {
  it('says that a wider one covers it, and changes no limit of that one', { tags: ['slow'] }, async () => {
    await output('history add wide/ --keep 7d');
    const covered = has('"wide/part/" is already covered by the history of "wide/"');
    expect(await run('history add wide/part/')).toMatchObject({ code: 0, stderr: covered, stdout: has('for 7d') });
    expect(await run('history add wide/part/ --keep 1d')).toMatchObject({ code: 3, stderr: covered });
    expect(await run('history remove wide/part/ --yes')).toMatchObject({ code: 3, stderr: has('no history') });
    expect(await objects('history list')).toMatchObject([{ keepMs: 7 * 86_400_000 }]);
    await output('history remove wide/ --yes');
  });

  it('is added, listed, shown in the status, and removed only with consent', async () => {
    expect(await run('history list')).toMatchObject({ code: 0, stdout: '', stderr: has('history add PREFIX') });
    expect(await output('status')).not.toContain('history');
    expect(await output('history add d/ --keep 90d --size 2MiB')).toContain('are kept, for 90d, in up to 2.0 MiB');
    await set('d/a', '1');
    expect(await output('history list')).toMatch(/^"d\/" +kept +90d +\d+ B of 2.0 MiB +\d+ +DATE$/m);
    await until('the status has it', hangMs, async () =>
      /^history: \d+ B, back to DATE$/m.test(await output('status')),
    );
    expect(await run('history remove d/')).toMatchObject({ code: 2, stderr: has('pass --yes') });
    expect(await run('history remove d --yes')).toMatchObject({ code: 3, stderr: has('history list') });
    await output('history remove d/ --yes');
    expect(await run('history show d/a')).toMatchObject({ code: 3, stderr: has('history add') });
    expect(await db.get('d/a')).toBe('1');
  });

  it('keeps the limits that a later add omits', async () => {
    await output('history add limits/ --keep 7d --size 3MiB');
    expect(await objects('history add limits/ --keep 1d')).toMatchObject([{ keepMs: 86_400_000, maxBytes: 3 << 20 }]);
    expect(await objects('history add limits/ --size 4MiB')).toMatchObject([{ keepMs: 86_400_000, maxBytes: 4 << 20 }]);
    expect(await objects('history add limits/ --keep forever')).toMatchObject([{ keepMs: 0, maxBytes: 4 << 20 }]);
  });

  it('is trimmed up to a moment, and not by one that is too old or has not come', { tags: ['slow'] }, async () => {
    const { good, a } = await withMistake('t/');
    await output('history trim t/ --before 30d');
    expect(await run(`history trim t/ --before ${a}`)).toMatchObject({
      code: 2,
      stderr: expect.stringMatching(`up to revision ${a} \\(\\d{4}-.*Z\\); .*pass --yes`),
    });
    expect(await run('history trim t/ --before 9999-01-01T00:00Z --yes')).toMatchObject({
      code: 2,
      stderr: has('future'),
    });
    expect(await run('history trim t/ --before 1900000000 --yes')).toMatchObject({ code: 3 });
    expect(await output(`get t/a --as-of ${good}`)).toBe('good');
    expect(await objects(`history trim t/ --before ${a} --yes`)).toMatchObject([{ floor: a }]);
    expect(await run(`get t/a --as-of ${good}`)).toMatchObject({ code: 3, stdout: '' });
  });

  it('covers a whole database with --all', async () => {
    const [{ floor }] = (await objects('history add --all --db 2'))!;
    await output('set any 1 --db 2');
    expect(await objects('history list --db 2')).toMatchObject([{ database: 2, prefix: '' }]);
    expect(await run(`history revert --all ${floor} --db 2 --yes`)).toMatchObject({ code: 0, stderr: has('--db 2') });
    expect(await run('get any --db 2')).toMatchObject({ code: 1 });
  });
});

it.each([
  ['history add', 'takes <prefix>|--all'],
  ['history add a/ --all', 'takes <prefix>|--all'],
  ['history add a*', 'without a star'],
  ['history add a/ --keep 3m', 'minutes or months'],
  ['history revert  5 --yes', 'the prefix is empty'],
  ['history revert a/ 2h ago', 'takes <prefix>|--all <when>'],
  ['history diff a/ 14:04', 'no time zone'],
  ['history trim a/ --before 3m', 'minutes or months'],
  ['get a --as-of yesterday', 'a revision, a date'],
])('%s is a usage error', async (line, reason) => {
  expect(await run(line)).toMatchObject({ code: 2, stderr: has(reason) });
});

describe('reading', () => {
  it('shows the versions of a key, and escapes what is not plain text', async () => {
    await set('s/k', 'first');
    const [{ floor }] = (await objects('history add s/'))!;
    expect(await run('history show s/k')).toMatchObject({ code: 1, stderr: has('has not changed') });
    const revision = await set('s/k', '\x1b[2J\n');
    const deleted = await set('s/k', undefined);
    await db.hset('s/k', { a: '1' });
    const [{ revision: hashed }] = (await objects('history show s/k'))!;
    expect((await output('history show s/k')).split('\n')).toEqual([
      `${hashed}\tDATE\tdefault\tset\t(hash, not kept)`,
      `${deleted}\tDATE\tdefault\tdelete`,
      `${revision}\tDATE\tdefault\tset\t"\\u001b[2J\\n"`,
      `${floor}\t-\t-\tinitial\tfirst`,
      '',
    ]);
    const common = { key: 's/k', date: expect.any(Number), author: 'default' };
    expect(await objects('history show s/k --limit 2')).toEqual([
      { ...common, revision: hashed, type: 'set', valueType: 'hash', previous: null },
      { ...common, revision: deleted, type: 'delete', value: null, previous: '\x1b[2J\n' },
    ]);
    expect(await run(`get s/k --as-of ${hashed}`)).toMatchObject({ code: 3, stderr: has('was a hash') });
    expect(await output(`list s/ --as-of ${hashed}`)).toBe('s/k\n');
    expect(await output(`list s/ --values --as-of ${hashed}`)).toBe('');
  });

  it('compares moments, and gets and lists keys as they were', async () => {
    const { good, a, b, c } = await withMistake('r/');
    expect(await output(`history diff r/ ${good}`)).toBe(
      `changed\tr/a\t${a}\tDATE\tdefault\n- good\n+ bad\n` +
        `deleted\tr/b\t${b}\tDATE\tdefault\n- kept\n` +
        `added\tr/c\t${c}\tDATE\tdefault\n+ new\n`,
    );
    expect(await objects(`history diff r/ ${good} ${a}`)).toMatchObject([{ key: 'r/a', previous: 'good' }]);
    expect(await run(`history diff r/ ${a} ${good}`)).toMatchObject({ code: 2, stderr: has('earlier') });
    expect(await objects(`get r/b --as-of ${good}`)).toEqual([{ key: 'r/b', value: 'kept', revision: good }]);
    expect(await run(`get r/c --as-of ${good}`)).toMatchObject({ code: 1, stdout: '' });
    expect(await output(`list r/ --values --as-of ${good}`)).toBe('r/a\tgood\nr/b\tkept\n');
    expect(await output(`list r/ --limit 1 --as-of ${good}`)).toBe('r/a\n');
    expect(await output('list r/ --as-of', '0s ago')).toBe('r/a\nr/c\n');
    expect(await run('history diff r/', '2h ago')).toMatchObject({ code: 3, stdout: '' });
  });

  it("shows the versions of a table's record, which a revert restores with its indexes", {
    tags: ['slow'],
  }, async () => {
    await output('history add app/');
    const users = db.table(Users);
    await users.insert(userOf(1));
    const [{ revision }] = (await objects('table history app/users u1'))!;
    await users.delete('u1');
    expect(await output('table history app/users u1')).toMatch(/\tdelete\n.*\tset\t\{.*"u1".*\}\n$/);
    await output(`history revert app/ ${revision} --yes`);
    expect(await users.getBy('email', { email: userOf(1).email! })).toMatchObject({ id: 'u1' });
  });
});

describe('revert', () => {
  const state = (prefix: string) => output(`list ${prefix} --values`);
  const commandIn = (text: string) => /history revert .*/.exec(text)![0];

  it('prints its plan and, without a terminal, the command that applies exactly that', async () => {
    const { good } = await withMistake('p/');
    const plan = await run(`history revert p/ ${good}`);
    expect(plan).toMatchObject({ code: 2, stderr: has('restore 2 keys and delete 1') });
    expect(plan.stdout.replace(/\t\d.*/g, '')).toBe('set\tp/a\n- bad\n+ good\nset\tp/b\n+ kept\ndelete\tp/c\n- new\n');
    expect(plan.stderr).toContain(`main.js history revert --at ${at} p/ ${good} --yes --if-unchanged `);
    await set('p/d', 'unseen');
    expect(await run(commandIn(plan.stderr))).toMatchObject({ code: 1, stderr: has('has changed since') });
    const mistaken = await state('p/');
    const done = await run(commandIn((await run(`history revert p/ ${good}`)).stderr));
    expect(done).toMatchObject({ code: 0, stdout: has('reverted 4 keys') });
    expect(await state('p/')).toBe('p/a\tgood\np/b\tkept\n');
    expect((await objects(`${commandIn(done.stderr)} --yes`))!.at(-1)).toEqual({ reverted: 4 });
    expect(await state('p/')).toBe(mistaken);
  });

  it('asks on a terminal, and fails if a key changes while it waits for the answer', async () => {
    const { good } = await withMistake('q/');
    async function answer(text: string, meanwhile?: () => Promise<unknown>) {
      const asking = terminal(`history revert q/ ${good}`);
      await asking.shows('? [y/N]');
      expect(asking.screen.replaceAll('\n', '')).toContain(`Restore 2 keys and delete 1, back to revision ${good} (20`);
      await meanwhile?.();
      asking.type(`${text}\n`);
      return [await asking.exited, await db.get('q/a')];
    }
    expect(await answer('')).toEqual([1, 'bad']);
    expect(await answer('y', () => set('q/a', 'newer'))).toEqual([1, 'newer']);
    expect(await answer('y', () => set('elsewhere', '1'))).toEqual([0, 'good']);
  });

  it('changes nothing if old contents are not kept, and asks nothing if nothing has changed', async () => {
    await output('history add h/');
    await db.hset('h/hash', { a: '1' });
    const before = await set('h/a', '1');
    expect(await output(`history revert h/ ${before}`)).toContain('reverted 0 keys');
    await db.delete('h/hash');
    await set('h/a', '2');
    const refused = await run(`history revert h/ ${before} --yes`);
    expect(refused).toMatchObject({ code: 3, stdout: has('refuse\th/hash'), stderr: has('"h/hash" was a coll') });
    expect(await db.get('h/a')).toBe('2');
    expect(await output(`${commandIn(refused.stderr)} --yes`)).toMatch(/reverted 1 key .* left 1 alone/);
  });
});

describe('a revert on the worst day', () => {
  it('takes one key with --key, and refuses a pattern', async () => {
    await output('history add cfg/');
    await set('cfg/db', 'old');
    const good = await set('cfg/db_password', 'old');
    for (const key of ['cfg/db', 'cfg/db_password']) await set(key, 'new');
    expect(await run(`history revert cfg/* ${good} --yes`)).toMatchObject({ code: 2, stderr: has('ordinary char') });
    expect(await run(`history revert cfg/db ${good}`)).toMatchObject({ code: 2, stderr: has('pass --key') });
    expect(await run(`history revert --key cfg/db ${good} --yes`)).toMatchObject({ code: 0, stderr: has(' --key ') });
    expect([await db.get('cfg/db'), await db.get('cfg/db_password')]).toEqual(['old', 'new']);
  });

  it('shows TTLs, and does not run a plan in which one has ended', async () => {
    await output('history add ttl/');
    await db.set('ttl/flag', 'on', { ttlMs: 3_600_000 });
    const good = await set('ttl/other', '1');
    await set('ttl/flag', 'off');
    const { stdout, stderr } = await run(`history revert ttl/ ${good}`);
    expect(stdout).toMatch(/- off\n\+ on\t\(TTL 3\d{3}s\)/);
    // A plan of another hour has another verdict.
    const other = /history revert .*/.exec(stderr)![0].replace(/(?<=@)\d+/, (time) => `${Number(time) + 3_600_000}`);
    expect(await run(other)).toMatchObject({ code: 1, stdout: has('had a TTL that has ended') });
  });

  it('says beforehand that its undo would not fit, and prints none', async () => {
    const [{ floor }] = (await objects('history add small/ --size 1MiB'))!;
    for (const key of ['small/a', 'small/b']) await set(key, 'x'.repeat(600_000));
    const { code, stderr } = await run(`history revert small/ ${floor} --yes`);
    expect([code, stderr]).toEqual([0, expect.stringMatching(/^[^\n]*cannot be undone[^\n]*\n$/)]);
  });

  it('prints an undo that a shell runs as it is, with the flags that reach the cluster', async () => {
    const prefix = "odd/\t'$x distributed history list ";
    const flags = ['--db', '3', '--data-dir', cluster.directory];
    const [{ floor }] = (await objects('history add odd/ --db 3'))!;
    await output('set', `${prefix}a`, '1', ...flags);
    const { stderr } = await runProgram(['history', 'revert', prefix, `${floor}`, '--yes', ...flags]);
    const undo = /to undo this: (.*)/.exec(stderr)![1]!;
    expect(undo).toContain('--data-dir');
    await promisify(execFile)('bash', ['-c', undo.replace('history revert', '$& --yes')], { cwd: tmpdir() });
    expect(await output('get', `${prefix}a`, ...flags)).toBe('1');
  });

  it("decides what is future by the cluster's clock", async () => {
    await withMistake('f/');
    expect(await run('history diff f/ 9999-01-01T00:00Z')).toMatchObject({ code: 2, stderr: has('in the future') });
    const [{ date }] = (await objects('history show f/c'))!;
    const slowClock = `--import=data:text/javascript,Date.now=(now=>()=>now()-36e5)(Date.now)`;
    const env = { DISTRIBUTED_AT: at, NODE_OPTIONS: slowClock };
    const asOf = ['get', 'f/c', '--as-of', new Date(date).toISOString()];
    expect(await runProgram(asOf, { env })).toMatchObject({ code: 0, stdout: 'new' });
  });
});

it('log and diff read all histories, and show suggests the log for a prefix', async () => {
  for (const prefix of ['one/', 'two/']) await output(`history add ${prefix} --db 4`);
  const [, { floor }] = (await objects('history list --db 4'))!;
  for (const line of ['set two/a 1', 'set one/a 2', 'del two/a']) await output(`${line} --db 4`);
  expect((await output(`history log --db 4 --since ${floor}`)).replace(/^\d+\t/gm, '')).toBe(
    'DATE\tdefault\tset\ttwo/a\t1\nDATE\tdefault\tset\tone/a\t2\nDATE\tdefault\tdelete\ttwo/a\n',
  );
  expect(await objects('history log two/ --db 4 --author default')).toMatchObject([{ value: '1' }, { previous: '1' }]);
  expect(await output('history log --db 4 --author nobody')).toBe('');
  expect(await run('history log --db 4 --since 30d')).toMatchObject({ code: 0, stderr: has('begins later') });
  expect(await objects(`history diff --all ${floor} --db 4`)).toMatchObject([{ key: 'one/a' }]);
  expect(await run('history show one/ --db 4')).toMatchObject({ code: 1, stderr: has('history log --db 4 one/') });
});

it('a history of all keys has exceptions and a kind, and a secret is erased although the clock of the CLI is behind', async () => {
  await output('history add --all --db 5');
  onTestFinished(async () => void (await output('history remove --all --db 5 --yes')));
  for (const key of ['pw', 'pw_hint', 'secrets/pw'])
    for (const value of ['hunter2', 'new']) await output(`set ${key} ${value} --db 5`);
  expect(await output('history add --all --db 5 --keep forever --except secrets/')).toMatch(
    /except "secrets\/".* are kept, for ever/,
  );
  const behind = `--import=${new URL(`../support/shifted-clock.mjs?ms=${Date.now() - 3_600_000}`, import.meta.url)}`;
  for (const key of ['pw', 'secrets/pw']) {
    const trim = ['history', 'trim', '--key', key, '--before', '0s ago', '--db', '5', '--yes'];
    const env = { DISTRIBUTED_AT: at, NODE_OPTIONS: behind };
    expect(await runProgram(trim, { env })).toMatchObject({ code: 0, stdout: has('erased the old values of the key') });
  }
  expect(await output('history show pw --db 5')).toMatch(/\tset\tnew\n.*\tset\t\(erased\)\n$/);
  expect(await output('history show pw_hint --db 5')).toContain('hunter2');
  expect((await run('history revert --all now --db 5')).stderr).toContain('the keys under "secrets/" are not reverted');
  expect(await objects('history add --all --db 5 --window')).toMatchObject([{ kind: 'window', except: ['secrets/'] }]);
});

it('the prompt completes and hints the forms of HISTORY', () => {
  expect(complete('history ')[1]).toMatchObject({ choices: { length: 15 } });
  expect(complete('history di')[1]).toMatchObject({ choices: ['diff '] });
  expect(complete('HISTORY KEY K')).toEqual(['K', 'key']);
  expect(complete('HISTORY DIFF a b 5 U')[1]).toMatchObject({ choices: ['UNTIL '] });
  expect(complete('REVERT a b 5 I')[1]).toMatchObject({ choices: ['IFUNCHANGED '] });
  expect(hint('history diff a ')).toBe('when [when]');
  expect(hint('history changes a ')).toBe('to revision [KEY last] [LIMIT n]');
});

it('the prompt explains and tabulates HISTORY, and runs REVERT', async () => {
  const { good } = await withMistake('prompt/');
  const prompt = terminal('cli');
  await prompt.shows('>');
  prompt.type(`HELP REVERT\nHELP history\nHISTORY KEY prompt/a\nREVERT prompt/ prompt0 ${good}\n`);
  await prompt.shows('(integer) 3\n>');
  expect(prompt.screen).toMatch(
    /IFUNCHANGED.*HISTORY DATE key unix-ms.*\d\d:\d\d:\d\d\.\d{3} +default +set +bad +good/s,
  );
});
