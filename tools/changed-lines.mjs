/** Finds the lines that `npm run mutate` mutates. */
import { execFileSync } from 'node:child_process';

/**
 * The lines of TypeScript under `paths` that the working tree has added or changed since it branched from `base`.
 * Each is `FILE:FIRST-LAST`, or `FILE` for an untracked file.
 */
export function changedLines(cwd, base, paths) {
  const git = (...args) =>
    execFileSync('git', [...args, '--', ...paths], { cwd, encoding: 'utf8', maxBuffer: 2 ** 28, stdio: 'pipe' });
  const diff = git('diff', '--merge-base', '--unified=0', '--no-color', '--no-ext-diff', '--no-prefix', base);
  const ranges = diff.split(/^diff --git /m).flatMap((section) => {
    const file = /^\+\+\+ (.*)/m.exec(section)?.[1];
    return [...section.matchAll(/^@@ \S+ \+(\d+)(?:,(\d+))? @@/gm)]
      .filter(([, , count]) => count !== '0')
      .map(([, first, count = 1]) => `${file}:${first}-${Number(first) + Number(count) - 1}`);
  });
  const untracked = git('ls-files', '--others', '--exclude-standard').split('\n');
  return [...ranges, ...untracked].filter((range) => /\.tsx?(:|$)/.test(range));
}
