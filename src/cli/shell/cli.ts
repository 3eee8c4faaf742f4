/** Runs `distributed cli`: a prompt on a terminal; on a pipe, a filter that turns commands into replies. */

import { onSignals } from '../../apps/terminal/signals.js';
import { historyPath } from './history.js';
import { type PipeOptions, runPiped } from './pipe.js';
import { Terminal } from './terminal.js';

/** Resolves with the exit code; rejects if no node answers. */
export async function runCli(options: PipeOptions, isRaw: boolean): Promise<number> {
  const { stdin: input, stdout: output } = process;
  if (!input.isTTY || !output.isTTY) return await runPiped(options, input, output);
  const terminal = new Terminal({ ...options, input, output, isRaw, historyPath: historyPath() });
  // Readline handles Ctrl-C as a key, so a signal comes from another process.
  onSignals(
    () => terminal.close(),
    () => process.exit(1),
  );
  await terminal.start();
  return await terminal.exited;
}
