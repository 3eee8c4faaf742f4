/** Builds the program if necessary, and runs test/redis/diff.ts, which describes the flags. */
import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { runnerImport } from 'vite';

execFileSync(process.execPath, [fileURLToPath(new URL('../scripts/prepare.mjs', import.meta.url))], {
  stdio: 'inherit',
});
const { module } = await runnerImport(fileURLToPath(new URL('../test/redis/diff.ts', import.meta.url)));
try {
  process.exitCode = (await module.main(process.argv.slice(2))) === 0 ? 0 : 1;
} catch (error) {
  console.error(`redis-diff: ${error.message}`);
  process.exitCode = 2;
}
