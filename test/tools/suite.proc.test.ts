/** What `.ci/full` and `.ci/search` exit with, resume and publish, with small scripts as their stages. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect, it, onTestFinished } from 'vitest';
import { hangMs, removeDirectory, temporaryDirectory, until } from '../support/cluster.js';
import { root } from '../support/sources.js';

const page = 'docs/how-it-is-tested.md';
const oldPage = 'top\n<!-- full -->\nold run\n<!-- /full -->\n<!-- search -->\nold search\n<!-- /search -->\nend\n';
const moduleUrl = (name: string) => pathToFileURL(join(root, 'tools/ci', name)).href;

const files = {
  [page]: oldPage,
  '.gitignore': '.ci/results\nscratch\n',
  'package.json': '{ "version": "1.2.3" }',
  'tools/mutants.json': JSON.stringify([
    { name: 'stale', checkers: ['stale read'] },
    { name: 'other', checkers: ['queues'] },
  ]),
  'tools/faults.json': JSON.stringify([{ name: 'cut', test: 'test/outages/partitions.load.test.ts' }]),
  'scratch/ran': '',
};

/** A stage notes its name, and then runs `script`. Its report's file is `$2`. */
const stage = (name: string, script = 'true', report?: string) => ({
  name,
  command: ['sh', '-c', `echo ${name} >> scratch/ran; ${script}`, name],
  report,
});
const reporting = (name: string, report: string, json: unknown) =>
  stage(name, `echo '${JSON.stringify(json)}' > $2`, report);
const bugs = (name: string, verdicts: Record<string, boolean>) =>
  reporting(
    name,
    'bugs',
    Object.entries(verdicts).map(([name, isCaught]) => ({ name, isCaught })),
  );

function setUp() {
  const cwd = temporaryDirectory();
  onTestFinished(() => removeDirectory(cwd));
  const read = (path: string) => readFileSync(join(cwd, path), 'utf8');
  const write = (path: string, text = '') => {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), text);
  };
  for (const [path, text] of Object.entries(files)) write(path, text);
  const commit = (prelude: string) =>
    execFileSync('sh', ['-c', `${prelude} && git -c user.name=a -c user.email=a@example.com commit -qm a`], { cwd });
  commit('git init -q && git add .');

  function start(
    stages: readonly object[],
    { name = 'full', args = [] as string[], preparation = [] as object[] } = {},
  ) {
    write('scratch/ran');
    const program = `import { runSuite } from '${moduleUrl('suite.mjs')}';
      const stagesOf = (seed) => ${JSON.stringify(stages)}.map((stage) => ({ ...stage, env: { FRESH: seed } }));
      const suite = { name: '${name}', preparation: ${JSON.stringify(preparation)}, stagesOf };
      process.exitCode = await runSuite(suite, ${JSON.stringify(args)});`;
    const env = { ...process.env, CASES: '1' };
    const child = spawn(process.execPath, ['--input-type=module', '-e', program], { cwd, env });
    const ended = Promise.all([once(child, 'exit'), child.stdout.toArray()]).then(([[code], output]) => ({
      code: code as number | null,
      output: output.join(''),
      ran: read('scratch/ran').trim().replaceAll('\n', ' '),
      page: read(page),
    }));
    return { child, ended };
  }
  const run = (...args: Parameters<typeof start>) => start(...args).ended;
  return { cwd, read, write, commit, start, run };
}

it('a run that passes replaces its section of the page, and the next run begins afresh', async () => {
  const { run } = setUp();
  const stages = [
    reporting('seeds', 'result', { seeds: 1_240, hours: 4.26, failures: [] }),
    bugs('mutants', { stale: true, other: true }),
    bugs('faults', { cut: true }),
  ];
  const { code, page } = await run(stages);
  expect(code).toBe(0);
  expect(page).toMatch(/^top\n<!-- full -->\nVersion 1\.2\.3 passed on [\d-]+\.\n\n[\s\S]*\nold search\n.*\nend\n$/);
  for (const part of ['| 1,240 seeds in 4.3 simulated hours |', '| planted bugs caught | 3 of 3 |', 'Node.js'])
    expect(page).toContain(part);
  expect(page).toMatch(/^\| reads are linearizable.* \| 2 of 2 \| `npm run sim .*` \|$/m);
  expect(page).not.toContain('old run');
  expect(await run(stages)).toMatchObject({ code: 0, ran: 'seeds mutants faults' });
});

it.each([
  ['exits with an error', stage('a', 'exit 3'), 'a: exited with 3'],
  ['writes no report', stage('a', 'true', 'result'), 'a: no result'],
  ['reports a failed seed', reporting('a', 'result', { seeds: 1, hours: 1, failures: ['seed 7'] }), 'a: seed 7'],
  ['tries no bug', bugs('faults', {}), 'faults: no bug was tried'],
  ['misses a bug', bugs('mutants', { stale: false, other: true }), 'mutants: not caught: stale'],
  ['hangs', { ...stage('a', 'sleep 600'), timeout: '0.2s' }, 'a: exited with 124'],
])('if a stage %s, the run goes on, exits with 1, and publishes the failure', async (_, failing, failure) => {
  const { code, ran, page } = await setUp().run([failing, stage('last')]);
  expect([code, ran.endsWith('last')]).toEqual([1, true]);
  expect(page).toContain('Version 1.2.3 **failed**');
  expect(page).toContain(`- Failed: \`${failure}`);
  expect(page).toMatch(/^\| reads are linearizable.* \| 0 of 2 \|/m);
});

it.each([
  'SIGTERM',
  'SIGKILL',
] as const)('a run that gets %s leaves the page alone, and then resumes', async (signal) => {
  const { cwd, read, write, start, run } = setUp();
  // The stage ends without an error, so only the signal makes the run unfinished.
  const waiting = 'trap "exit 0" TERM; touch scratch/waits; until [ -e scratch/go ]; do sleep 0.1; done';
  const stages = [stage('a'), stage('b', waiting), stage('c')].map((one) => ({ ...one, queues: ['processes'] }));
  const { child, ended } = start(stages);
  await until('the second stage runs', hangMs, () => existsSync(join(cwd, 'scratch/waits')));
  child.kill(signal);
  await once(child, 'exit');
  write('scratch/go');
  expect(await ended).toMatchObject({ code: signal === 'SIGTERM' ? 1 : null, ran: 'a b', page: oldPage });
  expect(await run(stages)).toMatchObject({ code: 0, ran: 'b c' });
  expect(read(page)).toContain('1.2.3 passed on');
});

it('a queue does not wait for the other one, and a stage without a queue runs after both', async () => {
  const { code, ran, page } = await setUp().run([
    stage('alone'),
    { ...stage('waits', 'until grep -q shared scratch/ran; do sleep 0.1; done'), queues: ['processes'] },
    { ...stage('follows'), queues: ['processes'] },
    { ...stage('computes', 'until grep -q waits scratch/ran; do sleep 0.1; done'), queues: ['computation'] },
    { ...stage('shared'), queues: ['processes', 'computation'] },
  ]);
  expect([code, ran.split(' ').slice(2)]).toEqual([0, ['shared', 'follows', 'alone']]);
  expect(page).toMatch(/^\| minutes of each stage \| alone \d+\.\d, waits \d/m);
});

it('a failed stage is repeated with the same seed, and the page keeps its failure', async () => {
  const { read, write, run } = setUp();
  const stages = [stage('a'), stage('b', 'echo $FRESH >> scratch/seeds; test -e scratch/go')];
  expect(await run(stages, { name: 'search' })).toMatchObject({ code: 1, page: expect.stringContaining('**failed**') });
  write('scratch/go');
  const { ran, page } = await run(stages, { name: 'search' });
  expect(ran).toBe('b');
  expect(page).toMatch(
    /old run\n[\s\S]*only when failed stages were repeated[\s\S]*earlier attempt: `b: exited with 1`/,
  );
  await run(stages, { name: 'search' });
  const [first, repeated, next] = read('scratch/seeds').split('\n');
  expect([repeated === first, next === first]).toEqual([true, false]);
});

it('after a change of the product, every stage runs again, and the page says that it is not committed', async () => {
  const { write, run } = setUp();
  const stages = [stage('a'), stage('b')];
  expect(await run(stages, { args: ['a'] })).toMatchObject({ code: 0, ran: 'a', page: oldPage });
  write('src/a.ts', 'new');
  expect(await run(stages)).toMatchObject({ ran: 'a b', page: expect.stringContaining('with uncommitted changes') });
});

const seeded = [stage('a'), stage('b', 'echo $FRESH >> scratch/seeds; test -e scratch/go')];
const sameSeedTwice = /^(\d+\n)\1$/;

it.each([
  ['README.md', 'b', /1\.2\.3 \*\*passed only when.*earlier attempt: `b: exited with 1`\n<!--/s],
  ['test/a.ts', 'b', /passed only when.*Tests or tools changed .* not repeated: a\./s],
  ['src/a.ts', 'a b', / passed on .*Failed before the product changed: `b: exited with 1`\n<!--/s],
])('a failing seed survives an edit of %s, also in another clone', async (path, ran, verdict) => {
  const { cwd, read, write, run } = setUp();
  await run(seeded, { name: 'search' });
  rmSync(join(cwd, '.ci/results'), { recursive: true });
  write(path, '\n');
  write('scratch/go');
  expect(await run(seeded, { name: 'search' })).toMatchObject({ code: 0, ran, page: expect.stringMatching(verdict) });
  expect(read('scratch/seeds')).toMatch(sameSeedTwice);
});

it('a failure and its seed survive an edit during its stage', async () => {
  const { read, write, run } = setUp();
  await run([stage('b', 'echo $FRESH >> scratch/seeds; touch new; false')]);
  write('scratch/go');
  expect((await run(seeded)).page).toContain('earlier attempt: `b: exited with 1`');
  expect(read('scratch/seeds')).toMatch(sameSeedTwice);
});

it('a pass is repeated on another version of Node.js, and after a change of uncommitted checks', async () => {
  const { read, write, run } = setUp();
  write('test/a.ts', 'weak');
  await run(seeded);
  write('test/a.ts', 'strict');
  expect((await run(seeded)).ran).toBe('a b');
  write('.ci/results/full.json', read('.ci/results/full.json').replaceAll(`"${process.versions.node}"`, '"2.0.0"'));
  expect((await run(seeded)).ran).toBe('a b');
});

it('a run resumes from committed results, and the page names both machines', async () => {
  const { read, write, commit, run } = setUp();
  const stages = [stage('a'), stage('b')];
  await run(stages, { args: ['a'] });
  write('.ci/results/full.json', read('.ci/results/full.json').replace(/"machine": ".*"/, '"machine": "another"'));
  commit('git add --force .ci/results');
  const { code, ran, page } = await run(stages);
  expect([code, ran]).toEqual([0, 'b']);
  expect(page).toMatch(/Version 1\.2\.3 passed on [\d-]+\.\n\n\| the run.*\| machine \| another; \w+, \d+ cores/s);
});

it('the page names the Node.js of a search and its unjudged scenarios, and keeps the figures of an older record', async () => {
  const { write, run } = setUp();
  await run([bugs('faults', { cut: true })]);
  write('tools/faults.json', '[]');
  const { page } = await run([reporting('a', 'result', { failures: [], unjudged: ['locks'] })], { name: 'search' });
  expect(page).toMatch(new RegExp(`1 of 3.*<!-- search.*Node.js ${process.versions.node}.*coverage: locks`, 's'));
});

it('a run whose files change is unfinished, and keeps no result from after the change', async () => {
  const { cwd, run } = setUp();
  const { code, output, ran, page } = await run([stage('a'), stage('b', 'touch new'), stage('c')]);
  expect({ code, ran, page }).toEqual({ code: 1, ran: 'a b', page: oldPage });
  expect(output).toContain('unfinished: files have changed during the run');
  rmSync(join(cwd, 'new'));
  expect(await run([stage('a'), stage('b'), stage('c')])).toMatchObject({ code: 0, ran: 'b c' });
});

it.each([
  ['a failed preparation', { preparation: [stage('build', 'false')] }, 1, 'build'],
  ['a selected stage that fails', { args: ['b'] }, 1, 'b'],
  ['an unknown stage', { args: ['c'] }, 2, ''],
])('%s leaves the page alone', async (_, options, code, ran) => {
  expect(await setUp().run([stage('a'), stage('b', 'false')], options)).toMatchObject({ code, ran, page: oldPage });
});

it('a variable that shrinks tests does not reach the stages', async () => {
  expect(await setUp().run([stage('a', 'test -z "$CASES"')])).toMatchObject({ code: 0, ran: 'a' });
});

it('a failed test fails the run, and the page has its name but not its assertion', async () => {
  const { write, run } = setUp();
  write('scratch/a.test.js', "it('adds', () => expect(1 + 1).toBe(3));");
  const command = ['node', join(root, 'node_modules/vitest/vitest.mjs'), 'run', '--globals', '--root', 'scratch'];
  const { code, page } = await run([{ name: 'tests', command, report: 'tests' }]);
  expect([code, page.includes('1.2.3 **failed**')]).toEqual([1, true]);
  expect(page.match(/^- .*/gm)).toEqual(['- Failed: `tests: scratch/a.test.js: adds (failed)`']);
});

it('a run that only misses a timing target passes, and the page has its figures', async () => {
  const missed = [{ what: 'slow, ms', target: 5, first: 8, median: 7.12345, baseline: 6 }];
  const { code, page } = await setUp().run([reporting('timings', 'result', { missed, failures: [] })]);
  expect(code).toBe(0);
  expect(page).toMatch(/1\.2\.3 passed on [\d-]+, and missed 1 of its timing targets\./);
  expect(page).toContain('\n| slow, ms | 5 | 8 | 7.123 | 6 |\n');
});

it('a benchmark that is much slower than the baseline fails the run', { tags: ['slow'] }, async () => {
  const { cwd, write, run } = setUp();
  const source = `import { packageDirectory, report } from '${join(root, 'test/timings/measure.ts')}';
    const { RELEASE } = await import(packageDirectory + '/dist/protocol/release.js');
    it('slow (1)', () => { report('slow, ms', RELEASE === '0.9.0' ? 5 : 7, 5); report('quick, ms', 1, 5); });
    it('broken', () => report('nothing, ms', NaN, 5));`;
  write('scratch/a.test.js', source);
  write('scratch/config.mjs', `export default { test: { globals: true, root: '${cwd}/scratch' } };`);
  const script = `cd '${root}' && node tools/timings.mjs --config '${cwd}/scratch/config.mjs' "$@" 2>&1`;
  const { code, page } = await run([stage('timings', script, 'result')]);
  expect([code, page.includes('1.2.3 **failed**')]).toEqual([1, true]);
  expect(page.match(/^(- |\| \w+, ms).*/gm)).toEqual([
    '- Failed: `timings: broken: ended with an error`',
    '- Failed: `timings: slow, ms: misses its target, and is 40 % worse than 0.9`',
    '| slow, ms | 5 | 7 | 7 | 5 |',
  ]);
});
