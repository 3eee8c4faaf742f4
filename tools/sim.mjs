/** `npm run sim`: see tools/sim/main.ts. */
import { setFlagsFromString } from 'node:v8';
import { compilerFlags } from './v8-flags.mjs';

for (const flag of compilerFlags) setFlagsFromString(flag);
const { main } = await import('../build/tools/sim/main.js');

// The reader of the output is gone (`| head`).
process.stdout.on('error', () => process.exit());
process.exitCode = await main(process.argv.slice(2), (line) => process.stdout.write(`${line}\n`));
