/** `npm run mutate`: runs Stryker on changed lines, in a copy of the tree. `--help` lists the arguments. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { Command } from 'commander';
import { run } from '../scripts/packages.mjs';
import { filesUnder } from '../scripts/stamp.mjs';
import { changedLines } from './changed-lines.mjs';
import { copyTree, root } from './plant.mjs';

const stryker = join(root, 'test/tools/mutate/node_modules/@stryker-mutator');

function testFilesIn(path) {
  const files = filesUnder(root, relative(root, path)).filter((file) => file.endsWith('.test.ts'));
  if (files.length === 0) throw new Error(`${path} is no test file, and contains none`);
  return files;
}

async function mutate(base, tests, { only, workers }) {
  if (!/^[1-9]\d*$/.test(workers)) throw new Error(`--workers needs a positive integer, not ${workers}`);
  const config = {
    testFiles: tests.flatMap(testFilesIn),
    mutate: changedLines(root, base, only),
    plugins: [join(stryker, 'vitest-runner/dist/src/index.js')],
    testRunner: 'vitest',
    vitest: { configFile: 'test/tools/mutate/vitest.config.ts', related: false },
    inPlace: true,
    disableTypeChecks: false,
    concurrency: Number(workers),
    // A timeout counts as a detection, so a busy machine must not cause one.
    timeoutFactor: 4,
    timeoutMS: 30_000,
    dryRunTimeoutMinutes: 30,
    logLevel: 'warn',
    reporters: ['clear-text', 'progress'],
    clearTextReporter: { logTests: false, reportTests: false, allowColor: process.stdout.isTTY === true },
    thresholds: { break: 100 },
  };
  if (config.mutate.length === 0) throw new Error(`no TypeScript in ${only.join(', ')} has changed since ${base}`);
  run('checking that Stryker is installed', process.execPath, ['scripts/packages.mjs', 'test/tools/mutate']);
  const cwd = copyTree();
  writeFileSync(join(cwd, 'stryker.config.json'), JSON.stringify(config));
  const child = spawn(process.execPath, [join(stryker, 'core/bin/stryker.js'), 'run'], { cwd, stdio: 'inherit' });
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => child.kill(signal));
  const [code] = await once(child, 'exit');
  process.exitCode = code === 0 ? 0 : 1;
}

const program = new Command('npm run mutate --')
  .description('Mutates changed lines, and prints the mutations that no test detects. Exits with 1 if there are any.')
  .argument('<base>', 'the commit or branch before the change')
  .argument('<tests...>', 'test files or directories')
  .option('--only <paths...>', 'the files or directories to mutate', ['src'])
  .option('--workers <n>', 'processes that run tests', '1')
  .action(mutate);

await program.parseAsync().catch((error) => program.error(`error: ${(error.stderr ?? error.message).trim()}`));
