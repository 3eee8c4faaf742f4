/** `npm run lint` and `npm run typecheck`, as tests, so that CI counts them. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { root } from '../support/sources.js';

/** Runs a development tool. If it fails, so does the test, with its output. */
async function passes(tool: string, ...args: readonly string[]): Promise<void> {
  try {
    await promisify(execFile)(process.execPath, [join(root, 'node_modules', tool), ...args], { cwd: root });
  } catch (error) {
    const { stdout, stderr } = error as { stdout: string; stderr: string };
    expect.fail(`${tool}: ${stdout}${stderr}`);
  }
}

it('every file is formatted and passes the linter', async () => {
  await passes('@biomejs/biome/bin/biome', 'check', '.');
});

it('every file passes the type checker', async () => {
  for (const project of ['test', 'assembly', 'src/ui/page']) {
    const incremental = ['--incremental', '--tsBuildInfoFile', `.cache/${project}.tsbuildinfo`];
    await passes('typescript/bin/tsc', '-p', project, '--noEmit', ...incremental);
  }
});
