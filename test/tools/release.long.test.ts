/** `npm run release` and `npm run tarball`, in a repository that has only the files that they check. */

import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect, it, onTestFinished } from 'vitest';
import { RELEASE } from '../../src/protocol/release.js';
import { read, root } from '../support/sources.js';

const page = 'docs/how-it-is-tested.md';
const others = ['package-lock.json', 'src/protocol/release.ts', 'deploy/helm/Chart.yaml', 'CHANGELOG.md'];

function repository(outdated?: string): string {
  const cwd = mkdtempSync(join(tmpdir(), 'release-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  for (const path of ['package.json', ...others]) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), path === outdated ? read(path).replace(RELEASE, '0.0.1') : read(path));
  }
  for (const path of [page, '.gitignore', 'tools/mutants.json', 'tools/faults.json']) edit(cwd, path, () => read(path));
  edit(cwd, 'deploy/Dockerfile', () => `FROM node:${process.versions.node}`);
  return commit(cwd);
}

function commit(cwd: string): string {
  for (const line of [
    'init',
    'add .',
    '-c user.name=test -c user.email=test@localhost commit --no-gpg-sign --allow-empty -m files',
  ])
    execFileSync('git', line.split(' '), { cwd, stdio: 'ignore' });
  return cwd;
}

const release = (cwd: string, ...args: string[]) =>
  spawnSync(process.execPath, [join(root, 'tools/release.mjs'), ...args], { cwd, encoding: 'utf8' });

it('release refuses a working tree with uncommitted changes', () => {
  const cwd = repository();
  writeFileSync(join(cwd, 'new.ts'), '');
  const stderr = 'release: the tree has changes; commit or remove them:\n?? new.ts\n';
  expect(release(cwd)).toMatchObject({ status: 1, stderr });
});

it.each([...others, 'the tag'])('release refuses a mismatched version in %s', (where) => {
  const stderr = `release: package.json has ${RELEASE}, but ${where} has 0.0.1; make them equal\n`;
  const tag = where === 'the tag' ? 'v0.0.1' : `v${RELEASE}`;
  expect(release(repository(where), '--tag', tag)).toMatchObject({ status: 1, stderr });
});

function edit(cwd: string, path: string, change = (text: string) => `${text}\n`): void {
  const file = join(cwd, path);
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, change(existsSync(file) ? readFileSync(file, 'utf8') : ''));
}

/** Lets each suite run one stage with its command, and commits what they write. */
function runSuites(cwd: string, commands: Record<string, string> = { full: 'true', search: 'true' }): string {
  for (const [name, command] of Object.entries(commands)) {
    const program = `import { runSuite } from '${pathToFileURL(join(root, 'tools/ci/suite.mjs'))}';
      await runSuite({ name: '${name}', preparation: [], stagesOf: () => [{ name: 'a', command: ['${command}'] }] }, []);`;
    execFileSync(process.execPath, ['--input-type=module', '-e', program], { cwd });
  }
  return commit(cwd);
}

/** Commits, and returns what `release` says first. The invalid image ends the run as soon as it packs. */
const decisionOn = (cwd: string) => /^release: ([^;\n]*)/.exec(release(commit(cwd), '--image', '').stderr)![1];
const packing = `packing ${RELEASE}`;

it.each<[Record<string, string>, string]>([
  [{ full: 'false', search: 'true' }, '.ci/full has failed'],
  [{ full: 'true', search: 'false' }, '.ci/search has failed'],
  [{ search: 'true' }, '.ci/full has no record'],
  [{ full: 'true' }, '.ci/search has no record'],
  [{ full: 'true', search: 'true' }, packing],
])('release packs only after both suites have passed: %j', (commands, decision) => {
  expect(decisionOn(runSuites(repository(), commands))).toBe(decision);
});

it.each([
  'src/a.ts',
  'assembly/a.ts',
  'scripts/a.mjs',
  'deploy/Dockerfile',
  'package.json',
])('release refuses after a change of %s', (path) => {
  const cwd = runSuites(repository());
  edit(cwd, path);
  expect(decisionOn(cwd)).toBe('.ci/full has not run since the product changed');
});

it('release packs after a change of documentation, tests or tools', () => {
  const cwd = runSuites(repository());
  for (const path of ['README.md', 'deploy/README.md', page, 'test/a.ts', 'tools/faults.json']) edit(cwd, path);
  expect(decisionOn(cwd)).toBe(packing);
});

it('release refuses a page that differs from its records', () => {
  const cwd = runSuites(runSuites(repository(), { search: 'false' }));
  edit(cwd, page, (text) => text.replace('**passed only when failed stages were repeated**', 'passed'));
  expect(decisionOn(cwd)).toBe(`${page} differs from its records`);
});

it('release accepts a run on uncommitted checks only while the tree has the same ones', () => {
  const cwd = repository();
  edit(cwd, 'test/a.ts');
  expect(decisionOn(runSuites(cwd))).toBe(packing);
  edit(cwd, 'test/a.ts');
  expect(decisionOn(cwd)).toBe('.ci/full has run with uncommitted checks');
});

it("release refuses a search on another version of Node.js than the image's", () => {
  const cwd = repository();
  edit(cwd, 'deploy/Dockerfile', () => 'FROM node:2-slim');
  expect(decisionOn(runSuites(cwd))).toBe('.ci/search has not run on Node.js 2, which the image has');
});

it('--tarball builds a package without npm scripts, even with uncommitted changes', () => {
  const cwd = repository();
  const manifest = { name: 'distributed', version: RELEASE };
  writeFileSync(join(cwd, 'package.json'), JSON.stringify({ ...manifest, scripts: { prepare: 'echo 1 > built' } }));
  const name = `distributed-${RELEASE}.tgz`;
  expect(release(cwd, '--tarball', '--repository', 'https://example.com/a/b')).toMatchObject({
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
