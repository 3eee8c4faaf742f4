/** Which lines `npm run mutate` selects, and which arguments it refuses. */
import { execFileSync, spawnSync } from 'node:child_process';
import { expect, it, onTestFinished } from 'vitest';
import { changedLines } from '../../tools/changed-lines.mjs';
import { removeDirectory, temporaryDirectory } from '../support/cluster.js';

it('selects the lines that a branch has added or changed, committed or not', () => {
  const cwd = temporaryDirectory();
  onTestFinished(() => removeDirectory(cwd));
  const commit = 'git add . && git -c user.name=a -c user.email=a@example.com commit -qm a';
  const script = `git init -qb main; mkdir src; seq 9 | tee src/a.ts src/b.ts src/gone.ts outside.ts; ${commit}
    git branch work; sed -i 1d src/b.ts; ${commit}
    git checkout -q work; sed -i '2s/$/x/; 9d' src/a.ts outside.ts; rm src/gone.ts; ${commit}
    sed -i '4,6s/$/x/' src/a.ts; touch src/new.ts src/notes.md`;
  execFileSync('sh', ['-ec', script], { cwd });
  expect(changedLines(cwd, 'main', ['src'])).toEqual(['src/a.ts:2-2', 'src/a.ts:4-6', 'src/new.ts']);
});

it.each([
  ['HEAD test/rafts', 'test/rafts is no test file'],
  ['HEAD test/core/raft --workers 0', '--workers needs a positive integer'],
])('refuses %s', (args, message) => {
  const result = spawnSync(process.execPath, ['tools/mutate.mjs', ...args.split(' ')], { encoding: 'utf8' });
  expect(result).toMatchObject({ status: 1, stderr: expect.stringContaining(message) });
});
