/** The program behind `.ci/run`. It starts before the install, so it uses only Node.js itself. It reads no records. */
import { Runner } from './runner.mjs';
import { gate } from './stages.mjs';

if (process.argv.length > 2) {
  console.error('.ci/run takes no arguments; use `npx vitest run FILE` to run some tests');
  process.exit(2);
}
const runner = new Runner();
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => runner.interrupt(signal));
await runner.run(gate).catch((error) => runner.failures.push(error.message));
runner.printSummary();
process.exitCode = runner.failures.length === 0 ? 0 : 1;
