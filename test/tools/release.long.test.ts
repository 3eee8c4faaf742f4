/** `npm run release` and `npm run tarball`, in a repository that has only the files with versions. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { RELEASE } from '../../src/protocol/release.js';
import { read, root } from '../support/sources.js';

const others = ['package-lock.json', 'src/protocol/release.ts', 'deploy/helm/Chart.yaml', 'CHANGELOG.md'];

function repository(outdated?: string, page = ''): string {
  const cwd = mkdtempSync(join(tmpdir(), 'release-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  for (const path of ['package.json', ...others]) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), path === outdated ? read(path).replace(RELEASE, '0.0.1') : read(path));
  }
  mkdirSync(join(cwd, 'docs'));
  writeFileSync(join(cwd, 'docs/how-it-is-tested.md'), page);
  for (const line of ['init', 'add .', '-c user.name=test -c user.email=test@localhost commit --no-gpg-sign -m files'])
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

const passed = `Version ${RELEASE} passed on 2027-01-02, and missed 1 of its timing targets.`;
const failed = `Version ${RELEASE} **failed** on 2027-01-02.`;

it.each([
  [failed, passed, `${RELEASE} has failed .ci/full`],
  [passed, failed, `${RELEASE} has failed .ci/search`],
  ['', passed, `${RELEASE} has no verdict from .ci/full`],
  [passed, 'No search has run to its end.', `${RELEASE} has no verdict from .ci/search`],
  [passed.replace(RELEASE, '0.0.1'), passed, `${RELEASE} has no verdict from .ci/full`],
  [passed.replace('passed', 'with uncommitted changes passed'), passed, `${RELEASE} has no verdict from .ci/full`],
  [passed, passed, `packing ${RELEASE}`],
])('release packs only a version that has passed both suites: %j, %j', (full, search, firstLine) => {
  const page = `<!-- full -->\n${full}\n<!-- /full -->\n<!-- search -->\n${search}\n<!-- /search -->\n`;
  // The invalid image ends the run as soon as it packs.
  const { status, stderr } = release(repository(undefined, page), '--image', '');
  expect([status, stderr.split(/[;\n]/)[0]]).toEqual([1, `release: ${firstLine}`]);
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
