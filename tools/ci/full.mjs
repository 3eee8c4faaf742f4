/** The program behind `.ci/full`. */
import { full, preparation } from './stages.mjs';
import { runSuite } from './suite.mjs';

const suite = { name: 'full', preparation, stagesOf: full };
process.exitCode = await runSuite(suite, process.argv.slice(2));
