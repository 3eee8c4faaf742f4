/** Runs the command line and ends the process. main.ts loads this module, or its copy in the bundle. */
import { closeLostTerminalAtExit, isolateOutputs } from './outputs.js';

async function start(): Promise<void> {
  // Do this before importing anything else, because a module may use stdout or stderr while it loads.
  isolateOutputs(process.argv[2] === 'lock' || process.argv[2] === 'register');
  closeLostTerminalAtExit();
  const { run } = await import('./program.js');
  const { detectInvocation } = await import('../apps/terminal/call.js');
  const { watchOutputs, flushOutput } = await import('../apps/terminal/report.js');
  const { ignoreHangup } = await import('../apps/terminal/signals.js');
  detectInvocation();
  watchOutputs();
  ignoreHangup();
  process.exit(await flushOutput(await run(process.argv)));
}

void start();
