/**
 * The program `distributed`.
 *
 * ## Parts
 *
 * program.ts defines the command line; flag.ts derives a node's flags from src/core/config/option-table.ts. serve/ runs
 * a node (node.ts) or a supervised cluster on this machine (up.ts). shell/ is `distributed cli` (terminal.ts or
 * pipe.ts, over cluster-client.ts). verbs/ has the commands for shell scripts. display/ lays out text for a terminal.
 * admin/ shows and changes a cluster, its users and certificates. Benchmarks are in src/apps/bench.
 *
 * ## Invariants
 *
 * - Results go to standard output, everything else to standard error.
 * - An error is one line, never a stack trace.
 * - The exit code is 0 for success, 1 for an error and 2 for wrong usage. verbs/ has other codes for errors.
 * - start.ts ends the process when the command is done, even if a timer or socket is still open.
 */
import '../../scripts/node-version.mjs';

// Without a listener, this signal opens the debugger, which has no login.
process.on('SIGUSR1', () => {});

// With `import()`, node-version.mjs can first report a version of Node.js that is too old to load the program.
void import('../shared/env/package-files.js').then(({ entryPoint }) => import(entryPoint('cli/start').href));
