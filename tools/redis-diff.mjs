/** Runs test/redis/diff.ts, which needs the built program. */
import { fileURLToPath } from 'node:url';
import { runnerImport } from 'vite';

const { module } = await runnerImport(fileURLToPath(new URL('../test/redis/diff.ts', import.meta.url)));
try {
  process.exitCode = (await module.main(process.argv.slice(2))) === 0 ? 0 : 1;
} catch (error) {
  console.error(`test:redis-diff: ${error.message}`);
  process.exitCode = 2;
}
