/**
 * `npm run faults`: shows that the tests can fail. `--help` lists the flags.
 *
 * Plants the faults of faults.json one at a time in a copy of the tree, and runs the test that must notice each
 * (planted-tests.mjs). Exits with 0 if every fault made its test fail, and all those tests passed without.
 */
import { copyTree } from './plant.mjs';
import { parseCommand, tryAll } from './planted-runner.mjs';
import { testTrial } from './planted-tests.mjs';

const command = parseCommand('faults');
process.exitCode = await tryAll(command, copyTree, testTrial(command.bugs, command));
