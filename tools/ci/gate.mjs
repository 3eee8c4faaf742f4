/** The program behind `.ci/run`. It starts before the install, so it uses only Node.js itself. */
import { interruption, runUntilFailure, summarize } from './runner.mjs';
import { gate } from './stages.mjs';

if (process.argv.length > 2) {
  console.error('.ci/run takes no arguments; use `npx vitest run FILE` to run some tests');
  process.exit(2);
}
process.exitCode = summarize(await runUntilFailure(gate, interruption()));
