/** Runs test/redis/record.ts, which needs no build. */
import { fileURLToPath } from 'node:url';
import { runnerImport } from 'vite';

const { module } = await runnerImport(fileURLToPath(new URL('../test/redis/record.ts', import.meta.url)));
await module.main(process.argv.slice(2)).catch((error) => {
  console.error(`redis-record: ${error.message}`);
  process.exitCode = 1;
});
