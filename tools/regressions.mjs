/** `npm run regressions`: see tools/regressions/main.ts. */
import { main } from '../build/tools/regressions/main.js';

process.exitCode = await main(process.argv.slice(2), (line) => process.stdout.write(`${line}\n`));
