/** The program behind `.ci/search`. */
import { formatSearch } from './report.mjs';
import { preparation, search } from './stages.mjs';
import { runSuite } from './suite.mjs';

const suite = { name: 'search', preparation, stagesOf: search, format: formatSearch };
process.exitCode = await runSuite(suite, process.argv.slice(2));
