/** The program behind `.ci/run`. It starts before the install, so it uses only Node.js itself. */
import { spawnSync } from 'node:child_process';
import { runCheck } from './lanes.mjs';
import { summarize } from './runner.mjs';
import { gate } from './stages.mjs';

const git = (...args) => spawnSync('git', args, { encoding: 'utf8' }).stdout?.trim();

try {
  const args = process.argv.slice(2);
  if (args.some((arg) => arg !== '--resume'))
    throw new Error('the only flag is --resume; use `npx vitest run FILE` to run some tests');
  const subject = { commit: git('status', '--porcelain') === '' ? git('rev-parse', 'HEAD') : undefined };
  process.exitCode = summarize(await runCheck(gate, { directory: '.ci/logs/gate', subject, resume: args.length > 0 }));
} catch (error) {
  console.error(`.ci/run: ${error.message}`);
  process.exitCode = 2;
}
