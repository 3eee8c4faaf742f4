/**
 * The program `distributed`.
 *
 * ## Parts
 *
 * program.ts defines the command line. Each command has a file of its own: node.ts runs a node; up.ts, with
 * supervisor.ts, runs a cluster on this machine; cli.ts talks to a cluster (terminal.ts or pipe.ts, over the cluster
 * client in cluster-client.ts); status.ts and cluster.ts show and change a cluster. Benchmarks are in src/bench.
 *
 * ## Invariants
 *
 * - Results go to standard output, everything else to standard error.
 * - An error is one line, never a stack trace.
 * - The exit code is 0 for success, 1 for an error and 2 for wrong usage.
 * - `main` ends the process when the command is done, even if a timer or socket is still open.
 */
import '../../scripts/node-version.mjs';

/**
 * Loads the program with `import()`, so that node-version.mjs can first report a version of Node.js that is too old to
 * load it.
 */
async function main(): Promise<void> {
  const { run } = await import('./program.js');
  const { noteCall } = await import('./call.js');
  const { watchOutputs, withOutput } = await import('./report.js');
  const { ignoreHangup } = await import('./signals.js');
  noteCall();
  watchOutputs();
  ignoreHangup();
  process.exit(await withOutput(await run(process.argv)));
}

void main();
