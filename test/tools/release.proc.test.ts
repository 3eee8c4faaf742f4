/** `npm run release` and `npm run tarball`, in a small repository whose stages are shell scripts. */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { RELEASE } from '../../src/shared/protocol/release.js';
import { hangMs, removeDirectory, temporaryDirectory, until } from '../support/cluster.js';
import { read, root } from '../support/sources.js';

const others = ['package-lock.json', 'src/shared/protocol/release.ts', 'deploy/helm/Chart.yaml', 'CHANGELOG.md'];
const commit = 'git -c user.name=test -c user.email=test@localhost commit --no-gpg-sign --allow-empty -qm files';

interface Stages {
  readonly preparation?: readonly object[];
  readonly lanes?: readonly (readonly object[])[];
}

/** The script finds the directory of the packages in `$FILES`, and its report's file in `$2`. */
const stage = (name: string, script = 'true', report?: string) => ({
  name,
  command: ['sh', '-c', script, name],
  report,
});
const waitFor = (file: string) => `until [ -e ${file} ]; do sleep 0.1; done`;
const pack = stage('tarball', 'mkdir $FILES; touch $FILES/a.tgz');

function repository({ preparation = [pack], lanes = [] }: Stages = {}, outdated?: string): string {
  const cwd = temporaryDirectory();
  onTestFinished(() => removeDirectory(cwd));
  for (const path of ['package.json', '.gitignore', ...others]) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), path === outdated ? read(path).replace(RELEASE, '0.0.1') : read(path));
  }
  for (const path of ['tools/release.mjs', 'tools/ci']) cpSync(join(root, path), join(cwd, path), { recursive: true });
  writeFileSync(
    join(cwd, 'tools/ci/stages.mjs'),
    `export function releaseCheck({ files }) {
      process.env.FILES = files;
      return ${JSON.stringify([...preparation.map((one) => [[one]]), lanes])};
    }`,
  );
  execFileSync('sh', ['-c', `git init -q && git add . && ${commit}`], { cwd, stdio: 'ignore' });
  return cwd;
}

const release = (cwd: string, ...args: string[]) =>
  spawnSync(process.execPath, ['tools/release.mjs', ...args], {
    cwd,
    encoding: 'utf8',
    env: { ...process.env, TEST_SIZE: 'large' },
    timeout: hangMs,
  });

/** Starts the check, and resolves when it has printed `text`. */
async function startUntil(cwd: string, text: string) {
  const child = spawn(process.execPath, ['tools/release.mjs'], { cwd });
  onTestFinished(() => void child.kill());
  const ended = once(child, 'close');
  let output = '';
  child.stdout.on('data', (chunk) => (output += chunk));
  await until(text, hangMs, () => output.includes(text));
  return { child, ended: ended.then(([status]) => ({ status, output })) };
}

const isPacked = (cwd: string) => existsSync(join(cwd, 'release'));

it('release refuses a working tree with uncommitted changes', () => {
  const cwd = repository();
  writeFileSync(join(cwd, 'new.ts'), '');
  const stderr = 'release: the tree has changes; commit or remove them:\n?? new.ts\n';
  expect(release(cwd)).toMatchObject({ status: 1, stderr });
});

it.each([...others, 'the tag'])('release refuses a mismatched version in %s', (where) => {
  const stderr = `release: package.json has ${RELEASE}, but ${where} has 0.0.1; make them equal\n`;
  const tag = where === 'the tag' ? 'v0.0.1' : `v${RELEASE}`;
  expect(release(repository({}, where), '--tag', tag)).toMatchObject({ status: 1, stderr });
});

it('release refuses a seed that is not a whole number', () => {
  expect(release(repository(), '--seed', '1e3')).toMatchObject({ status: 1, stderr: expect.stringContaining("'1e3'") });
});

it('release runs its lanes side by side, keeps their output, and packs with a summary in the notes', () => {
  const seeds = `touch b.log; echo '{ "seeds": 1240, "hours": 4.26, "failures": [] }' > $2`;
  const first = stage('first', `${waitFor('b.log')}; echo "size: $TEST_SIZE"; echo noise >&2`);
  const cwd = repository({ lanes: [[first], [stage('seeds', seeds, 'result')]] });
  expect(release(cwd, '--seed', '77')).toMatchObject({ status: 0, stdout: expect.not.stringContaining('noise') });
  expect(readFileSync(join(cwd, '.ci/logs/release/first.log'), 'utf8')).toBe('size: \nnoise\n');
  expect(readdirSync(join(cwd, 'release'))).toEqual(['NOTES.md', 'a.tgz']);
  const notes = readFileSync(join(cwd, 'release/NOTES.md'), 'utf8');
  expect(notes).toContain(
    `Commit ${execFileSync('git', ['rev-parse', 'HEAD'], { cwd, encoding: 'utf8' }).trim()} passed`,
  );
  expect(notes).toMatch(/first seed was 77\.[\s\S]*\| seeds \| [\d.]+ \| 1,240 seeds passed, in 4\.3 simulated hours/);
});

it.each([0, 1])('release goes on after a failure in lane %i, and leaves no package, not even an old one', (lane) => {
  const lanes = [0, 1].map((i) => [stage(`a${i}`, i === lane ? 'exit 3' : 'true'), stage(`b${i}`)]);
  const cwd = repository({ lanes });
  mkdirSync(join(cwd, 'release'));
  const { status, stdout } = release(cwd);
  for (const name of ['b0', 'b1']) expect(stdout).toContain(`${name}: passed`);
  expect(stdout).toContain(`a${lane}: exited with 3\n\n0 passed, 1 failed\n`);
  expect([status, isPacked(cwd)]).toEqual([1, false]);
});

it('release starts no lane after a failed preparation', () => {
  const cwd = repository({ preparation: [stage('build', 'false'), pack], lanes: [[stage('a')]] });
  expect(release(cwd)).toMatchObject({ status: 1, stdout: expect.stringContaining('not run: tarball, a\n') });
});

it('release --bail ends both lanes at the first failed stage', () => {
  const failing = stage('a', `${waitFor('b.log')}; false`);
  const lanes = [
    [failing, stage('c')],
    [stage('b', `touch b.log; ${waitFor('never')}`), stage('d')],
  ];
  const { status, stdout } = release(repository({ lanes }), '--bail');
  expect(stdout).toContain('b: interrupted by the failure of a\nnot run: c, d\n');
  expect(status).toBe(1);
});

it('release prints a failed test while its stage still runs', async () => {
  const tests = temporaryDirectory();
  onTestFinished(() => removeDirectory(tests));
  writeFileSync(join(tests, 'a.test.js'), 'throw new Error("broken file")');
  writeFileSync(
    join(tests, 'b.test.js'),
    `import { existsSync } from 'node:fs';
    it('adds', () => expect(1 + 1).toBe(3));
    it('waits', () => vi.waitUntil(() => existsSync('${tests}/seen'), ${hangMs}), ${hangMs});`,
  );
  const command = ['node', join(root, 'node_modules/vitest/vitest.mjs'), 'run', '--globals', '--root', tests];
  const cwd = repository({ lanes: [[{ name: 'tests', command, report: 'tests' }]] });
  const { ended } = await startUntil(cwd, 'b.test.js: adds: expected 2 to be 3');
  writeFileSync(join(tests, 'seen'), '');
  const { status, output } = await ended;
  expect(output).toMatch(/tests: FAILED: \S*a\.test\.js: outside its tests: broken file[\s\S]*\n1 passed, 2 failed\n$/);
  expect([status, isPacked(cwd)]).toEqual([1, false]);
});

it('an interrupted release packs nothing, even if its stage exits with 0', async () => {
  const cwd = repository({ lanes: [[stage('a', `trap 'exit 0' TERM; echo 'FAILED: ready'; ${waitFor('never')}`)]] });
  const { child, ended } = await startUntil(cwd, 'a: FAILED: ready');
  child.kill('SIGINT');
  expect(await ended).toEqual({ status: 1, output: expect.stringContaining('a: interrupted by SIGINT') });
  expect(isPacked(cwd)).toBe(false);
});

it('release --resume keeps the seed and the packed files of the interrupted check, and refuses other flags', async () => {
  const waiting = stage('b', `[ -e once.log ] && exit; touch once.log; ${waitFor('never')}`);
  const cwd = repository({ lanes: [[stage('a', 'echo a >> ran.log'), waiting]] });
  const { child, ended } = await startUntil(cwd, 'b: started');
  await until('the stage waits', hangMs, () => existsSync(join(cwd, 'once.log')));
  child.kill('SIGTERM');
  await ended;
  const { seed } = JSON.parse(readFileSync(join(cwd, '.ci/logs/release/results.json'), 'utf8')).subject;
  expect(release(cwd, '--resume', '--seed', '5').stderr).toContain(`its seed was ${seed}, and is now 5`);
  expect(release(cwd, '--resume', '--image', 'a/b').stderr).toContain('its image was none, and is now a/b');
  expect(release(cwd, '--resume').status).toBe(0);
  expect(readFileSync(join(cwd, 'ran.log'), 'utf8')).toBe('a\n');
  expect(readdirSync(join(cwd, 'release'))).toEqual(['NOTES.md', 'a.tgz']);
  expect(readFileSync(join(cwd, 'release/NOTES.md'), 'utf8')).toMatch(new RegExp(`seed was ${seed}\\.[^]*\\| a \\|`));
});

it('release --only runs the setup and the named stages, and packs nothing', () => {
  const preparation = [{ ...stage('build'), isSetup: true }, pack];
  const cwd = repository({ preparation, lanes: [[stage('a'), stage('b')], [stage('c')]] });
  const { status, stdout } = release(cwd, '--only', 'b', 'c');
  expect(stdout.match(/\w+(?=: started)/g)).toEqual(['build', 'b', 'c']);
  expect([status, isPacked(cwd)]).toEqual([0, false]);
  for (const args of [['--only'], ['--only', 'd'], ['b']])
    expect(release(cwd, ...args)).toMatchObject({ status: 1, stdout: '', stderr: expect.stringContaining('--only') });
});

it.each([
  ['an edit', 'touch new.ts', 'the tree has changes'],
  ['a commit', commit, 'another commit was checked out during the check'],
])('release packs nothing after %s during the check', (_, script, message) => {
  const cwd = repository({ lanes: [[stage('a', script)]] });
  expect(release(cwd)).toMatchObject({ status: 1, stderr: expect.stringContaining(message) });
  expect(isPacked(cwd)).toBe(false);
});

it('tarball builds a package without npm scripts, even with uncommitted changes', () => {
  const cwd = repository();
  const manifest = { name: 'distributed', version: RELEASE };
  writeFileSync(join(cwd, 'package.json'), JSON.stringify({ ...manifest, scripts: { prepare: 'echo 1 > built' } }));
  const name = `distributed-${RELEASE}.tgz`;
  const args = [join(root, 'tools/pack.mjs'), '--repository', 'https://example.com/a/b'];
  expect(spawnSync(process.execPath, args, { cwd, encoding: 'utf8' })).toMatchObject({
    status: 0,
    stdout: `${name}\n`,
  });
  const packed = (path: string) => execFileSync('tar', ['-xOf', name, `package/${path}`], { cwd, encoding: 'utf8' });
  expect(JSON.parse(packed('package.json'))).toEqual({
    ...manifest,
    repository: { type: 'git', url: 'git+https://example.com/a/b.git' },
  });
  expect(packed('built')).toBe('1\n');
});
