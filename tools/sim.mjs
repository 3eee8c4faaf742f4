/**
 * `npm run sim`: see tools/sim/main.ts.
 *
 * Each simulated node that starts creates its functions anew, and V8 would optimise all of them at once: a third of the
 * whole work, for code that soon dies. With these flags it waits longer, and the simulation runs a fifth faster. A
 * version of Node.js that does not know a flag prints a warning and continues.
 */
import { setFlagsFromString } from 'node:v8';

for (const flag of ['--always-sparkplug', '--max-bytecode-size-for-early-opt=0', '--interrupt-budget=200000'])
  setFlagsFromString(flag);
const { main } = await import('../build/tools/sim/main.js');

// The reader of the output is gone (`| head`).
process.stdout.on('error', () => process.exit());
process.exitCode = await main(process.argv.slice(2), (line) => process.stdout.write(`${line}\n`));
