/** The program behind `.ci/search`. */
import { preparation, search } from './stages.mjs';
import { runSuite } from './suite.mjs';

const suite = { name: 'search', preparation, stagesOf: search };
process.exitCode = await runSuite(suite, process.argv.slice(2));
